import { basename, join } from 'node:path';
import { isError, RaftkvError } from '../../base/errors.ts';
import { printable } from '../../base/logger.ts';
import { faultOfVersion } from '../../base/versions.ts';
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

/** Names, creates, opens and reads the files of the log. */

/** The bytes of one write of zeros: large enough to be cheap, small enough not to delay a log write for long. */
const FILL_CHUNK_BYTES = 256 * 1024;
const ZERO_CHUNK = Buffer.alloc(FILL_CHUNK_BYTES);
/** Receives what is read only to have it in the memory of the system. */
const PREFETCH_BUFFER = Buffer.allocUnsafeSlow(FILL_CHUNK_BYTES);

const SEGMENT_NAME = /^(\d{16})\.wal$/;
const REPAIR_NAME = /^(\d{16})\.wal\.repair$/;
/** Of files without a place in the log: while they are created, or until they become new segments. */
const TEMPORARY_NAME = /^\d{16}\.wal(\.repair)?\.tmp$|^\d{16}\.wal\.retired$/;

export interface Segment {
  readonly number: number;
  readonly path: string;
  /** The length at which the file is full. */
  readonly segmentBytes: number;
  readonly saltCrc: number;
  readonly sectors: SectorLayout;
  /** The file was another segment before, whose blocks are still in it. */
  readonly isReused: boolean;
  /**
   * The length up to which the file is ready for blocks: allocated durably, and in memory, so that a write need not
   * read the rest of a page first. While the segment may still receive a block, at least one unwritten sector follows
   * the last block. Otherwise a truncated file would look like the end of the log.
   */
  filledTo: number;
  /** The descriptor for reading and for writing zeros. */
  readonly bufferedFile: DiskFile;
  /** The descriptor for blocks: a write is durable when it calls back. */
  readonly syncedFile: DiskFile;
}

export function segmentName(number: number): string {
  return `${String(number).padStart(16, '0')}.wal`;
}

/** Returns the name of a segment that will replace a damaged one, until the repair is complete (`wal/salvage.ts`). */
export function repairName(number: number): string {
  return `${segmentName(number)}.repair`;
}

/** Returns the number of the segment whose repair was interrupted; null if there is none. */
export function repairNumber(names: readonly string[]): number | null {
  const digits = names.map((name) => REPAIR_NAME.exec(name)?.[1]).find((found) => found !== undefined);
  return digits === undefined ? null : Number(digits);
}

/** Returns the numbers of the segments among the names of a folder, ascending. */
export function segmentNumbers(names: readonly string[]): number[] {
  const numbers: number[] = [];
  for (const name of names) {
    const digits = SEGMENT_NAME.exec(name)?.[1];
    if (digits !== undefined) numbers.push(Number(digits));
  }
  return numbers.sort((a, b) => a - b);
}

/** Returns the path of a former segment until it becomes a new one. */
export function retiredPath(path: string): string {
  return `${path}.retired`;
}

/** Whether this is the name of a file that no process needs any more. */
export function isTemporary(name: string): boolean {
  return TEMPORARY_NAME.test(name);
}

export function walDamaged(path: string, offset: number, problem: string, cause?: unknown): RaftkvError {
  return new RaftkvError(
    'WAL_DAMAGED',
    `the log file ${path} is damaged at byte ${offset}: ${problem}`,
    'Nothing was changed on the disk. Check the disk and keep a copy of the folder. `raftkv recover` makes a cluster from ' +
      'the intact data, `raftkv snapshot restore` from a backup. Do not put an older copy of the folder back: it lacks ' +
      'what the node has acknowledged since.',
    cause,
  );
}

/** @param clusterName the cluster of this node, which is not that of the file */
export function foreignFile(path: string, found: string, clusterName: string): RaftkvError {
  const problem = `${path} belongs to cluster "${printable(found)}", not "${clusterName}"`;
  return new RaftkvError('DATA_DIR_FOREIGN', problem, FOREIGN_REMEDY);
}

export const FOREIGN_REMEDY =
  'Nothing was changed. Correct `cluster` or `dataDir` in the configuration, or the id of the node, so that they fit the data again.';

/** What all new segments of a log have in common. */
export interface SegmentOptions {
  readonly disk: Disk;
  readonly directory: string;
  readonly clusterName: string;
  readonly random: () => number;
  readonly limits: WalLimits;
}

/**
 * Creates a segment and opens it. See `createSegmentFile`.
 * @param version of the format
 * @param retired the file of a former segment, of which the new one is made; null if there is none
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
    sectors: sectorsOf(header),
    isReused,
    filledTo,
    bufferedFile,
    syncedFile,
  };
}

function sectorsOf({ version, number }: SegmentHeader): SectorLayout {
  return new SectorLayout(version === 1 ? 0 : number);
}

/** Returns how the blocks of a segment lie in its sectors. @throws RaftkvError WAL_DAMAGED */
export async function readSectors(path: string, file: DiskFile): Promise<SectorLayout> {
  return sectorsOf(await readHeader(path, file));
}

async function readHeader(path: string, file: DiskFile): Promise<SegmentHeader> {
  const sector = Buffer.alloc(SECTOR_BYTES);
  const bytes = await readOrReportCorruption(path, file, sector, SECTOR_BYTES, 0);
  const header = readSegmentHeader(sector.subarray(0, bytes));
  if (header === null) throw walDamaged(path, 0, 'the segment header is corrupt');
  return header;
}

/**
 * Creates a file of the log under a temporary name, with the content that `fill` writes, syncs it, and then renames it.
 * So it is complete when it has its name. If the disk is full, the temporary file is removed and the call may be
 * repeated. The caller must close the file.
 * @param retired the file of a former segment that is to be used; null if there is none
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

/** @throws RaftkvError WAL_DAMAGED if the header does not verify, FORMAT_UNSUPPORTED, DATA_DIR_FOREIGN */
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
  // What it was before does not matter: a start has read all of it.
  return {
    number,
    path,
    segmentBytes,
    saltCrc,
    sectors: sectorsOf(header),
    isReused: false,
    filledTo,
    bufferedFile,
    syncedFile,
  };
}

/**
 * Reads from a file of the log. If the disk can't read the bytes, they are lost, so that is damage too.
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
    throw walDamaged(path, position, `the disk cannot read it (${error.message})`, error);
  }
}

function isUnreadable(error: unknown): error is Error {
  return isError(error) && 'code' in error && error.code === 'EIO';
}

/** Reads the header of a file that is to be segment `number` of this cluster. */
async function readExpectedHeader(
  path: string,
  file: DiskFile,
  number: number,
  clusterName: string,
): Promise<SegmentHeader> {
  const header = await readHeader(path, file);
  const versionError = faultOfVersion(path, 'log format', header.version, LOG_VERSIONS);
  if (versionError !== null) throw versionError;
  if (header.clusterName !== clusterName) throw foreignFile(path, header.clusterName, clusterName);
  if (header.number !== number)
    throw walDamaged(path, 16, `the file is segment ${header.number}, but has another name`);
  return header;
}

/** Makes the segment ready for blocks from `filledTo` up to `to`. */
export async function extendSegment(segment: Segment, to: number): Promise<void> {
  if (!segment.isReused || !(await prefetch(segment.bufferedFile, segment.filledTo, to))) {
    await writeZeros(segment.bufferedFile, segment.filledTo, to);
    await segment.bufferedFile.sync();
  }
  segment.filledTo = to;
}

/** Brings a part of the file into memory. Returns false if the disk can't read it; then it must be written anew. */
async function prefetch(file: DiskFile, from: number, to: number): Promise<boolean> {
  try {
    for (let position = from; position < to; position += FILL_CHUNK_BYTES)
      await file.read(PREFETCH_BUFFER, 0, Math.min(FILL_CHUNK_BYTES, to - position), position);
    return true;
  } catch (error) {
    if (isUnreadable(error)) return false;
    throw error;
  }
}

export async function writeZeros(file: DiskFile, from: number, to: number): Promise<void> {
  for (let position = from; position < to; position += FILL_CHUNK_BYTES) {
    await writeFully(file, ZERO_CHUNK, Math.min(FILL_CHUNK_BYTES, to - position), position);
  }
}

export async function closeSegment(segment: Segment): Promise<void> {
  await segment.syncedFile.close();
  await segment.bufferedFile.close();
}

/** The bytes of one read: large enough for few reads, small enough for memory. A longer block makes the window grow. */
const WINDOW_BYTES = 1024 * 1024;

/** Reads a segment from front to back through a window in memory. */
export class SegmentReader {
  readonly #segment: Pick<Segment, 'path' | 'bufferedFile' | 'filledTo'>;
  #start = 0;
  #length = 0;
  /** The buffer with the bytes that were read last; valid until the next `load`. */
  window: Buffer;

  /** @param window the window of a reader that is not used any more, to save an allocation */
  constructor(segment: Pick<Segment, 'path' | 'bufferedFile' | 'filledTo'>, window: Buffer = Buffer.alloc(0)) {
    this.#segment = segment;
    const bytes = Math.min(WINDOW_BYTES, segment.filledTo);
    this.window = window.length >= bytes ? window : Buffer.allocUnsafeSlow(bytes);
  }

  /** Returns where the byte at `position` of the file is in `window`. Only valid if `has` returned true for it. */
  offsetOf(position: number): number {
    return position - this.#start;
  }

  /** Whether the window contains `length` bytes from `position`. */
  has(position: number, length: number): boolean {
    return position >= this.#start && position + length <= this.#start + this.#length;
  }

  /**
   * Reads at least `length` bytes from `position` into the window. The file must be that long.
   * @throws RaftkvError WAL_DAMAGED if the disk can't read it
   */
  async load(position: number, length: number): Promise<void> {
    if (length > this.window.length) this.window = Buffer.allocUnsafeSlow(length);
    const { path, bufferedFile, filledTo } = this.#segment;
    const wanted = Math.min(this.window.length, filledTo - position);
    this.#length = 0;
    const bytes = await readOrReportCorruption(path, bufferedFile, this.window, wanted, position);
    if (bytes < length) throw new Error(`the file ended at byte ${position + bytes} while it was read`);
    this.#start = position;
    this.#length = bytes;
  }
}

const ZERO_SCAN_BYTES = 64 * 1024;

interface TailScan {
  /** The position of the first valid block header; -1 if there is none. */
  readonly blockPosition: number;
  /** The end of the last sector that was written, before that block; 0 if there is none. */
  readonly writtenEnd: number;
}

/**
 * Searches the sectors from `from` on for what was written there. Stops at the first valid block header from
 * `headersFrom` on.
 */
export async function scanTail(
  segment: Segment,
  reader: SegmentReader,
  from: number,
  headersFrom: number,
): Promise<TailScan> {
  const { sectors, saltCrc, number } = segment;
  let writtenEnd = 0;
  for (let position = from; position < segment.filledTo; position += SECTOR_BYTES) {
    if (!reader.has(position, SECTOR_BYTES)) await reader.load(position, SECTOR_BYTES);
    const offset = reader.offsetOf(position);
    // Most of the space that is ready is zero, and one look at many sectors is faster than one at each.
    const canSkipAhead = position % ZERO_SCAN_BYTES === 0 && reader.has(position, ZERO_SCAN_BYTES);
    if (canSkipAhead && isZero(reader.window, offset, offset + ZERO_SCAN_BYTES)) {
      position += ZERO_SCAN_BYTES - SECTOR_BYTES;
      continue;
    }
    if (sectors.isUnwritten(reader.window, offset)) continue;
    if (position >= headersFrom && readBlockHeader(reader.window, offset, saltCrc, number, position) !== null)
      return { blockPosition: position, writtenEnd };
    writtenEnd = position + SECTOR_BYTES;
  }
  return { blockPosition: -1, writtenEnd };
}
