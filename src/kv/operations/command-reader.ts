import { cachedViewOf } from '../../base/bytes.ts';
import { readUint64 } from '../../base/uint64.ts';
import { CurrentAuthor } from './author.ts';
import { COMMAND_HEADER_BYTES, SESSION_BLOCK_BYTES } from './batch.ts';
import { SUM_DOWN_FLAGS } from './bound.ts';
import { casFromHalves } from './meta.ts';
import { type AppliedOp, type Cas, Op } from './operations.ts';
import { REQUEST_BLOCK_BYTES } from './request-id.ts';

/** Decodes the commands of a validated batch without copying. Its fields describe the most recently read command. */
export class CommandReader {
  op: AppliedOp = Op.set;
  flags = 0;
  exptimeSeconds = 0;
  valueLength = 0;
  argHigh = 0;
  argLow = 0;
  keyStart = 0;
  valueStart = 0;
  /** Whether the command is a sum whose value is its bound. */
  hasBound = false;
  /** The command's position in a client session (see `SessionPosition`). `sessionId` is 0 if it has no session. */
  sessionId = 0;
  sessionEpoch = 0;
  writeNumber = 0;
  /** Where the block of the command's request ID starts; 0 if it has none. */
  requestBlockStart = 0;
  /** Carries over from one command to the next. Clear it before reusing the reader for another batch. */
  readonly author = new CurrentAuthor();

  /**
   * Reads the command at `offset`, with its author marker if it has one, and returns the offset of the next command.
   */
  read(bytes: Buffer, offset: number): number {
    const view = cachedViewOf(bytes);
    const head = view.getUint32(offset, true);
    if ((head & 0xff) === Op.author) return this.read(bytes, this.author.read(bytes, offset));
    const keyLength = (head >>> 8) & 0xff;
    this.op = (head & 0xff) as AppliedOp;
    this.flags = view.getUint32(offset + 4, true);
    this.exptimeSeconds = view.getFloat64(offset + 8, true);
    this.valueLength = view.getUint32(offset + 16, true);
    this.argHigh = view.getUint32(offset + 20, true);
    this.argLow = view.getUint32(offset + 24, true);
    this.keyStart = offset + COMMAND_HEADER_BYTES;
    this.sessionId = 0;
    this.requestBlockStart = 0;
    if ((head & 0xff) === Op.inSession) this.#readSessionBlock(bytes, this.keyStart);
    else if ((head & 0xff) === Op.withRequestId) this.#readRequestBlock(bytes, this.keyStart);
    this.hasBound = (this.op as Op) === Op.boundedSum;
    if (this.hasBound) this.op = this.flags === SUM_DOWN_FLAGS ? Op.sumDown : Op.sumUp;
    this.valueStart = this.keyStart + keyLength;
    return this.valueStart + this.valueLength;
  }

  #readSessionBlock(bytes: Buffer, at: number): void {
    this.sessionId = readUint64(bytes, at);
    this.sessionEpoch = readUint64(bytes, at + 8);
    this.writeNumber = readUint64(bytes, at + 16);
    this.op = bytes.readUInt8(at + 24) as AppliedOp;
    this.keyStart = at + SESSION_BLOCK_BYTES;
  }

  #readRequestBlock(bytes: Buffer, at: number): void {
    this.requestBlockStart = at;
    this.keyStart = at + REQUEST_BLOCK_BYTES;
    this.op = bytes.readUInt8(this.keyStart - 1) as AppliedOp;
  }

  get keyLength(): number {
    return this.valueStart - this.keyStart;
  }

  key(bytes: Buffer): string {
    return bytes.toString('latin1', this.keyStart, this.valueStart);
  }

  /** Returns the 64-bit argument as a number. A value of 2^53 or more is rounded, but never to less than 2^53. */
  argAsNumber(): number {
    return this.argHigh * 0x1_0000_0000 + this.argLow;
  }

  cas(): Cas {
    return casFromHalves(this.argHigh, this.argLow);
  }
}
