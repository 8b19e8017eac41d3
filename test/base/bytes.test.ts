import fc from 'fast-check';
import { expect, it } from 'vitest';
import { copyBytes } from '../../src/base/bytes.ts';

it('copies short and long ranges between views as Buffer.copy does, and nothing else', () => {
  fc.assert(
    fc.property(fc.nat(20), fc.nat(20), fc.nat(200), fc.nat(20), (viewAt, start, length, at) => {
      const source = Buffer.from(Array.from({ length: 256 }, (_, i) => i)).subarray(viewAt);
      const [target, expected] = [Buffer.alloc(256, 'x'), Buffer.alloc(256, 'x')];
      copyBytes(source, start, start + length, target.subarray(viewAt), at);
      source.copy(expected.subarray(viewAt), at, start, start + length);
      expect(target).toEqual(expected);
    }),
  );
});
