import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { SECTOR_BYTES } from '../../../src/storage/segments/format.ts';
import { SectorLayout } from '../../../src/storage/segments/sectors.ts';

const stamps = fc.oneof(fc.constant(0), fc.integer({ min: 1, max: 5000 }), fc.integer({ min: 1, max: 0xffff_ffff }));
const contents = fc.uint8Array({ minLength: 1, maxLength: 3000 }).map((bytes) => Buffer.from(bytes));

/** A block as it is on the disk. */
function written(sectors: SectorLayout, content: Buffer): Buffer {
  const bytes = Buffer.alloc(sectors.diskBytesOf(content.length), 0xee);
  content.copy(bytes);
  expect(sectors.insertSectorStamps(bytes, content.length)).toBe(bytes.length);
  return bytes;
}

describe('a block spread over sectors', () => {
  it('round-trips, zero-padded to the end of the last sector', () => {
    fc.assert(
      fc.property(stamps, contents, (stamp, content) => {
        const sectors = new SectorLayout(stamp);
        const bytes = written(sectors, content);
        const read = sectors.stripSectorStamps(bytes, 0, bytes.length);
        expect(read?.length).toBe(sectors.contentCapacityOf(bytes.length));
        expect(read?.subarray(0, content.length).equals(content)).toBe(true);
        expect(read?.subarray(content.length).every((byte) => byte === 0)).toBe(true);
      }),
    );
  });

  it('has each content byte at the position that filePositionOf returns', () => {
    fc.assert(
      fc.property(stamps, contents, fc.nat(), (stamp, content, seed) => {
        const sectors = new SectorLayout(stamp);
        const place = seed % content.length;
        expect(written(sectors, content)[sectors.filePositionOf(place)]).toBe(content[place]);
      }),
    );
  });
});

describe('a sector', () => {
  it('of zeros is unwritten', () => {
    for (const stamp of [0, 7])
      expect(new SectorLayout(stamp).isSectorUnwritten(Buffer.alloc(SECTOR_BYTES), 0)).toBe(true);
  });

  it('without a stamp is written if a single byte is not zero', () => {
    const sectors = new SectorLayout(0);
    const bytes = Buffer.alloc(3 * SECTOR_BYTES);
    bytes[2 * SECTOR_BYTES - 1] = 1;
    expect([0, 1, 2].map((sector) => sectors.isSectorUnwritten(bytes, sector * SECTOR_BYTES))).toEqual([
      true,
      false,
      true,
    ]);
    expect(sectors.countUnwrittenSectors(bytes, 0, bytes.length)).toBe(2);
  });

  it('with a stamp counts as unwritten for later segments only', () => {
    const bytes = written(new SectorLayout(5), Buffer.alloc(900));
    const counts = [4, 5, 6, 0xffff_ffff].map((stamp) =>
      new SectorLayout(stamp).countUnwrittenSectors(bytes, 0, bytes.length),
    );
    expect(counts).toEqual([0, 0, 2, 2]);
    expect(new SectorLayout(6).stripSectorStamps(bytes, 0, bytes.length)).toBeNull();
  });

  it('whose stamp has a flipped bit is neither unwritten nor part of a block', () => {
    const sectors = new SectorLayout(0x0102_0304);
    for (let bit = 504 * 8; bit < SECTOR_BYTES * 8; bit++) {
      const bytes = written(sectors, Buffer.alloc(SECTOR_BYTES / 2, 1));
      bytes.writeUInt8(bytes.readUInt8(bit >> 3) ^ (1 << (bit & 7)), bit >> 3);
      expect(sectors.isSectorUnwritten(bytes, 0), `bit ${bit}`).toBe(false);
      expect(sectors.stripSectorStamps(bytes, 0, SECTOR_BYTES), `bit ${bit}`).toBeNull();
    }
  });
});
