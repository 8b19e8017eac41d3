import { isUtf8 } from 'node:buffer';
import { ITEM_TEXT_BYTES_MAX } from '../../../config/bounded-input.ts';
import { UsageError } from '../../terminal/output.ts';
import { commandTooLargeError } from './input-limits.ts';
import { nextQuoteState, type QuoteState } from './quoting.ts';

/** Splits the piped input of `raftkv cli` into commands. */

export interface ScriptCommand {
  readonly text: string;
  /** Set if the command must not run, because `text` is not what the input says. */
  readonly error?: Error | undefined;
}

/** In UTF-16, the first two bytes are a byte-order mark, or an ASCII character and a zero. */
const UTF16_START = /^(\xff\xfe|\xfe\xff|[^\n]?\0)/;
const UTF8_BYTE_ORDER_MARK = '\xef\xbb\xbf';
/** Enough of a command that cannot run to tell whether it starts or ends a transaction. */
const COMMAND_START_BYTES = 256;

/**
 * Yields one command per line, joining lines while a quote is unclosed. Splits only at line feeds: node:readline would
 * also split at characters that a value may contain.
 * @throws UsageError if the input is UTF-16
 */
export async function* readScript(input: AsyncIterable<Buffer>): AsyncGenerator<ScriptCommand> {
  const scanner = new CommandScanner();
  /** The start of the current command, in latin1. */
  let pending = '';
  let firstLineNumber = 1;
  for await (const chunk of readChunks(input)) {
    for (let start = 0; start < chunk.length; ) {
      const end = scanner.findEnd(chunk, start);
      pending += chunk.slice(start, end ?? chunk.length);
      // The command may never end, so the rest of the script cannot be found.
      if (pending.length > ITEM_TEXT_BYTES_MAX)
        return yield { text: pending.slice(0, COMMAND_START_BYTES), error: commandTooLargeError(firstLineNumber) };
      if (end === null) break;
      yield decodeCommand(pending, firstLineNumber);
      pending = '';
      firstLineNumber = scanner.lineNumber;
      start = end + 1;
    }
  }
  if (pending === '') return;
  const error = new UsageError(`a quote is not closed, so nothing from line ${firstLineNumber} on was run`);
  yield { text: pending.slice(0, COMMAND_START_BYTES), error };
}

/** Finds the line feeds that end commands, and looks at each byte once. */
class CommandScanner {
  lineNumber = 1;
  #state: QuoteState = 'space';
  /** Set directly after a carriage return, which does not count if a line feed follows. */
  #stateBeforeReturn: QuoteState | null = null;

  /** Returns the position of the next such line feed, or null if the command continues in the next chunk. */
  findEnd(chunk: string, start: number): number | null {
    for (let i = start; i < chunk.length; i++) {
      const character = chunk.charAt(i);
      const isLineFeed = character === '\n';
      const state = isLineFeed ? (this.#stateBeforeReturn ?? this.#state) : this.#state;
      this.#stateBeforeReturn = character === '\r' ? state : null;
      this.#state = nextQuoteState(state, character);
      if (!isLineFeed) continue;
      this.lineNumber++;
      if (this.#state === 'space') return i;
    }
    return null;
  }
}

function decodeCommand(latin1: string, firstLineNumber: number): ScriptCommand {
  const bytes = Buffer.from(latin1, 'latin1');
  const text = bytes.toString().replace(/\r(?=\n|$)/g, '');
  if (isUtf8(bytes)) return { text };
  let lineNumber = firstLineNumber;
  for (let start = 0; ; lineNumber++) {
    const end = latin1.indexOf('\n', start);
    if (end === -1 || !isUtf8(bytes.subarray(start, end))) return { text, error: encodingError(lineNumber) };
    start = end + 1;
  }
}

function encodingError(lineNumber: number): UsageError {
  const remedy = 'convert the input, as with `iconv -f LATIN1 -t UTF-8`, or pass a binary value with --file';
  return new UsageError(`line ${lineNumber} is not valid UTF-8, and was not run; ${remedy}`);
}

/** Yields latin1 strings (one character per byte), without a byte-order mark, and with a line feed at the end. */
async function* readChunks(input: AsyncIterable<Buffer>): AsyncGenerator<string> {
  /** Null once the encoding has been checked. */
  let head: string | null = '';
  let endsWithLineFeed = true;
  for await (const chunk of input) {
    if (chunk.length === 0) continue;
    const text: string = (head ?? '') + chunk.toString('latin1');
    endsWithLineFeed = text.endsWith('\n');
    if (head === null) {
      yield text;
      continue;
    }
    head = text.length < UTF8_BYTE_ORDER_MARK.length && !endsWithLineFeed ? text : null;
    if (head === null) yield checkEncoding(text);
  }
  if (!endsWithLineFeed) yield `${checkEncoding(head ?? '')}\n`;
}

/** Returns the start of the input without a byte-order mark. */
function checkEncoding(start: string): string {
  if (UTF16_START.test(start))
    throw new UsageError('line 1 is UTF-16, so nothing was run; convert the input with `iconv -f UTF-16 -t UTF-8`');
  return start.startsWith(UTF8_BYTE_ORDER_MARK) ? start.slice(UTF8_BYTE_ORDER_MARK.length) : start;
}
