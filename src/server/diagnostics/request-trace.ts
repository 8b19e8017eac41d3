import { CommandReader } from '../../kv/operations/command-reader.ts';
import { argumentOf } from '../../requests/arguments.ts';
import { Command, commandSpecOf } from '../../requests/commands.ts';
import type { Request } from '../../requests/request.ts';

/** Enough to recognize a key. Each pooled request has a buffer of this size, which V8 keeps on its heap. */
export const TRACED_KEY_BYTES_MAX = 64;

const reader = new CommandReader();

/**
 * What the slow log needs to know about a request, in case it turns out to be slow. By then the input buffer has been
 * reused. Each pooled slot owns one trace, so tracing allocates nothing.
 */
export class RequestTrace {
  /** `Command.reply` if the request is not traced. Unlike the slot's command, it survives a failure. */
  command: Command = Command.reply;
  /** When the request's last byte arrived, and when it left the input buffer, by the `RequestClock`. */
  receivedAtMs = 0;
  submittedAtMs = 0;
  readonly #key = new Uint8Array(TRACED_KEY_BYTES_MAX);
  #keyLength = 0;

  /** Notes the request that the parser holds. Its ranges refer to `input`. */
  begin(parser: Request, input: Buffer, receivedAtMs: number, submittedAtMs: number): void {
    this.command = parser.command;
    this.receivedAtMs = receivedAtMs;
    this.submittedAtMs = submittedAtMs;
    const { keys } = commandSpecOf(parser.command);
    if (keys === 'one' || keys === 'many') this.#copyKey(parser.decodedKey ?? input, parser.keyStart, parser.keyEnd);
    else if (keys === 'prefix') {
      const { key } = argumentOf(parser, 'listing');
      this.#copyKey(key, 0, key.length);
    } else this.#keyLength = 0;
  }

  /** Notes the first key of a transaction's encoded commands. */
  noteTransaction(encoded: Buffer): void {
    if (encoded.length === 0) return;
    reader.read(encoded, 0);
    this.#copyKey(encoded, reader.keyStart, reader.valueStart);
  }

  describe() {
    return {
      command: commandSpecOf(this.command).displayName,
      key: String.fromCharCode(...this.#key.subarray(0, this.#keyLength)),
      isKeyTruncated: this.#keyLength > TRACED_KEY_BYTES_MAX,
    };
  }

  #copyKey(bytes: Buffer, start: number, end: number): void {
    this.#keyLength = end - start;
    const key = this.#key;
    const length = Math.min(end - start, TRACED_KEY_BYTES_MAX);
    // For a short key, a loop is faster than a call into native code.
    for (let i = 0; i < length; i++) key[i] = bytes[start + i] as number;
  }
}
