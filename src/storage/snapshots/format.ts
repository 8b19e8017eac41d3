import { crc32 } from 'node:zlib';
import { describeVersion } from '../../base/package.ts';
import { readUint64, writeUint64 } from '../../base/uint64.ts';
import type { FormatVersions } from '../../base/versions.ts';
import { CLUSTER_NAME_BYTES_MAX, SECTOR_BYTES } from '../segments/format.ts';
import type { SnapshotHead } from './types.ts';

/**
 * The snapshot file format. All integers are little-endian. Every byte is covered by a CRC, and each chunk's CRC is
 * seeded with the previous one, so that a mix of two snapshots never passes verification.
 *
 * ```
 * header          512 bytes
 * configuration   length given in the header
 * chunk, chunk, … zero or more
 * trailer         the last 36 bytes of the file
 * ```
 *
 * Header. The magic, format version, writer and CRC have the same offsets in every format version:
 *
 * ```
 *   0  8 bytes  magic "raftkvSN"
 *   8  u32      format version
 *  12  u32      length of the configuration
 *  16  u64      index of the last entry that the snapshot includes
 *  24  u64      term of that entry
 *  32  u32      CRC-32 of the configuration
 *  36  u32      digest of the log up to that entry; 0 if unknown
 *  40  u16      length of the cluster name
 *  42  …        cluster name, UTF-8, zero-padded
 * 300  …        writer: the raftkv version that wrote the file, UTF-8, zero-padded; empty in files from 0.1.0
 * 508  u32      CRC-32 of the preceding 508 bytes
 * ```
 *
 * Chunk:
 *
 * ```
 *   0  u32      CRC-32 of the rest of the chunk, seeded with the previous chunk's CRC (the header's for the first)
 *   4  u32      length of the body
 *   8  …        body
 * ```
 *
 * Trailer. It can be verified without reading the chunks, so startup can quickly check that the file is complete:
 *
 * ```
 *   0  u32      CRC-32 of the rest of the trailer
 *   4  u32      0xffffffff; a chunk has its length here
 *   8  8 bytes  magic "raftkvSE"; "raftkvST" in a stale backup
 *  16  u64      number of chunks
 *  24  u64      length of the file, trailer included
 *  32  u32      CRC of the last chunk; CRC of the header if there is no chunk
 * ```
 */
export const SNAPSHOT_FILE_VERSIONS: FormatVersions = { oldest: 1, newest: 1 };
export const SNAPSHOT_HEADER_BYTES = SECTOR_BYTES;
export const CHUNK_HEADER_BYTES = 8;
export const SNAPSHOT_TRAILER_BYTES = 36;
/**
 * The maximum chunk size. Bounds what a reader allocates for a length that it has not verified yet. Nodes write 64 KiB
 * chunks.
 */
export const SNAPSHOT_CHUNK_BYTES_MAX = 64 * 1024 * 1024;
/** The maximum size of the encoded cluster configuration. Far above any real one; bounds what a reader allocates. */
export const SNAPSHOT_CONFIGURATION_BYTES_MAX = 1024 * 1024;

const HEADER_MAGIC = Buffer.from('raftkvSN', 'latin1');
const TRAILER_MAGIC = Buffer.from('raftkvSE', 'latin1');
const STALE_TRAILER_MAGIC = Buffer.from('raftkvST', 'latin1');
const WRITER_VERSION_OFFSET = 300;
const HEADER_CRC_OFFSET = SNAPSHOT_HEADER_BYTES - 4;
/** Marks the trailer: it sits where a chunk has its length, and no chunk is this long. */
const TRAILER_LENGTH_SENTINEL = 0xffff_ffff;

export interface SnapshotHeader {
  readonly version: number;
  readonly index: number;
  readonly term: number;
  readonly logDigest: number;
  readonly clusterName: string;
  /** The raftkv version that wrote the file (see `describeVersion`); empty if not recorded. */
  readonly writer: string;
  readonly configurationBytes: number;
  readonly configurationCrc: number;
  /** The CRC of the header, which seeds the CRC of the first chunk. */
  readonly chain: number;
}

export interface SnapshotTrailer {
  readonly chunks: number;
  readonly byteLength: number;
  /** The CRC of the last chunk. */
  readonly chain: number;
  /**
   * Whether the file is a stale backup: one node's applied state, taken without confirming with a quorum. A node's own
   * snapshots never have this flag; it is set by replacing the trailer while the backup is streamed.
   */
  readonly isStale: boolean;
}

/** Encodes the start of a snapshot file: the header followed by the cluster configuration. */
export function encodeSnapshotHead(head: SnapshotHead, clusterName: string): Buffer {
  const { index, term, configuration, logDigest } = head;
  const bytes = Buffer.alloc(SNAPSHOT_HEADER_BYTES + configuration.length);
  HEADER_MAGIC.copy(bytes);
  bytes.writeUInt32LE(SNAPSHOT_FILE_VERSIONS.newest, 8);
  bytes.writeUInt32LE(configuration.length, 12);
  writeUint64(bytes, index, 16);
  writeUint64(bytes, term, 24);
  bytes.writeUInt32LE(crc32(configuration), 32);
  bytes.writeUInt32LE(logDigest, 36);
  bytes.writeUInt16LE(Buffer.byteLength(clusterName), 40);
  bytes.write(clusterName, 42);
  bytes.write(describeVersion(), WRITER_VERSION_OFFSET, HEADER_CRC_OFFSET - WRITER_VERSION_OFFSET);
  bytes.writeUInt32LE(crc32(bytes.subarray(0, HEADER_CRC_OFFSET)), HEADER_CRC_OFFSET);
  configuration.copy(bytes, SNAPSHOT_HEADER_BYTES);
  return bytes;
}

/** Returns the CRC of a header, which seeds the CRC of the first chunk. */
export function readHeaderCrc(header: Buffer): number {
  return header.readUInt32LE(HEADER_CRC_OFFSET);
}

/** Whether the bytes start with the header's magic, or with as much of it as a truncated file has. */
export function startsLikeSnapshot(bytes: Buffer): boolean {
  return bytes.subarray(0, HEADER_MAGIC.length).equals(HEADER_MAGIC.subarray(0, bytes.length));
}

/** Returns null if the bytes are not a valid header. The caller must check the version. */
export function readSnapshotHeader(bytes: Buffer): SnapshotHeader | null {
  if (bytes.length < SNAPSHOT_HEADER_BYTES || !bytes.subarray(0, 8).equals(HEADER_MAGIC)) return null;
  const chain = readHeaderCrc(bytes);
  if (crc32(bytes.subarray(0, HEADER_CRC_OFFSET)) !== chain) return null;
  const index = readUint64(bytes, 16);
  const term = readUint64(bytes, 24);
  // A valid CRC does not make the numbers sane, because the command-line tools accept files from anywhere.
  if (!Number.isSafeInteger(index) || !Number.isSafeInteger(term)) return null;
  return {
    version: bytes.readUInt32LE(8),
    index,
    term,
    logDigest: bytes.readUInt32LE(36),
    clusterName: bytes.toString('utf8', 42, 42 + Math.min(bytes.readUInt16LE(40), CLUSTER_NAME_BYTES_MAX)),
    writer: bytes.toString('utf8', WRITER_VERSION_OFFSET, HEADER_CRC_OFFSET).replace(/\0.*$/s, ''),
    configurationBytes: bytes.readUInt32LE(12),
    configurationCrc: bytes.readUInt32LE(32),
    chain,
  };
}

/** Writes the header of a chunk at `target[offset]`. Returns its CRC, which seeds the CRC of the next chunk. */
export function encodeChunkHeader(target: Buffer, offset: number, body: Buffer, chain: number): number {
  target.writeUInt32LE(body.length, offset + 4);
  const crc = crc32(body, crc32(target.subarray(offset + 4, offset + CHUNK_HEADER_BYTES), chain));
  target.writeUInt32LE(crc, offset);
  return crc;
}

/** Returns the body length from a chunk header, or null if the bytes are the start of the trailer. */
export function chunkLength(header: Buffer): number | null {
  const length = header.readUInt32LE(4);
  return length === TRAILER_LENGTH_SENTINEL ? null : length;
}

export function verifyChunk(header: Buffer, body: Buffer, chain: number): boolean {
  return crc32(body, crc32(header.subarray(4, CHUNK_HEADER_BYTES), chain)) === header.readUInt32LE(0);
}

export function encodeSnapshotTrailer({ chunks, byteLength, chain, isStale }: SnapshotTrailer): Buffer {
  const bytes = Buffer.alloc(SNAPSHOT_TRAILER_BYTES);
  bytes.writeUInt32LE(TRAILER_LENGTH_SENTINEL, 4);
  (isStale ? STALE_TRAILER_MAGIC : TRAILER_MAGIC).copy(bytes, 8);
  writeUint64(bytes, chunks, 16);
  writeUint64(bytes, byteLength, 24);
  bytes.writeUInt32LE(chain, 32);
  bytes.writeUInt32LE(crc32(bytes.subarray(4)), 0);
  return bytes;
}

/** Returns null if the bytes are not a valid trailer. */
export function readSnapshotTrailer(bytes: Buffer): SnapshotTrailer | null {
  if (bytes.length < SNAPSHOT_TRAILER_BYTES || bytes.readUInt32LE(4) !== TRAILER_LENGTH_SENTINEL) return null;
  const magic = bytes.subarray(8, 16);
  const isStale = magic.equals(STALE_TRAILER_MAGIC);
  if (!isStale && !magic.equals(TRAILER_MAGIC)) return null;
  if (crc32(bytes.subarray(4, SNAPSHOT_TRAILER_BYTES)) !== bytes.readUInt32LE(0)) return null;
  return { chunks: readUint64(bytes, 16), byteLength: readUint64(bytes, 24), chain: bytes.readUInt32LE(32), isStale };
}
