import fc from 'fast-check';
import { expect, it } from 'vitest';
import {
  BLOCK_HEADER_BYTES,
  encodeRecordHeader,
  RECORD_ENTRY,
  RECORD_HEADER_BYTES,
  readBlockHeader,
  SECTOR_BYTES,
} from '../../../src/storage/segments/format.ts';
import { SectorLayout } from '../../../src/storage/segments/sectors.ts';
import { BlockBuilder, writeFailedError } from '../../../src/storage/wal/blocks.ts';
import { baselineBufferBytes, bufferBytesAtMost } from '../../support/garbage.ts';

it.each([
  ['EFBIG', /^Raise the limit: `ulimit -f unlimited`/],
  ['ENOSPC', /^Free space/],
  ['EIO', /^Check the disk/],
])('a write that fails with %s names a remedy for it', (code, remedy) => {
  const error = writeFailedError('writing', Object.assign(new Error(code), { code }));
  expect(error).toMatchObject({ code: 'WAL_WRITE_FAILED', remedy: expect.stringMatching(remedy) });
});

it('the buffer of a very large block is released when the next block starts', { tags: 'long' }, async () => {
  const bytesMax = (await baselineBufferBytes()) + 1024 * 1024;
  const staging = new BlockBuilder(7);
  staging.begin();
  staging.appendRecord(RECORD_ENTRY, 1, Buffer.alloc(16 * 1024 * 1024));
  staging.finish({ number: 3, saltCrc: 4, sectors: new SectorLayout(3) }, 512, 9, false);
  staging.begin();
  expect(await bufferBytesAtMost(bytesMax)).toBeLessThanOrEqual(bytesMax);
  expect(staging.end).toBe(BLOCK_HEADER_BYTES);
});

it.each([0, 3])('a block has its records back to back in sectors with stamp %i', (stamp) => {
  const body = fc.record({
    length: fc.oneof(fc.nat(1200), fc.integer({ min: 15_000, max: 70_000 })),
    // Zeros up to here, so that many sectors are blank.
    zeros: fc.nat(40_000),
  });
  const sectors = new SectorLayout(stamp);
  const segment = { number: 3, saltCrc: 4, sectors };
  fc.assert(
    fc.property(fc.array(fc.array(body, { maxLength: 6 }), { minLength: 1, maxLength: 3 }), (blocks) => {
      const staging = new BlockBuilder(7);
      let chain = 7;
      for (const lengths of blocks) {
        staging.begin();
        const bodies = lengths.map(({ length, zeros }) => Buffer.alloc(length, 1).fill(0, 0, Math.min(zeros, length)));
        const bytes = bodies.reduce((sum, { length }) => sum + RECORD_HEADER_BYTES + length, BLOCK_HEADER_BYTES);
        const expected = Buffer.alloc(sectors.contentCapacityOf(sectors.diskBytesOf(bytes)));
        const chainBefore = chain;
        let end = BLOCK_HEADER_BYTES;
        for (const [at, each] of bodies.entries()) {
          expect(staging.end).toBe(end);
          staging.appendRecord(RECORD_ENTRY, at + 1, each);
          each.copy(expected, end + RECORD_HEADER_BYTES);
          chain = encodeRecordHeader(expected, end, RECORD_ENTRY, at + 1, each, chain);
          end += RECORD_HEADER_BYTES + each.length;
        }
        const block = staging.finish(segment, 512, 9, false);
        const content = sectors.stripSectorStamps(block, 0, block.length);
        expect(content?.subarray(BLOCK_HEADER_BYTES).equals(expected.subarray(BLOCK_HEADER_BYTES))).toBe(true);
        expect(staging.lastRecordCrc).toBe(chain);
        expect(readBlockHeader(block, 0, segment.saltCrc, segment.number, 512)).toEqual({
          sequence: 9,
          byteLength: bytes,
          records: bodies.length,
          blankSectors: sectors.countUnwrittenSectors(block, SECTOR_BYTES, block.length),
          chainBefore,
          seal: false,
        });
      }
    }),
    { numRuns: 50 },
  );
});
