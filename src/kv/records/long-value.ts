/** Memory for one long value. */
interface Allocation {
  readonly bytes: Buffer;
  /** How many snapshots, digests and replies read the value in slices. Until none does, its bytes must not change. */
  readers: number;
  /** The item has got other memory for its next value. */
  isDetached: boolean;
}

function allocationOf(bytes: Buffer): Allocation {
  return { bytes, readers: 0, isDetached: false };
}

/**
 * A value that is joined to gets this part of its length as free
 * memory on each side. So a join copies a few bytes on average.
 */
const PADDING_FRACTION = 1 / 8;
/** The memory is used again for a value that leaves at most this part of it unused. */
const UNUSED_FRACTION_MAX = 0.25;

/**
 * A value that is too long for a record, in memory of its own outside the heap. The same memory serves the next value
 * of the item if it fits: the first touch of new memory costs far more than copying (docs/why/speed.md, "New memory
 * costs more than a copy").
 */
export class LargeValue {
  readonly #allocation: Allocation;
  readonly #start: number;
  /** Valid until the next command, unless `share` or `lend` was called. */
  readonly bytes: Buffer;

  private constructor(allocation: Allocation, start: number, end: number) {
    this.#allocation = allocation;
    this.#start = start;
    this.bytes = allocation.bytes.subarray(start, end);
  }

  /** Makes a value of `bytes`, which must not change any more. */
  static of(bytes: Buffer): LargeValue {
    return new LargeValue(allocationOf(bytes), 0, bytes.length);
  }

  /**
   * Copies the bytes from `start` to `end`, if possible into the memory of the value before, or of another one.
   * @param unused values for which `isUnused` is true; the last one may be taken out
   */
  static copyOf(
    source: Buffer,
    start: number,
    end: number,
    previous: LargeValue | null,
    unused: LargeValue[],
  ): LargeValue {
    const length = end - start;
    const reusable =
      LargeValue.#reusableAllocation(length, previous) ?? LargeValue.#reusableAllocation(length, unused.pop() ?? null);
    const allocation = reusable ?? allocationOf(Buffer.allocUnsafeSlow(length));
    if (previous !== null) previous.#allocation.isDetached = true;
    allocation.isDetached = false;
    source.copy(allocation.bytes, 0, start, end);
    return new LargeValue(allocation, 0, length);
  }

  /** The memory of `value`, if another of this length may be written into it. */
  static #reusableAllocation(length: number, value: LargeValue | null): Allocation | null {
    if (value === null) return null;
    const { bytes, readers } = value.#allocation;
    const fits = length <= bytes.length && length >= (1 - UNUSED_FRACTION_MAX) * bytes.length;
    return fits && readers === 0 ? value.#allocation : null;
  }

  /** The bytes of `value` with those from `start` to `end` of `source` behind them or, if `isPrepend`, before them. */
  static concatenated(value: Buffer, isPrepend: boolean, source: Buffer, start: number, end: number): LargeValue {
    const length = value.length + end - start;
    const padding = Math.ceil(PADDING_FRACTION * length);
    const bytes = Buffer.allocUnsafeSlow(length + 2 * padding);
    value.copy(bytes, isPrepend ? padding + end - start : padding);
    source.copy(bytes, isPrepend ? padding : padding + value.length, start, end);
    return new LargeValue(allocationOf(bytes), padding, padding + length);
  }

  /**
   * Does the same for this value, in its free memory if there is
   * enough. That changes no byte of a value that is shared.
   */
  concat(isPrepend: boolean, source: Buffer, start: number, end: number): LargeValue {
    const allocation = this.#allocation;
    const from = isPrepend ? this.#start - (end - start) : this.#start;
    const to = from + this.bytes.length + end - start;
    if (from < 0 || to > allocation.bytes.length)
      return LargeValue.concatenated(this.bytes, isPrepend, source, start, end);
    source.copy(allocation.bytes, isPrepend ? from : this.#start + this.bytes.length, start, end);
    return new LargeValue(allocation, from, to);
  }

  /** Returns the bytes, which stay as they are from now on. */
  share(): Buffer {
    this.#allocation.readers = Number.POSITIVE_INFINITY;
    return this.bytes;
  }

  /** The bytes stay as they are until `giveBack` was called as often as this. */
  pin(): void {
    this.#allocation.readers++;
  }

  unpin(): void {
    this.#allocation.readers--;
  }

  /** Neither an item nor a reader has its memory. */
  get isUnused(): boolean {
    return this.#allocation.isDetached && this.#allocation.readers === 0;
  }
}
