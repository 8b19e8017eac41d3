import { describe, expect, it } from 'vitest';
import { readUint32, writeUint32, writeUint64 } from '../../src/base/uint64.ts';

describe('a 32-bit integer', () => {
  it('is read from any offset, least significant byte first', () => {
    const bytes = Buffer.from([9, 0x01, 0x02, 0x03, 0x84, 0xff, 0xff, 0xff, 0xff]);
    expect([0, 1, 2, 5].map((offset) => readUint32(bytes, offset))).toEqual(
      [0, 1, 2, 5].map((offset) => bytes.readUInt32LE(offset)),
    );
  });

  it('is not read beyond the end', () => {
    for (const offset of [5, 6, 9]) expect(() => readUint32(Buffer.alloc(8), offset)).toThrow(RangeError);
  });

  it('is written at any offset without touching adjacent bytes', () => {
    const bytes = Buffer.alloc(7, 9);
    writeUint32(bytes, 0x8403_0201, 1);
    expect([...bytes]).toEqual([9, 0x01, 0x02, 0x03, 0x84, 9, 9]);
  });

  it('is not written beyond the end, not even partially', () => {
    const bytes = Buffer.alloc(8);
    for (const offset of [5, 8]) expect(() => writeUint32(bytes, 0xffff_ffff, offset)).toThrow(RangeError);
    expect(bytes).toEqual(Buffer.alloc(8));
  });
});

describe('a 64-bit integer', () => {
  it.each([0, 1, 2 ** 32 - 1, 2 ** 32, 2 ** 52 + 3, Number.MAX_SAFE_INTEGER, 2 ** 63])(
    'is written exactly: %d',
    (value) => {
      const bytes = Buffer.alloc(8, 0xff);
      writeUint64(bytes, value, 0);
      expect(bytes.readBigUInt64LE()).toBe(BigInt(value));
    },
  );

  it.each([-1, 2 ** 64, Number.POSITIVE_INFINITY])('is rejected if it is %d', (value) => {
    expect(() => writeUint64(Buffer.alloc(8), value, 0)).toThrow(RangeError);
  });
});
