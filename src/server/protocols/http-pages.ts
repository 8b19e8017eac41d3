import { isUtf8 } from 'node:buffer';
import { LOCK_ID_PREFIX_BYTES } from '../../base/lock-id.ts';
import { CHUNK_END, chunkHeader, LAST_CHUNK } from '../../http/chunks.ts';
import { nextPageUrl } from '../../http/listings.ts';
import type { StoredItem } from '../../kv/items/stored-item.ts';
import { ttlSecondsLeft } from '../../memcached/items.ts';
import type { LockWaiters } from '../../replica/lock-waiters.ts';
import type { ListingRequest } from '../../requests/arguments.ts';
import { Page, type PageChunk, type PageFormat, totalChunkBytes } from '../requests/page.ts';

/** JSON takes several times as long to encode as the lines of `list`, so its pages are smaller. */
const JSON_BYTES_MAX = 256 * 1024;
/** Values are encoded in pieces, so that the buffer need not grow. A multiple of 3, so base64 has no padding. */
const VALUE_CHUNK_BYTES = 24 * 1024;

/** For each byte that JSON escapes, the character after the backslash; otherwise 0. */
const JSON_ESCAPES_BY_BYTE = new Uint8Array(256);
for (const sign of '"\\\t\n\r') JSON_ESCAPES_BY_BYTE[sign.charCodeAt(0)] = JSON.stringify(sign).charCodeAt(2);
const BYTE_CLASS_ESCAPED = 1;
const BYTE_CLASS_NON_ASCII = 2;
const BYTE_CLASS_CONTROL = 4;
/** The class of each byte, as one bit; 0 for printable ASCII that needs no escape. */
const BYTE_CLASSES = JSON_ESCAPES_BY_BYTE.map((letter, byte) => {
  if (letter !== 0) return BYTE_CLASS_ESCAPED;
  if (byte >= 0x80) return BYTE_CLASS_NON_ASCII;
  return byte < 0x20 || byte === 0x7f ? BYTE_CLASS_CONTROL : 0;
});
/** In UTF-8, a C1 control character is this byte followed by one below `UTF8_C1_SECOND_BYTE_LIMIT`. */
const UTF8_C1_LEAD_BYTE = 0xc2;
const UTF8_C1_SECOND_BYTE_LIMIT = 0xa0;
/** In UTF-8, U+2028 is E2 80 A8 and U+2029 is E2 80 A9. */
const UNICODE_SEPARATOR_BYTES = 3;
const LINE_SEPARATOR_LAST_BYTE = 0xa8;

/** Encodes items as JSON directly from their bytes. A string per key and value would dominate the cost. */
abstract class JsonItems extends Page {
  /** Leaves the object open. The CAS value is a string, because it may exceed the precision of a JavaScript number. */
  protected beginObject({ segment, keyOffset, valueOffset, cas }: StoredItem, casName = 'cas'): void {
    this.write('{');
    this.writeField('key', segment.bytes, keyOffset, valueOffset);
    this.write(`,"${casName}":"${cas}"`);
  }

  protected writeValue({ segment, valueOffset, valueLength, largeValue }: StoredItem): void {
    this.write(',');
    if (largeValue !== null) this.writeField('value', largeValue.bytes, 0, valueLength);
    else this.writeField('value', segment.bytes, valueOffset, valueOffset + valueLength);
  }

  /** Binary data is written as base64, with `Base64` appended to the field name. */
  protected writeField(name: string, bytes: Buffer, start: number, end: number): void {
    const kinds = byteClassesIn(bytes, start, end);
    const asText = kinds <= BYTE_CLASS_ESCAPED || isText(kinds, bytes.subarray(start, end));
    this.write(asText ? `"${name}":"` : `"${name}Base64":"`);
    let at = start;
    if (asText && (kinds & BYTE_CLASS_NON_ASCII) !== 0) {
      for (
        let found = findUnicodeLineSeparator(bytes, at, end);
        found !== -1;
        found = findUnicodeLineSeparator(bytes, at, end)
      ) {
        this.#writeInChunks(bytes, at, found, 'escaped');
        this.write(bytes[found + 2] === LINE_SEPARATOR_LAST_BYTE ? '\\u2028' : '\\u2029');
        at = found + UNICODE_SEPARATOR_BYTES;
      }
    }
    const textEncoding = (kinds & BYTE_CLASS_ESCAPED) === 0 ? 'plain' : 'escaped';
    this.#writeInChunks(bytes, at, end, asText ? textEncoding : 'base64');
    this.write('"');
  }

  #writeInChunks(bytes: Buffer, start: number, end: number, encoding: 'plain' | 'escaped' | 'base64'): void {
    for (let at = start; at < end; at += VALUE_CHUNK_BYTES) {
      const pieceEnd = Math.min(end, at + VALUE_CHUNK_BYTES);
      if (encoding === 'base64') this.write(bytes.toString('base64', at, pieceEnd));
      else if (encoding === 'plain') this.countBytes(this.output.writeRange(bytes, at, pieceEnd));
      else this.countBytes(this.output.writeEscaped(bytes, at, pieceEnd, JSON_ESCAPES_BY_BYTE));
      this.endFullPart();
    }
  }
}

/** A page of a listing, as one JSON document. */
export class JsonPage extends JsonItems {
  readonly #listing: ListingRequest;
  readonly #nowMs: number;
  readonly #waiters: LockWaiters;
  #hasEntries = false;

  constructor(listing: ListingRequest, nowMs: number, waiters: LockWaiters) {
    super(JSON_BYTES_MAX);
    this.#listing = listing;
    this.#nowMs = nowMs;
    this.#waiters = waiters;
    this.write(listing.isLocksOnly ? '{"locks":[' : '{"items":[');
  }

  end(next: Buffer | null): void {
    this.write(this.#hasEntries ? '\n]' : ']');
    if (this.#listing.separator) this.#writeFolders();
    this.write(`,"next":${JSON.stringify(next && nextPageUrl(this.#listing, next))}}\n`);
  }

  protected writeItem(item: StoredItem): void {
    this.write(this.#hasEntries ? ',\n' : '\n');
    this.#hasEntries = true;
    // Never 0, which transactions and imports reject because it could also mean that the item does not expire.
    const ttl = Number.isFinite(item.expiresAtMs) ? Math.max(1, ttlSecondsLeft(item.expiresAtMs, this.#nowMs)) : null;
    if (this.#listing.isLocksOnly) {
      const { bytes } = item;
      this.beginObject(item, 'token');
      this.write(',');
      this.writeField('label', bytes, Math.min(LOCK_ID_PREFIX_BYTES, bytes.length), bytes.length);
      this.write(`,"ttl":${ttl},"waiters":${this.#waiters.queueLength(item.key)}}`);
    } else {
      this.beginObject(item);
      if (!this.#listing.omitsValues) this.writeValue(item);
      // These do not count toward the page's size, so that a listing that fits into one page in 1.1.0 still does.
      this.output.latin1(`,"size":${item.valueLength},"ttl":${ttl},"flags":${item.flags}`);
      this.write('}');
    }
  }

  #writeFolders(): void {
    const texts: string[] = [];
    const encoded: string[] = [];
    for (const folder of this.folders) {
      // `JSON.stringify` leaves the bytes of UTF-8 as they are.
      if (isText(byteClassesIn(folder, 0, folder.length), folder)) texts.push(folder.toString('latin1'));
      else encoded.push(folder.toString('base64'));
    }
    this.write(`,"prefixes":${JSON.stringify(texts)}`);
    if (encoded.length > 0) this.write(`,"prefixesBase64":${JSON.stringify(encoded)}`);
  }

  // A listing is a snapshot, so it has no changes or positions.
  position(): void {}
  protected writeDeleted(): void {}
  protected writeRestart(): void {}
}

export function serverSentEventsFormat(isChunked: boolean): PageFormat {
  return {
    id: isChunked ? 'chunked events' : 'events',
    // The reset event replaces a browser's last event id, so that it cannot resume from an incomplete mirror.
    startsWithReset: true,
    terminator: isChunked ? LAST_CHUNK : null,
    createPage: () => new EventPage(isChunked),
  };
}

/**
 * Changes as server-sent events. An event's id is the position from which `EventSource` resumes. While the mirror is
 * incomplete, the id is `none`, which is no valid position. An empty id would not work: browsers do not send it, so the
 * position in the URL would apply, and the client would resume with a partial mirror.
 */
class EventPage extends JsonItems {
  readonly #isChunked: boolean;

  constructor(isChunked: boolean) {
    super(JSON_BYTES_MAX);
    this.#isChunked = isChunked;
  }

  /** Wraps the page in a chunk, unless it is empty, because an empty chunk would end the stream. */
  override take(): PageChunk[] {
    const parts = super.take();
    if (!this.#isChunked || parts.length === 0) return parts;
    return [{ key: '', bytes: chunkHeader(totalChunkBytes(parts)) }, ...parts, { key: '', bytes: CHUNK_END }];
  }

  position(position: string): void {
    this.write(`event: current\nid: ${position}\ndata: ${position}\n\n`);
  }

  end(): void {}

  protected writeItem(item: StoredItem): void {
    this.write('data: ');
    this.beginObject(item);
    this.writeValue(item);
    this.write('}\n\n');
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
function findUnicodeLineSeparator(bytes: Buffer, start: number, end: number): number {
  for (let at = start; at + UNICODE_SEPARATOR_BYTES <= end; at++) {
    if (bytes[at] === 0xe2 && bytes[at + 1] === 0x80 && ((bytes[at + 2] ?? 0) & ~1) === LINE_SEPARATOR_LAST_BYTE)
      return at;
  }
  return -1;
}

/** Returns the union of the classes of these bytes. */
function byteClassesIn(bytes: Buffer, start: number, end: number): number {
  let kinds = 0;
  for (let at = start; at < end; at++) kinds |= BYTE_CLASSES[bytes[at] as number] as number;
  return kinds;
}

/** Whether the bytes are valid UTF-8 without control characters other than tab and line breaks. */
function isText(kinds: number, bytes: Buffer): boolean {
  if ((kinds & BYTE_CLASS_CONTROL) !== 0 || !isUtf8(bytes)) return false;
  for (let at = bytes.indexOf(UTF8_C1_LEAD_BYTE); at !== -1; at = bytes.indexOf(UTF8_C1_LEAD_BYTE, at + 1)) {
    if ((bytes[at + 1] ?? 0) < UTF8_C1_SECOND_BYTE_LIMIT) return false;
  }
  return true;
}
