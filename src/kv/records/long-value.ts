/** Memory for one long value. */
interface Memory {
  readonly bytes: Buffer;
  /** How many snapshots, digests and replies read the value in slices. Until none does, its bytes must not change. */
  readers: number;
  /** The item has got other memory for its next value. */
  isLeft: boolean;
}

function memoryOf(bytes: Buffer): Memory {
  return { bytes, readers: 0, isLeft: false };
}

/**
 * A value that is joined to gets this part of its length as free
 * memory on each side. So a join copies a few bytes on average.
 */
const ROOM_PART = 1 / 8;
/** The memory is used again for a value that leaves at most this part of it unused. */
const UNUSED_PART_MAX = 0.25;

/**
 * A value that is too long for a record, in memory of its own outside the heap. The same memory serves the next value
 * of the item if it fits: the first touch of new memory costs far more than copying (docs/why/speed.md, "New memory
 * costs more than a copy").
 */
export class LongValue {
  readonly #memory: Memory;
  readonly #start: number;
  /** Valid until the next command, unless `share` or `lend` was called. */
  readonly bytes: Buffer;

  private constructor(memory: Memory, start: number, end: number) {
    this.#memory = memory;
    this.#start = start;
    this.bytes = memory.bytes.subarray(start, end);
  }

  /** Makes a value of `bytes`, which must not change any more. */
  static of(bytes: Buffer): LongValue {
    return new LongValue(memoryOf(bytes), 0, bytes.length);
  }

  /**
   * Copies the bytes from `start` to `end`, if possible into the memory of the value before, or of another one.
   * @param unused values for which `isUnused` is true; the last one may be taken out
   */
  static copyOf(source: Buffer, start: number, end: number, before: LongValue | null, unused: LongValue[]): LongValue {
    const length = end - start;
    const free = LongValue.#freeFor(length, before) ?? LongValue.#freeFor(length, unused.pop() ?? null);
    const memory = free ?? memoryOf(Buffer.allocUnsafeSlow(length));
    if (before !== null) before.#memory.isLeft = true;
    memory.isLeft = false;
    source.copy(memory.bytes, 0, start, end);
    return new LongValue(memory, 0, length);
  }

  /** The memory of `value`, if another of this length may be written into it. */
  static #freeFor(length: number, value: LongValue | null): Memory | null {
    if (value === null) return null;
    const { bytes, readers } = value.#memory;
    const fits = length <= bytes.length && length >= (1 - UNUSED_PART_MAX) * bytes.length;
    return fits && readers === 0 ? value.#memory : null;
  }

  /** The bytes of `value` with those from `start` to `end` of `source` behind them or, if `isPrepend`, before them. */
  static joined(value: Buffer, isPrepend: boolean, source: Buffer, start: number, end: number): LongValue {
    const length = value.length + end - start;
    const room = Math.ceil(ROOM_PART * length);
    const bytes = Buffer.allocUnsafeSlow(length + 2 * room);
    value.copy(bytes, isPrepend ? room + end - start : room);
    source.copy(bytes, isPrepend ? room : room + value.length, start, end);
    return new LongValue(memoryOf(bytes), room, room + length);
  }

  /**
   * Does the same for this value, in its free memory if there is
   * enough. That changes no byte of a value that is shared.
   */
  join(isPrepend: boolean, source: Buffer, start: number, end: number): LongValue {
    const memory = this.#memory;
    const from = isPrepend ? this.#start - (end - start) : this.#start;
    const to = from + this.bytes.length + end - start;
    if (from < 0 || to > memory.bytes.length) return LongValue.joined(this.bytes, isPrepend, source, start, end);
    source.copy(memory.bytes, isPrepend ? from : this.#start + this.bytes.length, start, end);
    return new LongValue(memory, from, to);
  }

  /** Returns the bytes, which stay as they are from now on. */
  share(): Buffer {
    this.#memory.readers = Number.POSITIVE_INFINITY;
    return this.bytes;
  }

  /** The bytes stay as they are until `giveBack` was called as often as this. */
  lend(): void {
    this.#memory.readers++;
  }

  giveBack(): void {
    this.#memory.readers--;
  }

  /** Neither an item nor a reader has its memory. */
  get isUnused(): boolean {
    return this.#memory.isLeft && this.#memory.readers === 0;
  }
}
