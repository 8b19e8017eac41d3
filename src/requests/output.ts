import { copyBytes } from '../base/bytes.ts';

const KIB = 1024;

/** The buffer is written to the socket when it contains this many bytes, about 250 small values. */
const FLUSH_THRESHOLD_BYTES = 64 * KIB;
/** Larger values are sent in pieces. Smaller ones fit into the reused buffer, and a single write is cheaper. */
export const COPIED_VALUE_BYTES_MAX = 2 * FLUSH_THRESHOLD_BYTES;
/** Extra capacity for the end of a reply after the last piece of a large value, so that the buffer need not grow. */
const REPLY_END_BYTES = 256;
const BUFFER_BYTES = FLUSH_THRESHOLD_BYTES + REPLY_END_BYTES;
/** Up to this length a loop is faster than a call into native code. */
const JS_COPY_BYTES_MAX = 48;
const ASCII_ZERO = 0x30;
const SPACE = 0x20;
const BACKSLASH = 0x5c;
const TWO_TO_32 = 0x1_0000_0000;

/** The properties of an item that replies contain: current, or as of when a request was applied. */
export interface ReplyItem {
  readonly valueLength: number;
  /** A string has one character per byte. */
  readonly stableValue: string | Buffer;
  /** Writes the value to `target` from `at` on. Absent unless the store has the item. */
  copyValue?(target: Buffer, at: number): void;
  readonly flags: number;
  readonly cas: number | bigint;
  readonly expiresAtMs: number;
  /**
   * The Unix time of the last fetch at this node. If this node has not fetched the item since its last write, the
   * negated time of that write.
   */
  readonly accessedAtSeconds: number;
}

/** A value that is sent in pieces, directly from the store's buffer. */
export interface LargeValue {
  readonly key: string;
  readonly value: Buffer;
  /** The output that follows the value. */
  readonly rest: Buffer;
}

/** A buffer that collects replies, so that they are written to a socket together. It grows for a large reply. */
export class Output {
  length = 0;
  #buffer: Buffer = Buffer.allocUnsafeSlow(BUFFER_BYTES);
  /** A large value that belongs between the collected bytes, at `at`. */
  #largeValue: { readonly key: string; readonly value: Buffer; readonly at: number } | null = null;

  get isEmpty(): boolean {
    return this.length === 0 && this.#largeValue === null;
  }

  /** Whether the collected replies should be written to the socket now. */
  get isFull(): boolean {
    return this.length >= FLUSH_THRESHOLD_BYTES || this.#largeValue !== null;
  }

  /** The free space until the buffer counts as full. */
  get freeBytes(): number {
    return Math.max(0, FLUSH_THRESHOLD_BYTES - this.length);
  }

  /** The underlying buffer, which starts with the collected bytes. */
  get underlyingBuffer(): Buffer {
    return this.#buffer;
  }

  /**
   * Returns the collected bytes without copying them. They are valid until the next write, or forever after
   * `detachBuffer`.
   */
  bufferedBytes(): Buffer {
    return this.#buffer.subarray(0, this.length);
  }

  /** Empties the buffer, and replaces it if it has grown. */
  clear(): void {
    this.length = 0;
    this.#largeValue = null;
    if (this.#buffer.length > 2 * BUFFER_BYTES) this.#buffer = Buffer.allocUnsafeSlow(BUFFER_BYTES);
  }

  /** Switches to a new buffer, because the socket still references the old one. */
  detachBuffer(): void {
    this.length = 0;
    this.#buffer = Buffer.allocUnsafeSlow(BUFFER_BYTES);
  }

  /** Removes and returns the large value, if any, with the output after it. The output before it stays. */
  takeLargeValue(): LargeValue | null {
    if (this.#largeValue === null) return null;
    const { key, value, at } = this.#largeValue;
    const rest = Buffer.from(this.#buffer.subarray(at, this.length));
    this.length = at;
    this.#largeValue = null;
    return { key, value, rest };
  }

  bytes(source: Buffer): void {
    this.#reserve(source.length);
    copyBytes(source, 0, source.length, this.#buffer, this.length);
    this.length += source.length;
  }

  /** Writes an item's value. A large value is not copied: see `takeLargeValue`. */
  value(key: string, item: Pick<ReplyItem, 'valueLength' | 'stableValue' | 'copyValue'>): void {
    const { valueLength } = item;
    if (valueLength <= COPIED_VALUE_BYTES_MAX && item.copyValue !== undefined) {
      this.#reserve(valueLength);
      item.copyValue(this.#buffer, this.length);
      this.length += valueLength;
    } else if (typeof item.stableValue === 'string') {
      this.latin1(item.stableValue);
    } else {
      this.writeImmutableValue(key, item.stableValue);
    }
  }

  /** Like `value`, for bytes that will never be modified. */
  writeImmutableValue(key: string, value: Buffer): void {
    if (value.length > COPIED_VALUE_BYTES_MAX && this.#largeValue === null)
      this.#largeValue = { key, value, at: this.length };
    else this.bytes(value);
  }

  /** Writes one byte per character. The text must not contain characters above 0xff. */
  latin1(text: string): void {
    this.#reserve(text.length);
    if (text.length > JS_COPY_BYTES_MAX) this.#buffer.write(text, this.length, text.length, 'latin1');
    else for (let i = 0; i < text.length; i++) this.#buffer[this.length + i] = text.charCodeAt(i);
    this.length += text.length;
  }

  /** Writes a range of bytes, and returns its length. */
  writeRange(source: Buffer, start: number, end: number): number {
    this.#reserve(end - start);
    copyBytes(source, start, end, this.#buffer, this.length);
    this.length += end - start;
    return end - start;
  }

  /**
   * Writes a range of bytes, replacing each one that has an entry in `escapes` with a backslash and that entry. Returns
   * the number of bytes written.
   */
  writeEscaped(source: Buffer, start: number, end: number, escapes: Uint8Array): number {
    this.#reserve(2 * (end - start));
    const buffer = this.#buffer;
    const begin = this.length;
    let length = begin;
    for (let at = start; at < end; at++) {
      const byte = source[at] as number;
      const letter = escapes[byte] as number;
      if (letter !== 0) buffer[length++] = BACKSLASH;
      buffer[length++] = letter === 0 ? byte : letter;
    }
    this.length = length;
    return length - begin;
  }

  /** Writes a space and the number in decimal. The number must be a non-negative integer, and a bigint from 2^53 on. */
  writeSpaceAndNumber(value: number | bigint): void {
    this.#reserve(1);
    this.#buffer[this.length++] = SPACE;
    this.#writeDecimal(value);
  }

  /** Writes a space, the letter and the number; see `writeSpaceAndNumber`. */
  writeFlagAndNumber(letter: string, value: number | bigint): void {
    this.#reserve(2);
    this.#buffer[this.length++] = SPACE;
    this.#buffer[this.length++] = letter.charCodeAt(0);
    this.#writeDecimal(value);
  }

  /** Writes the lower 32 bits of an integer, big-endian. */
  writeUint32(value: number): void {
    this.#reserve(4);
    const buffer = this.#buffer;
    buffer[this.length++] = value >>> 24;
    buffer[this.length++] = value >>> 16;
    buffer[this.length++] = value >>> 8;
    buffer[this.length++] = value;
  }

  /** Writes a non-negative integer, big-endian. It must be a bigint from 2^53 on. */
  writeUint64(value: number | bigint): void {
    const isBigInt = typeof value === 'bigint';
    this.writeUint32(isBigInt ? Number(value >> 32n) : value / TWO_TO_32);
    this.writeUint32(isBigInt ? Number(value & 0xffff_ffffn) : value);
  }

  #writeDecimal(value: number | bigint): void {
    if (typeof value === 'bigint' || value >= TWO_TO_32) {
      this.latin1(String(value));
      return;
    }
    this.#reserve(10);
    let digits = 1;
    for (let rest = value; rest >= 10; digits++) rest = Math.floor(rest / 10);
    let rest = value;
    for (let i = this.length + digits - 1; i >= this.length; i--) {
      const shorter = Math.floor(rest / 10);
      this.#buffer[i] = ASCII_ZERO + rest - shorter * 10;
      rest = shorter;
    }
    this.length += digits;
  }

  #reserve(bytes: number): void {
    const wanted = this.length + bytes;
    if (wanted <= this.#buffer.length) return;
    const larger = Buffer.allocUnsafeSlow(Math.max(wanted, 2 * this.#buffer.length));
    this.#buffer.copy(larger, 0, 0, this.length);
    this.#buffer = larger;
  }
}
