import type { LargeValue } from './large-value.ts';

/**
 * The memory layout of items: binary records packed into large buffers called segments. The garbage collector sees a
 * segment as one object, no matter how many items it holds, and writing an item creates no garbage. Segments are
 * compacted incrementally. Size classes, as in memcached, would strand memory when value sizes change.
 *
 * ```
 *  large-value.ts ◀─ segment.ts ◀─ record-allocator.ts ◀─ key-table.ts (with key-hash.ts), expiry-queue.ts
 *                                          ▲
 *                            store.ts ─────┘ finds items by key and by expiration time
 * ```
 *
 * A record starts at a multiple of `RECORD_ALIGNMENT_BYTES`, so all its fields are naturally aligned. They use the
 * machine's native byte order:
 *
 * ```
 *  0  u32 size            of the record, including trailing padding
 *  4  u32 hash            of the key
 *  8  u8  keyLength
 *  9  u8  tokens          STALE and WON (meta.ts)
 * 10  u16 state           DEAD, LARGE
 * 12  u32 valueLength
 * 16  u32 flags
 * 20  u32 snapshotNumber  see StoredItem
 * 24  u32 queueIndex      see ExpiryQueue
 * 28  u32 casHigh
 * 32  u32 casLow
 * 36  u32 largeValueIndex the slot of a large value in `Segment.largeValues`
 * 40  f64 expiresAtMs
 * 48  f64 accessedAtSeconds
 * 56  key, value          the value only if it is stored inline
 * ```
 */
export const RECORD_HEADER_BYTES = 56;

/** The offsets of a record's 4-byte fields, counted in 32-bit words. */
export const WordField = {
  size: 0,
  hash: 1,
  lengths: 2,
  valueLength: 3,
  flags: 4,
  snapshotNumber: 5,
  queueIndex: 6,
  casHigh: 7,
  casLow: 8,
  largeValueIndex: 9,
} as const;

/** The offsets of a record's 8-byte fields, counted in doubles. */
export const DoubleField = { expiresAtMs: 5, accessedAtSeconds: 6 } as const;

/** Extracts the key length from the `lengths` word. */
export const KEY_LENGTH_MASK = 0xff;
/** A flag in the `lengths` word: the record has been freed. */
export const DEAD_RECORD_FLAG = 0x1_0000;
/** A flag in the `lengths` word: the value is not inline, but in `Segment.largeValues`. */
export const LARGE_VALUE_FLAG = 0x2_0000;

export const RECORD_ALIGNMENT_BYTES = 16;

/** The `largeValueIndex` of a record that has never had a large value. */
export const NO_LARGE_VALUE = 0xffff_ffff;

export class Segment {
  /** The segment number, which forms the upper 16 bits of its records' locations. */
  readonly number: number;
  readonly bytes: Buffer;
  readonly words: Uint32Array;
  readonly doubles: Float64Array;
  readonly largeValues: (LargeValue | null)[] = [];
  /** Records occupy `start` to `end`. Any bytes before `start` are left over from before the store was cleared. */
  start = 0;
  end = 0;
  /** The total size of the records that have not been freed. */
  liveBytes = 0;

  constructor(number: number, bytes: number) {
    const memory = new ArrayBuffer(bytes);
    this.number = number;
    this.bytes = Buffer.from(memory);
    this.words = new Uint32Array(memory);
    this.doubles = new Float64Array(memory);
  }

  /** Reads a 32-bit field of the record at byte offset `at`. */
  word(at: number, field: number): number {
    return this.words[(at >>> 2) + field] ?? 0;
  }

  setWord(at: number, field: number, value: number): void {
    this.words[(at >>> 2) + field] = value;
  }

  /** Returns the large value of the record at `at`, or null if its value is inline. */
  largeValue(at: number): LargeValue | null {
    return this.largeValues[this.word(at, WordField.largeValueIndex)] ?? null;
  }

  /**
   * Sets or clears (null) the large value of the record at `at`. The record keeps its slot in `largeValues`, so that
   * repeated writes do not grow the array.
   */
  setLargeValue(at: number, value: LargeValue | null): void {
    const index = this.word(at, WordField.largeValueIndex);
    if (index === NO_LARGE_VALUE) this.setWord(at, WordField.largeValueIndex, this.largeValues.push(value) - 1);
    else this.largeValues[index] = value;
  }

  /** Releases the large value of the record at `at`, if it has one. */
  dropLargeValue(at: number): void {
    if ((this.word(at, WordField.lengths) & LARGE_VALUE_FLAG) !== 0) this.setLargeValue(at, null);
  }

  /** Copies a record to this segment's `end`, resized to `size` bytes. The caller must then advance `end`. */
  appendRecordCopy(from: Segment, recordAt: number, size: number): void {
    const at = this.end;
    from.bytes.copy(this.bytes, at, recordAt, recordAt + Math.min(size, from.word(recordAt, WordField.size)));
    this.setWord(at, WordField.size, size);
    this.setWord(at, WordField.largeValueIndex, NO_LARGE_VALUE);
    if ((from.word(recordAt, WordField.lengths) & LARGE_VALUE_FLAG) !== 0)
      this.setLargeValue(at, from.largeValue(recordAt));
  }
}

/** Returns the aligned size of a record whose key and inline value take up `bytes`. */
export function recordSize(bytes: number): number {
  return (RECORD_HEADER_BYTES + bytes + RECORD_ALIGNMENT_BYTES - 1) & -RECORD_ALIGNMENT_BYTES;
}
