const SPACE = 0x20;
const NEWLINE = 0x0a;
const CARRIAGE_RETURN = 0x0d;

/**
 * The most fields that a line of `LINE_BYTES_MAX` can have. Only multi-gets are longer. They use a `KeyList`, because a
 * range per key would take more memory than the line.
 */
const FIELDS_KEPT_MAX = 1024;

/** The fields of one command line as ranges of its buffer. One object is reused for all lines. */
export class Tokens {
  /** The number of fields that have a range. */
  count = 0;
  /** True if the line ended in `\r\n`, false if it ended in a bare `\n`. */
  endsInCrlf = false;
  /** Where the last field ends, which may have no range. */
  lastEnd = 0;
  #startOffsets: number[] = [];
  #endOffsets: number[] = [];

  start(index: number): number {
    return this.#startOffsets[index] ?? 0;
  }

  end(index: number): number {
    return this.#endOffsets[index] ?? 0;
  }

  length(index: number): number {
    return this.end(index) - this.start(index);
  }

  /**
   * Splits the line that begins at `start`. Returns the position after its newline, or -1 if there is none before
   * `end`.
   */
  split(buffer: Buffer, start: number, end: number): number {
    let count = 0;
    let position = start;
    while (count < FIELDS_KEPT_MAX) {
      while (position < end && buffer[position] === SPACE) position++;
      if (position === end) return this.#reportIncomplete(count);
      if (buffer[position] === NEWLINE) break;
      const fieldStart = position;
      do position++;
      while (position < end && buffer[position] !== SPACE && buffer[position] !== NEWLINE);
      if (position === end) return this.#reportIncomplete(count);
      this.#startOffsets[count] = fieldStart;
      this.#endOffsets[count] = position;
      count++;
    }
    const isLong = count === FIELDS_KEPT_MAX;
    if (isLong) {
      const restBytes = buffer.subarray(position, end).indexOf(NEWLINE);
      if (restBytes === -1) return this.#reportIncomplete(count);
      position += restBytes;
    }
    this.endsInCrlf = position > start && buffer[position - 1] === CARRIAGE_RETURN;
    if (this.endsInCrlf && this.#endOffsets[count - 1] === position) {
      // A \r directly before the \n belongs to the line's end, never to its last field.
      this.#endOffsets[count - 1] = position - 1;
      if (this.#startOffsets[count - 1] === position - 1) count--;
    }
    this.count = count;
    this.lastEnd = this.end(count - 1);
    if (isLong)
      this.lastEnd = endOffsetBeforeTrailingSpaces(buffer, this.lastEnd, this.endsInCrlf ? position - 1 : position);
    return position + 1;
  }

  /** Forgets the first field. */
  dropFirst(): void {
    this.count--;
    for (let i = 0; i < this.count; i++) {
      this.#startOffsets[i] = this.start(i + 1);
      this.#endOffsets[i] = this.end(i + 1);
    }
  }

  is(index: number, buffer: Buffer, text: string): boolean {
    if (this.length(index) !== text.length) return false;
    return startsWith(buffer, this.start(index), this.end(index), text);
  }

  #reportIncomplete(count: number): number {
    this.count = count;
    return -1;
  }
}

/**
 * Whether every field after the space at `start` has at most `bytesMax` bytes. Searches for one space per window of
 * that size, because measuring each of several hundred thousand short fields would take milliseconds.
 */
export function areAllFieldsWithinLimit(buffer: Buffer, start: number, end: number, bytesMax: number): boolean {
  let space = start;
  while (end - space - 1 > bytesMax) {
    const next = buffer.lastIndexOf(SPACE, space + bytesMax + 1);
    if (next <= space) return false;
    space = next;
  }
  return true;
}

export function startsWith(buffer: Buffer, start: number, end: number, text: string): boolean {
  if (end - start < text.length) return false;
  for (let i = 0; i < text.length; i++) {
    if (buffer[start + i] !== text.charCodeAt(i)) return false;
  }
  return true;
}

/** Returns the position of the first byte that is not a space. */
export function skipSpaces(buffer: Buffer, start: number, end: number): number {
  let position = start;
  while (position < end && buffer[position] === SPACE) position++;
  return position;
}

/** Returns `end` without trailing spaces, but at least `start`. */
function endOffsetBeforeTrailingSpaces(buffer: Buffer, start: number, end: number): number {
  let position = end;
  while (position > start && buffer[position - 1] === SPACE) position--;
  return position;
}

export function hasNewline(buffer: Buffer, start: number, end: number): boolean {
  // `indexOf(NEWLINE, start)` would also scan the unused memory after `end`, which can be three times as large.
  return buffer.subarray(start, end).includes(NEWLINE);
}

const ASCII_ZERO = 0x30;
const PLUS = 0x2b;
const MINUS = 0x2d;
const TWO_TO_32 = 0x1_0000_0000;
/** Every number with at most this many digits is exact as a double. */
const SAFE_DOUBLE_DIGITS_MAX = 15;

/**
 * Returns where the digits of a number begin that may have a `+`. memcached accepts one only in the flags and the
 * exptime of commands with a data block, and in the length of a login.
 */
export function skipPlus(buffer: Buffer, start: number): number {
  return buffer[start] === PLUS && buffer[start + 1] !== MINUS ? start + 1 : start;
}

/** Reads decimal digits. Returns 0 to 2^32 - 1, or -1 if the bytes are not such a number. */
export function readUint32(buffer: Buffer, start: number, end: number): number {
  if (start === end) return -1;
  let value = 0;
  for (let i = start; i < end; i++) {
    const digit = (buffer[i] ?? 0) - ASCII_ZERO;
    if (digit < 0 || digit > 9) return -1;
    value = value * 10 + digit;
    if (value >= TWO_TO_32) return -1;
  }
  return value;
}

/** An unsigned 64-bit number as two halves, because a double can't represent all of them. */
export class Uint64Field {
  high = 0;
  low = 0;

  /** Reads decimal digits. Returns false if they are not a number below 2^64; the halves are then undefined. */
  read(buffer: Buffer, start: number, end: number): boolean {
    if (start === end) return false;
    if (end - start > SAFE_DOUBLE_DIGITS_MAX) return this.#readManyDigits(buffer, start, end);
    let value = 0;
    for (let i = start; i < end; i++) {
      const digit = (buffer[i] ?? 0) - ASCII_ZERO;
      if (digit < 0 || digit > 9) return false;
      value = value * 10 + digit;
    }
    this.high = Math.floor(value / TWO_TO_32);
    this.low = value >>> 0;
    return true;
  }

  #readManyDigits(buffer: Buffer, start: number, end: number): boolean {
    let high = 0;
    let low = 0;
    for (let i = start; i < end; i++) {
      const digit = (buffer[i] ?? 0) - ASCII_ZERO;
      if (digit < 0 || digit > 9) return false;
      low = low * 10 + digit;
      high = high * 10 + Math.floor(low / TWO_TO_32);
      low %= TWO_TO_32;
      if (high >= TWO_TO_32) return false;
    }
    this.high = high;
    this.low = low;
    return true;
  }
}

const scratchUint64 = new Uint64Field();

/** Reads decimal digits. Returns -1 unless they are a number below 2^53. */
export function readCount(buffer: Buffer, start: number, end: number): number {
  if (!scratchUint64.read(buffer, start, end)) return -1;
  const value = scratchUint64.high * TWO_TO_32 + scratchUint64.low;
  return value <= Number.MAX_SAFE_INTEGER ? value : -1;
}

/**
 * Clients with unsigned 32-bit times send -1 as 2^32 - 1, so the last 30 days before 2^32 (in 2106) count as negative.
 */
const NEGATIVE_EXPTIME_THRESHOLD = TWO_TO_32 - 30 * 24 * 3600;

/**
 * Reads a number of seconds: an optional `-` and decimal digits. Returns NaN if the bytes are not a signed 64-bit
 * number. A number of 2^53 or more (285 million years) is returned as 2^53 - 1.
 */
export function readSeconds(buffer: Buffer, start: number, end: number): number {
  const negative = buffer[start] === MINUS;
  const first = negative ? start + 1 : start;
  if (!scratchUint64.read(buffer, first, end) || scratchUint64.high >= 0x8000_0000) return Number.NaN;
  const value = Math.min(scratchUint64.high * TWO_TO_32 + scratchUint64.low, Number.MAX_SAFE_INTEGER);
  if (value >= NEGATIVE_EXPTIME_THRESHOLD && value < TWO_TO_32) return value - TWO_TO_32;
  return negative ? -value : value;
}
