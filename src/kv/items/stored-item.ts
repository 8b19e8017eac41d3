import { copyBytes } from '../../base/bytes.ts';
import { casOf } from '../operations/meta.ts';
import type { Cas, Item } from '../operations/operations.ts';
import type { LargeValue } from '../records/long-value.ts';
import { type Location, locationOf } from '../records/record-memory.ts';
import { DoubleField, KEY_LENGTH_MASK, LARGE, RECORD_HEADER_BYTES, type Segment, Word } from '../records/segment.ts';

/** An item in the store. Only the store changes it, and it may do so with the next write. */
export type StoredItem = Readonly<ItemInPlace>;

const TWO_TO_32 = 0x1_0000_0000;
const TOKENS_SHIFT = 8;
const TOKENS_MASK = 0xff << TOKENS_SHIFT;

/**
 * A record as an object, through which the store changes it. It is made when the item is looked for, and is of no use
 * after the next command, because that may move the record.
 */
export class ItemInPlace implements Item {
  segment: Segment;
  /** Where in the segment the record begins, in bytes. */
  at: number;
  /** The long value that the item had when it was removed. */
  removedValue: LargeValue | null = null;

  constructor(segment: Segment, at: number) {
    this.segment = segment;
    this.at = at;
  }

  get location(): Location {
    return locationOf(this.segment, this.at);
  }

  get keyLength(): number {
    return this.segment.word(this.at, Word.lengths) & KEY_LENGTH_MASK;
  }

  /** Where the key begins in `segment.bytes`. */
  get keyAt(): number {
    return this.at + RECORD_HEADER_BYTES;
  }

  get key(): string {
    return this.segment.bytes.toString('latin1', this.keyAt, this.valueAt);
  }

  get valueLength(): number {
    return this.segment.word(this.at, Word.valueLength);
  }

  /** Where the value begins in `segment.bytes`, unless it is long. */
  get valueAt(): number {
    return this.keyAt + this.keyLength;
  }

  /** Null if the value is in the record. */
  get longValue(): LargeValue | null {
    const isLarge = (this.segment.word(this.at, Word.lengths) & LARGE) !== 0;
    return isLarge ? (this.removedValue ?? this.segment.largeValue(this.at)) : null;
  }

  /** The value, valid until the next command. */
  get bytes(): Buffer {
    const { segment, valueAt, valueLength } = this;
    return this.longValue?.bytes ?? segment.bytes.subarray(valueAt, valueAt + valueLength);
  }

  get value(): string {
    const { segment, valueAt, valueLength, longValue } = this;
    if (longValue !== null) return longValue.bytes.toString('latin1');
    return segment.bytes.toString('latin1', valueAt, valueAt + valueLength);
  }

  get lastingValue(): string | Buffer {
    return this.longValue?.share() ?? this.value;
  }

  copyValue(target: Buffer, at: number): void {
    const { segment, valueAt, valueLength, longValue } = this;
    if (longValue !== null) longValue.bytes.copy(target, at);
    else copyBytes(segment.bytes, valueAt, valueAt + valueLength, target, at);
  }

  get flags(): number {
    return this.segment.word(this.at, Word.flags);
  }

  set flags(flags: number) {
    this.segment.setWord(this.at, Word.flags, flags);
  }

  get expiresAtMs(): number {
    return this.segment.doubles[(this.at >>> 3) + DoubleField.expiresAtMs] as number;
  }

  /** Only for an item that was removed. The time of any other is that of the expiry queue. */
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
    return casOf(this.segment.word(this.at, Word.casHigh), this.segment.word(this.at, Word.casLow));
  }

  set cas(cas: Cas) {
    const isNumber = typeof cas === 'number';
    this.segment.setWord(this.at, Word.casHigh, isNumber ? cas / TWO_TO_32 : Number(cas >> 32n));
    this.segment.setWord(this.at, Word.casLow, isNumber ? cas : Number(BigInt.asUintN(32, cas)));
  }

  get tokens(): number {
    return (this.segment.word(this.at, Word.lengths) & TOKENS_MASK) >>> TOKENS_SHIFT;
  }

  set tokens(tokens: number) {
    const lengths = this.segment.word(this.at, Word.lengths);
    this.segment.setWord(this.at, Word.lengths, (lengths & ~TOKENS_MASK) | (tokens << TOKENS_SHIFT));
  }

  /**
   * The number of the newest snapshot that doesn't need this item any more: it has received the item, or it began
   * before the item was made. Never above the store's snapshot number.
   */
  get snapshotNumber(): number {
    return this.segment.word(this.at, Word.snapshotNumber);
  }

  set snapshotNumber(number: number) {
    this.segment.setWord(this.at, Word.snapshotNumber, number);
  }
}
