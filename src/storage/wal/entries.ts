import { join } from 'node:path';
import { readUint64 } from '../../base/uint64.ts';
import { type Disk, type DiskFile, withFile } from '../disk/disk.ts';
import { readSectorLayout, segmentName, walCorruptError } from '../segments/files.ts';
import { RECORD_HEADER_BYTES, SECTOR_BYTES, verifyRecord } from '../segments/format.ts';

/** The in-memory index from log index to on-disk location, and reading entries back from the WAL with it. */

/**
 * Entries per index chunk (64 KiB). Small enough not to waste memory on a short log, large enough to keep chunks few.
 */
const ENTRIES_PER_CHUNK = 4096;
const FIELDS_PER_ENTRY = 4;
const LENGTH_FIELD = 2;

export interface EntryLocation {
  readonly index: number;
  readonly segment: number;
  /** The content offset of the record header: its offset in the segment excluding stamps (`segments/sectors.ts`). */
  readonly offset: number;
  /** The length of the record, header included. */
  readonly length: number;
  /** The CRC of the previous record, which seeds this record's CRC. */
  readonly chainBefore: number;
}

/**
 * Maps each log index to the entry's location on disk. Locations take 16 bytes each in fixed-size typed arrays
 * (chunks), so a long log needs no per-entry objects and grows without copying.
 */
export class EntryLocations {
  readonly #chunks: Uint32Array[] = [];
  #count = 0;
  /** The number of compacted entries at the start of the first chunk. Always less than `ENTRIES_PER_CHUNK`. */
  #compactedInFirstChunk = 0;
  /** The index of the first entry or, if the log is empty, of the next entry to be appended. */
  #firstIndex = 1;

  get isEmpty(): boolean {
    return this.#count === 0;
  }

  /** The index of the first entry, or `lastIndex + 1` if the log is empty. */
  get firstIndex(): number {
    return this.#firstIndex;
  }

  /** The index of the last entry or, if the log is empty, the index just before the next entry. */
  get lastIndex(): number {
    return this.#firstIndex + this.#count - 1;
  }

  /**
   * Records an entry's location, replacing all entries from `index` on, just as the record does on disk. If no earlier
   * entry remains, the log now starts at `index`.
   */
  put(index: number, segment: number, offset: number, length: number, chainBefore: number): void {
    this.truncate(index - 1);
    if (this.#count === 0) this.#firstIndex = index;
    const slot = this.#compactedInFirstChunk + this.#count;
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

  /** Drops all entries after `lastIndex`. */
  truncate(lastIndex: number): void {
    const count = Math.max(0, lastIndex - this.#firstIndex + 1);
    if (count >= this.#count) return;
    this.#count = count;
    if (count === 0) this.#compactedInFirstChunk = 0;
    this.#chunks.length = Math.ceil((this.#compactedInFirstChunk + count) / ENTRIES_PER_CHUNK);
  }

  /** Drops all entries. The next entry will have index `lastIndex + 1`. */
  resetAfter(lastIndex: number): void {
    this.truncate(this.#firstIndex - 1);
    this.#firstIndex = lastIndex + 1;
  }

  /** Drops the entries stored in segments numbered below `segment`. They always form a prefix of the log. */
  dropSegmentsBelow(segment: number): void {
    let low = 0;
    let high = this.#count;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#readField(middle, 0) < segment) low = middle + 1;
      else high = middle;
    }
    this.#firstIndex += low;
    this.#count -= low;
    this.#compactedInFirstChunk = this.#count === 0 ? 0 : this.#compactedInFirstChunk + low;
    this.#chunks.splice(
      0,
      this.#count === 0 ? this.#chunks.length : Math.floor(this.#compactedInFirstChunk / ENTRIES_PER_CHUNK),
    );
    this.#compactedInFirstChunk %= ENTRIES_PER_CHUNK;
  }

  /** Returns the smallest index (at least `firstIndex - 1`) such that the entries after it total at most `bytes`. */
  indexBeforeTail(bytes: number): number {
    let slot = this.#count;
    let remaining = bytes;
    while (slot > 0) {
      remaining -= this.#readField(slot - 1, LENGTH_FIELD);
      if (remaining < 0) break;
      slot--;
    }
    return this.#firstIndex + slot - 1;
  }

  /** Returns null if the log has no entry at this index. */
  get(index: number): EntryLocation | null {
    const slot = index - this.#firstIndex;
    if (slot < 0 || slot >= this.#count) return null;
    return {
      index,
      segment: this.#readField(slot, 0),
      offset: this.#readField(slot, 1),
      length: this.#readField(slot, LENGTH_FIELD),
      chainBefore: this.#readField(slot, 3),
    };
  }

  #readField(slot: number, field: number): number {
    const at = this.#compactedInFirstChunk + slot;
    const chunk = this.#chunks[Math.floor(at / ENTRIES_PER_CHUNK)];
    return chunk?.[(at % ENTRIES_PER_CHUNK) * FIELDS_PER_ENTRY + field] ?? 0;
  }
}

/**
 * Entries separated by at most this many bytes are fetched in one read. Block headers, padding and hard states take
 * less; a larger gap consists of overwritten entries.
 */
const COALESCED_READ_GAP_BYTES_MAX = 8 * SECTOR_BYTES;

/**
 * Reads entries from disk and verifies their CRCs. Such reads are rare, so each run of adjacent entries opens its own
 * descriptor instead of sharing the write path's, which is closed on segment rotation.
 * @throws RaftkvError WAL_DAMAGED if an entry fails verification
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
  // Look up all locations first. The log may be truncated during the reads, but the bytes stay on disk.
  for (const run of groupAdjacentEntries(locations, fromIndex, toIndex, bytesMax)) {
    const path = join(directory, segmentName(run[0]?.segment ?? 0));
    await withFile(disk, path, (file) => readAdjacentEntries(file, path, run, entries));
  }
  return entries;
}

/** Returns the entries' locations, grouped into runs that are close together in one segment. */
function groupAdjacentEntries(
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
    const isAdjacent =
      last !== null && location.segment === last.segment && gap >= 0 && gap <= COALESCED_READ_GAP_BYTES_MAX;
    if (isAdjacent) runs.at(-1)?.push(location);
    else runs.push([location]);
    last = location;
  }
  return runs;
}

async function readAdjacentEntries(
  file: DiskFile,
  path: string,
  run: readonly EntryLocation[],
  entries: Buffer[],
): Promise<void> {
  const sectors = await readSectorLayout(path, file);
  const from = sectors.filePositionOf(run[0]?.offset ?? 0);
  const start = from - (from % SECTOR_BYTES);
  const end = run.reduce((_, { offset, length }) => offset + length, 0);
  const bytes = Buffer.allocUnsafe(sectors.diskBytesOf(end) - start);
  const count = await file.read(bytes, 0, bytes.length, start);
  const content = count < bytes.length ? null : sectors.stripSectorStamps(bytes, 0, count);
  for (const { index, offset, length, chainBefore } of run) {
    const at = offset - sectors.contentCapacityOf(start);
    if (content === null || verifyRecord(content, at, at + length, chainBefore) !== length) {
      throw walCorruptError(path, sectors.filePositionOf(offset), `entry ${index} is corrupt on disk`);
    }
    if (readUint64(content, at + 12) !== index)
      throw walCorruptError(
        path,
        sectors.filePositionOf(offset),
        `a different entry is stored at the location of entry ${index}`,
      );
    entries.push(content.subarray(at + RECORD_HEADER_BYTES, at + length));
  }
}
