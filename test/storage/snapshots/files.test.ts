import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join, normalize } from 'node:path';
import { crc32 } from 'node:zlib';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { RaftkvError } from '../../../src/base/errors.ts';
import { fileDisk } from '../../../src/storage/disk/disk.ts';
import { SNAPSHOT_READ_BYTES_MAX } from '../../../src/storage/snapshots/files.ts';
import { snapshotName } from '../../../src/storage/snapshots/names.ts';
import { readSnapshotFile, readSnapshotHead } from '../../../src/storage/snapshots/reader.ts';
import { writeSnapshotFile } from '../../../src/storage/snapshots/writer.ts';
import { makeDiskFolder } from '../../support/disk-folder.ts';
import { MemoryDisk } from '../../support/memory-disk.ts';
import { SWEEP_STRIDE } from '../../support/sweep.ts';
import { QUOTA_EXCEEDED, systemError } from '../../support/system-error.ts';
import { errorOf, waitUntilIdle } from '../wal/harness.ts';
import {
  ASIDE,
  chunksOf,
  configurationOf,
  DIRECTORY,
  LOG_DIGEST,
  loadAll,
  newestGood,
  openFolder,
  transfer,
  VERIFY_ONLY,
  writeSnapshot,
} from './harness.ts';

const pathOf = (index: number, term = 3) => `${DIRECTORY}/${snapshotName(index, term)}`;
const filesIn = (disk: MemoryDisk) => disk.paths().filter((path) => path.startsWith(`${DIRECTORY}/`));

/** Creates two snapshots in one directory, as left by a crash before the older was removed. */
async function directoryWithTwoSnapshots(): Promise<MemoryDisk> {
  const disk = new MemoryDisk();
  const snapshots = await openFolder(disk);
  await writeSnapshot(snapshots, 10);
  const older = disk.contentOf(pathOf(10));
  await writeSnapshot(snapshots, 20);
  disk.plant(pathOf(10), older);
  return disk;
}

describe('a snapshot directory', () => {
  it('starts empty, and returns a written snapshot before and after a restart', async () => {
    const disk = new MemoryDisk();
    const snapshots = await openFolder(disk);
    expect(snapshots.newest).toBe(null);
    const info = await writeSnapshot(snapshots, 10);
    expect(info).toEqual({
      index: 10,
      term: 3,
      configuration: configurationOf(10),
      logDigest: LOG_DIGEST,
      byteLength: disk.contentOf(pathOf(10)).length,
      path: normalize(pathOf(10)),
    });
    expect(snapshots.newest).toEqual(info);
    disk.crash(() => 0.99);
    const again = await openFolder(disk);
    expect(again.newest).toEqual(info);
    expect(await loadAll(again)).toEqual(chunksOf(10));
  });

  it('returns chunks much larger than its buffers', async () => {
    const disk = new MemoryDisk();
    const snapshots = await openFolder(disk);
    const chunks = [
      Buffer.alloc(3 << 20, 'abc'),
      Buffer.alloc(1),
      Buffer.alloc((1 << 18) - 9, 'd'),
      Buffer.alloc(1 << 20),
    ];
    await writeSnapshot(snapshots, 10, { chunks });
    const found = await loadAll(snapshots);
    expect(found.length).toBe(chunks.length);
    expect(found.every((chunk, place) => chunks[place]?.equals(chunk))).toBe(true);
  });

  it('syncs incrementally while writing, to avoid one long final sync', async () => {
    const disk = new MemoryDisk();
    let unsynced = 0;
    let most = 0;
    disk.fault = ({ kind, length }) => {
      if (kind === 'write') unsynced += length;
      if (kind === 'sync') unsynced = 0;
      most = Math.max(most, unsynced);
      return null;
    };
    const snapshots = await openFolder(disk);
    await writeSnapshot(snapshots, 10, { chunks: [Buffer.alloc(3 << 20), ...chunksOf(1, 20, 65536)] });
    expect(most).toBeLessThanOrEqual(1 << 20);
    const other = await openFolder(disk, { directory: '/other' });
    most = 0;
    await transfer(snapshots, other, 10, 3, 3 << 20);
    expect(most).toBeLessThanOrEqual(1 << 20);
  });

  it('keeps only the newest', async () => {
    const disk = new MemoryDisk();
    const snapshots = await openFolder(disk);
    for (const index of [10, 20, 30]) await writeSnapshot(snapshots, index);
    expect(filesIn(disk)).toEqual([pathOf(30)]);
    expect(snapshots.newest?.index).toBe(30);
  });

  it('discards an abandoned snapshot and accepts another at the same index', async () => {
    const disk = new MemoryDisk();
    const snapshots = await openFolder(disk);
    const writer = await snapshots.write({ index: 10, term: 3, configuration: Buffer.alloc(0), logDigest: 0 });
    await writer.write(Buffer.alloc(300_000));
    expect(
      (await errorOf(snapshots.write({ index: 11, term: 3, configuration: Buffer.alloc(0), logDigest: 0 }))).code,
    ).toBe('INVARIANT_BROKEN');
    await writer.abandon();
    await writer.abandon();
    expect(filesIn(disk)).toEqual([]);
    await writeSnapshot(snapshots, 10);
    expect(await loadAll(snapshots)).toEqual(chunksOf(10));
  });

  it('abandons a snapshot while a write is in flight', async () => {
    const held: (() => void)[] = [];
    const disk = new MemoryDisk();
    const snapshots = await openFolder(disk);
    const writer = await snapshots.write({ index: 10, term: 3, configuration: Buffer.alloc(0), logDigest: 0 });
    disk.schedule = (operation, complete) => {
      if (operation.kind === 'write') held.push(complete);
      else queueMicrotask(complete);
    };
    const writing = errorOf(writer.write(Buffer.alloc(900_000)));
    await waitUntilIdle();
    const abandoning = writer.abandon();
    await waitUntilIdle();
    expect(filesIn(disk)).toHaveLength(1);
    expect(held).toHaveLength(1);
    held[0]?.();
    await abandoning;
    expect((await writing).code).toBe('INVARIANT_BROKEN');
    expect(filesIn(disk)).toEqual([]);
  });

  it('removes incomplete files on close', async () => {
    const disk = new MemoryDisk();
    const snapshots = await openFolder(disk);
    await writeSnapshot(snapshots, 10);
    await (await snapshots.write({ index: 20, term: 3, configuration: Buffer.alloc(0), logDigest: 0 })).write(
      Buffer.alloc(10),
    );
    await (await snapshots.receive(30, 3)).append(Buffer.alloc(10));
    await snapshots.close();
    expect(filesIn(disk)).toEqual([pathOf(10)]);
  });

  it('removes leftovers of an interrupted write or transfer, and ignores unrelated files', async () => {
    const disk = new MemoryDisk();
    const snapshots = await openFolder(disk);
    await writeSnapshot(snapshots, 10);
    for (const name of [`${pathOf(20)}.tmp`, `${pathOf(30)}.part`, `${DIRECTORY}/notes.txt`]) {
      disk.plant(name, Buffer.from('x'));
    }
    await openFolder(disk);
    expect(filesIn(disk)).toEqual([pathOf(10), `${DIRECTORY}/notes.txt`]);
  });

  it('rejects a file from another cluster or in a newer format', async () => {
    const disk = new MemoryDisk();
    await writeSnapshot(await openFolder(disk), 10);
    expect((await errorOf(openFolder(disk, { clusterName: 'other' }))).code).toBe('DATA_DIR_FOREIGN');
    // A version 2 header: the magic, version and CRC keep their offsets.
    const future = disk.contentOf(pathOf(10));
    future.writeUInt32LE(2, 8);
    future.writeUInt32LE(crc32(future.subarray(0, 508)), 508);
    disk.plant(pathOf(10), future);
    expect((await errorOf(openFolder(disk))).code).toBe('FORMAT_UNSUPPORTED');
  });
});

describe('snapshot corruption', () => {
  it('is detected in any single byte, at startup or on load', async () => {
    const disk = new MemoryDisk();
    await writeSnapshot(await openFolder(disk), 10, { chunks: chunksOf(10, 3, 150) });
    const content = disk.contentOf(pathOf(10));
    for (let byte = 0; byte < content.length; byte += SWEEP_STRIDE) {
      for (const bit of [byte % 8, (byte * 3 + 5) % 8]) {
        const rotten = disk.clone();
        rotten.flipBit(pathOf(10), byte * 8 + bit);
        const snapshots = await openFolder(rotten);
        expect(await newestGood(snapshots), `byte ${byte}`).toBe(null);
        expect(filesIn(rotten)).toEqual([]);
        expect(rotten.paths()).toEqual([`${ASIDE}/${snapshotName(10, 3)}`]);
      }
    }
  });

  it('is detected if the file is too short or too long by any amount', async () => {
    const disk = new MemoryDisk();
    await writeSnapshot(await openFolder(disk), 10, { chunks: chunksOf(10, 3, 150) });
    const content = disk.contentOf(pathOf(10));
    for (let length = 0; length < content.length; length += SWEEP_STRIDE) {
      disk.plant(pathOf(10), content.subarray(0, length));
      expect((await errorOf(readSnapshotFile(disk, pathOf(10), () => {}))).code, `${length}`).toBe('SNAPSHOT_DAMAGED');
    }
    for (const extra of [1, 36, 512]) {
      disk.plant(pathOf(10), Buffer.concat([content, Buffer.alloc(extra)]));
      expect((await errorOf(readSnapshotFile(disk, pathOf(10), () => {}))).code, `+${extra}`).toBe('SNAPSHOT_DAMAGED');
    }
  });

  it('is detected if chunks are reordered or come from another file', async () => {
    const disk = new MemoryDisk();
    const chunks = [Buffer.alloc(100, 1), Buffer.alloc(100, 2)];
    await writeSnapshot(await openFolder(disk), 10, { chunks });
    const content = disk.contentOf(pathOf(10));
    const start = 512 + configurationOf(10).length;
    const [first, second] = [content.subarray(start, start + 108), content.subarray(start + 108, start + 216)];
    const swapped = Buffer.concat([content.subarray(0, start), second, first, content.subarray(start + 216)]);
    disk.plant(pathOf(10), swapped);
    expect((await errorOf(readSnapshotFile(disk, pathOf(10), () => {}))).code).toBe('SNAPSHOT_DAMAGED');
    await writeSnapshot(await openFolder(disk, { directory: '/other' }), 11, { chunks });
    const other = disk.contentOf(`/other/${snapshotName(11, 3)}`);
    const mixed = Buffer.concat([content.subarray(0, start), other.subarray(start)]);
    disk.plant(pathOf(10), mixed);
    expect((await errorOf(readSnapshotFile(disk, pathOf(10), () => {}))).code).toBe('SNAPSHOT_DAMAGED');
  });

  it('is detected if a chunk is dropped and everything else is adjusted to match', async () => {
    const disk = new MemoryDisk();
    await writeSnapshot(await openFolder(disk), 10, { chunks: [Buffer.alloc(100, 1), Buffer.alloc(100, 2)] });
    const content = disk.contentOf(pathOf(10));
    const start = 512 + configurationOf(10).length;
    const one = await openFolder(disk, { directory: '/other' });
    await writeSnapshot(one, 10, { chunks: [Buffer.alloc(100, 1)] });
    const ofOne = disk.contentOf(`/other/${snapshotName(10, 3)}`);
    // A one-chunk trailer after two chunks, and vice versa.
    for (const bytes of [
      Buffer.concat([content.subarray(0, start + 216), ofOne.subarray(start + 108)]),
      Buffer.concat([content.subarray(0, start + 108), content.subarray(start + 216)]),
    ]) {
      const trailer = bytes.subarray(bytes.length - 36);
      trailer.writeUInt32LE(bytes.length, 24);
      trailer.writeUInt32LE(crc32(trailer.subarray(4)), 0);
      disk.plant(pathOf(10), bytes);
      expect((await errorOf(readSnapshotFile(disk, pathOf(10), () => {}))).message).toContain('trailer');
    }
  });

  it('is detected if the trailer comes from another file of the same length', async () => {
    const disk = new MemoryDisk();
    await writeSnapshot(await openFolder(disk), 10, { chunks: [Buffer.alloc(100, 1)] });
    await writeSnapshot(await openFolder(disk, { directory: '/other' }), 10, { chunks: [Buffer.alloc(100, 2)] });
    const [content, other] = [disk.contentOf(pathOf(10)), disk.contentOf(`/other/${snapshotName(10, 3)}`)];
    disk.plant(pathOf(10), Buffer.concat([content.subarray(0, -36), other.subarray(-36)]));
    expect((await errorOf(readSnapshotFile(disk, pathOf(10), () => {}))).message).toContain('trailer');
  });

  it('is detected at startup if bytes are missing from the middle', async () => {
    const disk = new MemoryDisk();
    await writeSnapshot(await openFolder(disk), 10);
    const content = disk.contentOf(pathOf(10));
    disk.plant(pathOf(10), Buffer.concat([content.subarray(0, 900), content.subarray(901)]));
    expect((await openFolder(disk)).newest).toBe(null);
  });

  it('never lets an unverified chunk reach the reader', async () => {
    const disk = new MemoryDisk();
    const chunks = chunksOf(10, 6, 200);
    await writeSnapshot(await openFolder(disk), 10, { chunks });
    disk.flipBit(pathOf(10), (disk.contentOf(pathOf(10)).length - 300) * 8);
    const found: Buffer[] = [];
    await errorOf(readSnapshotFile(disk, pathOf(10), (chunk) => void found.push(Buffer.from(chunk))));
    expect(found.length).toBeGreaterThan(2);
    expect(found).toEqual(chunks.slice(0, found.length));
  });

  it('in the newest file causes the next older snapshot to be loaded', async () => {
    for (const byte of [3, 600, 700]) {
      const disk = await directoryWithTwoSnapshots();
      disk.flipBit(pathOf(20), byte * 8);
      const rotten = disk.contentOf(pathOf(20));
      const errors: RaftkvError[] = [];
      const onDamage = async (error: RaftkvError) => {
        // Before anything is changed.
        expect(disk.contentOf(pathOf(20))).toEqual(rotten);
        errors.push(error);
        return ASIDE;
      };
      const snapshots = await openFolder(disk, { onDamage });
      expect(await newestGood(snapshots)).toEqual({ index: 10, chunks: chunksOf(10) });
      expect(errors.map(({ code }) => code)).toEqual(['SNAPSHOT_DAMAGED']);
      expect(disk.contentOf(`${ASIDE}/${snapshotName(20, 3)}`)).toEqual(rotten);
      disk.crash(() => 0.99);
      expect(filesIn(disk)).toEqual([pathOf(10)]);
      await writeSnapshot(snapshots, 30);
    }
  });

  it('is thrown, with no file touched, if quarantine is disabled', async () => {
    for (const byte of [3, 700]) {
      const disk = await directoryWithTwoSnapshots();
      disk.plant(`${pathOf(40)}.tmp`, Buffer.from('x'));
      disk.flipBit(pathOf(20), byte * 8);
      const before = disk.paths();
      const opening = openFolder(disk, { onDamage: null });
      const error = await errorOf(opening.then(loadAll));
      expect(error.code).toBe('SNAPSHOT_DAMAGED');
      expect(error.message).toContain(normalize(pathOf(20)));
      expect(error.remedy).not.toBe('');
      if (byte === 3) expect(disk.paths()).toEqual(before);
      expect(disk.contentOf(pathOf(20)).length).toBeGreaterThan(0);
    }
  });

  it('is handled the same way if a transfer finds the file truncated', async () => {
    const disk = new MemoryDisk();
    const snapshots = await openFolder(disk, { onDamage: async () => ASIDE });
    await writeSnapshot(snapshots, 20);
    disk.plant(pathOf(20), disk.contentOf(pathOf(20)).subarray(0, 600));
    expect([await snapshots.read(20, 3, 590, 20), snapshots.newest]).toEqual([null, null]);
  });

  it.each([20, 30])(
    'found at run time is replaced by the next snapshot, here at %i, even if quarantine is disabled',
    async (index) => {
      for (const onDamage of [null, async () => ASIDE]) {
        const disk = new MemoryDisk();
        const snapshots = await openFolder(disk, { onDamage });
        await writeSnapshot(snapshots, 20);
        await snapshots.verify(20, 3);
        expect(snapshots.newest?.index).toBe(20);
        disk.flipBit(pathOf(20), 700 * 8);
        await snapshots.verify(20, 3);
        expect([snapshots.newest, snapshots.hold(20, 3), await snapshots.read(20, 3, 0, 9)]).toEqual([
          null,
          null,
          null,
        ]);
        await writeSnapshot(snapshots, index);
        expect(filesIn(disk)).toEqual([pathOf(index)]);
        expect(await loadAll(snapshots)).toEqual(chunksOf(index));
      }
    },
  );

  it('includes a file whose name does not match its header', async () => {
    const disk = new MemoryDisk();
    await writeSnapshot(await openFolder(disk), 10);
    disk.plant(pathOf(99), disk.contentOf(pathOf(10)));
    const snapshots = await openFolder(disk);
    expect(snapshots.newest?.index).toBe(10);
    expect(disk.paths()).toEqual([`${ASIDE}/${snapshotName(99, 3)}`, pathOf(10)]);
  });

  it.each(['chunk', 'end'] as const)(
    'includes corruption that only the reader detects, at each %s, but not other reader errors',
    async (at) => {
      const disk = await directoryWithTwoSnapshots();
      const snapshots = await openFolder(disk);
      const failing = (error: Error) => ({
        ...VERIFY_ONLY,
        [at]: () => {
          throw error;
        },
      });
      await expect(snapshots.load(failing(new Error('mine')))).rejects.toThrow('mine');
      expect(snapshots.newest?.index).toBe(20);
      const damage = new RaftkvError('SNAPSHOT_DAMAGED', 'the counts do not agree');
      expect((await errorOf(snapshots.load(failing(damage)))).code).toBe('SNAPSHOT_DAMAGED');
      expect(snapshots.newest?.index).toBe(10);
    },
  );

  it('does not include I/O errors', async () => {
    const disk = await directoryWithTwoSnapshots();
    const snapshots = await openFolder(disk);
    disk.failOnce('EIO', ({ kind }) => kind === 'read');
    await expect(loadAll(snapshots)).rejects.toMatchObject({ code: 'EIO' });
    expect(filesIn(disk)).toEqual([pathOf(10), pathOf(20)]);
    expect(snapshots.newest?.index).toBe(20);
  });
});

describe('an old snapshot left by a crash', () => {
  it('is removed only after the newest has been fully loaded', async () => {
    const disk = await directoryWithTwoSnapshots();
    const snapshots = await openFolder(disk);
    expect(filesIn(disk)).toEqual([pathOf(10), pathOf(20)]);
    expect(await loadAll(snapshots)).toEqual(chunksOf(20));
    expect(filesIn(disk)).toEqual([pathOf(20)]);
  });
});

describe('a transfer', () => {
  it('reads any range of the newest snapshot, and returns null for any other snapshot', async () => {
    const disk = new MemoryDisk();
    const snapshots = await openFolder(disk);
    await writeSnapshot(snapshots, 10, { chunks: [Buffer.alloc(SNAPSHOT_READ_BYTES_MAX, 'xyz')] });
    const content = disk.contentOf(pathOf(10));
    const byteLength = content.length;
    for (const [offset, length] of [
      [0, 10],
      [5, 600],
      [byteLength - 3, 10],
      [byteLength, 10],
      [byteLength + 9, 1],
    ] as const) {
      const piece = await snapshots.read(10, 3, offset, length);
      expect(piece?.byteLength).toBe(byteLength);
      expect(piece?.bytes.equals(content.subarray(offset, offset + length))).toBe(true);
    }
    expect((await snapshots.read(10, 3, 0, 1e12))?.bytes.length).toBe(SNAPSHOT_READ_BYTES_MAX);
    expect(await snapshots.read(10, 4, 0, 10)).toBe(null);
    expect(await snapshots.read(9, 3, 0, 10)).toBe(null);
  });

  it('keeps its held file, however many newer snapshots are written', async () => {
    const disk = new MemoryDisk();
    const snapshots = await openFolder(disk);
    await writeSnapshot(snapshots, 10);
    const content = disk.contentOf(pathOf(10));
    const releases = [snapshots.hold(10, 3), snapshots.hold(10, 3)];
    expect(snapshots.hold(11, 3)).toBe(null);
    for (const index of [20, 30]) await writeSnapshot(snapshots, index);
    expect(filesIn(disk)).toEqual([pathOf(10), pathOf(30)]);
    expect((await snapshots.read(10, 3, 0, 1e6))?.bytes).toEqual(content);
    for (let i = 0; i < 2; i++) releases[0]?.();
    await waitUntilIdle();
    expect((await snapshots.read(10, 3, 0, 1e6))?.bytes).toEqual(content);
    releases[1]?.();
    await waitUntilIdle();
    expect(filesIn(disk)).toEqual([pathOf(30)]);
    expect(await snapshots.read(10, 3, 0, 10)).toBe(null);
    expect(snapshots.hold(10, 3)).toBe(null);
    // The newest stays without being held.
    snapshots.hold(30, 3)?.();
    await waitUntilIdle();
    expect(filesIn(disk)).toEqual([pathOf(30)]);
    await writeSnapshot(snapshots, 40);
    expect(filesIn(disk)).toEqual([pathOf(40)]);
  });

  it('never loses its file between two reads', async () => {
    const disk = new MemoryDisk();
    const snapshots = await openFolder(disk);
    await writeSnapshot(snapshots, 10);
    const held: (() => void)[] = [];
    disk.schedule = (operation, complete) => {
      if (operation.kind === 'open' && operation.path === pathOf(10)) held.push(complete);
      else queueMicrotask(complete);
    };
    const reading = snapshots.read(10, 3, 0, 100);
    await writeSnapshot(snapshots, 20);
    held[0]?.();
    expect((await reading)?.bytes.length).toBe(100);
    await waitUntilIdle();
    expect(filesIn(disk)).toEqual([pathOf(20)]);
  });

  it('logs a failure to remove an old file, which the next snapshot runs into again', async () => {
    const disk = new MemoryDisk();
    const logged: string[] = [];
    const logger = {
      debug() {},
      info() {},
      warn() {},
      error: (_: object, message: string) => void logged.push(message),
    };
    const snapshots = await openFolder(disk, { logger });
    await writeSnapshot(snapshots, 10);
    const release = snapshots.hold(10, 3);
    await writeSnapshot(snapshots, 20);
    disk.fault = ({ kind }) => (kind === 'remove' ? 'EIO' : null);
    release?.();
    await waitUntilIdle();
    expect(logged).toHaveLength(1);
    await expect(writeSnapshot(snapshots, 30)).rejects.toMatchObject({ code: 'EIO' });
    expect(snapshots.newest?.index).toBe(30);
    disk.fault = () => null;
    await writeSnapshot(snapshots, 40);
    expect(filesIn(disk)).toEqual([pathOf(40)]);
  });

  it('produces an identical file, which becomes the newest snapshot', async () => {
    const [there, here] = [new MemoryDisk(), new MemoryDisk()];
    const [from, to] = [await openFolder(there), await openFolder(here)];
    await writeSnapshot(to, 5);
    await writeSnapshot(from, 10);
    const info = await transfer(from, to, 10, 3);
    expect(info).toEqual(from.newest);
    expect(to.newest).toEqual(info);
    expect(filesIn(here)).toEqual([pathOf(10)]);
    expect(here.contentOf(pathOf(10))).toEqual(there.contentOf(pathOf(10)));
    expect(await loadAll(to)).toEqual(chunksOf(10));
  });

  it('resumes after a lost connection, and restarts for a different snapshot', async () => {
    const disk = new MemoryDisk();
    const from = await openFolder(new MemoryDisk());
    const to = await openFolder(disk);
    await writeSnapshot(from, 10);
    const first = await to.receive(10, 3);
    expect(first.byteLength).toBe(0);
    await first.append((await from.read(10, 3, 0, 1234))?.bytes ?? Buffer.alloc(0));
    expect((await to.receive(10, 3)).byteLength).toBe(1234);
    // Requested again while an append is in flight, which must be counted.
    disk.schedule = (operation, complete) => {
      if (operation.kind === 'write') setImmediate(complete);
      else queueMicrotask(complete);
    };
    const appending = first.append((await from.read(10, 3, 1234, 100))?.bytes ?? Buffer.alloc(0));
    expect((await to.receive(10, 3)).byteLength).toBe(1334);
    await appending;
    await transfer(from, to, 10, 3);
    expect(await loadAll(to)).toEqual(chunksOf(10));

    const abandoned = await to.receive(20, 3);
    await abandoned.append(Buffer.alloc(100));
    const other = await to.receive(20, 4);
    expect(other.byteLength).toBe(0);
    expect((await errorOf(abandoned.append(Buffer.alloc(1)))).code).toBe('INVARIANT_BROKEN');
    expect(filesIn(disk)).toEqual([pathOf(10), `${pathOf(20, 4)}.part`]);
    await other.abandon();
    expect((await to.receive(20, 4)).byteLength).toBe(0);
  });

  it('does not install a file that fails verification, and can restart', async () => {
    const there = new MemoryDisk();
    const disk = new MemoryDisk();
    const from = await openFolder(there);
    const to = await openFolder(disk);
    await writeSnapshot(to, 5);
    await writeSnapshot(from, 10, { chunks: chunksOf(10, 3, 100) });
    const content = there.contentOf(pathOf(10));
    const bring = async (bytes: Buffer, index = 10, term = 3) => {
      const receiver = await to.receive(index, term);
      await receiver.append(bytes);
      return receiver.finish(VERIFY_ONLY);
    };
    for (let byte = 0; byte < content.length; byte += 7) {
      const rotten = Buffer.from(content);
      rotten.writeUInt8(rotten.readUInt8(byte) ^ 0x10, byte);
      expect((await errorOf(bring(rotten))).code).toBe('SNAPSHOT_DAMAGED');
      expect(filesIn(disk)).toEqual([pathOf(5)]);
    }
    for (const bytes of [Buffer.alloc(0), content.subarray(0, -1), Buffer.concat([content, Buffer.alloc(1)])]) {
      expect((await errorOf(bring(bytes))).code).toBe('SNAPSHOT_DAMAGED');
    }
    expect((await errorOf(bring(content, 11))).code).toBe('SNAPSHOT_DAMAGED');
    expect((await errorOf(bring(content, 10, 4))).code).toBe('SNAPSHOT_DAMAGED');
    const foreign = await openFolder(there, { directory: '/foreign', clusterName: 'other' });
    await writeSnapshot(foreign, 10);
    expect((await errorOf(bring(there.contentOf(`/foreign/${snapshotName(10, 3)}`)))).code).toBe('DATA_DIR_FOREIGN');
    expect(to.newest?.index).toBe(5);
    expect((await bring(content)).index).toBe(10);
  });

  it('racing with a local snapshot keeps the newer of the two, whichever finishes last', async () => {
    for (const [own, received] of [
      [20, 30],
      [30, 20],
      [20, 20],
    ] as const) {
      const disk = new MemoryDisk();
      const from = await openFolder(new MemoryDisk());
      const to = await openFolder(disk);
      await writeSnapshot(from, received);
      const writer = await to.write({ index: own, term: 3, configuration: configurationOf(own), logDigest: 0 });
      await transfer(from, to, received, 3);
      for (const chunk of chunksOf(own)) await writer.write(chunk);
      expect((await writer.finish()).index).toBe(Math.max(own, received));
      expect(to.newest?.index).toBe(Math.max(own, received));
      expect(filesIn(disk)).toEqual([pathOf(Math.max(own, received))]);
      expect(await loadAll(to)).toEqual(chunksOf(Math.max(own, received)));
      await writeSnapshot(to, 40);
    }
  });
});

describe('a full disk', () => {
  const FULL = ['ENOSPC', QUOTA_EXCEEDED];

  it.each(FULL)(
    'aborts a snapshot without leftovers, and the next one succeeds once there is space: %s',
    { tags: 'long' },
    async (code) => {
      const chunks = chunksOf(20, 8, 300_000);
      for (const kind of ['write', 'sync', 'rename'] as const) {
        for (let nth = 1; nth <= 3; nth++) {
          const disk = new MemoryDisk();
          const snapshots = await openFolder(disk);
          await writeSnapshot(snapshots, 10);
          let seen = 0;
          disk.failOnce(code, (operation) => operation.kind === kind && ++seen === (kind === 'rename' ? 1 : nth));
          await expect(writeSnapshot(snapshots, 20, { chunks }), kind).rejects.toHaveProperty(
            'errno',
            systemError(code, kind).errno,
          );
          expect(filesIn(disk)).toEqual([pathOf(10)]);
          expect(await loadAll(snapshots)).toEqual(chunksOf(10));
          await writeSnapshot(snapshots, 21);
          expect(await loadAll(snapshots)).toEqual(chunksOf(21));
        }
      }
    },
  );

  it.each(FULL)('aborts a transfer the same way: %s', { tags: 'long' }, async (code) => {
    const from = await openFolder(new MemoryDisk());
    await writeSnapshot(from, 20, { chunks: chunksOf(20, 2, 3_000_000) });
    for (const kind of ['write', 'sync', 'rename'] as const) {
      const disk = new MemoryDisk();
      const to = await openFolder(disk);
      await writeSnapshot(to, 10);
      disk.failOnce(code, (operation) => operation.kind === kind);
      await expect(transfer(from, to, 20, 3, 1e6), kind).rejects.toHaveProperty('errno', systemError(code, kind).errno);
      expect(filesIn(disk)).toEqual([pathOf(10)]);
      expect(to.newest?.index).toBe(10);
      await transfer(from, to, 20, 3, 1e6);
      expect(filesIn(disk)).toEqual([pathOf(20)]);
    }
  });

  it('is handled the same way when the disk runs out of capacity', async () => {
    const disk = new MemoryDisk();
    const snapshots = await openFolder(disk);
    const { byteLength } = await writeSnapshot(snapshots, 10);
    disk.capacityBytes = byteLength * 2 - 1;
    await expect(writeSnapshot(snapshots, 20)).rejects.toMatchObject({ code: 'ENOSPC' });
    expect(filesIn(disk)).toEqual([pathOf(10)]);
  });
});

describe('any other disk failure', () => {
  it('propagates unchanged, is fatal for that file, and leaves the newest snapshot intact', async () => {
    for (const kind of ['open', 'write', 'sync', 'close', 'rename'] as const) {
      const disk = new MemoryDisk();
      const snapshots = await openFolder(disk);
      await writeSnapshot(snapshots, 10);
      let files = 0;
      disk.failOnce('EIO', (operation) => {
        if (operation.path.endsWith('.tmp')) files++;
        return operation.path.endsWith('.tmp') && operation.kind === kind;
      });
      await expect(writeSnapshot(snapshots, 20), kind).rejects.toMatchObject({ code: 'EIO' });
      expect(files).toBeGreaterThan(0);
      expect(snapshots.newest?.index).toBe(10);
      expect((await newestGood(await openFolder(disk)))?.index).toBe(10);
    }
  });

  it('rejects all calls after a failed write', async () => {
    const disk = new MemoryDisk();
    const snapshots = await openFolder(disk);
    const receiver = await snapshots.receive(10, 3);
    disk.failOnce('EIO', ({ kind }) => kind === 'write');
    await expect(receiver.append(Buffer.alloc(10))).rejects.toMatchObject({ code: 'EIO' });
    expect((await errorOf(receiver.append(Buffer.alloc(10)))).code).toBe('INVARIANT_BROKEN');
    expect((await errorOf(receiver.finish(VERIFY_ONLY))).code).toBe('INVARIANT_BROKEN');
  });
});

describe('on the real file system', () => {
  let root: string;
  beforeAll(() => {
    root = makeDiskFolder();
  });
  afterAll(() => rmSync(root, { recursive: true, force: true }));

  it('a snapshot is written, sent, loaded, replaced, and quarantined if corrupt', async () => {
    const aside = join(root, 'damaged');
    const at = (name: string) => openFolder(fileDisk, { directory: join(root, name), onDamage: async () => aside });
    const [from, to] = [await at('from'), await at('to')];
    await writeSnapshot(to, 5);
    const chunks = chunksOf(10, 40, 65_536);
    await writeSnapshot(from, 10, { chunks });
    await transfer(from, to, 10, 3, 300_000);
    expect(readdirSync(join(root, 'to'))).toEqual([snapshotName(10, 3)]);
    const again = await at('to');
    const found = await loadAll(again);
    expect(found.length).toBe(chunks.length);
    expect(found.every((chunk, place) => chunks[place]?.equals(chunk))).toBe(true);
    const path = join(root, 'to', snapshotName(10, 3));
    const bytes = readFileSync(path);
    bytes.writeUInt8(bytes.readUInt8(1_000_000) ^ 1, 1_000_000);
    writeFileSync(path, bytes);
    expect(await newestGood(again)).toBe(null);
    expect(readdirSync(join(root, 'to'))).toEqual([]);
    expect(readdirSync(aside)).toEqual([snapshotName(10, 3)]);
  });
});

describe('snapshot files for tools', () => {
  it('are copied chunk by chunk with new metadata', async () => {
    const disk = new MemoryDisk();
    await writeSnapshot(await openFolder(disk), 10);
    await disk.makeDirectory('/new');
    disk.plant('/new/copy.tmp', Buffer.from('left by an interrupted run'));
    const { term } = await readSnapshotHead(disk, pathOf(10));
    const head = { index: 10, term, configuration: Buffer.from('other'), logDigest: 0, clusterName: 'new' };
    await writeSnapshotFile(disk, '/new/copy', head, (write) => readSnapshotFile(disk, pathOf(10), write));
    const found: Buffer[] = [];
    const read = await readSnapshotFile(disk, '/new/copy', (chunk) => void found.push(Buffer.from(chunk)));
    expect(read).toMatchObject({ ...head, chunks: 4 });
    expect(found).toEqual(chunksOf(10));
    expect(disk.paths().filter((path) => path.startsWith('/new'))).toEqual(['/new/copy']);
  });

  it('are read with one chunk in flight at a time', async () => {
    const disk = new MemoryDisk();
    await writeSnapshot(await openFolder(disk), 10);
    let open = 0;
    await readSnapshotFile(disk, pathOf(10), async () => {
      expect(++open).toBe(1);
      await waitUntilIdle();
      open--;
    });
  });

  it('are prefetched, and a read error is reported only when its bytes are needed', async () => {
    const disk = new MemoryDisk();
    const chunks = Array.from({ length: 12 }, (_, i) => Buffer.alloc(100_000, `${i}`));
    await writeSnapshot(await openFolder(disk), 10, { chunks });
    let taken = 0;
    const reading = readSnapshotFile(disk, pathOf(10), async () => {
      taken++;
      if (taken === 1) disk.failOnce('EIO', ({ kind }) => kind === 'read');
      await waitUntilIdle();
    });
    await expect(reading).rejects.toMatchObject({ code: 'EIO' });
    expect(taken).toBeGreaterThan(1);
    expect(taken).toBeLessThan(chunks.length);
  });

  it('are not left behind if anything fails', async () => {
    const disk = new MemoryDisk();
    await disk.makeDirectory('/new');
    const head = { index: 1, term: 1, configuration: Buffer.alloc(0), logDigest: 0, clusterName: 'new' };
    const failing = writeSnapshotFile(disk, '/new/f', head, async (write) => {
      await write(Buffer.from('x'));
      throw new Error('mine');
    });
    await expect(failing).rejects.toThrow('mine');
    expect(disk.paths()).toEqual([]);
    disk.failOnce('EIO', ({ kind }) => kind === 'sync');
    await expect(writeSnapshotFile(disk, '/new/f', head, async () => {})).rejects.toMatchObject({ code: 'EIO' });
    expect(disk.paths()).toEqual([]);
  });
});
