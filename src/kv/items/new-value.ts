import { LargeValue } from '../records/long-value.ts';
import type { StoredItem } from './stored-item.ts';

/**
 * A value up to this length is in its record. A longer one has memory of its own, so that its record can move quickly.
 */
export const INLINE_VALUE_BYTES_MAX = 16 * 1024;

const NO_BYTES = Buffer.alloc(0);

/** A value on its way into the store, which copies it. One object serves all commands. */
export class NewValue {
  /** The value is in `bytes` from `start` to `end`. */
  bytes: Buffer = NO_BYTES;
  start = 0;
  end = 0;
  /** The same value if it is long and already has memory of its own, which the store takes over. */
  largeValue: LargeValue | null = null;
  readonly #scratch = Buffer.allocUnsafeSlow(INLINE_VALUE_BYTES_MAX);

  get length(): number {
    return this.end - this.start;
  }

  get isLarge(): boolean {
    return this.length > INLINE_VALUE_BYTES_MAX;
  }

  ofBytes(bytes: Buffer, start: number, end: number): this {
    this.bytes = bytes;
    this.start = start;
    this.end = end;
    this.largeValue = null;
    return this;
  }

  ofText(text: string): this {
    if (text.length > INLINE_VALUE_BYTES_MAX) return this.ofLargeValue(LargeValue.of(Buffer.from(text, 'latin1')));
    return this.ofBytes(this.#scratch, 0, this.#scratch.write(text, 'latin1'));
  }

  /** `value` must be long. */
  ofLargeValue(value: LargeValue): this {
    this.ofBytes(value.bytes, 0, value.bytes.length);
    this.largeValue = value;
    return this;
  }

  /** The value of the item with the bytes from `start` to `end` at its end or, if `isPrepend`, before it. */
  ofConcatenation(item: StoredItem, isPrepend: boolean, bytes: Buffer, start: number, end: number): this {
    const { longValue, valueLength } = item;
    if (longValue !== null) return this.ofLargeValue(longValue.concat(isPrepend, bytes, start, end));
    const length = valueLength + end - start;
    const value = item.bytes;
    if (length > INLINE_VALUE_BYTES_MAX)
      return this.ofLargeValue(LargeValue.concatenated(value, isPrepend, bytes, start, end));
    value.copy(this.#scratch, isPrepend ? end - start : 0);
    bytes.copy(this.#scratch, isPrepend ? 0 : valueLength, start, end);
    return this.ofBytes(this.#scratch, 0, length);
  }
}
