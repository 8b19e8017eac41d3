import fc from 'fast-check';
import { expect, it } from 'vitest';
import { PrefixSet } from '../../../src/server/access/grants.ts';

it('covers exactly the keys that start with one of the prefixes, whatever surrounds the key', () => {
  const text = fc.string({ unit: fc.constantFrom('a', 'b', ':', 'é'), maxLength: 4 });
  fc.assert(
    fc.property(fc.array(text), text, text, (prefixes, key, after) => {
      const bytes = Buffer.from(`ab${key}${after}`);
      const isCovered = new PrefixSet(prefixes).covers(bytes, 2, 2 + Buffer.byteLength(key));
      expect(isCovered).toBe(prefixes.some((prefix) => key.startsWith(prefix)));
    }),
    { numRuns: 2000 },
  );
});
