/** Storage for values that are too large to be kept inline in a record. */

/** The buffer that backs a large value. */
interface Allocation {
  readonly bytes: Buffer;
  /**
   * The number of snapshots, digests and replies still reading the value. Its bytes must not change until this is 0.
   */
  readerCount: number;
  /** Whether the item has moved on to another allocation, so that only readers still refer to this one. */
  isDetached: boolean;
}

function createAllocation(bytes: Buffer): Allocation {
  return { bytes, readerCount: 0, isDetached: false };
}

/**
 * On append or prepend, a reallocated value gets this fraction of its length as spare capacity on each side, so that
 * repeated appends have a low amortized cost.
 */
const CONCAT_SPARE_CAPACITY_FRACTION = 1 / 8;
/** An allocation is reused if the new value leaves at most this fraction of it unused. */
const REUSE_WASTE_FRACTION_MAX = 0.25;

/**
 * A large value in its own off-heap allocation. The item's next value reuses the allocation if it fits, because the
 * page faults of fresh memory cost far more than copying (docs/internals/design/performance.md, "Buffer reuse").
 * Keeping a slice of the log entry instead would pin the whole entry, and need fresh memory for every `set`.
 *
 * A snapshot or digest pins a value only until it has read it. An item that is overwritten before then needs another
 * allocation, and the pinned one later passes to the next such item. Otherwise every value would need fresh memory
 * after each snapshot.
 */
export class LargeValue {
  readonly #allocation: Allocation;
  readonly #start: number;
  /** The value's bytes. Valid until the next command, unless `pinPermanently` or `pin` was called. */
  readonly bytes: Buffer;

  private constructor(allocation: Allocation, start: number, end: number) {
    this.#allocation = allocation;
    this.#start = start;
    this.bytes = allocation.bytes.subarray(start, end);
  }

  /** Wraps `bytes` without copying. The caller must not modify them afterward. */
  static of(bytes: Buffer): LargeValue {
    return new LargeValue(createAllocation(bytes), 0, bytes.length);
  }

  /**
   * Copies `source` from `start` to `end`, reusing the allocation of `previous` or of an unused value if possible.
   * @param unused values for which `isUnused` is true; the last one may be removed from the array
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
    const allocation = reusable ?? createAllocation(Buffer.allocUnsafeSlow(length));
    if (previous !== null) previous.#allocation.isDetached = true;
    allocation.isDetached = false;
    source.copy(allocation.bytes, 0, start, end);
    return new LargeValue(allocation, 0, length);
  }

  /** Returns the allocation of `value` if it has no readers and suits a value of `length` bytes, otherwise null. */
  static #reusableAllocation(length: number, value: LargeValue | null): Allocation | null {
    if (value === null) return null;
    const { bytes, readerCount } = value.#allocation;
    const fits = length <= bytes.length && length >= (1 - REUSE_WASTE_FRACTION_MAX) * bytes.length;
    return fits && readerCount === 0 ? value.#allocation : null;
  }

  /** Allocates a copy of `value` with `source` from `start` to `end` appended or, if `isPrepend`, prepended. */
  static concatenated(value: Buffer, isPrepend: boolean, source: Buffer, start: number, end: number): LargeValue {
    const length = value.length + end - start;
    const padding = Math.ceil(CONCAT_SPARE_CAPACITY_FRACTION * length);
    const bytes = Buffer.allocUnsafeSlow(length + 2 * padding);
    value.copy(bytes, isPrepend ? padding + end - start : padding);
    source.copy(bytes, isPrepend ? padding : padding + value.length, start, end);
    return new LargeValue(createAllocation(bytes), padding, padding + length);
  }

  /**
   * Appends or prepends to this value, in place if there is enough spare capacity. Existing bytes never change, so this
   * is safe while the value has readers.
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

  /** Returns the bytes and pins them permanently, so that the allocation is never reused. */
  pinPermanently(): Buffer {
    this.#allocation.readerCount = Number.POSITIVE_INFINITY;
    return this.bytes;
  }

  /** Prevents the bytes from being overwritten until a matching call to `unpin`. */
  pin(): void {
    this.#allocation.readerCount++;
  }

  unpin(): void {
    this.#allocation.readerCount--;
  }

  /** Whether neither an item nor a reader refers to the allocation any longer. */
  get isUnused(): boolean {
    return this.#allocation.isDetached && this.#allocation.readerCount === 0;
  }
}
