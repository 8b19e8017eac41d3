import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { describeVersion } from '../../../src/base/package.ts';
import {
  CHUNK_HEADER_BYTES,
  chunkLength,
  encodeChunkHeader,
  encodeSnapshotHead,
  encodeSnapshotTrailer,
  readSnapshotHeader,
  readSnapshotTrailer,
  SNAPSHOT_HEADER_BYTES,
  SNAPSHOT_TRAILER_BYTES,
  verifyChunk,
} from '../../../src/storage/snapshots/format.ts';
import { readSnapshotFile } from '../../../src/storage/snapshots/reader.ts';
import { writeSnapshotFile } from '../../../src/storage/snapshots/writer.ts';
import { MemoryDisk } from '../../support/memory-disk.ts';

const position = fc.integer({ min: 0, max: Number.MAX_SAFE_INTEGER });
const crc = fc.integer({ min: 0, max: 0xffff_ffff });
const trailers = fc.record({ chunks: position, byteLength: position, chain: crc, isStale: fc.boolean() });
const bytes = (maxLength: number) => fc.uint8Array({ maxLength }).map((array) => Buffer.from(array));

describe('the snapshot format', () => {
  it('round-trips the header', () => {
    fc.assert(
      fc.property(
        position,
        position,
        fc.string({ maxLength: 60 }),
        bytes(300),
        crc,
        (index, term, clusterName, configuration, logDigest) => {
          const head = encodeSnapshotHead({ index, term, configuration, logDigest }, clusterName);
          expect(head.length).toBe(SNAPSHOT_HEADER_BYTES + configuration.length);
          expect(head.subarray(SNAPSHOT_HEADER_BYTES)).toEqual(configuration);
          const header = readSnapshotHeader(head);
          expect(header).toMatchObject({
            version: 1,
            index,
            term,
            logDigest,
            configurationBytes: configuration.length,
          });
          expect(header?.clusterName).toBe(Buffer.from(clusterName).toString());
        },
      ),
    );
  });

  it('rejects a header with unsafe integers', () => {
    for (const [index, term] of [
      [2 ** 53, 1],
      [1, 2 ** 60],
    ] as const) {
      expect(
        readSnapshotHeader(encodeSnapshotHead({ index, term, configuration: Buffer.alloc(0), logDigest: 0 }, 'demo')),
      ).toBe(null);
    }
  });

  it('round-trips the trailer, and rejects it with any bit flipped', () => {
    fc.assert(
      fc.property(trailers, fc.nat(SNAPSHOT_TRAILER_BYTES * 8 - 1), (content, bit) => {
        const trailer = encodeSnapshotTrailer(content);
        expect(trailer.length).toBe(SNAPSHOT_TRAILER_BYTES);
        expect(readSnapshotTrailer(trailer)).toEqual(content);
        expect(chunkLength(trailer)).toBe(null);
        trailer.writeUInt8(trailer.readUInt8(bit >> 3) ^ (1 << (bit & 7)), bit >> 3);
        expect(readSnapshotTrailer(trailer)).toBe(null);
      }),
    );
  });

  it('chains the CRC of each chunk to the previous one', () => {
    fc.assert(
      fc.property(bytes(500), crc, crc, (body, chain, other) => {
        const header = Buffer.alloc(CHUNK_HEADER_BYTES);
        encodeChunkHeader(header, 0, body, chain);
        expect(chunkLength(header)).toBe(body.length);
        expect(verifyChunk(header, body, chain)).toBe(true);
        if (other !== chain) expect(verifyChunk(header, body, other)).toBe(false);
      }),
    );
  });

  it('round-trips arbitrary chunks', async () => {
    await fc.assert(
      fc.asyncProperty(
        position,
        position,
        bytes(2000),
        fc.array(bytes(3000), { maxLength: 12 }),
        async (...written) => {
          const [index, term, configuration, chunks] = written;
          const disk = new MemoryDisk();
          await disk.makeDirectory('/b');
          const head = { index, term, configuration, logDigest: 9, clusterName: 'demo' };
          const { byteLength } = await writeSnapshotFile(disk, '/b/f', head, async (write) => {
            for (const chunk of chunks) await write(chunk);
          });
          const found: Buffer[] = [];
          const read = await readSnapshotFile(disk, '/b/f', (chunk) => {
            found.push(Buffer.from(chunk));
          });
          expect(read).toEqual({
            ...head,
            writer: describeVersion(),
            byteLength,
            chunks: chunks.length,
            isStale: false,
          });
          expect(found).toEqual(chunks);
          expect(disk.contentOf('/b/f').length).toBe(byteLength);
          expect(disk.paths()).toEqual(['/b/f']);
        },
      ),
      { numRuns: 60 },
    );
  });
});
