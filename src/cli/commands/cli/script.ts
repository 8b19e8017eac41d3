import { ITEM_TEXT_BYTES_MAX } from '../../../config/bounded-input.ts';
import { decodeStream, NotTextError } from '../../../config/text-decoding.ts';
import { UsageError } from '../../terminal/output.ts';
import { commandTooLargeError } from './input-limits.ts';
import { nextQuoteState, type QuoteState } from './quoting.ts';

/** Splits the piped input of `raftkv cli` into commands. */

export interface ScriptCommand {
  readonly text: string;
  /** Set if the command must not run, because `text` is not what the input says. */
  readonly error?: Error | undefined;
}

/** A value may contain NUL, but a command's name does only in text that was decoded wrongly. */
const NUL_IN_NAME = /^\S*\0/;
/** Enough of a command that cannot run to tell whether it starts or ends a transaction. */
const COMMAND_START_CHARACTERS = 256;

/**
 * Yields one command per line, joining lines while a quote is unclosed. Splits only at line feeds: node:readline would
 * also split at characters that a value may contain. A command with an error is the last one.
 */
export async function* readScript(input: AsyncIterable<Buffer>): AsyncGenerator<ScriptCommand> {
  const scanner = new CommandScanner();
  /** The start of the current command. */
  let pending = '';
  let pendingBytes = 0;
  let firstLineNumber = 1;
  const refused = (error: Error) => ({ text: pending.slice(0, COMMAND_START_CHARACTERS), error });
  try {
    for await (const chunk of withFinalLineFeed(decodeStream(input, { allowsNul: true }))) {
      for (let start = 0; start < chunk.length; ) {
        const end = scanner.findEnd(chunk, start);
        const part = chunk.slice(start, end ?? chunk.length);
        pending += part;
        pendingBytes += Buffer.byteLength(part);
        // The command may never end, so the rest of the script cannot be found.
        if (pendingBytes > ITEM_TEXT_BYTES_MAX) return yield refused(commandTooLargeError(firstLineNumber));
        if (end === null) break;
        if (NUL_IN_NAME.test(pending)) throw new NotTextError(firstLineNumber);
        yield { text: pending.replace(/\r(?=\n|$)/g, '') };
        pending = '';
        pendingBytes = 0;
        firstLineNumber = scanner.lineNumber;
        start = end + 1;
      }
    }
  } catch (error) {
    if (!(error instanceof NotTextError)) throw error;
    return yield refused(new UsageError(`nothing from line ${firstLineNumber} on was run: ${error.message}`));
  }
  if (pending !== '')
    yield refused(new UsageError(`a quote is not closed, so nothing from line ${firstLineNumber} on was run`));
}

/** Finds the line feeds that end commands, and looks at each character once. */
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

async function* withFinalLineFeed(chunks: AsyncIterable<string>): AsyncGenerator<string> {
  let endsWithLineFeed = true;
  for await (const chunk of chunks) {
    if (chunk !== '') endsWithLineFeed = chunk.endsWith('\n');
    yield chunk;
  }
  if (!endsWithLineFeed) yield '\n';
}
