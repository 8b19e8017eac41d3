import { isUtf8 } from 'node:buffer';
import { CHUNK_END, chunkHeader, LAST_CHUNK } from '../../http/chunks.ts';
import { itemsTarget } from '../../http/uri.ts';
import type { StoredItem } from '../../kv/items/stored-item.ts';
import type { ListingRequest } from '../../requests/request.ts';
import { Page, type PageFormat, type Part, partBytes } from '../requests/page.ts';

/** JSON takes several times as long as the lines of `list`, so a page has less. */
const JSON_BYTES_MAX = 256 * 1024;
/** So much of a text is written at once, so that a long one needs no larger buffer. In base64, it has no padding. */
const PIECE_BYTES = 24 * 1024;

/** What stands behind a backslash for each of these bytes; 0 for all others. */
const ESCAPES = new Uint8Array(256);
for (const sign of '"\\\t\n\r') ESCAPES[sign.charCodeAt(0)] = JSON.stringify(sign).charCodeAt(2);
const ESCAPED = 1;
const BEYOND_ASCII = 2;
const CONTROL = 4;
/** What a byte is, as one bit, or 0 if it stands for itself. */
const KINDS = ESCAPES.map((letter, byte) => {
  if (letter !== 0) return ESCAPED;
  if (byte >= 0x80) return BEYOND_ASCII;
  return byte < 0x20 || byte === 0x7f ? CONTROL : 0;
});
/** The control characters above 0x7f begin with this byte in UTF-8. Behind it, they are below those of text. */
const LATIN = 0xc2;
const LATIN_TEXT = 0xa0;
/** In UTF-8, U+2028 is E2 80 A8 and U+2029 is E2 80 A9. */
const SEPARATOR_BYTES = 3;
const LINE_SEPARATOR_END = 0xa8;

/** Items as JSON, from their bytes: a string for each key and value would take most of the time, and leave garbage. */
abstract class JsonItems extends Page {
  /** The cas unique is text, because it may have more digits than a number of JavaScript. */
  protected writeJson({ segment, keyAt, valueAt, valueLength, longValue, cas }: StoredItem): void {
    this.write('{');
    this.writeField('key', segment.bytes, keyAt, valueAt);
    this.write(`,"cas":"${cas}",`);
    if (longValue !== null) this.writeField('value', longValue.bytes, 0, valueLength);
    else this.writeField('value', segment.bytes, valueAt, valueAt + valueLength);
    this.write('}');
  }

  /** Bytes that are no text are in base64, and the name of the field says so. */
  protected writeField(name: string, bytes: Buffer, start: number, end: number): void {
    const kinds = kindsOf(bytes, start, end);
    const asText = kinds <= ESCAPED || isText(kinds, bytes.subarray(start, end));
    this.write(asText ? `"${name}":"` : `"${name}Base64":"`);
    let at = start;
    if (asText && (kinds & BEYOND_ASCII) !== 0) {
      for (let found = findSeparator(bytes, at, end); found !== -1; found = findSeparator(bytes, at, end)) {
        this.#writePieces(bytes, at, found, 'escaped');
        this.write(bytes[found + 2] === LINE_SEPARATOR_END ? '\\u2028' : '\\u2029');
        at = found + SEPARATOR_BYTES;
      }
    }
    const textEncoding = (kinds & ESCAPED) === 0 ? 'plain' : 'escaped';
    this.#writePieces(bytes, at, end, asText ? textEncoding : 'base64');
    this.write('"');
  }

  #writePieces(bytes: Buffer, start: number, end: number, encoding: 'plain' | 'escaped' | 'base64'): void {
    for (let at = start; at < end; at += PIECE_BYTES) {
      const pieceEnd = Math.min(end, at + PIECE_BYTES);
      if (encoding === 'base64') this.write(bytes.toString('base64', at, pieceEnd));
      else if (encoding === 'plain') this.count(this.output.part(bytes, at, pieceEnd));
      else this.count(this.output.escaped(bytes, at, pieceEnd, ESCAPES));
      this.endFullPart();
    }
  }
}

/** The items of a listing, as one JSON text. */
export class JsonPage extends JsonItems {
  readonly #prefix: Buffer;
  #isBegun = false;

  constructor({ key }: ListingRequest) {
    super(JSON_BYTES_MAX);
    this.#prefix = key;
  }

  end(next: Buffer | null): void {
    const target = next === null ? null : itemsTarget(this.#prefix, next);
    this.write(`${this.#isBegun ? '\n' : '{"items":['}],"next":${JSON.stringify(target)}}\n`);
  }

  protected writeItem(item: StoredItem): void {
    this.write(this.#isBegun ? ',\n' : '{"items":[\n');
    this.writeJson(item);
    this.#isBegun = true;
  }

  // A listing has one moment, so nothing changes.
  position(): void {}
  protected writeDeleted(): void {}
  protected writeRestart(): void {}
}

export function eventFormat(isChunked: boolean): PageFormat {
  return {
    id: isChunked ? 'chunked events' : 'events',
    // The reset event replaces a browser's last event id, so that it cannot resume from an incomplete mirror.
    startsWithReset: true,
    terminator: isChunked ? LAST_CHUNK : null,
    createPage: () => new EventPage(isChunked),
  };
}

/**
 * What has changed, as the events that a browser's `EventSource` reads. Their id is the position from which it goes on
 * after an interruption. While a copy is not whole, it is one that no store has. A browser sends no empty id: then the
 * position in the path would count, and the copy would go on as an earlier one.
 */
class EventPage extends JsonItems {
  readonly #isChunked: boolean;

  constructor(isChunked: boolean) {
    super(JSON_BYTES_MAX);
    this.#isChunked = isChunked;
  }

  /** A page is one chunk. An empty page is none, because an empty chunk would end the stream. */
  override take(): Part[] {
    const parts = super.take();
    if (!this.#isChunked || parts.length === 0) return parts;
    return [{ key: '', bytes: chunkHeader(partBytes(parts)) }, ...parts, { key: '', bytes: CHUNK_END }];
  }

  position(position: string): void {
    this.write(`event: current\nid: ${position}\ndata: ${position}\n\n`);
  }

  end(): void {}

  protected writeItem(item: StoredItem): void {
    this.write('data: ');
    this.writeJson(item);
    this.write('\n\n');
  }

  protected writeDeleted(key: string): void {
    this.write('data: {');
    this.writeField('key', Buffer.from(key, 'latin1'), 0, key.length);
    this.write(',"cas":null}\n\n');
  }

  protected writeRestart(): void {
    this.write('event: reset\nid: none\ndata: reset\n\n');
  }
}

/**
 * Returns the offset of the next U+2028 or U+2029, or -1. They are escaped because Python splits lines at them, which
 * would cut the JSON of an event in two.
 */
function findSeparator(bytes: Buffer, start: number, end: number): number {
  for (let at = start; at + SEPARATOR_BYTES <= end; at++) {
    if (bytes[at] === 0xe2 && bytes[at + 1] === 0x80 && ((bytes[at + 2] ?? 0) & ~1) === LINE_SEPARATOR_END) return at;
  }
  return -1;
}

/** The kinds of all these bytes. */
function kindsOf(bytes: Buffer, start: number, end: number): number {
  let kinds = 0;
  for (let at = start; at < end; at++) kinds |= KINDS[bytes[at] as number] as number;
  return kinds;
}

/** Whether bytes of these kinds are UTF-8 without the control characters that no text has. */
function isText(kinds: number, bytes: Buffer): boolean {
  if ((kinds & CONTROL) !== 0 || !isUtf8(bytes)) return false;
  for (let at = bytes.indexOf(LATIN); at !== -1; at = bytes.indexOf(LATIN, at + 1)) {
    if ((bytes[at + 1] ?? 0) < LATIN_TEXT) return false;
  }
  return true;
}
