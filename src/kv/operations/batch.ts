import { RaftkvError } from '../../base/errors.ts';
import { readUint32, readUint64, writeUint64 } from '../../base/uint64.ts';
import { FIRST_LEVEL } from '../../base/versions.ts';

/**
 * A batch: the commands that one node (its *proposer*) received in one turn of the event loop. It is the payload of one
 * log entry. The proposer encodes it once; the same bytes go to every disk and every peer. Little-endian:
 *
 * ```
 *  0  f64 timeMs         cluster time; 0 until the leader stamps it
 *  8  u64 sessionId      the index of the entry with which the session began (sessions.ts)
 * 16  u64 sequence       from 1, one higher with every batch of the session
 * 24  u32 proposer       node id
 * 28  u32 count          number of commands
 * 32  f64 storeBytesMax  the proposer's limits: in the batch, so that every replica applies the same limits
 * 40  u32 itemBytesMax
 * 44  commands, each:
 *      0  u8  op
 *      1  u8  keyLength
 *      2  u16 zero
 *      4  u32 flags
 *      8  f64 exptime    whole seconds, as the client gave them
 *     16  u32 valueLength
 *     20  u32 argHigh    a cas unique, a delta or a delay in seconds, depending on the op
 *     24  u32 argLow
 *     28  key, value; the value of a meta command begins with its block (meta.ts)
 * ```
 *
 * If `op` is `inSession`, the command is a write in the session of a client (sessions.ts), and between its header and
 * its key are
 *
 * ```
 *     28  u64 sessionId
 *     36  u64 way
 *     44  u64 number
 *     52  u8  op         the operation itself
 * ```
 *
 * The value of a `transaction` is a sequence of commands, encoded in the same way, and `argLow` is their number.
 *
 * The value of a `part` is a part of one command, encoded in the same way. `argHigh` is the length of that command, and
 * `argLow` where the part begins in it (docs/why/raft.md, "A long command comes in parts").
 *
 * Three kinds of batches have no commands. A clock batch (proposer 0, session id 0, sequence 0) only advances time. A
 * checkpoint (proposer 0, session id 0, sequence 1) has every replica digest its state. A registration (sequence 0)
 * begins a session; in the place of the session id it has the incarnation of the proposer.
 */
export const BATCH_HEADER_BYTES = 44;
export const COMMAND_HEADER_BYTES = 28;
/** What stands between the header and the key of a write in the session of a client. */
export const SESSION_BLOCK_BYTES = 25;

/** The length of the longest key: memcached's limit. */
export const KEY_BYTES_MAX = 250;
/** The length of the longest command that comes in parts: as long as the longest entry. */
export const COMMAND_BYTES_MAX = 16 * 1024 * 1024;
/** The proposer of batches that only advance time. No node has this id. */
export const CLOCK_PROPOSER = 0;
/** The sequence of a checkpoint, which tells it from a clock batch. */
export const CHECKPOINT_SEQUENCE = 1;
/** The sequence of a registration. */
export const REGISTRATION_SEQUENCE = 0;
/** Incarnations are numbers from 1 to below this: 48 random bits. */
export const INCARNATIONS = 2 ** 48;

/**
 * The last time that a `Date` can represent (ECMA-262 §21.4.1.1), in ms since the Unix epoch. No clock shows a later
 * one.
 */
export const TIME_MS_MAX = 8.64e15;

export interface BatchHeader {
  readonly timeMs: number;
  readonly proposer: number;
  readonly sessionId: number;
  readonly sequence: number;
  readonly count: number;
  readonly itemBytesMax: number;
  readonly storeBytesMax: number;
  /** The highest level (docs/versions.md) that one of its operations needs. Only `validateBatch` looks at them. */
  level: number;
}

/**
 * Returns a batch without commands. The leader uses it to advance the time of the state machine while there are no
 * writes.
 */
export function clockBatch(headroomBytes: number): Buffer {
  return emptyBatch(headroomBytes, CLOCK_PROPOSER, 0, 0);
}

/** Returns the batch at which the replicas compare their states. */
export function checkpointBatch(headroomBytes: number): Buffer {
  return emptyBatch(headroomBytes, CLOCK_PROPOSER, 0, CHECKPOINT_SEQUENCE);
}

/** Returns the batch with which an incarnation of a node begins its session. */
export function registrationBatch(headroomBytes: number, proposer: number, incarnation: number): Buffer {
  return emptyBatch(headroomBytes, proposer, incarnation, REGISTRATION_SEQUENCE);
}

function emptyBatch(headroomBytes: number, proposer: number, sessionId: number, sequence: number): Buffer {
  const bytes = Buffer.alloc(headroomBytes + BATCH_HEADER_BYTES);
  writeBatchHeader(bytes, headroomBytes, proposer, sessionId, sequence, 0, 0, 0);
  return bytes;
}

/** Writes the cluster time into the batch at `offset`. */
export function stampBatchTime(bytes: Buffer, offset: number, timeMs: number): void {
  bytes.writeDoubleLE(timeMs, offset);
}

/**
 * Reads the header of the batch that runs from `offset` to the end of `bytes`.
 * @throws RaftkvError MESSAGE_INVALID if the bytes are not a valid header
 */
export function readBatchHeader(bytes: Buffer, offset: number): BatchHeader {
  if (offset + BATCH_HEADER_BYTES > bytes.length) throw invalidBatch('is truncated', offset);
  const timeMs = bytes.readDoubleLE(offset);
  const sessionId = readUint64(bytes, offset + 8);
  const sequence = readUint64(bytes, offset + 16);
  const proposer = readUint32(bytes, offset + 24);
  const count = readUint32(bytes, offset + 28);
  const storeBytesMax = bytes.readDoubleLE(offset + 32);
  const itemBytesMax = readUint32(bytes, offset + 40);
  if (!(timeMs >= 0 && timeMs <= TIME_MS_MAX)) throw invalidBatch('has an impossible time', offset);
  if (!(storeBytesMax >= 0)) throw invalidBatch('has an impossible store limit', offset);
  if (!Number.isSafeInteger(sequence)) throw invalidBatch('has a sequence out of range', offset);
  if (!Number.isSafeInteger(sessionId)) throw invalidBatch('has a session id out of range', offset);
  if (proposer === CLOCK_PROPOSER) {
    if (count > 0 || sessionId > 0 || sequence > CHECKPOINT_SEQUENCE)
      throw invalidBatch('has no proposer, but a session or commands', offset);
  } else if (sequence === REGISTRATION_SEQUENCE) {
    if (count > 0) throw invalidBatch('registers a session, but has commands', offset);
    if (sessionId === 0 || sessionId >= INCARNATIONS) throw invalidBatch('registers an impossible incarnation', offset);
  } else if (sessionId === 0) {
    throw invalidBatch('has a proposer but no session', offset);
  }
  return { timeMs, proposer, sessionId, sequence, count, itemBytesMax, storeBytesMax, level: FIRST_LEVEL };
}

/** Replaces the session id and the sequence of the batch at `offset`. */
export function setBatchSession(bytes: Buffer, offset: number, sessionId: number, sequence: number): void {
  writeUint64(bytes, sessionId, offset + 8);
  writeUint64(bytes, sequence, offset + 16);
}

export function writeBatchHeader(
  bytes: Buffer,
  offset: number,
  proposer: number,
  sessionId: number,
  sequence: number,
  count: number,
  itemBytesMax: number,
  storeBytesMax: number,
): void {
  bytes.writeDoubleLE(0, offset);
  setBatchSession(bytes, offset, sessionId, sequence);
  bytes.writeUInt32LE(proposer, offset + 24);
  bytes.writeUInt32LE(count, offset + 28);
  bytes.writeDoubleLE(storeBytesMax, offset + 32);
  bytes.writeUInt32LE(itemBytesMax, offset + 40);
}

/** The error for a batch that no builder makes. */
export function invalidBatch(problem: string, offset: number): RaftkvError {
  return new RaftkvError('MESSAGE_INVALID', `the batch at byte ${offset} ${problem}`);
}
