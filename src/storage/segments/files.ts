import { basename, join } from 'node:path';
import { isError, RaftkvError } from '../../base/errors.ts';
import { printable } from '../../base/printable.ts';
import { checkFormatVersion } from '../../base/versions.ts';
import { type Disk, type DiskFile, isDiskFull, writeFully } from '../disk/disk.ts';
import {
  encodeSegmentHeader,
  isZero,
  LOG_VERSIONS,
  readBlockHeader,
  readSegmentHeader,
  SECTOR_BYTES,
  type SegmentHeader,
} from './format.ts';
import type { WalLimits } from './limits.ts';
import { SectorLayout } from './sectors.ts';

/** Naming, creating, opening, preallocating and reading WAL segment files. */

/** The size of each zero-fill write: large enough to be efficient, small enough not to delay a log write for long. */
const ZERO_FILL_CHUNK_BYTES = 256 * 1024;
const ZERO_CHUNK = Buffer.alloc(ZERO_FILL_CHUNK_BYTES);
/** The target of reads whose only purpose is to warm the page cache. Its content is never used. */
const PREFETCH_BUFFER = Buffer.allocUnsafeSlow(ZERO_FILL_CHUNK_BYTES);

const SEGMENT_NAME_PATTERN = /^(\d{16})\.wal$/;
const REPAIR_FILE_NAME_PATTERN = /^(\d{16})\.wal\.repair$/;
/** Matches files that are not part of the log: segments still being created, and retired ones awaiting reuse. */
const TEMPORARY_NAME_PATTERN = /^\d{16}\.wal(\.repair)?\.tmp$|^\d{16}\.wal\.retired$/;

export interface Segment {
  readonly number: number;
  readonly path: string;
  /** The maximum size of the file. */
  readonly segmentBytes: number;
  readonly saltCrc: number;
  readonly sectors: SectorLayout;
  /** Whether the file was recycled from an older segment, and so still contains that segment's blocks. */
  readonly isReused: boolean;
  /**
   * How much of the file is preallocated: durably allocated, and in the page cache so that a partial-page write needs
   * no read. As long as the segment can receive blocks, at least one unwritten sector follows the last block. Otherwise
   * a truncated file would look like the end of the log.
   */
  preallocatedEnd: number;
  /** The descriptor for reads and zero-filling. Its writes need an explicit sync. */
  readonly bufferedFile: DiskFile;
  /** The descriptor for block writes, each of which is durable on completion. */
  readonly syncedFile: DiskFile;
}

export function segmentName(number: number): string {
  return `${String(number).padStart(16, '0')}.wal`;
}

/** Returns the temporary name of a corrupt segment's replacement during a repair (`wal/salvage.ts`). */
export function repairFileName(number: number): string {
  return `${segmentName(number)}.repair`;
}

/** Returns the number of the segment whose repair was interrupted; null if there is none. */
export function findInterruptedRepairSegment(names: readonly string[]): number | null {
  const digits = names.map((name) => REPAIR_FILE_NAME_PATTERN.exec(name)?.[1]).find((found) => found !== undefined);
  return digits === undefined ? null : Number(digits);
}

/** Extracts the segment numbers from a directory listing, in ascending order. */
export function segmentNumbers(names: readonly string[]): number[] {
  const numbers: number[] = [];
  for (const name of names) {
    const digits = SEGMENT_NAME_PATTERN.exec(name)?.[1];
    if (digits !== undefined) numbers.push(Number(digits));
  }
  return numbers.sort((a, b) => a - b);
}

/** Returns the path at which a compacted segment's file is kept until it is reused. */
export function retiredPath(path: string): string {
  return `${path}.retired`;
}

/** Whether the name is that of a leftover temporary or retired file, which startup can remove. */
export function isTemporary(name: string): boolean {
  return TEMPORARY_NAME_PATTERN.test(name);
}

export function walCorruptError(path: string, offset: number, problem: string, cause?: unknown): RaftkvError {
  return new RaftkvError(
    'WAL_DAMAGED',
    `the log file ${path} is corrupt at byte ${offset}: ${problem}`,
    'Nothing was changed on the disk. Check the disk and keep a copy of the data directory. Rebuild the cluster from ' +
      'the intact data with `raftkv recover`, or from a backup with `raftkv snapshot restore`. Do not put back an older copy of the directory: it lacks ' +
      'writes that the node has acknowledged since.',
    cause,
  );
}

/** Builds the error for a file that belongs to cluster `found` instead of this node's cluster, `clusterName`. */
export function wrongClusterError(path: string, found: string, clusterName: string): RaftkvError {
  const problem = `${path} belongs to cluster "${printable(found)}", not "${clusterName}"`;
  return new RaftkvError('DATA_DIR_FOREIGN', problem, WRONG_CLUSTER_REMEDY);
}

export const WRONG_CLUSTER_REMEDY =
  'Nothing was changed. Correct `cluster` or `dataDir` in the configuration, or the id of the node, so that they match the data.';

/** The settings shared by all new segments of a log. */
export interface SegmentOptions {
  readonly disk: Disk;
  readonly directory: string;
  readonly clusterName: string;
  readonly random: () => number;
  readonly limits: WalLimits;
}

/**
 * Creates and opens a segment. See `createSegmentFile`.
 * @param version the format version
 * @param retired the path of a retired segment file to reuse, or null to create a new file
 */
export async function createSegment(
  { disk, directory, clusterName, random, limits }: SegmentOptions,
  number: number,
  version: number,
  retired: string | null = null,
): Promise<Segment> {
  const segmentBytes = limits.walSegmentBytes;
  const path = join(directory, segmentName(number));
  const sector = encodeSegmentHeader(version, number, segmentBytes, clusterName, random);
  const header = readSegmentHeader(sector) as SegmentHeader;
  const isReused = retired !== null;
  const filledTo = Math.min(limits.walFirstFillBytes, segmentBytes);
  const fill = async (file: DiskFile) => {
    if (!isReused || !(await prefetch(file, 0, filledTo))) await writeZeros(file, 0, filledTo);
    await writeFully(file, sector, SECTOR_BYTES, 0);
  };
  const bufferedFile = await createSegmentFile(disk, directory, path, fill, retired);
  const syncedFile = await disk.open(path, { create: false, dataSync: true });
  return {
    number,
    path,
    segmentBytes,
    saltCrc: header.saltCrc,
    sectors: sectorLayoutOf(header),
    isReused,
    preallocatedEnd: filledTo,
    bufferedFile,
    syncedFile,
  };
}

function sectorLayoutOf({ version, number }: SegmentHeader): SectorLayout {
  return new SectorLayout(version === 1 ? 0 : number);
}

/** Reads a segment's header and returns its sector layout. @throws RaftkvError WAL_DAMAGED */
export async function readSectorLayout(path: string, file: DiskFile): Promise<SectorLayout> {
  return sectorLayoutOf(await readHeader(path, file));
}

async function readHeader(path: string, file: DiskFile): Promise<SegmentHeader> {
  const sector = Buffer.alloc(SECTOR_BYTES);
  const bytes = await readOrReportCorruption(path, file, sector, SECTOR_BYTES, 0);
  const header = readSegmentHeader(sector.subarray(0, bytes));
  if (header === null) throw walCorruptError(path, 0, 'the segment header is corrupt');
  return header;
}

/**
 * Creates a segment file atomically: `fill` writes it under a temporary name, and it is then synced and renamed. If the
 * disk is full, the temporary file is removed and the call may be retried. The caller must close the returned file.
 * @param retired the path of a retired segment file to reuse, or null to create a new file
 */
export async function createSegmentFile(
  disk: Disk,
  directory: string,
  path: string,
  fill: (file: DiskFile) => Promise<void>,
  retired: string | null = null,
): Promise<DiskFile> {
  const temporary = retired ?? `${path}.tmp`;
  const file = await disk.open(temporary, { create: retired === null, dataSync: false });
  try {
    await fill(file);
    await file.sync();
    await disk.rename(temporary, path);
    await disk.syncDirectory(directory);
    return file;
  } catch (error) {
    if (isDiskFull(error)) await removeTemporary(disk, directory, temporary, file);
    throw error;
  }
}

async function removeTemporary(disk: Disk, directory: string, temporary: string, file: DiskFile): Promise<void> {
  await file.close();
  const names = await disk.list(directory);
  if (names.includes(basename(temporary))) await disk.remove(temporary);
}

/** @throws RaftkvError WAL_DAMAGED if the header is corrupt; FORMAT_UNSUPPORTED; DATA_DIR_FOREIGN */
export async function openSegment(
  disk: Disk,
  directory: string,
  number: number,
  clusterName: string,
): Promise<Segment> {
  const path = join(directory, segmentName(number));
  const bufferedFile = await disk.open(path, { create: false, dataSync: false });
  const header = await readExpectedHeader(path, bufferedFile, number, clusterName).catch(async (error) => {
    await bufferedFile.close();
    throw error;
  });
  const syncedFile = await disk.open(path, { create: false, dataSync: true });
  const filledTo = Math.min(header.segmentBytes, Math.floor((await bufferedFile.size()) / SECTOR_BYTES) * SECTOR_BYTES);
  const { segmentBytes, saltCrc } = header;
  // Whether the file was recycled no longer matters: startup reads all of it, so it counts as preallocated.
  return {
    number,
    path,
    segmentBytes,
    saltCrc,
    sectors: sectorLayoutOf(header),
    isReused: false,
    preallocatedEnd: filledTo,
    bufferedFile,
    syncedFile,
  };
}

/**
 * Reads from a segment file. Bytes that the disk cannot read (EIO) are lost, so they count as corruption.
 * @throws RaftkvError WAL_DAMAGED
 */
async function readOrReportCorruption(
  path: string,
  file: DiskFile,
  buffer: Buffer,
  length: number,
  position: number,
): Promise<number> {
  try {
    return await file.read(buffer, 0, length, position);
  } catch (error) {
    if (!isUnreadable(error)) throw error;
    throw walCorruptError(path, position, `the disk cannot read it (${error.message})`, error);
  }
}

function isUnreadable(error: unknown): error is Error {
  return isError(error) && 'code' in error && error.code === 'EIO';
}

/** Reads a segment header and checks its format version, cluster name and segment number. */
async function readExpectedHeader(
  path: string,
  file: DiskFile,
  number: number,
  clusterName: string,
): Promise<SegmentHeader> {
  const header = await readHeader(path, file);
  checkFormatVersion(path, 'log format', header.version, LOG_VERSIONS);
  if (header.clusterName !== clusterName) throw wrongClusterError(path, header.clusterName, clusterName);
  if (header.number !== number)
    throw walCorruptError(path, 16, `the header says segment ${header.number}, which does not match the file name`);
  return header;
}

/** Extends the segment's preallocated range from `filledTo` up to `to`. */
export async function extendSegment(segment: Segment, to: number): Promise<void> {
  if (!segment.isReused || !(await prefetch(segment.bufferedFile, segment.preallocatedEnd, to))) {
    await writeZeros(segment.bufferedFile, segment.preallocatedEnd, to);
    await segment.bufferedFile.sync();
  }
  segment.preallocatedEnd = to;
}

/** Loads a range into the page cache. Returns false if the disk cannot read it, in which case it must be rewritten. */
async function prefetch(file: DiskFile, from: number, to: number): Promise<boolean> {
  try {
    for (let position = from; position < to; position += ZERO_FILL_CHUNK_BYTES)
      await file.read(PREFETCH_BUFFER, 0, Math.min(ZERO_FILL_CHUNK_BYTES, to - position), position);
    return true;
  } catch (error) {
    if (isUnreadable(error)) return false;
    throw error;
  }
}

export async function writeZeros(file: DiskFile, from: number, to: number): Promise<void> {
  for (let position = from; position < to; position += ZERO_FILL_CHUNK_BYTES) {
    await writeFully(file, ZERO_CHUNK, Math.min(ZERO_FILL_CHUNK_BYTES, to - position), position);
  }
}

export async function closeSegment(segment: Segment): Promise<void> {
  await segment.syncedFile.close();
  await segment.bufferedFile.close();
}

/** The size of the read buffer, a trade-off between the number of reads and memory. It grows for a larger block. */
const READ_WINDOW_BYTES = 1024 * 1024;

/** Reads a segment sequentially through a sliding in-memory window. */
export class SegmentReader {
  readonly #segment: Pick<Segment, 'path' | 'bufferedFile' | 'preallocatedEnd'>;
  #windowStart = 0;
  #windowLength = 0;
  /** The most recently read bytes, valid until the next `load`. */
  window: Buffer;

  /** @param window the buffer of a finished reader, reused to save an allocation */
  constructor(segment: Pick<Segment, 'path' | 'bufferedFile' | 'preallocatedEnd'>, window: Buffer = Buffer.alloc(0)) {
    this.#segment = segment;
    const bytes = Math.min(READ_WINDOW_BYTES, segment.preallocatedEnd);
    this.window = window.length >= bytes ? window : Buffer.allocUnsafeSlow(bytes);
  }

  /** Translates a file position to an offset in `window`. Only valid if `isInWindow` is true for that position. */
  windowOffsetOf(position: number): number {
    return position - this.#windowStart;
  }

  /** Whether the window contains `length` bytes from `position`. */
  isInWindow(position: number, length: number): boolean {
    return position >= this.#windowStart && position + length <= this.#windowStart + this.#windowLength;
  }

  /**
   * Reads at least `length` bytes at `position` into the window. The range must lie within the file.
   * @throws RaftkvError WAL_DAMAGED if the disk cannot read it
   */
  async load(position: number, length: number): Promise<void> {
    if (length > this.window.length) this.window = Buffer.allocUnsafeSlow(length);
    const { path, bufferedFile, preallocatedEnd } = this.#segment;
    const wanted = Math.min(this.window.length, preallocatedEnd - position);
    this.#windowLength = 0;
    const bytes = await readOrReportCorruption(path, bufferedFile, this.window, wanted, position);
    if (bytes < length) throw new Error(`the file ended at byte ${position + bytes} while it was read`);
    this.#windowStart = position;
    this.#windowLength = bytes;
  }
}

const ZERO_SCAN_BYTES = 64 * 1024;

interface TailScan {
  /** The position of the first valid block header; -1 if there is none. */
  readonly blockPosition: number;
  /** The end of the last written sector before `blockPosition` or the end of the file; 0 if there is none. */
  readonly writtenEnd: number;
}

/**
 * Scans a segment for written sectors, starting at `from`. Stops at the first valid block header at or after
 * `headersFrom`.
 */
export async function scanTail(
  segment: Segment,
  reader: SegmentReader,
  from: number,
  headersFrom: number,
): Promise<TailScan> {
  const { sectors, saltCrc, number } = segment;
  let writtenEnd = 0;
  for (let position = from; position < segment.preallocatedEnd; position += SECTOR_BYTES) {
    if (!reader.isInWindow(position, SECTOR_BYTES)) await reader.load(position, SECTOR_BYTES);
    const offset = reader.windowOffsetOf(position);
    // Most preallocated space is zero, and checking many sectors at once is faster than checking each one.
    const canSkipAhead = position % ZERO_SCAN_BYTES === 0 && reader.isInWindow(position, ZERO_SCAN_BYTES);
    if (canSkipAhead && isZero(reader.window, offset, offset + ZERO_SCAN_BYTES)) {
      position += ZERO_SCAN_BYTES - SECTOR_BYTES;
      continue;
    }
    if (sectors.isSectorUnwritten(reader.window, offset)) continue;
    if (position >= headersFrom && readBlockHeader(reader.window, offset, saltCrc, number, position) !== null)
      return { blockPosition: position, writtenEnd };
    writtenEnd = position + SECTOR_BYTES;
  }
  return { blockPosition: -1, writtenEnd };
}
