import { promisify } from 'node:util';
import { constants, crc32, deflateRaw, inflateRawSync } from 'node:zlib';
import { describeVersion } from '../base/package.ts';
import { readUint64, writeUint64 } from '../base/uint64.ts';
import type { FormatVersions } from '../base/versions.ts';
import type { Position } from './entries.ts';

/**
 * The format of an archived log file: a header, blocks and, once the file is finished, a trailer. All fields are
 * little-endian. Every byte is covered by a CRC-32, and the CRCs of the blocks and the trailer are seeded with the
 * header's, so that a mix of two files never passes verification.
 *
 * Header. The magic, format version, writer and CRC have the same offsets in every format version:
 *
 * ```
 *   0  8 bytes   magic "raftkvAL"
 *   8  u32       format version
 *  12  u32       digest of the entry before the first one; 0 if unknown
 *  16  u64       index of the entry before the first one
 *  24  f64       cluster time before the first entry
 *  32  32 bytes  cluster id, in hexadecimal
 *  64  64 bytes  cluster name, zero-padded
 * 128  …         writer: the raftkv version that wrote the file, UTF-8, zero-padded
 * 188  u32       CRC of the preceding 188 bytes
 * ```
 *
 * Block:
 *
 * ```
 *   0  u32       CRC of the rest of the block
 *   4  u32       length of the body
 *   8  u32       length of the entries before compression
 *  12  u32       digest of the last entry
 *  16  u64       index of the last entry
 *  24  f64       cluster time after the last entry
 *  32  …         body: encoded entries, back to back, compressed with raw DEFLATE
 * ```
 *
 * The trailer is a block without a body that summarizes the whole file, so listing an archive reads only the two ends
 * of each file. Its uncompressed length is the total of all blocks.
 */
export const ARCHIVE_LOG_VERSIONS: FormatVersions = { oldest: 1, newest: 1 };
export const LOG_HEADER_BYTES = 192;
export const BLOCK_HEADER_BYTES = 32;

const MAGIC = Buffer.from('raftkvAL', 'latin1');
const CLUSTER_ID_OFFSET = 32;
const CLUSTER_NAME_OFFSET = 64;
const WRITER_OFFSET = 128;
const HEADER_CRC_OFFSET = LOG_HEADER_BYTES - 4;

/** Identifies the cluster that archived files belong to. */
export interface ClusterIdentity {
  readonly clusterName: string;
  readonly clusterId: string;
}

export interface LogHeader extends ClusterIdentity {
  readonly version: number;
  readonly writer: string;
  /** The position just before the file's first entry. */
  readonly start: Position;
  /** The header's CRC. */
  readonly seed: number;
}

export interface Block {
  /** The position of the block's last entry. */
  readonly end: Position;
  readonly entryBytes: number;
  /** Empty in the trailer. */
  readonly body: Buffer;
}

export function encodeLogHeader({ clusterName, clusterId }: ClusterIdentity, start: Position): Buffer {
  const bytes = Buffer.alloc(LOG_HEADER_BYTES);
  MAGIC.copy(bytes);
  bytes.writeUInt32LE(ARCHIVE_LOG_VERSIONS.newest, 8);
  writePosition(bytes, start);
  bytes.write(clusterId, CLUSTER_ID_OFFSET, CLUSTER_NAME_OFFSET - CLUSTER_ID_OFFSET);
  bytes.write(clusterName, CLUSTER_NAME_OFFSET, WRITER_OFFSET - CLUSTER_NAME_OFFSET);
  bytes.write(describeVersion(), WRITER_OFFSET, HEADER_CRC_OFFSET - WRITER_OFFSET);
  bytes.writeUInt32LE(crc32(bytes.subarray(0, HEADER_CRC_OFFSET)), HEADER_CRC_OFFSET);
  return bytes;
}

/** Returns the CRC of the header at the start of `bytes`. */
export function seedOf(bytes: Buffer): number {
  return bytes.readUInt32LE(HEADER_CRC_OFFSET);
}

/** Returns null if `bytes` do not start with a valid header. The caller must check the version. */
export function readLogHeader(bytes: Buffer): LogHeader | null {
  if (bytes.length < LOG_HEADER_BYTES || !bytes.subarray(0, MAGIC.length).equals(MAGIC)) return null;
  if (crc32(bytes.subarray(0, HEADER_CRC_OFFSET)) !== seedOf(bytes)) return null;
  const text = (start: number, end: number) => bytes.toString('utf8', start, end).replace(/\0.*$/s, '');
  return {
    version: bytes.readUInt32LE(8),
    clusterId: text(CLUSTER_ID_OFFSET, CLUSTER_NAME_OFFSET),
    clusterName: text(CLUSTER_NAME_OFFSET, WRITER_OFFSET),
    writer: text(WRITER_OFFSET, HEADER_CRC_OFFSET),
    start: readPosition(bytes),
    seed: seedOf(bytes),
  };
}

/** Compresses entries into a block body. Higher levels save little on log entries, and cost several times the CPU. */
export function compress(entries: Buffer): Promise<Buffer> {
  return promisify(deflateRaw)(entries, { level: constants.Z_BEST_SPEED, chunkSize: 256 * 1024 });
}

/** Returns the entries of a block, or null if its body is invalid. */
export function decompress({ body, entryBytes }: Block): Buffer | null {
  try {
    const entries = inflateRawSync(body, { maxOutputLength: entryBytes });
    return entries.length === entryBytes ? entries : null;
  } catch {
    return null;
  }
}

export function encodeBlock({ end, entryBytes, body }: Block, seed: number): Buffer {
  const bytes = Buffer.concat([Buffer.alloc(BLOCK_HEADER_BYTES), body]);
  bytes.writeUInt32LE(body.length, 4);
  bytes.writeUInt32LE(entryBytes, 8);
  writePosition(bytes, end);
  bytes.writeUInt32LE(crc32(bytes.subarray(4), seed), 0);
  return bytes;
}

export function encodeTrailer(end: Position, entryBytes: number, seed: number): Buffer {
  return encodeBlock({ end, entryBytes, body: Buffer.alloc(0) }, seed);
}

/** Returns null if `bytes` do not start with a complete, valid block or trailer. */
export function readBlock(bytes: Buffer, seed: number): Block | null {
  if (bytes.length < BLOCK_HEADER_BYTES) return null;
  const length = BLOCK_HEADER_BYTES + bytes.readUInt32LE(4);
  if (length > bytes.length || crc32(bytes.subarray(4, length), seed) !== bytes.readUInt32LE(0)) return null;
  const body = bytes.subarray(BLOCK_HEADER_BYTES, length);
  return { end: readPosition(bytes), entryBytes: bytes.readUInt32LE(8), body };
}

/** Yields a file's blocks and its trailer, each with its end offset. Stops at the first invalid block. */
export function* readBlocks(file: Buffer): Generator<Block & { readonly endOffset: number }> {
  for (let offset = LOG_HEADER_BYTES; ; ) {
    const block = readBlock(file.subarray(offset), seedOf(file));
    if (block === null) return;
    offset += BLOCK_HEADER_BYTES + block.body.length;
    yield { ...block, endOffset: offset };
  }
}

/** Headers and blocks store a position at the same offsets. */
function writePosition(bytes: Buffer, { digest, index, timeMs }: Position): void {
  bytes.writeUInt32LE(digest, 12);
  writeUint64(bytes, index, 16);
  bytes.writeDoubleLE(timeMs, 24);
}

function readPosition(bytes: Buffer): Position {
  return { digest: bytes.readUInt32LE(12), index: readUint64(bytes, 16), timeMs: bytes.readDoubleLE(24) };
}
