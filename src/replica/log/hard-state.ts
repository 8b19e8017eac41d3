// The WAL encoding of Raft's hard state: current term, vote and commit index.

import { RaftkvError } from '../../base/errors.ts';
import { readUint64, writeUint64 } from '../../base/uint64.ts';
import type { HardState } from '../../raft/state/types.ts';

const HARD_STATE_BYTES = 24;

/** Encodes a hard state as u64 term, u64 vote and u64 commitIndex, all little-endian. */
export function encodeHardState(hardState: HardState): Buffer {
  const bytes = Buffer.allocUnsafe(HARD_STATE_BYTES);
  writeUint64(bytes, hardState.term, 0);
  writeUint64(bytes, hardState.vote, 8);
  writeUint64(bytes, hardState.commitIndex, 16);
  return bytes;
}

/**
 * @throws RaftkvError WAL_DAMAGED if the record has the wrong length. Its checksum was valid, so other software wrote
 * it.
 */
export function decodeHardState(bytes: Buffer): HardState {
  if (bytes.length !== HARD_STATE_BYTES) {
    throw new RaftkvError('WAL_DAMAGED', `the log holds a hard state of ${bytes.length} bytes`);
  }
  return { term: readUint64(bytes, 0), vote: readUint64(bytes, 8), commitIndex: readUint64(bytes, 16) };
}
