import { KEY_BYTES_MAX } from '../kv/operations/batch.ts';
import { Command } from '../requests/commands.ts';
import { EMPTY_REPLY, Request, SKIP_CRLF_OR_LF } from '../requests/request.ts';
import { BAD_DATA_CHUNK } from './replies.ts';
import { areAllFieldsWithinLimit, readSeconds, startsWith, Tokens, Uint64Field } from './tokens.ts';

/**
 * The largest value length that memcached accepts in a command line: with its line end it fits a signed 32-bit number.
 */
export const VALUE_LENGTH_MAX = 2_147_483_645;
const NEWLINE = 0x0a;
const CARRIAGE_RETURN = 0x0d;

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
}
