import { crc32 } from 'node:zlib';
import { readUint64 } from '../base/uint64.ts';
import { ENTRY_HEADER_BYTES, NO_DIGEST } from '../raft/state/entry.ts';

/**
 * Walks encoded log entries by their headers alone (raft/state/entry.ts). It never looks at an entry's kind or payload,
 * so an archiver can store the entries of a newer cluster.
 */

const INDEX_OFFSET = 8;
const LENGTH_OFFSET = 20;
const DIGEST_OFFSET = 24;

/** A point in the log: an entry's index and digest, and the cluster time after it. */
export interface Position {
  readonly index: number;
  /** `NO_DIGEST` if unknown. */
  readonly digest: number;
  readonly timeMs: number;
}

/** Yields each entry in `run` as a view. An entry that is truncated is yielded as it is. */
export function* splitEntries(run: Buffer): Generator<Buffer> {
  for (let at = 0; at < run.length; ) {
    const end = at + ENTRY_HEADER_BYTES > run.length ? run.length : at + encodedLength(run, at);
    yield run.subarray(at, end);
    at = end;
  }
}

function encodedLength(bytes: Buffer, at: number): number {
  return ENTRY_HEADER_BYTES + bytes.readUInt32LE(at + LENGTH_OFFSET);
}

export function digestsConflict(a: number, b: number): boolean {
  return a !== b && a !== NO_DIGEST && b !== NO_DIGEST;
}

/**
 * Checks that the entries in `run` continue the log from `position`, without a gap or a duplicate and with an unbroken
 * digest chain. Returns the position after them, or a description of the first problem.
 */
export function advance(position: Position, run: Buffer, timeMs: number): Position | string {
  let { index, digest } = position;
  for (const entry of splitEntries(run)) {
    if (entry.length < ENTRY_HEADER_BYTES || entry.length !== encodedLength(entry, 0))
      return `the entry after entry ${index} is truncated`;
    if (readUint64(entry, INDEX_OFFSET) !== index + 1)
      return `entry ${readUint64(entry, INDEX_OFFSET)} follows entry ${index}`;
    if (digestsConflict(entry.readUInt32LE(DIGEST_OFFSET), digest))
      return `entry ${index + 1} does not match the digest of entry ${index}`;
    index++;
    digest = crc32(entry);
  }
  return { index, digest, timeMs: Math.max(position.timeMs, timeMs) };
}
