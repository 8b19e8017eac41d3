import { TextDecoder } from 'node:util';
import { getBOMEncoding } from '@exodus/bytes/encoding-lite.js';

/** Turns the bytes of settings, imports and scripts into text: UTF-8, or UTF-16 with a byte order mark. */

export class NotTextError extends Error {
  constructor(lineNumber: number) {
    super(`line ${lineNumber} is not UTF-8 text, or UTF-16 with a byte order mark; save it as uncompressed UTF-8`);
  }
}

export interface DecodingOptions {
  /** NUL is refused by default, because UTF-16 without a byte order mark is often valid UTF-8 as well. */
  readonly allowsNul?: boolean;
  /** Replaces invalid bytes with U+FFFD, for formats that are ASCII except for comments. */
  readonly allowsInvalidBytes?: boolean;
  /** Accepts UTF-16 without a byte order mark. JSON starts with an ASCII character, whose high byte is zero. */
  readonly isJson?: boolean;
}

const UTF16_MARK_BYTES = 2;
const LINE_FEED = 0x0a;

/** @throws NotTextError */
export function decodeText(bytes: Buffer, options: DecodingOptions = {}): string {
  return [...new LineDecoder(options).decode(bytes, true)].join('');
}

/** Encodes edited text in the encoding of the `original` bytes, with a byte order mark if they have one. */
export function encodeLike(original: Buffer, text: string): Buffer {
  const encoding = getBOMEncoding(original);
  if (encoding === null) return Buffer.from(text);
  const bytes = Buffer.from(`\uFEFF${text}`, encoding === 'utf-8' ? 'utf8' : 'utf16le');
  return encoding === 'utf-16be' ? bytes.swap16() : bytes;
}

/**
 * Yields the text of each chunk.
 * @throws NotTextError after yielding the lines before the invalid one, however the input is split into chunks
 */
export async function* decodeStream(
  input: AsyncIterable<Buffer>,
  options: DecodingOptions = {},
): AsyncGenerator<string> {
  const decoder = new LineDecoder(options);
  for await (const chunk of input) {
    let text = '';
    try {
      for (const line of decoder.decode(chunk, false)) text += line;
    } finally {
      yield text;
    }
  }
  yield* decoder.decode(Buffer.alloc(0), true);
}

/** Decodes one line at a time, because `TextDecoder` does not report where it failed. */
class LineDecoder {
  readonly #options: DecodingOptions;
  #decoder: TextDecoder | null = null;
  /** The start of the input, while it is too short to hold a byte order mark. */
  #head: Buffer = Buffer.alloc(0);
  #lineNumber = 1;

  constructor(options: DecodingOptions) {
    this.#options = options;
  }

  *decode(chunk: Buffer, isLast: boolean): Generator<string> {
    const bytes = this.#decoder === null ? Buffer.concat([this.#head, chunk]) : chunk;
    if (this.#decoder === null && bytes.length < UTF16_MARK_BYTES && !isLast) {
      this.#head = bytes;
      return;
    }
    this.#decoder ??= new TextDecoder(this.#encodingOf(bytes), { fatal: !this.#options.allowsInvalidBytes });
    for (let start = 0; start < bytes.length; ) {
      const lineFeed = bytes.indexOf(LINE_FEED, start);
      // In little-endian UTF-16, a line feed has a second byte.
      const end = lineFeed === -1 ? bytes.length : lineFeed + (this.#decoder.encoding === 'utf-16le' ? 2 : 1);
      yield this.#decodePart(this.#decoder, bytes.subarray(start, end), true);
      start = end;
    }
    if (isLast) yield this.#decodePart(this.#decoder, Buffer.alloc(0), false);
  }

  #encodingOf(head: Buffer): string {
    const zeroAt = this.#options.isJson ? head.subarray(0, UTF16_MARK_BYTES).indexOf(0) : -1;
    if (zeroAt !== -1) return zeroAt === 0 ? 'utf-16be' : 'utf-16le';
    return getBOMEncoding(head) ?? 'utf-8';
  }

  #decodePart(decoder: TextDecoder, bytes: Buffer, stream: boolean): string {
    let text: string;
    try {
      text = decoder.decode(bytes, { stream });
    } catch {
      throw new NotTextError(this.#lineNumber);
    }
    if (!this.#options.allowsNul && text.includes('\0')) throw new NotTextError(this.#lineNumber);
    for (let at = text.indexOf('\n'); at !== -1; at = text.indexOf('\n', at + 1)) this.#lineNumber++;
    return text;
  }
}
