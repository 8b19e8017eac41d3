import { crc32 } from 'node:zlib';
import { checksumOfImmutable, checksumOfSmallRange } from '../../base/checksum.ts';
import { readUint64, writeUint64 } from '../../base/uint64.ts';
import type { FormatVersions } from '../../base/versions.ts';

/**
 * The WAL segment format. All integers are little-endian. A *sector* is 512 bytes, the largest unit that a disk is
 * trusted to write atomically. The operating system may rewrite neighboring sectors with their existing content; see
 * docs/internals/design/storage.md, "Powersafe overwrite".
 *
 * ```
 * sector 0     segment header
 * sector 1 …   block, block, …          each starts on a sector boundary, so that a torn write of one block never
 *              seal                     touches a sector that holds another
 *              unwritten space          up to `segment bytes`: zeros or, in version 2, data of an older segment
 * ```
 *
 * In version 2, every sector but the first ends with a stamp that is not part of the block data (`sectors.ts`).
 *
 * Segment header, one sector. The magic, version and CRC have the same offsets in every format version:
 *
 * ```
 *   0  8 bytes  magic "raftkvWL"
 *   8  u32      format version
 *  12  u32      segment bytes: the maximum file size
 *  16  u64      segment number, from 1
 *  24  8 bytes  salt: random, so that no client can store a value that verifies as a block of this file
 *  32  u16      length of the cluster name
 *  34  …        cluster name, UTF-8, zero-padded
 * 508  u32      CRC-32 of the preceding 508 bytes
 * ```
 *
 * A *block* is one disk write. It consists of a header, consecutive records, and zero padding to a sector boundary:
 *
 * ```
 *   0  u32      magic
 *   4  u32      CRC-32 of the salt and of the rest of this header
 *   8  u64      block sequence: 1 for the first block of the log, then consecutive across segments
 *  16  u64      segment number
 *  24  u32      position of this block in the file
 *  28  u32      byte length of header and records, without the padding
 *  32  u32      number of records
 *  36  u32      blank sectors: how many of the sectors in this block look unwritten even when written: the all-zero
 *               sectors in version 1, and none in version 2
 *  40  u32      chain before: the CRC of the last record before this block
 *  44  u32      flags: 1 for a seal
 * ```
 *
 * A *seal* is a block without records that ends a segment; the next block is in the next segment. Every segment
 * reserves space for its seal. If the last segment is lost, the previous segment's seal reveals the loss.
 *
 * Record:
 *
 * ```
 *   0  u32      CRC-32 of the rest of the record, seeded with the previous record's CRC (across blocks)
 *   4  u32      length of the body
 *   8  u32      type: 1 entry, 2 hard state, 3 log reset
 *  12  u64      index of the entry; for a log reset, the index after which the log continues; 0 for a hard state
 *  20  …        body; for a log reset: u64, the term of the entry at its index
 * ```
 *
 * A *log reset* discards all earlier entries. The log continues after the reset's index, which is a snapshot's index.
 *
 * Segments are removed oldest first, so a log may start with any segment. Segment 1 starts with block 1, and with entry
 * 1 or a log reset. A log that starts with any other segment has been compacted: its first block may have any sequence
 * number and CRC seed, and its first entry any index. A later entry with a lower index moves the start of the log back
 * to that index. A compacted log always contains at least one entry or log reset, which marks its start. Every segment
 * starts with the then-current hard state, so that earlier segments are not needed to recover it.
 */
export const LOG_VERSIONS: FormatVersions = { oldest: 1, newest: 2 };
export const SECTOR_BYTES = 512;
export const BLOCK_HEADER_BYTES = 48;
export const RECORD_HEADER_BYTES = 20;
export const RECORD_ENTRY = 1;
export const RECORD_HARD_STATE = 2;
export const RECORD_LOG_RESET = 3;
/** The body of a log reset: u64 term. */
export const LOG_RESET_BODY_BYTES = 8;
/** The maximum cluster name length that the header sector can store. The configuration allows only 64 bytes. */
export const CLUSTER_NAME_BYTES_MAX = 255;

const SEGMENT_MAGIC = Buffer.from('raftkvWL', 'latin1');
const SEGMENT_CRC_OFFSET = SECTOR_BYTES - 4;
const SALT_OFFSET = 24;
const BLOCK_MAGIC = 0x9e_57_b4_c1;
const FLAG_SEAL = 1;

const ZEROS = Buffer.alloc(64 * 1024);

export interface SegmentHeader {
  readonly version: number;
  readonly segmentBytes: number;
  readonly number: number;
  readonly clusterName: string;
  /** CRC of the salt, which seeds the CRC of every block header in the segment. */
  readonly saltCrc: number;
}

export function encodeSegmentHeader(
  version: number,
  number: number,
  segmentBytes: number,
  clusterName: string,
  random: () => number,
): Buffer {
  const sector = Buffer.alloc(SECTOR_BYTES);
  SEGMENT_MAGIC.copy(sector);
  sector.writeUInt32LE(version, 8);
  sector.writeUInt32LE(segmentBytes, 12);
  writeUint64(sector, number, 16);
  sector.writeUInt32LE(Math.floor(random() * 0x1_0000_0000), SALT_OFFSET);
  sector.writeUInt32LE(Math.floor(random() * 0x1_0000_0000), SALT_OFFSET + 4);
  sector.writeUInt16LE(Buffer.byteLength(clusterName), 32);
  sector.write(clusterName, 34);
  sector.writeUInt32LE(crc32(sector.subarray(0, SEGMENT_CRC_OFFSET)), SEGMENT_CRC_OFFSET);
  return sector;
}

/** Returns null if the sector is not a valid segment header. The caller must check the version. */
export function readSegmentHeader(sector: Buffer): SegmentHeader | null {
  if (sector.length < SECTOR_BYTES || !sector.subarray(0, 8).equals(SEGMENT_MAGIC)) return null;
  if (crc32(sector.subarray(0, SEGMENT_CRC_OFFSET)) !== sector.readUInt32LE(SEGMENT_CRC_OFFSET)) return null;
  return {
    version: sector.readUInt32LE(8),
    segmentBytes: sector.readUInt32LE(12),
    number: readUint64(sector, 16),
    clusterName: sector.toString('utf8', 34, 34 + Math.min(sector.readUInt16LE(32), CLUSTER_NAME_BYTES_MAX)),
    saltCrc: crc32(sector.subarray(SALT_OFFSET, SALT_OFFSET + 8)),
  };
}

export interface BlockHeader {
  readonly sequence: number;
  readonly byteLength: number;
  readonly records: number;
  readonly blankSectors: number;
  readonly chainBefore: number;
  readonly seal: boolean;
}

/** Writes the header of a block to the start of `buffer`. */
export function encodeBlockHeader(
  buffer: Buffer,
  saltCrc: number,
  segmentNumber: number,
  position: number,
  block: BlockHeader,
): void {
  buffer.writeUInt32LE(BLOCK_MAGIC, 0);
  writeUint64(buffer, block.sequence, 8);
  writeUint64(buffer, segmentNumber, 16);
  buffer.writeUInt32LE(position, 24);
  buffer.writeUInt32LE(block.byteLength, 28);
  buffer.writeUInt32LE(block.records, 32);
  buffer.writeUInt32LE(block.blankSectors, 36);
  buffer.writeUInt32LE(block.chainBefore, 40);
  buffer.writeUInt32LE(block.seal ? FLAG_SEAL : 0, 44);
  buffer.writeUInt32LE(checksumOfSmallRange(buffer, 8, BLOCK_HEADER_BYTES, saltCrc), 4);
}

/** Returns the block header at `buffer[offset]`, or null unless it is valid and names this segment and position. */
export function readBlockHeader(
  buffer: Buffer,
  offset: number,
  saltCrc: number,
  segmentNumber: number,
  position: number,
): BlockHeader | null {
  if (buffer.length < offset + BLOCK_HEADER_BYTES || buffer.readUInt32LE(offset) !== BLOCK_MAGIC) return null;
  const checksummed = buffer.subarray(offset + 8, offset + BLOCK_HEADER_BYTES);
  if (crc32(checksummed, saltCrc) !== buffer.readUInt32LE(offset + 4)) return null;
  if (readUint64(buffer, offset + 16) !== segmentNumber || buffer.readUInt32LE(offset + 24) !== position) return null;
  return {
    sequence: readUint64(buffer, offset + 8),
    byteLength: buffer.readUInt32LE(offset + 28),
    records: buffer.readUInt32LE(offset + 32),
    blankSectors: buffer.readUInt32LE(offset + 36),
    chainBefore: buffer.readUInt32LE(offset + 40),
    seal: buffer.readUInt32LE(offset + 44) === FLAG_SEAL,
  };
}

/**
 * Writes a record header at `buffer[offset]`. `body` is only checksummed, not copied. Returns the record's CRC, which
 * seeds the next record's CRC.
 */
export function encodeRecordHeader(
  buffer: Buffer,
  offset: number,
  type: number,
  index: number,
  body: Buffer,
  chain: number,
): number {
  buffer.writeUInt32LE(body.length, offset + 4);
  buffer.writeUInt32LE(type, offset + 8);
  writeUint64(buffer, index, offset + 12);
  const crc = checksumOfImmutable(body, checksumOfSmallRange(buffer, offset + 4, offset + RECORD_HEADER_BYTES, chain));
  buffer.writeUInt32LE(crc, offset);
  return crc;
}

/** Returns the body of a log reset. */
export function encodeLogReset(term: number): Buffer {
  const body = Buffer.allocUnsafe(LOG_RESET_BODY_BYTES);
  writeUint64(body, term, 0);
  return body;
}

/**
 * Returns the length of the record at `buffer[offset]`, including its header. Returns 0 if the CRC is wrong or the
 * record extends beyond `end`.
 */
export function verifyRecord(buffer: Buffer, offset: number, end: number, chain: number): number {
  if (offset + RECORD_HEADER_BYTES > end) return 0;
  const length = RECORD_HEADER_BYTES + buffer.readUInt32LE(offset + 4);
  if (offset + length > end) return 0;
  return crc32(buffer.subarray(offset + 4, offset + length), chain) === buffer.readUInt32LE(offset) ? length : 0;
}

export function isZero(buffer: Buffer, start: number, end: number): boolean {
  for (let from = start; from < end; ) {
    const to = Math.min(end, from + ZEROS.length);
    if (buffer.compare(ZEROS, 0, to - from, from, to) !== 0) return false;
    from = to;
  }
  return true;
}
