import fc from 'fast-check';
import { expect, it } from 'vitest';
import { cachedViewOf, copyBytes } from '../../src/base/bytes.ts';

it('copies ranges of any length between views like Buffer.copy, and writes nothing else', () => {
  const all = Buffer.from(Array.from({ length: 600 }, (_, i) => i % 251));
  fc.assert(
    fc.property(fc.nat(20), fc.nat(20), fc.nat(20), (viewAt, start, at) => {
      for (let length = 0; length <= 520; length++) {
        const source = all.subarray(viewAt, viewAt + start + length);
        const [target, expected] = [Buffer.alloc(600, 255), Buffer.alloc(600, 255)];
        copyBytes(source, start, start + length, target.subarray(viewAt), at);
        source.copy(expected, viewAt + at, start);
        if (!target.equals(expected)) expect.fail(`${length} bytes`);
      }
    }),
    { numRuns: 20 },
  );
});

it('reuses the view of the same buffer, and creates a new one for a subarray', () => {
  const bytes = Buffer.from([1, 2, 3]);
  expect(cachedViewOf(bytes)).toBe(cachedViewOf(bytes));
  const view = cachedViewOf(bytes.subarray(1));
  expect([view.byteLength, view.getUint8(0)]).toEqual([2, 2]);
});
