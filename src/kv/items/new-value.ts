import { LargeValue } from '../records/large-value.ts';
import type { StoredItem } from './stored-item.ts';

/** The value argument of a store write, which may come from a byte range, a string or an append or prepend. */

/**
 * Values up to this length are stored inline in their record. Larger values get a separate allocation, so that records
 * stay cheap to move.
 */
export const INLINE_VALUE_BYTES_MAX = 16 * 1024;

const NO_BYTES = Buffer.alloc(0);

/** A value that is about to be written to the store, which copies it. One instance is reused for all commands. */
export class NewValue {
  /** The value occupies `bytes` from `start` to `end`. */
  bytes: Buffer = NO_BYTES;
  start = 0;
  end = 0;
  /** Set if the value is large and already has its own allocation, which the store adopts instead of copying. */
  largeValue: LargeValue | null = null;
  readonly #scratch = Buffer.allocUnsafeSlow(INLINE_VALUE_BYTES_MAX);

  get length(): number {
    return this.end - this.start;
  }

  get isLarge(): boolean {
    return this.length > INLINE_VALUE_BYTES_MAX;
  }

  setToBytes(bytes: Buffer, start: number, end: number): this {
    this.bytes = bytes;
    this.start = start;
    this.end = end;
    this.largeValue = null;
    return this;
  }

  setToText(text: string): this {
    if (text.length > INLINE_VALUE_BYTES_MAX) return this.setToLargeValue(LargeValue.of(Buffer.from(text, 'latin1')));
    return this.setToBytes(this.#scratch, 0, this.#scratch.write(text, 'latin1'));
  }

  /** `value` must be longer than `INLINE_VALUE_BYTES_MAX`. */
  setToLargeValue(value: LargeValue): this {
    this.setToBytes(value.bytes, 0, value.bytes.length);
    this.largeValue = value;
    return this;
  }

  /** Sets this to the item's value with `bytes` from `start` to `end` appended or, if `isPrepend`, prepended. */
  setToConcatenation(item: StoredItem, isPrepend: boolean, bytes: Buffer, start: number, end: number): this {
    const { largeValue, valueLength } = item;
    if (largeValue !== null) return this.setToLargeValue(largeValue.concat(isPrepend, bytes, start, end));
    const length = valueLength + end - start;
    const value = item.bytes;
    if (length > INLINE_VALUE_BYTES_MAX)
      return this.setToLargeValue(LargeValue.concatenated(value, isPrepend, bytes, start, end));
    value.copy(this.#scratch, isPrepend ? end - start : 0);
    bytes.copy(this.#scratch, isPrepend ? 0 : valueLength, start, end);
    return this.setToBytes(this.#scratch, 0, length);
  }
}
