import { basename } from 'node:path';
import { RaftkvError } from '../base/errors.ts';
import { checkFormatVersion } from '../base/versions.ts';
import { NO_DIGEST } from '../raft/state/entry.ts';
import { type Disk, readFile, readUpTo, withFile } from '../storage/disk/disk.ts';
import { readFirstChunk, readSnapshotFile, readSnapshotHead } from '../storage/snapshots/reader.ts';
import { advance, type Position } from './entries.ts';
import {
  ARCHIVE_LOG_VERSIONS,
  BLOCK_HEADER_BYTES,
  decompress,
  LOG_HEADER_BYTES,
  type LogHeader,
  readBlock,
  readBlocks,
  readLogHeader,
} from './log-format.ts';
import type { FileName } from './names.ts';

/** Reads and verifies the individual files of an archive. */

export interface BaseFile {
  /** Null for the empty state before a cluster's first entry. */
  readonly path: string | null;
  readonly position: Position;
  readonly bytes: number;
}

export const EMPTY_BASE: BaseFile = { path: null, position: { index: 0, digest: NO_DIGEST, timeMs: 0 }, bytes: 0 };

export interface LogFile {
  readonly path: string;
  /** The position just before the first entry. */
  readonly start: Position;
  /** The position of the last intact entry. */
  readonly end: Position;
  readonly bytes: number;
  /** The size of the entries before compression. */
  readonly entryBytes: number;
  /** The intact part of an open file. It is kept in memory because the archiver may rename the file at any time. */
  readonly content: Buffer | null;
}

/** The usable part of a file, if any, and what is wrong with the file, if anything. */
export interface Inspected<File> {
  readonly file: File | null;
  readonly clusterName: string;
  readonly problem: string;
}

/** `quick` reads only the beginning and the end of a file that looks intact. `full` verifies every byte. */
export type Depth = 'quick' | 'full';

/** Far above the size at which the archiver finishes a file. Bounds memory if another file has the name of one. */
export const LOG_FILE_BYTES_MAX = 128 * 1024 * 1024;
/** Every version of the state format has the cluster time at this offset of its first chunk. */
const STATE_TIME_OFFSET = 8;

const unusable = (problem: string) => ({ file: null, clusterName: '', problem });

/**
 * Inspects a base snapshot without decoding its state or its members.
 * @throws RaftkvError FORMAT_UNSUPPORTED; I/O errors
 */
export async function inspectBase(
  disk: Disk,
  path: string,
  clusterId: string,
  depth: Depth,
): Promise<Inspected<BaseFile>> {
  try {
    const head = await (depth === 'full' ? readSnapshotFile(disk, path, () => {}) : readSnapshotHead(disk, path));
    const foundId = clusterIdIn(head.configuration);
    if (foundId !== clusterId) return unusable(foreignProblem(path, foundId));
    const chunk = await readFirstChunk(disk, path);
    if (chunk === null || chunk.length < STATE_TIME_OFFSET + 8) return unusable(`${path} contains no state`);
    const position = { index: head.index, digest: head.logDigest, timeMs: chunk.readDoubleLE(STATE_TIME_OFFSET) };
    return { file: { path, position, bytes: head.byteLength }, clusterName: head.clusterName, problem: '' };
  } catch (error) {
    if (error instanceof RaftkvError && error.code === 'SNAPSHOT_DAMAGED') return unusable(error.message);
    throw error;
  }
}

/**
 * Inspects a log file. The entries before any damage remain usable. An open file may end in a torn write, which is not
 * a problem: the archiver fetches those entries again.
 * @throws RaftkvError FORMAT_UNSUPPORTED; I/O errors
 */
export async function inspectLog(
  disk: Disk,
  path: string,
  { kind, first, last }: FileName,
  clusterId: string,
  depth: Depth,
): Promise<Inspected<LogFile>> {
  const { head, tail, bytes } = await readEnds(disk, path);
  const header = readLogHeader(head);
  if (header === null) return unusable(kind === 'open' ? '' : `${path} is damaged: its header is corrupt`);
  const mismatch = headerMismatch(path, header, clusterId, first);
  if (mismatch !== '') return unusable(mismatch);
  const { start, clusterName } = header;
  const trailer = kind === 'log' && depth === 'quick' ? readBlock(tail, header.seed) : null;
  if (trailer?.end.index === last) {
    const { end, entryBytes } = trailer;
    return { file: { path, start, end, bytes, entryBytes, content: null }, clusterName, problem: '' };
  }
  const content = await readFile(disk, path, LOG_FILE_BYTES_MAX);
  const { end, entryBytes, intactBytes, isFinished } = scanLog(content, start);
  const isIntact = kind === 'open' || (isFinished && end.index === last);
  const file = {
    path,
    start,
    end,
    bytes,
    entryBytes,
    content: kind === 'open' ? content.subarray(0, intactBytes) : null,
  };
  return {
    file: end.index > start.index ? file : null,
    clusterName,
    problem: isIntact ? '' : `${path} is damaged at byte ${intactBytes}, after entry ${end.index}`,
  };
}

/** Returns the cluster id that a file records, unless the file is a marker or is unreadable. */
export async function readClusterId(disk: Disk, path: string, { kind }: FileName): Promise<string | undefined> {
  if (kind !== 'snapshot') return readLogHeader((await readEnds(disk, path)).head)?.clusterId;
  const head = await readSnapshotHead(disk, path).catch(() => null);
  return head === null ? undefined : clusterIdIn(head.configuration);
}

function clusterIdIn(configuration: Buffer): string | undefined {
  return /"clusterId":"(\w*)"/.exec(configuration.toString())?.[1];
}

function readEnds(disk: Disk, path: string) {
  return withFile(disk, path, async (file) => {
    const bytes = await file.size();
    const head = await readUpTo(file, LOG_HEADER_BYTES, 0);
    return { head, tail: await readUpTo(file, BLOCK_HEADER_BYTES, Math.max(0, bytes - BLOCK_HEADER_BYTES)), bytes };
  });
}

function headerMismatch(path: string, header: LogHeader, clusterId: string, firstIndex: number): string {
  checkFormatVersion(path, 'archive format', header.version, ARCHIVE_LOG_VERSIONS, header.writer);
  if (header.clusterId !== clusterId) return foreignProblem(path, header.clusterId);
  return header.start.index + 1 === firstIndex ? '' : misnamedProblem(path, header.start.index + 1);
}

/** Finds the longest prefix of a log file whose blocks are valid and whose entries form an unbroken chain. */
function scanLog(content: Buffer, start: Position) {
  let intact = { end: start, entryBytes: 0, intactBytes: LOG_HEADER_BYTES, isFinished: false };
  for (const block of readBlocks(content)) {
    if (block.body.length === 0) return { ...intact, isFinished: block.endOffset === content.length };
    const entries = decompress(block);
    const end = entries && advance(intact.end, entries, block.end.timeMs);
    if (end === null || typeof end === 'string') break;
    intact = { ...intact, end, entryBytes: intact.entryBytes + block.entryBytes, intactBytes: block.endOffset };
  }
  return intact;
}

function foreignProblem(path: string, clusterId = 'unknown'): string {
  return `${path} belongs to another cluster, with the id ${clusterId}`;
}

export function misnamedProblem(path: string, index: number): string {
  return `${path} was renamed: its content is for entry ${index}, which does not match the name ${basename(path)}`;
}
