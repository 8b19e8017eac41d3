import { crc32 } from 'node:zlib';
import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import {
  cacheSuffixChecksum,
  checksumOfImmutable,
  checksumOfSmallRange,
  combineChecksums,
} from '../../src/base/checksum.ts';

describe('checksums', () => {
  it('of two parts combine into the checksum of both, for all lengths', () => {
    fc.assert(
      fc.property(fc.uint8Array({ maxLength: 300 }), fc.uint8Array({ maxLength: 300 }), (first, second) => {
        expect(combineChecksums(crc32(first), crc32(second), second.length)).toBe(crc32(second, crc32(first)));
      }),
    );
    const head = Buffer.from('head');
    for (const bytes of [1, 65_535, 65_536, 9_000_001]) {
      const body = Buffer.alloc(bytes, 'body');
      expect(combineChecksums(crc32(head), crc32(body), bytes)).toBe(crc32(body, crc32(head)));
    }
  });

  it('match zlib for small and large buffers, whether or not they are cached', () => {
    for (const bytes of [0, 1, 64, 65, 16_383, 16_384, 100_000]) {
      const body = Buffer.alloc(bytes, 'body');
      for (const before of [0, 1, 0xffff_ffff, 0]) expect(checksumOfImmutable(body, before)).toBe(crc32(body, before));
    }
  });

  it('of a small range within a buffer match zlib', () => {
    fc.assert(
      fc.property(fc.uint8Array({ maxLength: 80 }), fc.nat(80), fc.nat(2 ** 32 - 1), (array, skipped, before) => {
        const bytes = Buffer.from([...array, 1, 2]);
        const start = Math.min(skipped, array.length);
        const expected = crc32(Buffer.concat([bytes.subarray(start, array.length), Buffer.of(9)]), before);
        expect(crc32(Buffer.of(9), checksumOfSmallRange(bytes, start, array.length, before))).toBe(expected);
      }),
    );
  });

  it('of a large suffix are derived from that of the frame without reading it again', () => {
    for (const [headBytes, endBytes] of [
      [0, 16_384],
      [36, 16_383],
      [36, 16_384],
      [36, 8_000_001],
      [16_383, 70_000],
      [16_384, 70_000],
    ] as const) {
      const frame = Buffer.alloc(headBytes + endBytes, 'frame');
      const end = frame.subarray(headBytes);
      const checksum = crc32(end);
      checksumOfImmutable(frame, 7);
      cacheSuffixChecksum(end, frame);
      const isKnown = endBytes >= 16_384 && headBytes < 16_384;
      if (isKnown) frame.fill(0);
      expect(checksumOfImmutable(end)).toBe(checksum);
    }
  });

  it('of a suffix are computed directly if that of the frame is not cached', () => {
    const frame = Buffer.alloc(20_000, 'frame');
    cacheSuffixChecksum(frame.subarray(36), frame);
    expect(checksumOfImmutable(frame.subarray(36))).toBe(crc32(frame.subarray(36)));
  });
});
