import { join } from 'node:path';
import { readUint64 } from '../../base/uint64.ts';
import { type Disk, type DiskFile, withFile } from '../disk/disk.ts';
import { readSectors, segmentName, walDamaged } from '../segments/files.ts';
import { RECORD_HEADER_BYTES, SECTOR_BYTES, verifyRecord } from '../segments/format.ts';

/** The number of entries per chunk: 64 KiB, so that a short log doesn't waste memory and a long one has few chunks. */
const ENTRIES_PER_CHUNK = 4096;
const FIELDS_PER_ENTRY = 4;
const LENGTH_FIELD = 2;

export interface EntryLocation {
  readonly index: number;
  readonly segment: number;
  /** The place of the record's header in the content of the segment (`segments/sectors.ts`). */
  readonly offset: number;
  /** The length of the record, header included. */
  readonly length: number;
  /** The CRC of the record before, which seeds the CRC of this one. */
  readonly chainBefore: number;
}

/**
 * The locations of all entries of the log on the disk. They are in typed arrays, 16 bytes per entry, that are allocated
 * in chunks. So a long log needs no object per entry, and it grows without being copied.
 */
export class EntryLocations {
  readonly #chunks: Uint32Array[] = [];
  #count = 0;
  /** The number of entries at the beginning of the first chunk that were forgotten; below `ENTRIES_PER_CHUNK`. */
  #skipped = 0;
  /** The index of the first entry; if there is none, the index of the next entry. */
  #firstIndex = 1;

  get isEmpty(): boolean {
    return this.#count === 0;
  }

  /** The index of the first entry; `lastIndex + 1` if there is none. */
  get firstIndex(): number {
    return this.#firstIndex;
  }

  /** The index of the last entry; if there is none, the index before the first entry to come. */
  get lastIndex(): number {
    return this.#firstIndex + this.#count - 1;
  }

  /**
   * Records the location of an entry. It replaces the entries from `index` on, as it does on the disk. The log begins
   * with it if there was no entry before, or only entries from `index` on.
   */
  put(index: number, segment: number, offset: number, length: number, chainBefore: number): void {
    this.truncate(index - 1);
    if (this.#count === 0) this.#firstIndex = index;
    const slot = this.#skipped + this.#count;
    const chunkNumber = Math.floor(slot / ENTRIES_PER_CHUNK);
    let chunk = this.#chunks[chunkNumber];
    if (chunk === undefined) {
      chunk = new Uint32Array(ENTRIES_PER_CHUNK * FIELDS_PER_ENTRY);
      this.#chunks.push(chunk);
    }
    const at = (slot % ENTRIES_PER_CHUNK) * FIELDS_PER_ENTRY;
    chunk[at] = segment;
    chunk[at + 1] = offset;
    chunk[at + LENGTH_FIELD] = length;
    chunk[at + 3] = chainBefore;
    this.#count++;
  }

  /** Forgets all entries after `lastIndex`. */
  truncate(lastIndex: number): void {
    const count = Math.max(0, lastIndex - this.#firstIndex + 1);
    if (count >= this.#count) return;
    this.#count = count;
    if (count === 0) this.#skipped = 0;
    this.#chunks.length = Math.ceil((this.#skipped + count) / ENTRIES_PER_CHUNK);
  }

  /** Forgets all entries. The next entry is `lastIndex + 1`. */
  restart(lastIndex: number): void {
    this.truncate(this.#firstIndex - 1);
    this.#firstIndex = lastIndex + 1;
  }

  /**
   * Forgets the entries in segments below `segment`. They are the first ones, because later entries are in later
   * segments.
   */
  dropSegmentsBelow(segment: number): void {
    let low = 0;
    let high = this.#count;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#field(middle, 0) < segment) low = middle + 1;
      else high = middle;
    }
    this.#firstIndex += low;
    this.#count -= low;
    this.#skipped = this.#count === 0 ? 0 : this.#skipped + low;
    this.#chunks.splice(0, this.#count === 0 ? this.#chunks.length : Math.floor(this.#skipped / ENTRIES_PER_CHUNK));
    this.#skipped %= ENTRIES_PER_CHUNK;
  }

  /** Returns the smallest index, at least `firstIndex - 1`, such that the records after it take at most `bytes`. */
  indexBeforeTail(bytes: number): number {
    let slot = this.#count;
    let remaining = bytes;
    while (slot > 0) {
      remaining -= this.#field(slot - 1, LENGTH_FIELD);
      if (remaining < 0) break;
      slot--;
    }
    return this.#firstIndex + slot - 1;
  }

  /** Returns null if the log has no entry of this index. */
  get(index: number): EntryLocation | null {
    const slot = index - this.#firstIndex;
    if (slot < 0 || slot >= this.#count) return null;
    return {
      index,
      segment: this.#field(slot, 0),
      offset: this.#field(slot, 1),
      length: this.#field(slot, LENGTH_FIELD),
      chainBefore: this.#field(slot, 3),
    };
  }

  #field(slot: number, field: number): number {
    const at = this.#skipped + slot;
    const chunk = this.#chunks[Math.floor(at / ENTRIES_PER_CHUNK)];
    return chunk?.[(at % ENTRIES_PER_CHUNK) * FIELDS_PER_ENTRY + field] ?? 0;
  }
}

/**
 * Two entries are read together if at most this many bytes are between them. Block headers, padding and hard states are
 * shorter; a longer gap consists of entries that were replaced.
 */
const GAP_BYTES_MAX = 8 * SECTOR_BYTES;

/**
 * Reads entries from the disk and verifies the CRC of each. The file is opened for each run of neighbouring entries,
 * not shared with the write path, which closes a segment when it advances to the next one. Such reads are rare.
 * @throws RaftkvError WAL_DAMAGED if an entry doesn't verify
 */
export async function readEntries(
  disk: Disk,
  directory: string,
  locations: EntryLocations,
  fromIndex: number,
  toIndex: number,
  bytesMax: number,
): Promise<Buffer[]> {
  const entries: Buffer[] = [];
  // All locations are looked up first: the log may be truncated during the reads, but the bytes on the disk stay.
  for (const run of groupIntoRuns(locations, fromIndex, toIndex, bytesMax)) {
    const path = join(directory, segmentName(run[0]?.segment ?? 0));
    await withFile(disk, path, (file) => readRun(file, path, run, entries));
  }
  return entries;
}

/** Returns the locations of the entries, split into runs of neighbours in one file. */
function groupIntoRuns(
  locations: EntryLocations,
  fromIndex: number,
  toIndex: number,
  bytesMax: number,
): EntryLocation[][] {
  const runs: EntryLocation[][] = [];
  let bytes = 0;
  let last: EntryLocation | null = null;
  for (let index = fromIndex; index <= toIndex; index++) {
    const location = locations.get(index);
    if (location === null) break;
    bytes += location.length - RECORD_HEADER_BYTES;
    if (bytes > bytesMax && last !== null) break;
    const lastEnd = last === null ? 0 : last.offset + last.length;
    const gap = location.offset - lastEnd;
    const isAdjacent = last !== null && location.segment === last.segment && gap >= 0 && gap <= GAP_BYTES_MAX;
    if (isAdjacent) runs.at(-1)?.push(location);
    else runs.push([location]);
    last = location;
  }
  return runs;
}

async function readRun(file: DiskFile, path: string, run: readonly EntryLocation[], entries: Buffer[]): Promise<void> {
  const sectors = await readSectors(path, file);
  const from = sectors.positionOf(run[0]?.offset ?? 0);
  const start = from - (from % SECTOR_BYTES);
  const end = run.reduce((_, { offset, length }) => offset + length, 0);
  const bytes = Buffer.allocUnsafe(sectors.diskBytesOf(end) - start);
  const count = await file.read(bytes, 0, bytes.length, start);
  const content = count < bytes.length ? null : sectors.contentOf(bytes, 0, count);
  for (const { index, offset, length, chainBefore } of run) {
    const at = offset - sectors.contentBytesIn(start);
    if (content === null || verifyRecord(content, at, at + length, chainBefore) !== length) {
      throw walDamaged(path, sectors.positionOf(offset), `entry ${index} is corrupt on disk`);
    }
    if (readUint64(content, at + 12) !== index)
      throw walDamaged(path, sectors.positionOf(offset), `another entry is in the place of entry ${index}`);
    entries.push(content.subarray(at + RECORD_HEADER_BYTES, at + length));
  }
}
