import { isUtf8 } from 'node:buffer';
import { RaftkvError } from '../../../base/errors.ts';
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

/** Enough bytes to recognize the encoding. */
const ENCODING_DETECTION_BYTES = 4;
/** The first bytes, in hex, of inputs that are not supported. */
const UNSUPPORTED_FILE_SIGNATURES: readonly (readonly [RegExp, what: string, remedy: string])[] = [
  [/^1f8b/, 'compressed with gzip', 'Run `gunzip -c FILE | raftkv import -`.'],
  [/^(fffe0000|0000feff|..000000|000000..)/, 'in UTF-32, or is not text', 'Save it as UTF-8.'],
];
/** A byte-order mark, or without one, an ASCII character: every valid input starts with one of them. */
const UTF16_SIGNATURES = { 'utf-16le': /^(fffe|..00)/, 'utf-16be': /^(feff|00)/ };
const LINE_BREAK = /\r\n?|\n/;
/** Ctrl-Z, which `copy` on Windows appends when it joins files. */
const END_OF_FILE = '\x1a';

/**
 * Yields the lines of each chunk of input. Accepts UTF-8 and UTF-16, byte-order marks, and all kinds of line breaks.
 * @param lineBytesMax longer lines are reported, and cut off. A line that exceeds `ITEM_TEXT_BYTES_MAX` is the last
 *   one read, because it may never end.
 * @throws RaftkvError IMPORT_INVALID if the input as a whole is not usable
 */
export async function* readLines(input: AsyncIterable<Buffer>, lineBytesMax: number): AsyncGenerator<InputLine[]> {
  let number = 0;
  /** The start of the current line, in latin1. It stops growing once it is too long. */
  let partial = '';
  let lineBytes = 0;
  let endedWithReturn = false;
  const append = (text: string) => {
    lineBytes += text.length;
    if (partial.length <= lineBytesMax) partial += text;
  };
  const endLine = (): InputLine[] => {
    const line = partial;
    partial = '';
    lineBytes = 0;
    number++;
    if (line.length <= lineBytesMax) return decodeLine(line, number);
    const text = Buffer.from(line, 'latin1').toString('utf8', 0, lineBytesMax);
    return [
      { number, text, problem: `longer than ${bytesText(lineBytesMax)}, so the item exceeds limits.itemBytesMax` },
    ];
  };
  for await (const chunk of toUtf8(input)) {
    if (chunk.length === 0) continue;
    const text = chunk.toString('latin1');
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

function decodeLine(line: string, number: number): InputLine[] {
  const bytes = Buffer.from(line, 'latin1');
  // This also removes a byte-order mark, which may start any line if files were concatenated.
  const text = bytes.toString().trim();
  if (!isUtf8(bytes)) return [{ number, text, problem: 'not valid UTF-8; save the file as UTF-8' }];
  return text === '' || text === END_OF_FILE ? [] : [{ number, text }];
}

/** Converts UTF-16 input to UTF-8, and passes any other input through. */
export async function* toUtf8(input: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  let convert: ((chunk: Buffer) => Buffer) | null = null;
  let head = Buffer.alloc(0);
  for await (const chunk of input) {
    if (convert !== null) {
      yield convert(chunk);
      continue;
    }
    head = Buffer.concat([head, chunk]);
    if (head.length < ENCODING_DETECTION_BYTES) continue;
    convert = createConverter(head);
    yield convert(head);
  }
  if (convert === null) {
    convert = createConverter(head);
    yield convert(head);
  }
  yield convert(Buffer.alloc(0));
}

/** Returns a function that converts one chunk after another. An empty chunk ends the input. */
function createConverter(head: Buffer): (chunk: Buffer) => Buffer {
  const start = head.toString('hex', 0, ENCODING_DETECTION_BYTES);
  for (const [pattern, what, remedy] of UNSUPPORTED_FILE_SIGNATURES) {
    if (pattern.test(start))
      throw new RaftkvError('IMPORT_INVALID', `the input is ${what}; nothing was imported`, remedy);
  }
  const [encoding] = Object.entries(UTF16_SIGNATURES).find(([, pattern]) => pattern.test(start)) ?? [];
  if (encoding === undefined) return (chunk) => chunk;
  const decoder = new TextDecoder(encoding, { fatal: true });
  return (chunk) => {
    try {
      return Buffer.from(decoder.decode(chunk, { stream: chunk.length > 0 }));
    } catch (error) {
      const message = 'the input starts like UTF-16, but is damaged or not text; nothing was imported';
      throw new RaftkvError('IMPORT_INVALID', message, 'Save it as UTF-8.', error);
    }
  };
}
