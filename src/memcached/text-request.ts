import { KEY_BYTES_MAX } from '../kv/operations/batch.ts';
import { Command } from '../requests/commands.ts';
import { EMPTY_REPLY, Request, SKIP_CRLF_OR_LF } from '../requests/request.ts';
import { BAD_DATA_CHUNK } from './replies.ts';
import { areAllFieldsWithinLimit, readSeconds, readUint32, startsWith, Tokens, Uint64Field } from './tokens.ts';

/**
 * The largest value length that memcached accepts in a command line: with its line end it fits a signed 32-bit number.
 */
export const VALUE_LENGTH_MAX = 2_147_483_645;
const NEWLINE = 0x0a;
const CARRIAGE_RETURN = 0x0d;
const ASCII_ZERO = 0x30;
const ASCII_NINE = 0x39;

/** The commands that have a data block, each with the index of the field that has its length. */
const LENGTH_FIELDS: ReadonlyMap<string, number> = new Map([
  ['set', 4],
  ['add', 4],
  ['replace', 4],
  ['append', 4],
  ['prepend', 4],
  ['cas', 4],
  ['ms', 2],
]);

/**
 * A request of the text protocol, with the parsing steps that several commands share. A step that completes the request
 * returns its length in bytes.
 */
export abstract class TextRequest extends Request {
  readonly tokens = new Tokens();
  /** For `list` and `follow`: the letters of the flags that select what each line shows. */
  listingFlags = '';
  readonly #scratchUint64 = new Uint64Field();

  /** Reads the keys that begin at field `first`. False if one of them is too long. */
  readKeys(buffer: Buffer, first: number): boolean {
    const { tokens } = this;
    this.keyStart = tokens.start(first);
    this.keyEnd = tokens.end(first);
    this.keysEnd = tokens.lastEnd;
    this.hasMoreKeys = tokens.count > first + 1;
    return areAllFieldsWithinLimit(buffer, this.keyStart - 1, tokens.lastEnd, KEY_BYTES_MAX);
  }

  readKey(): boolean {
    this.keyStart = this.tokens.start(1);
    this.keyEnd = this.tokens.end(1);
    return this.keyEnd - this.keyStart <= KEY_BYTES_MAX;
  }

  readExptime(buffer: Buffer, index: number): boolean {
    this.exptimeSeconds = readSeconds(buffer, this.tokens.start(index), this.tokens.end(index));
    return !Number.isNaN(this.exptimeSeconds);
  }

  readArg(buffer: Buffer, index: number): boolean {
    const valid = this.#scratchUint64.read(buffer, this.tokens.start(index), this.tokens.end(index));
    this.argHigh = this.#scratchUint64.high;
    this.argLow = this.#scratchUint64.low;
    return valid;
  }

  /** Returns the length of a value, or -1 if the field is not a valid one. */
  readValueLength(buffer: Buffer, index: number): number {
    const bytes = readUint32(buffer, this.tokens.start(index), this.tokens.end(index));
    return bytes > VALUE_LENGTH_MAX ? -1 : bytes;
  }

  /** Whether the command comes after a sequence number, which need not be valid. */
  isNumberedLine(buffer: Buffer): boolean {
    const first = buffer[this.tokens.start(0)] ?? 0;
    return first >= ASCII_ZERO && first <= ASCII_NINE && this.tokens.count > 1;
  }

  /** Whether the line starts an HTTP request, whose body must never run as commands: any web page can send one. */
  isHttpLine(buffer: Buffer): boolean {
    const last = this.tokens.count - 1;
    return last >= 0 && startsWith(buffer, this.tokens.start(last), this.tokens.end(last), 'HTTP/');
  }

  readNoreply(buffer: Buffer): void {
    this.noreply = this.tokens.is(this.tokens.count - 1, buffer, 'noreply');
  }

  /**
   * Reads the data block of a request. It ends in `\r\n`, or in a bare `\n` if the command line did.
   * @param bytes the length of the value
   * @param start where the request begins
   * @param next where the block begins
   * @param end where the received bytes end
   * @returns the length of the request, or 0 if it is incomplete
   */
  readDataBlock(command: Command, bytes: number, buffer: Buffer, start: number, next: number, end: number): number {
    const bare = !this.tokens.endsInCrlf;
    const valueEnd = next + bytes;
    const shortEnd = bare && buffer[valueEnd] === NEWLINE && valueEnd < end;
    const blockEnd = valueEnd + (shortEnd ? 1 : 2);
    if (blockEnd > end) {
      this.needBytes = (bare && valueEnd >= end ? valueEnd + 1 : blockEnd) - start;
      return 0;
    }
    if (!shortEnd && (buffer[valueEnd] !== CARRIAGE_RETURN || buffer[valueEnd + 1] !== NEWLINE)) {
      return this.replyWith(BAD_DATA_CHUNK, blockEnd - start);
    }
    this.valueStart = next;
    this.valueEnd = valueEnd;
    return this.complete(command, blockEnd - start);
  }

  /** Ends a request whose data block of `bytes` must be skipped. */
  completeAndSkipBlock(command: Command, bytes: number, consumed: number): number {
    this.skipBytes = bytes;
    this.skipEndBytes = this.tokens.endsInCrlf ? 2 : SKIP_CRLF_OR_LF;
    return this.complete(command, consumed);
  }

  /** Ends a request with an error reply; its data block of `bytes` must be skipped. */
  rejectDataBlock(reply: Buffer, bytes: number, consumed: number): number {
    this.reply = this.noreply ? EMPTY_REPLY : reply;
    return this.completeAndSkipBlock(Command.reply, bytes, consumed);
  }

  /**
   * Ends a request whose data block has no valid length, and with it the connection: nothing tells the value from the
   * next command. As in memcached, `noreply` does not suppress the error.
   */
  rejectInvalidLength(reply: Buffer, consumed: number): number {
    this.noreply = false;
    this.reply = reply;
    return this.complete(Command.lastReply, consumed);
  }

  /** Ends a request that is refused before its command is parsed, so that a data block does not run as commands. */
  rejectUnparsedLine(reply: Buffer, buffer: Buffer, consumed: number): number {
    const { tokens } = this;
    this.noreply = false;
    const name = this.isNumberedLine(buffer) ? 1 : 0;
    const field = LENGTH_FIELDS.get(buffer.toString('latin1', tokens.start(name), tokens.end(name)));
    if (field === undefined || name + field >= tokens.count) return this.replyWith(reply, consumed);
    const bytes = this.readValueLength(buffer, name + field);
    return bytes < 0 ? this.rejectInvalidLength(reply, consumed) : this.rejectDataBlock(reply, bytes, consumed);
  }
}
