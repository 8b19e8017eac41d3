import { copyBytes } from '../../base/bytes.ts';
import { casOf } from '../operations/meta.ts';
import type { Cas, Item } from '../operations/operations.ts';
import type { LargeValue } from '../records/large-value.ts';
import { type Location, locationOf } from '../records/record-allocator.ts';
import {
  DoubleField,
  KEY_LENGTH_MASK,
  LARGE,
  RECORD_HEADER_BYTES,
  type Segment,
  WordField,
} from '../records/segment.ts';

/** Object views of the binary item records in a segment (records/segment.ts). */

/** A read-only view of an item in the store. Its contents may change with the store's next write. */
export type StoredItem = Readonly<ItemView>;

const TWO_TO_32 = 0x1_0000_0000;
const TOKENS_SHIFT = 8;
const TOKENS_MASK = 0xff << TOKENS_SHIFT;

/**
 * A mutable view of a record, created by each lookup. It is invalid after the next command, which may move the record.
 */
export class ItemView implements Item {
  segment: Segment;
  /** The byte offset of the record in its segment. */
  at: number;
  /** The large value that the item had when it was removed, so that the view remains readable. */
  removedValue: LargeValue | null = null;

  constructor(segment: Segment, at: number) {
    this.segment = segment;
    this.at = at;
  }

  get location(): Location {
    return locationOf(this.segment, this.at);
  }

  get keyLength(): number {
    return this.segment.word(this.at, WordField.lengths) & KEY_LENGTH_MASK;
  }

  /** The offset of the key in `segment.bytes`. */
  get keyAt(): number {
    return this.at + RECORD_HEADER_BYTES;
  }

  get key(): string {
    return this.segment.bytes.toString('latin1', this.keyAt, this.valueAt);
  }

  get valueLength(): number {
    return this.segment.word(this.at, WordField.valueLength);
  }

  /** The offset of an inline value in `segment.bytes`, which is also the end of the key. */
  get valueAt(): number {
    return this.keyAt + this.keyLength;
  }

  /** The separately allocated value, or null if the value is stored inline. */
  get largeValue(): LargeValue | null {
    const isLarge = (this.segment.word(this.at, WordField.lengths) & LARGE) !== 0;
    return isLarge ? (this.removedValue ?? this.segment.largeValue(this.at)) : null;
  }

  /** The value's bytes, valid until the next command. */
  get bytes(): Buffer {
    const { segment, valueAt, valueLength } = this;
    return this.largeValue?.bytes ?? segment.bytes.subarray(valueAt, valueAt + valueLength);
  }

  get value(): string {
    const { segment, valueAt, valueLength, largeValue } = this;
    if (largeValue !== null) return largeValue.bytes.toString('latin1');
    return segment.bytes.toString('latin1', valueAt, valueAt + valueLength);
  }

  get stableValue(): string | Buffer {
    return this.largeValue?.share() ?? this.value;
  }

  copyValue(target: Buffer, at: number): void {
    const { segment, valueAt, valueLength, largeValue } = this;
    if (largeValue !== null) largeValue.bytes.copy(target, at);
    else copyBytes(segment.bytes, valueAt, valueAt + valueLength, target, at);
  }

  get flags(): number {
    return this.segment.word(this.at, WordField.flags);
  }

  set flags(flags: number) {
    this.segment.setWord(this.at, WordField.flags, flags);
  }

  get expiresAtMs(): number {
    return this.segment.doubles[(this.at >>> 3) + DoubleField.expiresAtMs] as number;
  }

  /** Use only on a removed item. For a live item, the expiry queue must set the time. */
  set expiresAtMs(expiresAtMs: number) {
    this.segment.doubles[(this.at >>> 3) + DoubleField.expiresAtMs] = expiresAtMs;
  }

  get accessedAtSeconds(): number {
    return this.segment.doubles[(this.at >>> 3) + DoubleField.accessedAtSeconds] as number;
  }

  set accessedAtSeconds(seconds: number) {
    this.segment.doubles[(this.at >>> 3) + DoubleField.accessedAtSeconds] = seconds;
  }

  get cas(): Cas {
    return casOf(this.segment.word(this.at, WordField.casHigh), this.segment.word(this.at, WordField.casLow));
  }

  set cas(cas: Cas) {
    const isNumber = typeof cas === 'number';
    this.segment.setWord(this.at, WordField.casHigh, isNumber ? cas / TWO_TO_32 : Number(cas >> 32n));
    this.segment.setWord(this.at, WordField.casLow, isNumber ? cas : Number(BigInt.asUintN(32, cas)));
  }

  get tokens(): number {
    return (this.segment.word(this.at, WordField.lengths) & TOKENS_MASK) >>> TOKENS_SHIFT;
  }

  set tokens(tokens: number) {
    const lengths = this.segment.word(this.at, WordField.lengths);
    this.segment.setWord(this.at, WordField.lengths, (lengths & ~TOKENS_MASK) | (tokens << TOKENS_SHIFT));
  }

  /**
   * The number of the newest snapshot that no longer needs this item, because it has already captured the item or began
   * before the item was created. Never greater than the store's snapshot number.
   */
  get snapshotNumber(): number {
    return this.segment.word(this.at, WordField.snapshotNumber);
  }

  set snapshotNumber(number: number) {
    this.segment.setWord(this.at, WordField.snapshotNumber, number);
  }
}
