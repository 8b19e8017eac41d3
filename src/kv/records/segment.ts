import type { LargeValue } from './long-value.ts';

/**
 * The memory of the items: records in segments of bytes. To the garbage collector a segment is one object, however many
 * items it has, and writing an item allocates nothing that has to be collected (docs/why/speed.md, "Items are records
 * in segments of memory").
 *
 * ```
 *  records:  long-value.ts ◀─ segment.ts ◀─ record-memory.ts ◀─ key-table.ts (with key-hash.ts), expiry-queue.ts
 *                                                   ▲
 *                                     store.ts ─────┘ an item is found by its key, and by its time
 * ```
 *
 * A record begins at a multiple of `UNIT_BYTES`, and so do its numbers
 * at a multiple of their size. In the byte order of the machine:
 *
 * ```
 *  0  u32 size            of the record, with the unused bytes at its end
 *  4  u32 hash            of the key
 *  8  u8  keyLength
 *  9  u8  tokens          STALE and WON (meta.ts)
 * 10  u16 state           DEAD, LONG
 * 12  u32 valueLength
 * 16  u32 flags
 * 20  u32 snapshotNumber  see StoredItem
 * 24  u32 queueIndex      see ExpiryQueue
 * 28  u32 casHigh
 * 32  u32 casLow
 * 36  u32 longIndex       the place of a long value in `Segment.longValues`
 * 40  f64 expiresAtMs
 * 48  f64 accessedAtSeconds
 * 56  key, value          the value only if it is not long
 * ```
 */
export const RECORD_HEADER_BYTES = 56;

/** The places of the fields of 4 bytes, counted in words. */
export const Word = {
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

/** The places of the fields of 8 bytes, counted in doubles. */
export const DoubleField = { expiresAtMs: 5, accessedAtSeconds: 6 } as const;

/** In the word `lengths`: the bits of the length of the key. */
export const KEY_LENGTH_MASK = 0xff;
/** In the word `lengths`: the record was freed. */
export const DEAD = 0x1_0000;
/** In the word `lengths`: the value is in `Segment.longValues`. */
export const LARGE = 0x2_0000;

export const UNIT_BYTES = 16;

/** The `longIndex` of a record that never had a long value. */
export const NO_LARGE_VALUE = 0xffff_ffff;

export class Segment {
  /** The upper part of the locations of its records. */
  readonly number: number;
  readonly bytes: Buffer;
  readonly words: Uint32Array;
  readonly doubles: Float64Array;
  readonly largeValues: (LargeValue | null)[] = [];
  /** The records are from `start` to `end`. What is before `start` was there before the store was cleared. */
  start = 0;
  end = 0;
  /** The size of the records that are not dead. */
  liveBytes = 0;

  constructor(number: number, bytes: number) {
    const memory = new ArrayBuffer(bytes);
    this.number = number;
    this.bytes = Buffer.from(memory);
    this.words = new Uint32Array(memory);
    this.doubles = new Float64Array(memory);
  }

  /** Reads a field of the record at `at`, in bytes. */
  word(at: number, field: number): number {
    return this.words[(at >>> 2) + field] ?? 0;
  }

  setWord(at: number, field: number, value: number): void {
    this.words[(at >>> 2) + field] = value;
  }

  /** Returns null if the value of the record at `at` is not long. */
  largeValue(at: number): LargeValue | null {
    return this.largeValues[this.word(at, Word.largeValueIndex)] ?? null;
  }

  /**
   * Sets the long value of the record at `at`; null for none. It keeps
   * its place in `longValues`, so that many writes need only one.
   */
  setLargeValue(at: number, value: LargeValue | null): void {
    const index = this.word(at, Word.largeValueIndex);
    if (index === NO_LARGE_VALUE) this.setWord(at, Word.largeValueIndex, this.largeValues.push(value) - 1);
    else this.largeValues[index] = value;
  }

  /** Frees the long value of the record at `at`, if it has one. */
  dropLargeValue(at: number): void {
    if ((this.word(at, Word.lengths) & LARGE) !== 0) this.setLargeValue(at, null);
  }

  /** Copies a record behind the end of this segment. Only its first `size` bytes: it is to be as long there. */
  copy(from: Segment, recordAt: number, size: number): void {
    const at = this.end;
    from.bytes.copy(this.bytes, at, recordAt, recordAt + Math.min(size, from.word(recordAt, Word.size)));
    this.setWord(at, Word.size, size);
    this.setWord(at, Word.largeValueIndex, NO_LARGE_VALUE);
    if ((from.word(recordAt, Word.lengths) & LARGE) !== 0) this.setLargeValue(at, from.largeValue(recordAt));
  }
}

/** Returns the size of a record with so many bytes behind its header. */
export function recordSize(bytes: number): number {
  return (RECORD_HEADER_BYTES + bytes + UNIT_BYTES - 1) & -UNIT_BYTES;
}
