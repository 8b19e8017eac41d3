import { copyBytes, viewOf } from '../../base/bytes.ts';
import { RaftkvError } from '../../base/errors.ts';
import { writeUint64 } from '../../base/uint64.ts';
import {
  AUTHOR_BYTES_MAX,
  AUTHOR_HEADER_BYTES,
  BATCH_HEADER_BYTES,
  COMMAND_HEADER_BYTES,
  KEY_BYTES_MAX,
  SESSION_BLOCK_BYTES,
  writeBatchHeader,
} from './batch.ts';
import { Op, type SessionPosition, type WriteCommand } from './operations.ts';
import { REQUEST_BLOCK_BYTES } from './request-id.ts';

/** Encoders for command sequences: `CommandList` for transactions, and `BatchBuilder` for write batches. */

/** The maximum number of commands in a transaction. All are applied without yielding to the event loop. */
export const TRANSACTION_COMMANDS_MAX = 1000;
/** How far a transaction's keys and values may exceed the item size limit, so that others fit with a full item. */
export const TRANSACTION_EXTRA_BYTES_MAX = 64 * 1024;

/** Whether `write` can be added to the transaction in `commands` without exceeding its limits. */
export function fitsTransaction(commands: CommandList, write: WriteCommand, itemBytesMax: number): boolean {
  const { keyStart, keyEnd, valueStart, valueEnd } = write;
  const bytesBefore = commands.length - commands.count * COMMAND_HEADER_BYTES;
  const bytes = bytesBefore + keyEnd - keyStart + valueEnd - valueStart;
  return commands.count < TRANSACTION_COMMANDS_MAX && bytes <= itemBytesMax + TRANSACTION_EXTRA_BYTES_MAX;
}

/** A growable buffer of commands, encoded as in a batch (batch.ts). */
export class CommandList {
  /** Holds the encoded commands from offset `headroomBytes` to `length`. */
  bytes: Buffer;
  length: number;
  count = 0;
  readonly #headroomBytes: number;
  #view: DataView;

  /**
   * @param headroomBytes the number of bytes reserved before the commands
   * @param capacityBytes the initial capacity for commands; the buffer grows as needed
   */
  constructor(headroomBytes: number, capacityBytes: number) {
    this.#headroomBytes = headroomBytes;
    this.length = headroomBytes;
    this.bytes = Buffer.allocUnsafeSlow(headroomBytes + capacityBytes);
    this.#view = viewOf(this.bytes);
  }

  /**
   * Appends a command.
   * @throws RaftkvError INVARIANT_BROKEN if the key is too long, which the parser should have rejected
   */
  add(command: WriteCommand): void {
    const { source, keyStart, keyEnd, valueStart, valueEnd, session, requestBlock } = command;
    const keyLength = keyEnd - keyStart;
    if (keyLength > KEY_BYTES_MAX) {
      throw new RaftkvError('INVARIANT_BROKEN', `a key of ${keyLength} bytes was proposed`);
    }
    const valueLength = valueEnd - valueStart;
    const start = this.length;
    const blockBytes = session !== null ? SESSION_BLOCK_BYTES : requestBlock !== null ? REQUEST_BLOCK_BYTES : 0;
    const keyAt = start + COMMAND_HEADER_BYTES + blockBytes;
    const end = keyAt + keyLength + valueLength;
    if (end > this.bytes.length) this.#grow(end);
    const view = this.#view;
    const outerOp = session !== null ? Op.inSession : requestBlock !== null ? Op.withRequestId : command.op;
    view.setUint32(start, outerOp | (keyLength << 8), true);
    if (session !== null) this.#writeSessionBlock(start + COMMAND_HEADER_BYTES, session);
    else if (requestBlock !== null) this.bytes.set(requestBlock, start + COMMAND_HEADER_BYTES);
    if (blockBytes > 0) this.bytes[keyAt - 1] = command.op;
    view.setUint32(start + 4, command.flags, true);
    view.setFloat64(start + 8, command.exptimeSeconds, true);
    view.setUint32(start + 16, valueLength, true);
    view.setUint32(start + 20, command.argHigh, true);
    view.setUint32(start + 24, command.argLow, true);
    copyBytes(source, keyStart, keyEnd, this.bytes, keyAt);
    copyBytes(source, valueStart, valueEnd, this.bytes, keyAt + keyLength);
    this.length = end;
    this.count++;
  }

  /** @throws RaftkvError INVARIANT_BROKEN if the name is too long, which reading `authFile` should have rejected */
  protected addAuthorMarker(name: string): void {
    const nameAt = this.length + AUTHOR_HEADER_BYTES;
    // A UTF-16 code unit takes up to three bytes in UTF-8.
    const endMax = nameAt + 3 * name.length;
    if (endMax > this.bytes.length) this.#grow(endMax);
    const length = this.bytes.write(name, nameAt);
    if (length > AUTHOR_BYTES_MAX)
      throw new RaftkvError('INVARIANT_BROKEN', `an author of ${length} bytes was proposed`);
    this.#view.setUint32(this.length, Op.author | (length << 8), true);
    this.length = nameAt + length;
  }

  /** Removes all commands and keeps the buffer. */
  clear(): void {
    this.length = this.#headroomBytes;
    this.count = 0;
  }

  #writeSessionBlock(at: number, { sessionId, epoch, number }: SessionPosition): void {
    writeUint64(this.bytes, sessionId, at);
    writeUint64(this.bytes, epoch, at + 8);
    writeUint64(this.bytes, number, at + 16);
  }

  #grow(bytesNeeded: number): void {
    const grown = Buffer.allocUnsafeSlow(Math.max(bytesNeeded, this.bytes.length * 2));
    this.bytes.copy(grown, 0, 0, this.length);
    this.setBuffer(grown);
  }

  /** Switches to another buffer, which must already contain the current commands. */
  protected setBuffer(bytes: Buffer): void {
    this.bytes = bytes;
    this.#view = viewOf(bytes);
  }
}

/** The initial size of the builder's buffer. Most batches fit, so it seldom grows. */
const SCRATCH_BYTES_INITIAL = 64 * 1024;
/** A buffer that has grown beyond this size is released after its batch, because such large batches are rare. */
const SCRATCH_BYTES_KEPT_MAX = 1024 * 1024;

/** Builds one write batch at a time in a reusable scratch buffer. */
export class BatchBuilder extends CommandList {
  readonly #headroomBytes: number;
  #author: string | null = null;

  /** @param headroomBytes the number of zero bytes before each batch, for the header of the log entry */
  constructor(headroomBytes: number) {
    super(headroomBytes + BATCH_HEADER_BYTES, SCRATCH_BYTES_INITIAL);
    this.#headroomBytes = headroomBytes;
  }

  /** Sets the author of the following commands of this batch. At least one command must be added next. */
  setAuthor(name: string | null): void {
    if (name === this.#author) return;
    this.addAuthorMarker(name ?? '');
    this.#author = name;
  }

  override clear(): void {
    super.clear();
    this.#author = null;
  }

  /** Finishes the batch and returns it, with its headroom, in a buffer that the caller owns. Resets the builder. */
  seal(proposer: number, sessionId: number, sequence: number, itemBytesMax: number, storeBytesMax: number): Buffer {
    const { bytes: scratch, length, count } = this;
    const keepsScratch = scratch.length <= SCRATCH_BYTES_KEPT_MAX;
    // If the scratch buffer is being released anyway and is nearly full, return it instead of copying it.
    const returnsScratch = !keepsScratch && length > scratch.length * 0.9;
    const bytes = returnsScratch ? scratch.subarray(0, length) : Buffer.allocUnsafeSlow(length);
    if (!returnsScratch) scratch.copy(bytes, 0, 0, length);
    bytes.fill(0, 0, this.#headroomBytes);
    writeBatchHeader(bytes, this.#headroomBytes, proposer, sessionId, sequence, count, itemBytesMax, storeBytesMax);
    this.clear();
    if (!keepsScratch) this.setBuffer(Buffer.allocUnsafeSlow(SCRATCH_BYTES_INITIAL));
    return bytes;
  }
}
