import { describe, expect, it } from 'vitest';
import { type DiskOperation, MemoryDisk } from '../../support/memory-disk.ts';
import { seededRandom } from '../../support/random.ts';
import { SWEEP_STRIDE, sampleOf } from '../../support/sweep.ts';
import { append, errorOf, type Opened, open, SMALL, someEntries, texts, waitUntilIdle } from './harness.ts';

/** Tests a log that is continually written and compacted, so that its files are recycled as new segments. */

const SECTOR_BYTES = 512;
const SEGMENT_BYTES = SMALL.walSegmentBytes ?? 0;
/** For the writes that a test makes after those of `cycle`. */
const ROOM_SECTORS = 10;
/** More than the log grows between two compactions. */
const GROWTH_BYTES = 64 * 1024;
const version = () => 2;
/** The number of sectors at the end of a file that another segment has written. */
function leftOf(content: Buffer, path: string): number {
  const stampAt = (sectors: number) => content.readUInt32LE(content.length - sectors * SECTOR_BYTES + SECTOR_BYTES - 8);
  const number = Number(path.slice(-20, -4));
  let count = 0;
  while (stampAt(count + 1) > 0 && stampAt(count + 1) < number) count++;
  return count;
}

interface Cycled {
  readonly disk: MemoryDisk;
  readonly opened: Opened;
  /** The log's entries, from `wal.firstIndex` on. */
  readonly entries: string[];
  /** The file of the active segment. */
  readonly path: string;
}

/** Writes and compacts until the active segment is a reused file with free space. */
async function cycle(seed = 1, onOperation: (operation: DiskOperation) => void = () => {}): Promise<Cycled> {
  let path = '';
  const disk = new MemoryDisk({
    schedule(operation, complete) {
      if (operation.kind === 'write' && operation.dataSync) path = operation.path;
      onOperation(operation);
      queueMicrotask(complete);
    },
  });
  const opened = await open(disk, { version });
  const { wal } = opened;
  const all: string[] = [];
  const hasRoom = () => leftOf(disk.contentOf(path), path) > ROOM_SECTORS;
  for (const [n, entry] of someEntries(300, seed).entries()) {
    await append(wal, [entry], n % 5 === 0 ? { hardState: Buffer.from(`h${n}`) } : {});
    all.push(...texts([entry]));
    if (n % 30 === 29) await wal.compact(n - 8, GROWTH_BYTES);
    await waitUntilIdle();
    if (n > 120 && hasRoom()) break;
  }
  expect(hasRoom()).toBe(true);
  return { disk, opened, path, entries: all.slice(wal.firstIndex - 1) };
}

const beginOf = ({ opened }: Cycled) => ({ index: opened.wal.firstIndex - 1, term: 1 });

describe('a log that reuses segment files', () => {
  it('stops writing zeros', async () => {
    let zeros = 0;
    const isFill = ({ kind, dataSync, length }: DiskOperation) =>
      kind === 'write' && !dataSync && length > SECTOR_BYTES;
    const { opened } = await cycle(1, (operation) => {
      if (isFill(operation)) zeros += operation.length;
    });
    for (let round = 0; round < 12; round++) {
      if (round === 6) zeros = 0;
      await append(opened.wal, someEntries(60, round));
      await opened.wal.compact(opened.wal.lastIndex - 8, GROWTH_BYTES);
      await waitUntilIdle();
    }
    expect(zeros).toBe(0);
    await opened.wal.close();
  });

  it('reads its entries back, and recovers them at the next startup', async () => {
    const cycled = await cycle();
    const { wal } = cycled.opened;
    expect(texts(await wal.read(wal.firstIndex, wal.lastIndex, 1e9))).toEqual(cycled.entries);
    expect(texts(await wal.read(wal.lastIndex - 2, wal.lastIndex - 1, 1))).toEqual([cycled.entries.at(-3)]);
    await wal.close();
    const again = await open(cycled.disk, { version, begin: beginOf(cycled) });
    expect(texts(again.entries)).toEqual(cycled.entries);
    expect(again.hardState?.toString()).toMatch(/^h1\d[05]$/);
    await again.wal.close();
  });

  it('keeps only as many retired files as requested, and none across a restart', async () => {
    const { disk, opened } = await cycle();
    const { wal } = opened;
    const retired = () => disk.paths().filter((path) => path.endsWith('.retired')).length;
    for (const count of [4, 2]) {
      await append(wal, someEntries(100, 2, 900));
      await wal.compact(wal.lastIndex - 1, count * SEGMENT_BYTES);
      await waitUntilIdle();
      // One may have become a segment already.
      expect([count - 1, count]).toContain(retired());
      expect(wal.byteLength).toBe(disk.paths().reduce((sum, path) => sum + disk.contentOf(path).length, 0));
      await append(wal, someEntries(100, 2, 900));
    }
    const begin = { index: wal.lastIndex, term: 1 };
    await wal.close();
    await (await open(disk, { version, begin })).wal.close();
    expect(retired()).toBe(0);
  });

  it('prefetches or rewrites a range before writing a block to it', async () => {
    // A file is preallocated under the name that it was opened with.
    const ready = new Map<string, Set<number>>();
    const nameBefore = new Map<string, string>();
    const cold = new Set<string>();
    let renamed = '';
    const { opened } = await cycle(1, ({ kind, path, position, length, dataSync }) => {
      if (kind === 'rename' && !path.endsWith('.wal')) renamed = path;
      if (kind === 'rename' && path.endsWith('.wal')) ready.delete(`${path}.retired`);
      if (kind === 'open' && renamed !== '') {
        nameBefore.set(path, renamed);
        renamed = '';
      }
      const file = dataSync ? (nameBefore.get(path) ?? '') : path;
      const sectors = ready.get(file) ?? new Set();
      ready.set(file, sectors);
      for (let at = position; at < position + length; at += SECTOR_BYTES) {
        if (kind === 'write' && dataSync && !sectors.has(at)) cold.add(`${path} at ${at}`);
        if (kind === 'read' || kind === 'write') sectors.add(at);
      }
    });
    expect([...cold]).toEqual([]);
    await opened.wal.close();
  });

  it('continues if the old content of a reused file is unreadable', async () => {
    const unreadable = new Set<string>();
    const { disk, opened } = await cycle();
    disk.fault = ({ kind, path }) => {
      if (kind !== 'read') return null;
      unreadable.add(path);
      return 'EIO';
    };
    await append(opened.wal, someEntries(100, 2));
    await waitUntilIdle();
    disk.fault = () => null;
    expect([unreadable.size > 0, opened.fatal]).toEqual([true, []]);
    await opened.wal.close();
  });
});

describe('in a reused segment', () => {
  it('a torn write is truncated, whichever of its sectors reached the disk', async () => {
    for (let seed = 1; seed <= sampleOf(150); seed++) {
      const random = seededRandom(seed);
      const cycled = await cycle(seed % 7);
      const { disk, opened, path, entries } = cycled;
      const before = disk.contentOf(path);
      const more = someEntries(3, seed, 1200);
      await append(opened.wal, more);
      await opened.wal.close();
      const torn = disk.contentOf(path);
      const changed = Array.from({ length: torn.length / SECTOR_BYTES }, (_, n) => n * SECTOR_BYTES).filter(
        (at) => torn.compare(before, at, at + SECTOR_BYTES, at, at + SECTOR_BYTES) !== 0,
      );
      const lost = changed.filter(() => random() < 0.5);
      for (const at of lost) before.copy(torn, at, at, at + SECTOR_BYTES);
      disk.plant(path, torn);
      const again = await open(disk, { version, begin: beginOf(cycled) });
      expect(texts(again.entries), `seed ${seed}`).toEqual(lost.length === 0 ? [...entries, ...texts(more)] : entries);
      await append(again.wal, more.slice(1));
      await again.wal.close();
      const third = await open(disk, { version, begin: beginOf(cycled) });
      expect(texts(third.entries).slice(-2), `seed ${seed}`).toEqual(texts(more.slice(1)));
      expect(third.report.tornBytes).toBe(0);
      await third.wal.close();
    }
  });

  it('a flipped bit is corruption within the log, and harmless past its end', { tags: 'long' }, async () => {
    const cycled = await cycle(3);
    const { disk, opened, path, entries } = cycled;
    await opened.wal.close();
    const content = disk.contentOf(path);
    const number = Number(path.slice(-20, -4));
    const isOwn = (at: number) => content.readUInt32LE(at + SECTOR_BYTES - 8) === number;
    const sectors = Array.from({ length: content.length / SECTOR_BYTES - 1 }, (_, n) => (n + 1) * SECTOR_BYTES);
    const end = sectors.find((at) => !isOwn(at)) ?? 0;
    expect(end).toBeGreaterThan(SECTOR_BYTES);
    const random = seededRandom(1);
    for (let byte = SECTOR_BYTES; byte < content.length; byte += 3 * SWEEP_STRIDE) {
      const copy = disk.clone();
      copy.flipBit(path, byte * 8 + Math.floor(random() * 8));
      const opening = open(copy, { version, begin: beginOf(cycled) });
      if (byte < end) {
        expect((await errorOf(opening)).code, `byte ${byte}`).toBe('WAL_DAMAGED');
        continue;
      }
      const isStampOfNext = byte >= end + SECTOR_BYTES - 8 && byte < end + SECTOR_BYTES;
      // One more block may have been there.
      if (isStampOfNext) expect((await errorOf(opening)).code, `byte ${byte}`).toBe('WAL_DAMAGED');
      else {
        const again = await opening;
        expect(texts(again.entries), `byte ${byte}`).toEqual(entries);
        await again.wal.close();
      }
    }
  });
});
