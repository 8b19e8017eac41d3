import type { ResultCode } from '../operations/operations.ts';

/** The number of recent results cached per session, which limits how many writes a client may have in flight. */
export const CACHED_RESULTS_MAX = 256;

/** The cached result of a write in a client session: enough to repeat its reply (cached-results.ts). */
export interface CachedResult {
  readonly code: ResultCode;
  readonly text: string;
}

/** Snapshots store a result code as its index in this array, so the order must never change. */
const CACHED_RESULT_CODES: readonly (ResultCode | undefined)[] = [
  undefined,
  'stored',
  'notStored',
  'exists',
  'notFound',
  'deleted',
  'touched',
  'ok',
  'number',
  'nonNumeric',
  'tooLarge',
  'outOfMemory',
  'committed',
  'notCommitted',
  'outOfBounds',
];

/** A result starts with its code and the length of its text. */
const RESULT_HEADER_BYTES = 2;
/** In packed text, this byte plus n stands for the two digits of n. Smaller bytes are ASCII. */
const DIGIT_PAIR_BASE = 128;
/** In packed text, stands for a comma and a copy of the previous field. */
const REPEATED_FIELD = DIGIT_PAIR_BASE + 100;
const DIGIT_ZERO = 0x30;
const COMMA = 0x2c;
/** The free space at the end of a buffer lets several results be appended before the others have to be moved. */
const CAPACITY_FACTOR_MIN = 1.125;
const CAPACITY_FACTOR = 1.25;
/** V8 allocates typed arrays up to this size on its heap, which is much cheaper. */
const CAPACITY_BYTES_MIN = 64;
const NO_BYTES = new Uint8Array(0);
/** The length of a text is stored in one byte. */
const TEXT_BYTES_MAX = 255;
const scratch = Buffer.alloc(CACHED_RESULTS_MAX * (RESULT_HEADER_BYTES + TEXT_BYTES_MAX));

/**
 * The results of a session's latest writes, oldest first, in one buffer: with an object per result, a full table would
 * have millions. Snapshots contain these bytes (snapshot-iterator.ts), so their format must never change.
 */
export class ResultCache {
  #bytes = NO_BYTES;
  #start = 0;
  #newestOffset = 0;
  #end = 0;
  #count = 0;

  /** Copies `count` results from offset `start` of `source`. Returns null if they are malformed. */
  static decode(source: Uint8Array, start: number, count: number): ResultCache | null {
    const cache = new ResultCache();
    let at = start;
    for (; cache.#count < count; cache.#count++) {
      if ((source[at] ?? CACHED_RESULT_CODES.length) >= CACHED_RESULT_CODES.length) return null;
      cache.#newestOffset = at - start;
      at = endOfResult(source, at);
    }
    if (at > source.length) return null;
    cache.#bytes = new Uint8Array(source.subarray(start, at));
    cache.#end = at - start;
    return cache;
  }

  get count(): number {
    return this.#count;
  }

  /** Valid until the next `push`. */
  get encoded(): Uint8Array {
    return this.#bytes.subarray(this.#start, this.#end);
  }

  /** Appends a result, and drops the oldest if the cache is full. An abandoned write has no `code`. */
  push(code: ResultCode | undefined, text: string): void {
    if (this.#count === CACHED_RESULTS_MAX) this.#start = endOfResult(this.#bytes, this.#start);
    else this.#count++;
    this.#reserve(RESULT_HEADER_BYTES + text.length);
    const at = this.#end;
    this.#newestOffset = at;
    this.#end = packText(text, this.#bytes, at + RESULT_HEADER_BYTES);
    // Only a forged command has any other code, which must not make the next snapshot unreadable.
    this.#bytes[at] = Math.max(0, CACHED_RESULT_CODES.indexOf(code));
    this.#bytes[at + 1] = this.#end - at - RESULT_HEADER_BYTES;
  }

  /** @param age how many writes came after the wanted one */
  get(age: number): CachedResult | undefined {
    if (age < 0 || age >= this.#count) return undefined;
    if (age === 0) return this.#read(this.#newestOffset);
    let at = this.#start;
    for (let older = this.#count - 1; older > age; older--) at = endOfResult(this.#bytes, at);
    return this.#read(at);
  }

  /** Like `encoded`, but with plain text, as in the snapshots of lower cluster levels. */
  unpack(): Buffer {
    const bytes = this.#bytes;
    let length = 0;
    for (let at = this.#start; at < this.#end; at = endOfResult(bytes, at)) {
      const end = unpackText(bytes, at, scratch, length + RESULT_HEADER_BYTES);
      scratch[length] = bytes[at] ?? 0;
      scratch[length + 1] = end - length - RESULT_HEADER_BYTES;
      length = end;
    }
    return Buffer.from(scratch.subarray(0, length));
  }

  clone(): ResultCache {
    const copy = new ResultCache();
    copy.#bytes = this.#bytes.slice(this.#start, this.#end);
    copy.#newestOffset = this.#newestOffset - this.#start;
    copy.#end = copy.#bytes.length;
    copy.#count = this.#count;
    return copy;
  }

  #read(at: number): CachedResult | undefined {
    const bytes = this.#bytes;
    const code = CACHED_RESULT_CODES[bytes[at] ?? 0];
    return code && { code, text: scratch.toString('latin1', 0, unpackText(bytes, at, scratch, 0)) };
  }

  #reserve(bytes: number): void {
    if (this.#end + bytes <= this.#bytes.length) return;
    const neededBytes = this.#end - this.#start + bytes;
    if (neededBytes * CAPACITY_FACTOR_MIN <= this.#bytes.length) {
      this.#bytes.copyWithin(0, this.#start, this.#end);
    } else {
      const larger = new Uint8Array(Math.max(CAPACITY_BYTES_MIN, Math.ceil(neededBytes * CAPACITY_FACTOR)));
      larger.set(this.encoded);
      this.#bytes = larger;
    }
    this.#end -= this.#start;
    this.#start = 0;
  }
}

function endOfResult(bytes: Uint8Array, at: number): number {
  return at + RESULT_HEADER_BYTES + (bytes[at + 1] ?? 0);
}

/**
 * Writes ASCII text in about half the space, and returns the end offset. Results consist mostly of digits, and the two
 * expiration times that end the result of a meta command are nearly always equal.
 */
function packText(text: string, target: Uint8Array, start: number): number {
  const length = lengthWithoutRepeatedField(text);
  let at = start;
  for (let i = 0; i < length; i++) {
    const char = text.charCodeAt(i);
    const isPair = i + 1 < length && isDigit(char) && isDigit(text.charCodeAt(i + 1));
    target[at++] = isPair ? DIGIT_PAIR_BASE + (char - DIGIT_ZERO) * 10 + text.charCodeAt(++i) - DIGIT_ZERO : char;
  }
  if (length < text.length) target[at++] = REPEATED_FIELD;
  return at;
}

function lengthWithoutRepeatedField(text: string): number {
  if (!text.includes(',')) return text.length;
  const comma = text.lastIndexOf(',');
  return text.endsWith(text.slice(comma), comma) ? comma : text.length;
}

function isDigit(char: number): boolean {
  return char >= DIGIT_ZERO && char <= DIGIT_ZERO + 9;
}

/** Writes the text of the result at `resultOffset` to `target`, and returns the end offset. */
function unpackText(source: Uint8Array, resultOffset: number, target: Uint8Array, start: number): number {
  let at = start;
  let fieldStart = start;
  for (let i = resultOffset + RESULT_HEADER_BYTES, end = endOfResult(source, resultOffset); i < end; i++) {
    const byte = source[i] ?? 0;
    if (byte === REPEATED_FIELD) {
      for (const fieldEnd = at; fieldStart < fieldEnd; ) target[at++] = target[fieldStart++] ?? 0;
    } else if (byte >= DIGIT_PAIR_BASE) {
      target[at++] = DIGIT_ZERO + Math.floor((byte - DIGIT_PAIR_BASE) / 10);
      target[at++] = DIGIT_ZERO + ((byte - DIGIT_PAIR_BASE) % 10);
    } else {
      if (byte === COMMA) fieldStart = at;
      target[at++] = byte;
    }
  }
  return at;
}
