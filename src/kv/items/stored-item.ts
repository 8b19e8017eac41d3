import { copyBytes } from '../../base/bytes.ts';
import { casFromHalves } from '../operations/meta.ts';
import type { Cas, Item } from '../operations/operations.ts';
import type { LargeValue } from '../records/large-value.ts';
import { locationOf, type RecordLocation } from '../records/record-allocator.ts';
import {
  DoubleField,
  KEY_LENGTH_MASK,
  LARGE_VALUE_FLAG,
  RECORD_HEADER_BYTES,
  type Segment,
  WordField,
} from '../records/segment.ts';

/** Object views of the binary item records in a segment (records/segment.ts). */

/** A read-only view of an item in the store. Its contents may change with the store's next write. */
export type StoredItem = Readonly<ItemView>;

const TWO_TO_32 = 0x1_0000_0000;
const RECACHE_FLAGS_SHIFT = 8;
const RECACHE_FLAGS_MASK = 0xff << RECACHE_FLAGS_SHIFT;

/**
 * A mutable view of a record, created by each lookup. It is invalid after the next command, which may move the record.
 */
export class ItemView implements Item {
  segment: Segment;
  /** The byte offset of the record in its segment. */
  recordOffset: number;
  /** The large value that the item had when it was removed, so that the view remains readable. */
  largeValueAtRemoval: LargeValue | null = null;

  constructor(segment: Segment, recordOffset: number) {
    this.segment = segment;
    this.recordOffset = recordOffset;
  }

  get location(): RecordLocation {
    return locationOf(this.segment, this.recordOffset);
  }

  get keyLength(): number {
    return this.segment.word(this.recordOffset, WordField.lengths) & KEY_LENGTH_MASK;
  }

  /** The offset of the key in `segment.bytes`. */
  get keyOffset(): number {
    return this.recordOffset + RECORD_HEADER_BYTES;
  }

  get key(): string {
    return this.segment.bytes.toString('latin1', this.keyOffset, this.valueOffset);
  }

  get valueLength(): number {
    return this.segment.word(this.recordOffset, WordField.valueLength);
  }

  /** The offset of an inline value in `segment.bytes`, which is also the end of the key. */
  get valueOffset(): number {
    return this.keyOffset + this.keyLength;
  }

  /** The separately allocated value, or null if the value is stored inline. */
  get largeValue(): LargeValue | null {
    const isLarge = (this.segment.word(this.recordOffset, WordField.lengths) & LARGE_VALUE_FLAG) !== 0;
    return isLarge ? (this.largeValueAtRemoval ?? this.segment.largeValue(this.recordOffset)) : null;
  }

  /** The value's bytes, valid until the next command. */
  get bytes(): Buffer {
    const { segment, valueOffset, valueLength } = this;
    return this.largeValue?.bytes ?? segment.bytes.subarray(valueOffset, valueOffset + valueLength);
  }

  get value(): string {
    const { segment, valueOffset, valueLength, largeValue } = this;
    if (largeValue !== null) return largeValue.bytes.toString('latin1');
    return segment.bytes.toString('latin1', valueOffset, valueOffset + valueLength);
  }

  get stableValue(): string | Buffer {
    return this.largeValue?.pinPermanently() ?? this.value;
  }

  copyValue(target: Buffer, targetOffset: number): void {
    const { segment, valueOffset, valueLength, largeValue } = this;
    if (largeValue !== null) largeValue.bytes.copy(target, targetOffset);
    else copyBytes(segment.bytes, valueOffset, valueOffset + valueLength, target, targetOffset);
  }

  get flags(): number {
    return this.segment.word(this.recordOffset, WordField.flags);
  }

  set flags(flags: number) {
    this.segment.setWord(this.recordOffset, WordField.flags, flags);
  }

  get expiresAtMs(): number {
    return this.segment.doubles[(this.recordOffset >>> 3) + DoubleField.expiresAtMs] as number;
  }

  /** Use only on a removed item. For a live item, the expiry queue must set the time. */
  set expiresAtMs(expiresAtMs: number) {
    this.segment.doubles[(this.recordOffset >>> 3) + DoubleField.expiresAtMs] = expiresAtMs;
  }

  get accessedAtSeconds(): number {
    return this.segment.doubles[(this.recordOffset >>> 3) + DoubleField.accessedAtSeconds] as number;
  }

  set accessedAtSeconds(seconds: number) {
    this.segment.doubles[(this.recordOffset >>> 3) + DoubleField.accessedAtSeconds] = seconds;
  }

  get cas(): Cas {
    return casFromHalves(
      this.segment.word(this.recordOffset, WordField.casHigh),
      this.segment.word(this.recordOffset, WordField.casLow),
    );
  }

  set cas(cas: Cas) {
    const isNumber = typeof cas === 'number';
    this.segment.setWord(this.recordOffset, WordField.casHigh, isNumber ? cas / TWO_TO_32 : Number(cas >> 32n));
    this.segment.setWord(this.recordOffset, WordField.casLow, isNumber ? cas : Number(BigInt.asUintN(32, cas)));
  }

  get tokens(): number {
    return (this.segment.word(this.recordOffset, WordField.lengths) & RECACHE_FLAGS_MASK) >>> RECACHE_FLAGS_SHIFT;
  }

  set tokens(tokens: number) {
    const lengths = this.segment.word(this.recordOffset, WordField.lengths);
    this.segment.setWord(
      this.recordOffset,
      WordField.lengths,
      (lengths & ~RECACHE_FLAGS_MASK) | (tokens << RECACHE_FLAGS_SHIFT),
    );
  }

  /**
   * The number of the newest snapshot that no longer needs this item, because it has already captured the item or began
   * before the item was created. Never greater than the store's snapshot number.
   */
  get snapshotNumber(): number {
    return this.segment.word(this.recordOffset, WordField.snapshotNumber);
  }

  set snapshotNumber(number: number) {
    this.segment.setWord(this.recordOffset, WordField.snapshotNumber, number);
  }
}
