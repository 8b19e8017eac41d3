import { RaftkvError } from '../../base/errors.ts';
import { readUint32, readUint64, writeUint64 } from '../../base/uint64.ts';
import { FIRST_LEVEL } from '../../base/versions.ts';

/**
 * The binary format of a write batch: the commands that one node (the *proposer*) received in one event loop iteration.
 * A batch is the payload of one log entry. The proposer encodes it once, and the same bytes go to every disk and every
 * peer. All fields are little-endian:
 *
 * ```
 *  0  f64 timeMs         cluster time; 0 until the leader stamps it
 *  8  u64 sessionId      the log index of the entry that registered the session (sessions.ts)
 * 16  u64 sequence       starts at 1 and increases by one with each batch of the session
 * 24  u32 proposer       node id
 * 28  u32 count          number of commands
 * 32  f64 storeBytesMax  the proposer's limits, included so that every replica enforces the same ones
 * 40  u32 itemBytesMax
 * 44  commands, each:
 *      0  u8  op
 *      1  u8  keyLength
 *      2  u16 zero
 *      4  u32 flags
 *      8  f64 exptime    whole seconds, as sent by the client
 *     16  u32 valueLength
 *     20  u32 argHigh    a CAS value, a delta or a delay in seconds, depending on the op
 *     24  u32 argLow
 *     28  key, value; a meta command's value starts with its meta block (meta.ts)
 * ```
 *
 * If `op` is `inSession`, the command is a write in a client session (sessions.ts), and this block comes between its
 * header and its key:
 *
 * ```
 *     28  u64 sessionId
 *     36  u64 epoch
 *     44  u64 number     the write's number within the session
 *     52  u8  op         the actual operation
 * ```
 *
 * If `op` is `withRequestId`, the block of request-id.ts is in that place.
 *
 * A command may be preceded by one author marker, which names the user who sent it and the following commands, up to
 * the next marker or the end of the batch. Commands before the first marker have no author. Markers are not included in
 * `count`, and do not appear inside a transaction or a command in parts, whose author is that of its last part.
 *
 * ```
 *      0  u8  op         `author`
 *      1  u16 length     0: the commands have no author
 *      3  u8  zero
 *      4  the user name, in UTF-8
 * ```
 *
 * The value of a `transaction` is a sequence of commands in the same encoding, and `argLow` is their count.
 *
 * The value of a `part` is one chunk of a large encoded command. `argHigh` is the total length of that command, and
 * `argLow` is the chunk's offset in it (docs/internals/design/raft.md, "Large commands are sent in parts").
 *
 * Three kinds of batches have no commands. A clock batch (proposer 0, session id 0, sequence 0) only advances cluster
 * time. A checkpoint (proposer 0, session id 0, sequence 1) makes every replica compute a digest of its state. A
 * registration (sequence 0) starts a proposer session; its session id field holds the proposer's incarnation.
 */
export const BATCH_HEADER_BYTES = 44;
export const COMMAND_HEADER_BYTES = 28;
/** The size of the block between the command header and the key of a write in a client session. */
export const SESSION_BLOCK_BYTES = 25;
export const AUTHOR_HEADER_BYTES = 4;
/** The maximum length of an author, which is that of a user name in `authFile`. */
export const AUTHOR_BYTES_MAX = 256;

/** The maximum key length, which is the same as in memcached. */
export const KEY_BYTES_MAX = 250;
/** The maximum length of a command that is split into parts, which equals the maximum size of a log entry. */
export const COMMAND_BYTES_MAX = 16 * 1024 * 1024;
/** The proposer id of clock and checkpoint batches. No node has this id. */
export const CLOCK_BATCH_PROPOSER_ID = 0;
/** The sequence number that distinguishes a checkpoint from a clock batch. */
export const CHECKPOINT_SEQUENCE = 1;
/** The sequence number that marks a batch as a session registration. */
export const REGISTRATION_SEQUENCE = 0;
/** The exclusive upper bound of incarnations, which are nonzero random 48-bit numbers. */
export const INCARNATION_LIMIT = 2 ** 48;

/**
 * The latest time that a `Date` can represent (ECMA-262 §21.4.1.1), in ms since the Unix epoch. No clock can report a
 * later time.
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
  /**
   * The highest cluster level (docs/internals/formats.md) that any of its commands requires. Set only by
   * `validateBatch`.
   */
  level: number;
}

/** Returns a batch without commands, which the leader proposes to advance cluster time while there are no writes. */
export function createClockBatch(headroomBytes: number): Buffer {
  return createEmptyBatch(headroomBytes, CLOCK_BATCH_PROPOSER_ID, 0, 0);
}

/** Returns a checkpoint batch, at which all replicas compute a digest of their state for comparison. */
export function createCheckpointBatch(headroomBytes: number): Buffer {
  return createEmptyBatch(headroomBytes, CLOCK_BATCH_PROPOSER_ID, 0, CHECKPOINT_SEQUENCE);
}

/** Returns the batch that starts the proposer session of one incarnation of a node. */
export function createRegistrationBatch(headroomBytes: number, proposer: number, incarnation: number): Buffer {
  return createEmptyBatch(headroomBytes, proposer, incarnation, REGISTRATION_SEQUENCE);
}

function createEmptyBatch(headroomBytes: number, proposer: number, sessionId: number, sequence: number): Buffer {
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
  if (offset + BATCH_HEADER_BYTES > bytes.length) throw invalidBatchError('is truncated', offset);
  const timeMs = bytes.readDoubleLE(offset);
  const sessionId = readUint64(bytes, offset + 8);
  const sequence = readUint64(bytes, offset + 16);
  const proposer = readUint32(bytes, offset + 24);
  const count = readUint32(bytes, offset + 28);
  const storeBytesMax = bytes.readDoubleLE(offset + 32);
  const itemBytesMax = readUint32(bytes, offset + 40);
  if (!(timeMs >= 0 && timeMs <= TIME_MS_MAX)) throw invalidBatchError('has an invalid time', offset);
  if (!(storeBytesMax >= 0)) throw invalidBatchError('has an invalid store limit', offset);
  if (!Number.isSafeInteger(sequence)) throw invalidBatchError('has a sequence out of range', offset);
  if (!Number.isSafeInteger(sessionId)) throw invalidBatchError('has a session id out of range', offset);
  if (proposer === CLOCK_BATCH_PROPOSER_ID) {
    if (count > 0 || sessionId > 0 || sequence > CHECKPOINT_SEQUENCE)
      throw invalidBatchError('has a session or commands but no proposer', offset);
  } else if (sequence === REGISTRATION_SEQUENCE) {
    if (count > 0) throw invalidBatchError('registers a session, but has commands', offset);
    if (sessionId === 0 || sessionId >= INCARNATION_LIMIT)
      throw invalidBatchError('registers an invalid incarnation', offset);
  } else if (sessionId === 0) {
    throw invalidBatchError('has a proposer but no session', offset);
  }
  return { timeMs, proposer, sessionId, sequence, count, itemBytesMax, storeBytesMax, level: FIRST_LEVEL };
}

/** Overwrites the session id and sequence number of the batch at `offset`. */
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

/** Creates the error for a malformed batch. */
export function invalidBatchError(problem: string, offset: number): RaftkvError {
  return new RaftkvError('MESSAGE_INVALID', `the batch at byte ${offset} ${problem}`);
}
