import { crc32 } from 'node:zlib';
import fc from 'fast-check';
import { expect, it } from 'vitest';
import { crc32 as polyfill } from '../../../src/page/polyfills/zlib.ts';

/** Transcripts do not show entry digests, so the lesson tests would not catch a wrong checksum. */
it('the crc32 polyfill matches Node.js', () => {
  fc.assert(
    fc.property(fc.uint8Array(), fc.integer({ min: 0, max: 0xffff_ffff }), (bytes, before) => {
      expect(polyfill(bytes, before)).toBe(crc32(bytes, before));
    }),
  );
});
