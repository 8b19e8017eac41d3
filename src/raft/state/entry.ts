import { checksumOfImmutable } from '../../base/checksum.ts';
import { RaftkvError } from '../../base/errors.ts';
import { readUint64, writeUint64 } from '../../base/uint64.ts';
import { assertLevelSupported, NEWER_DATA_REMEDY } from '../../base/versions.ts';
import type { Entry, EntryKind } from './types.ts';

/**
 * The encoding of a log entry, identical on disk and on the wire (little-endian):
 *
 * ```
 *  0  u64 term
 *  8  u64 index
 * 16  u8  kind      1 noop, 2 data, 3 configuration, 4 level
 * 17  u8  × 3       zero
 * 20  u32 length    of the payload
 * 24  u32 digest    of the previous entry (see `digestOf`); 0 if unknown
 * 28  payload       for a level entry: u64 cluster level
 * ```
 *
 * The digests form a hash chain (docs/internals/design/raft.md, "Log digest chain"): two logs that contain the same
 * entry also contain the same earlier entries. Storing an entry's digest in its own header would compare what the
 * leader once wrote, not the bytes that the follower has. A cryptographic hash would cost more than all other work on a
 * small entry.
 *
 * A proposer leaves the first `ENTRY_HEADER_BYTES` of its buffer free, and the leader fills in the header in place.
 */
export const ENTRY_HEADER_BYTES = 28;
/** Marks an unknown digest. Comparisons that involve it are skipped. */
export const NO_DIGEST = 0;

const KIND_CODES: Record<EntryKind, number> = { noop: 1, data: 2, configuration: 3, level: 4 };
const KINDS_BY_CODE: readonly (EntryKind | undefined)[] = [undefined, 'noop', 'data', 'configuration', 'level'];

/** Turns a proposer's buffer into an entry by filling in its header. `digestBefore` is the previous entry's digest. */
export function sealEntry(
  bytes: Buffer,
  kind: EntryKind,
  term: number,
  index: number,
  digestBefore: number = NO_DIGEST,
): Entry {
  writeUint64(bytes, term, 0);
  writeUint64(bytes, index, 8);
  bytes.writeUInt32LE(KIND_CODES[kind], 16);
  bytes.writeUInt32LE(bytes.length - ENTRY_HEADER_BYTES, 20);
  bytes.writeUInt32LE(digestBefore, 24);
  return { term, index, kind, bytes };
}

/**
 * The digest of the log through this entry: the CRC-32 of the entry, which includes the previous digest. It detects
 * accidental corruption, not tampering. One digest in 2^32 happens to equal `NO_DIGEST` and is not compared.
 */
export function digestOf({ bytes }: Entry): number {
  return checksumOfImmutable(bytes);
}

/** The previous entry's digest, as recorded by the leader that created this entry. */
export function digestBefore({ bytes }: Entry): number {
  return bytes.readUInt32LE(24);
}

/** Builds the buffer for an entry that raises the cluster level (feature version), leaving space for the header. */
export function encodeLevelPayload(level: number): Buffer {
  const bytes = Buffer.alloc(ENTRY_HEADER_BYTES + 8);
  writeUint64(bytes, level, ENTRY_HEADER_BYTES);
  return bytes;
}

/** The cluster level (feature version) stored in a level entry. */
export function readClusterLevel({ bytes }: Entry): number {
  return readUint64(bytes, ENTRY_HEADER_BYTES);
}

/**
 * Decodes the entry at `offset`, received from a peer or read from disk. The entry is a view of `buffer`, not a copy.
 * @throws RaftkvError MESSAGE_INVALID if the bytes are not a valid entry, or FORMAT_UNSUPPORTED if this entry or later
 *   ones require a newer version of raftkv.
 */
export function readEntry(buffer: Buffer, offset: number): Entry {
  if (offset + ENTRY_HEADER_BYTES > buffer.length) throw invalidEntryError('is truncated', offset);
  const end = offset + ENTRY_HEADER_BYTES + buffer.readUInt32LE(offset + 20);
  if (end > buffer.length) throw invalidEntryError('is longer than its message', offset);
  const kind = decodeEntryKind(buffer.readUInt32LE(offset + 16));
  const term = readUint64(buffer, offset);
  const index = readUint64(buffer, offset + 8);
  if (!Number.isSafeInteger(term) || !Number.isSafeInteger(index) || index === 0) {
    throw invalidEntryError('has a term or index out of range', offset);
  }
  const entry = { term, index, kind, bytes: buffer.subarray(offset, end) };
  if (kind === 'level') {
    if (entry.bytes.length !== ENTRY_HEADER_BYTES + 8)
      throw invalidEntryError('is a level entry of the wrong length', offset);
    assertLevelSupported(readClusterLevel(entry), 'the log');
  }
  return entry;
}

function decodeEntryKind(code: number): EntryKind {
  const kind = KINDS_BY_CODE[code];
  if (kind !== undefined) return kind;
  throw new RaftkvError(
    'FORMAT_UNSUPPORTED',
    `the log has an entry of kind ${code}, which this version of raftkv does not support`,
    NEWER_DATA_REMEDY,
  );
}

function invalidEntryError(what: string, offset: number): RaftkvError {
  return new RaftkvError('MESSAGE_INVALID', `the log entry at byte ${offset} ${what}`);
}
