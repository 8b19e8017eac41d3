import { crc32 } from 'node:zlib';
import { RaftkvError } from '../../base/errors.ts';
import { checkFormatVersion } from '../../base/versions.ts';
import { type Disk, type DiskFile, readUpTo, withFile } from '../disk/disk.ts';
import {
  CHUNK_HEADER_BYTES,
  chunkLength,
  readSnapshotHeader,
  readSnapshotTrailer,
  SNAPSHOT_CHUNK_BYTES_MAX,
  SNAPSHOT_CONFIGURATION_BYTES_MAX,
  SNAPSHOT_FILE_VERSIONS,
  SNAPSHOT_HEADER_BYTES,
  SNAPSHOT_TRAILER_BYTES,
  type SnapshotHeader,
  type SnapshotTrailer,
  startsLikeSnapshot,
  verifyChunk,
} from './format.ts';
import type { SnapshotHead } from './types.ts';

/** Reads and verifies snapshots from a file or a stream, keeping one chunk in memory at a time. */

/** A snapshot's metadata, plus file-level details from its header and trailer. */
export interface SnapshotFileHead extends SnapshotHead {
  readonly clusterName: string;
  /** The raftkv version that wrote the file; empty if not recorded. */
  readonly writer: string;
  /** The length of the whole file. */
  readonly byteLength: number;
  readonly chunks: number;
  /** Whether the file is a backup taken from one node without confirming with a quorum. */
  readonly isStale: boolean;
}

/** Receives each chunk of a snapshot. The buffer is valid only until the callback returns or its promise resolves. */
export type OnChunk = (chunk: Buffer) => void | Promise<void>;

/** The cause of SNAPSHOT_DAMAGED for a file of another kind. That is damage only where raftkv itself wrote the file. */
export class NotSnapshotError extends Error {}

export function snapshotCorruptError(path: string, offset: number, problem: string, cause?: Error): RaftkvError {
  return new RaftkvError(
    'SNAPSHOT_DAMAGED',
    `the snapshot file ${path} is corrupt at byte ${offset}: ${problem}`,
    'Check the disk. A member of a cluster gets a new snapshot from its leader; for a backup, use another copy.',
    cause,
  );
}

/**
 * Reads a snapshot file's metadata. Verifies the header, configuration and trailer, but not the chunks.
 * @throws RaftkvError SNAPSHOT_DAMAGED, FORMAT_UNSUPPORTED; I/O errors
 */
export function readSnapshotHead(disk: Disk, path: string): Promise<SnapshotFileHead> {
  return withFile(disk, path, async (file) => (await readHeadAndTrailer(file, path)).head);
}

/**
 * Reads a whole snapshot file, one chunk at a time. Each chunk is verified before it is passed to `onChunk`, but the
 * file is only known to be complete once the promise resolves.
 * @throws RaftkvError SNAPSHOT_DAMAGED, FORMAT_UNSUPPORTED; I/O errors; errors thrown by `onChunk`
 */
export function readSnapshotFile(disk: Disk, path: string, onChunk: OnChunk): Promise<SnapshotFileHead> {
  return withFile(disk, path, async (file) => {
    const bounds = await readHeadAndTrailer(file, path);
    const source = new ReadAhead(file, bounds.chunksOffset);
    const end = bounds.head.byteLength - SNAPSHOT_TRAILER_BYTES;
    try {
      checkChunks(await readChunks(source, path, { ...bounds, end }, onChunk), bounds.trailer, path);
    } finally {
      await source.stop();
    }
    return bounds.head;
  });
}

/**
 * Like `readSnapshotFile`, but reads from a stream such as a pipe or socket. `name` is used in error messages.
 * @throws RaftkvError SNAPSHOT_DAMAGED, FORMAT_UNSUPPORTED; errors thrown by `stream` or `onChunk`
 */
export async function readSnapshotStream(
  stream: AsyncIterable<Buffer>,
  name: string,
  onChunk: OnChunk,
): Promise<SnapshotFileHead> {
  const bytes = new StreamSource(stream);
  try {
    const header = readHeader(await bytes.read(SNAPSHOT_HEADER_BYTES), name);
    const configuration = Buffer.from(await bytes.read(header.configurationBytes));
    checkConfiguration(configuration, header, name);
    const chunksOffset = SNAPSHOT_HEADER_BYTES + configuration.length;
    const found = await readChunks(bytes, name, { chunksOffset, chain: header.chain, end: null }, onChunk);
    const trailerRemainder = await bytes.read(SNAPSHOT_TRAILER_BYTES - CHUNK_HEADER_BYTES);
    const trailer = readSnapshotTrailer(Buffer.concat([found.readAheadBytes, trailerRemainder]));
    const size = found.endPosition + SNAPSHOT_TRAILER_BYTES;
    checkTrailer(trailer, found.endPosition, size, name);
    checkChunks(found, trailer, name);
    if ((await bytes.read(1)).length > 0) throw snapshotCorruptError(name, size, 'unexpected data follows the trailer');
    return buildFileHead(header, configuration, trailer);
  } finally {
    await bytes.stop();
  }
}

/**
 * Reads a snapshot's first chunk, which identifies the format of the others. Returns null if there are no chunks.
 * @throws RaftkvError SNAPSHOT_DAMAGED, FORMAT_UNSUPPORTED; I/O errors
 */
export function readFirstChunk(disk: Disk, path: string): Promise<Buffer | null> {
  return withFile(disk, path, async (file) => {
    const { chunksOffset, chain } = await readHeadAndTrailer(file, path);
    const header = await readUpTo(file, CHUNK_HEADER_BYTES, chunksOffset);
    const length = chunkLength(header);
    if (length === null) return null;
    const body = await readUpTo(file, Math.min(length, SNAPSHOT_CHUNK_BYTES_MAX), chunksOffset + CHUNK_HEADER_BYTES);
    if (!verifyChunk(header, body, chain)) throw snapshotCorruptError(path, chunksOffset, 'chunk 1 is corrupt');
    return body;
  });
}

interface HeadAndTrailer {
  readonly head: SnapshotFileHead;
  readonly trailer: SnapshotTrailer;
  /** The file position of the first chunk, and the seed of that chunk's CRC. */
  readonly chunksOffset: number;
  readonly chain: number;
}

async function readHeadAndTrailer(file: DiskFile, path: string): Promise<HeadAndTrailer> {
  const size = await file.size();
  const header = readHeader(await readUpTo(file, SNAPSHOT_HEADER_BYTES, 0), path);
  const chunksOffset = SNAPSHOT_HEADER_BYTES + header.configurationBytes;
  if (chunksOffset + SNAPSHOT_TRAILER_BYTES > size) throw truncatedError(path, size);
  const configuration = await readUpTo(file, header.configurationBytes, SNAPSHOT_HEADER_BYTES);
  checkConfiguration(configuration, header, path);
  const trailerOffset = size - SNAPSHOT_TRAILER_BYTES;
  const trailer = readSnapshotTrailer(await readUpTo(file, SNAPSHOT_TRAILER_BYTES, trailerOffset));
  checkTrailer(trailer, trailerOffset, size, path);
  return { head: buildFileHead(header, configuration, trailer), trailer, chunksOffset, chain: header.chain };
}

function buildFileHead(header: SnapshotHeader, configuration: Buffer, trailer: SnapshotTrailer): SnapshotFileHead {
  const { index, term, logDigest, clusterName, writer } = header;
  const { chunks, isStale, byteLength } = trailer;
  return { index, term, configuration, logDigest, clusterName, writer, byteLength, chunks, isStale };
}

function readHeader(bytes: Buffer, path: string): SnapshotHeader {
  const header = readSnapshotHeader(bytes);
  if (header === null) {
    const cause = startsLikeSnapshot(bytes) ? undefined : new NotSnapshotError('the magic is missing');
    throw snapshotCorruptError(path, 0, 'the header is corrupt', cause);
  }
  checkFormatVersion(path, 'snapshot format', header.version, SNAPSHOT_FILE_VERSIONS, header.writer);
  if (header.configurationBytes > SNAPSHOT_CONFIGURATION_BYTES_MAX)
    throw snapshotCorruptError(path, 0, 'the length of the configuration is invalid');
  return header;
}

function checkConfiguration(configuration: Buffer, header: SnapshotHeader, path: string): void {
  if (configuration.length === header.configurationBytes && crc32(configuration) === header.configurationCrc) return;
  throw snapshotCorruptError(path, SNAPSHOT_HEADER_BYTES, 'the configuration is corrupt');
}

function checkTrailer(
  trailer: SnapshotTrailer | null,
  trailerOffset: number,
  size: number,
  path: string,
): asserts trailer is SnapshotTrailer {
  if (trailer === null) throw snapshotCorruptError(path, trailerOffset, 'the trailer is missing or corrupt');
  if (trailer.byteLength !== size)
    throw snapshotCorruptError(
      path,
      trailerOffset,
      `the file has ${size} bytes, but its trailer says ${trailer.byteLength}`,
    );
}

function truncatedError(path: string, size: number): RaftkvError {
  return snapshotCorruptError(path, 0, `the file is truncated: it has only ${size} bytes`);
}

/**
 * A sequential byte reader. A returned buffer is valid until the next call, and is shorter than `length` only at EOF.
 */
interface ByteSource {
  read(length: number): Promise<Buffer>;
}

interface ChunkSummary {
  readonly chunkCount: number;
  /** The CRC of the last chunk. */
  readonly lastChunkCrc: number;
  /** The file position after the last chunk. `next` holds the bytes already read from there. */
  readonly endPosition: number;
  readonly readAheadBytes: Buffer;
}

/** Reads and verifies all chunks. `at.end` is the trailer's position, or null for a stream of unknown length. */
async function readChunks(
  source: ByteSource,
  path: string,
  at: { readonly chunksOffset: number; readonly chain: number; readonly end: number | null },
  onChunk: OnChunk,
): Promise<ChunkSummary> {
  const end = at.end ?? Number.POSITIVE_INFINITY;
  let position = at.chunksOffset;
  let chain = at.chain;
  let chunks = 0;
  let header = Buffer.from(await source.read(CHUNK_HEADER_BYTES));
  while (position < end) {
    if (at.end === null && header.length < CHUNK_HEADER_BYTES) throw truncatedError(path, position + header.length);
    const length = header.length < CHUNK_HEADER_BYTES ? null : chunkLength(header);
    if (at.end === null && length === null) break;
    const next = position + CHUNK_HEADER_BYTES + (length ?? 0);
    if (length === null || length > SNAPSHOT_CHUNK_BYTES_MAX || next > end) {
      throw snapshotCorruptError(path, position, `chunk ${chunks + 1} has an invalid length`);
    }
    // Read the body together with the next chunk's header, or with the start of the trailer.
    const bytes = await source.read(length + CHUNK_HEADER_BYTES);
    const body = bytes.subarray(0, length);
    if (at.end === null && body.length < length)
      throw truncatedError(path, position + CHUNK_HEADER_BYTES + body.length);
    if (body.length !== length || !verifyChunk(header, body, chain)) {
      throw snapshotCorruptError(path, position, `chunk ${chunks + 1} is corrupt`);
    }
    chain = header.readUInt32LE(0);
    header = Buffer.from(bytes.subarray(length));
    position = next;
    chunks++;
    const taken = onChunk(body);
    if (taken !== undefined) await taken;
  }
  return { chunkCount: chunks, lastChunkCrc: chain, endPosition: position, readAheadBytes: header };
}

function checkChunks(
  { chunkCount, lastChunkCrc, endPosition: end }: ChunkSummary,
  trailer: SnapshotTrailer,
  path: string,
): void {
  if (chunkCount === trailer.chunks && lastChunkCrc === trailer.chain) return;
  throw snapshotCorruptError(path, end, `the trailer does not match the chunks: it counts ${trailer.chunks}`);
}

/**
 * The size of each file read. Large, because every read is a round trip through the thread pool, which is slow when
 * several nodes start on a few cores.
 */
const READ_BUFFER_BYTES = 256 * 1024;

/** Reads a file sequentially, prefetching the next buffer while the caller processes the current one. */
class ReadAhead implements ByteSource {
  readonly #file: DiskFile;
  #position: number;
  /** The buffer being consumed. `#unread` is the part of it that has not been returned yet. */
  #currentBuffer: Buffer = Buffer.allocUnsafeSlow(READ_BUFFER_BYTES);
  #unread: Buffer = this.#currentBuffer.subarray(0, 0);
  #prefetch: Promise<{ readonly buffer: Buffer; readonly count: number }>;
  /**
   * Scratch space for results that span several reads. Reused, because faulting in fresh memory costs more than the
   * read.
   */
  #concatBuffer = Buffer.alloc(0);

  constructor(file: DiskFile, position: number) {
    this.#file = file;
    this.#position = position;
    this.#prefetch = this.#startPrefetch(Buffer.allocUnsafeSlow(READ_BUFFER_BYTES));
  }

  async read(length: number): Promise<Buffer> {
    if (length <= this.#unread.length) return this.#readBuffered(length);
    if (this.#concatBuffer.length < length) this.#concatBuffer = Buffer.allocUnsafeSlow(length);
    let joined = this.#readBuffered(length).copy(this.#concatBuffer);
    while (joined < length) {
      const { buffer, count } = await this.#prefetch;
      if (count === 0) break;
      this.#prefetch = this.#startPrefetch(this.#currentBuffer);
      this.#currentBuffer = buffer;
      this.#unread = buffer.subarray(0, count);
      joined += this.#readBuffered(length - joined).copy(this.#concatBuffer, joined);
    }
    return this.#concatBuffer.subarray(0, joined);
  }

  /** Waits for the prefetch in flight, after which the file can be closed. */
  async stop(): Promise<void> {
    await this.#prefetch.catch(() => {});
  }

  #readBuffered(length: number): Buffer {
    const taken = this.#unread.subarray(0, length);
    this.#unread = this.#unread.subarray(taken.length);
    return taken;
  }

  #startPrefetch(buffer: Buffer): Promise<{ readonly buffer: Buffer; readonly count: number }> {
    const read = this.#file.read(buffer, 0, buffer.length, this.#position).then((count) => {
      this.#position += count;
      return { buffer, count };
    });
    // The prefetch may fail before anyone awaits it. Avoid an unhandled rejection.
    read.catch(() => {});
    return read;
  }
}

/** Adapts a stream of arbitrarily sized buffers to `ByteSource`. */
class StreamSource implements ByteSource {
  readonly #iterator: AsyncIterator<Buffer>;
  #unread: Buffer = Buffer.alloc(0);

  constructor(stream: AsyncIterable<Buffer>) {
    this.#iterator = stream[Symbol.asyncIterator]();
  }

  async read(length: number): Promise<Buffer> {
    const parts = [this.#unread];
    let taken = this.#unread.length;
    while (taken < length) {
      const { done, value } = await this.#iterator.next();
      if (done === true) break;
      parts.push(value);
      taken += value.length;
    }
    const bytes = parts.length === 1 ? this.#unread : Buffer.concat(parts);
    this.#unread = bytes.subarray(length);
    return bytes.subarray(0, length);
  }

  /** Cancels the underlying stream. */
  async stop(): Promise<void> {
    await this.#iterator.return?.();
  }
}
