import { bytesText } from '../../../base/format.ts';
import { ITEM_TEXT_BYTES_MAX } from '../../../config/bounded-input.ts';

/** Splits the input of `raftkv import` into lines, however an editor or a shell has saved it. */

/** A line that is not blank. Numbers start at 1. */
export interface InputLine {
  readonly number: number;
  readonly text: string;
  /** Why the line cannot be read. Its text is then incomplete, but may still show the key. */
  readonly problem?: string;
}

const LINE_BREAK = /\r\n?|\n/;
/** Ctrl-Z, which `copy` on Windows appends when it joins files. */
const END_OF_FILE = '\x1a';

/**
 * Yields the lines of each chunk of input. Accepts byte order marks and all kinds of line breaks.
 * @param lineBytesMax longer lines are reported, and cut off. A line that exceeds `ITEM_TEXT_BYTES_MAX` is the last
 *   one read, because it may never end.
 */
export async function* readLines(input: AsyncIterable<string>, lineBytesMax: number): AsyncGenerator<InputLine[]> {
  let number = 0;
  /** The start of the current line. It stops growing once it is too long. */
  let partial = '';
  let lineBytes = 0;
  let endedWithReturn = false;
  const append = (text: string) => {
    if (lineBytes <= lineBytesMax) partial += text;
    lineBytes += Buffer.byteLength(text);
  };
  const endLine = (): InputLine[] => {
    const line = partial;
    const isTooLong = lineBytes > lineBytesMax;
    partial = '';
    lineBytes = 0;
    number++;
    if (!isTooLong) return unlessBlank(line, number);
    const text = line.slice(0, lineBytesMax);
    return [
      { number, text, problem: `longer than ${bytesText(lineBytesMax)}, so the item exceeds limits.itemBytesMax` },
    ];
  };
  for await (const text of input) {
    if (text === '') continue;
    const parts = text.slice(endedWithReturn && text.startsWith('\n') ? 1 : 0).split(LINE_BREAK);
    endedWithReturn = text.endsWith('\r');
    const rest = parts.pop() ?? '';
    yield parts.flatMap((part) => {
      append(part);
      return endLine();
    });
    append(rest);
    if (lineBytes > ITEM_TEXT_BYTES_MAX) break;
  }
  yield endLine();
}

function unlessBlank(line: string, number: number): InputLine[] {
  // This also removes a byte order mark, which may start any line if files were concatenated.
  const text = line.trim();
  return text === '' || text === END_OF_FILE ? [] : [{ number, text }];
}
