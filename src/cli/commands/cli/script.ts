import { isUtf8 } from 'node:buffer';
import { UsageError } from '../../terminal/output.ts';
import { readWords } from './words.ts';

/** Splits the piped input of `raftkv cli` into commands. */

export interface ScriptCommand {
  readonly text: string;
  /** Set if the command must not run, because `text` is not what the input says. */
  readonly error?: UsageError | undefined;
}

/** In UTF-16, the first two bytes are a byte-order mark, or an ASCII character and a zero. */
const UTF16_START = /^(\xff\xfe|\xfe\xff|.?\0)/s;
const UTF8_BYTE_ORDER_MARK = /^\xef\xbb\xbf/;

/** Yields one command per line, joining lines while a quote is unclosed. @throws UsageError if the input is UTF-16 */
export async function* readScript(input: AsyncIterable<Buffer>): AsyncGenerator<ScriptCommand> {
  let pending: ScriptCommand = { text: '' };
  let lineNumber = 0;
  let firstLineNumber = 1;
  for await (const line of readLines(input)) {
    const isFirst = ++lineNumber === 1;
    if (isFirst && UTF16_START.test(line))
      throw new UsageError('line 1 is UTF-16, so nothing was run; convert the input with `iconv -f UTF-16 -t UTF-8`');
    const bytes = Buffer.from(isFirst ? line.replace(UTF8_BYTE_ORDER_MARK, '') : line, 'latin1');
    const text = pending.text + bytes.toString().replace(/\r$/, '');
    const error = pending.error ?? (isUtf8(bytes) ? undefined : encodingError(lineNumber));
    const isComplete = readWords(text) !== null;
    pending = isComplete ? { text: '' } : { text: `${text}\n`, error };
    if (!isComplete) continue;
    firstLineNumber = lineNumber + 1;
    yield { text, error };
  }
  if (pending.text === '') return;
  const error = new UsageError(`a quote is not closed, so nothing from line ${firstLineNumber} on was run`);
  yield { text: pending.text, error };
}

function encodingError(lineNumber: number): UsageError {
  const remedy = 'convert the input, as with `iconv -f LATIN1 -t UTF-8`, or pass a binary value with --file';
  return new UsageError(`line ${lineNumber} is not valid UTF-8, and was not run; ${remedy}`);
}

/**
 * Yields latin1 strings (one character per byte). Splits only at line feeds: node:readline would also split at
 * characters that a value may contain.
 */
async function* readLines(input: AsyncIterable<Buffer>): AsyncGenerator<string> {
  let partialLine = '';
  for await (const chunk of input) {
    const lines = (partialLine + chunk.toString('latin1')).split('\n');
    partialLine = lines.pop() ?? '';
    yield* lines;
  }
  if (partialLine !== '') yield partialLine;
}
