import { crc32 } from 'node:zlib';
import fc from 'fast-check';
import { expect, it } from 'vitest';
import { crc32 as polyfill } from '../../../src/page/stand-ins/zlib.ts';

/** No transcript shows the digests of entries, so the lessons would not tell. */
it('the checksum for browsers is that of Node.js', () => {
  fc.assert(
    fc.property(fc.uint8Array(), fc.integer({ min: 0, max: 0xffff_ffff }), (bytes, before) => {
      expect(polyfill(bytes, before)).toBe(crc32(bytes, before));
    }),
  );
});
