import { describe, expect, it } from 'vitest';
import { rejectWildcardPrefix } from '../../src/base/wildcard-prefix.ts';

describe('a prefix that has selected nothing', () => {
  it.each(['*', 'session:*', 'größe:**', 'user:*:cart', '*:cart'])(
    'is refused if it contains *, as %s does',
    (prefix) => {
      const refusal = { code: 'REQUEST_REFUSED', message: expect.stringContaining(`"${prefix}"`) };
      expect(() => rejectWildcardPrefix(prefix)).toThrow(expect.objectContaining(refusal));
    },
  );

  it.each(['', 'session:'])('is accepted otherwise, as "%s" is', (prefix) => {
    expect(() => rejectWildcardPrefix(prefix)).not.toThrow();
  });
});
