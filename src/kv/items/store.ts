import { copyBytes } from '../../base/bytes.ts';
import { RaftkvError } from '../../base/errors.ts';
import { type BatchHeader, KEY_BYTES_MAX } from '../operations/batch.ts';
import type { Cas } from '../operations/operations.ts';
import { ExpiryQueue, UNQUEUED } from '../records/expiry-queue.ts';
import { hashOf, hashSecret } from '../records/key-hash.ts';
import { KeyTable } from '../records/key-table.ts';
import { LargeValue } from '../records/long-value.ts';
import { type Location, NO_LOCATION, offsetOf, RecordAllocator } from '../records/record-memory.ts';
import { LARGE, NO_LARGE_VALUE, RECORD_HEADER_BYTES, recordSize, type Segment, Word } from '../records/segment.ts';
import { KeyOrder } from './key-order.ts';
import type { NewValue } from './new-value.ts';
import { RecentChanges } from './recent-changes.ts';
import { StoreIterator } from './store-iterator.ts';
import { ItemInPlace, type StoredItem } from './stored-item.ts';

/**
 * The bytes that are added to key and value when the size of an item is compared with `itemBytesMax`: memcached's item
 * header (48), cas (8), key terminator (1) and line end (2). So the same values fit under the same limit.
 */
export const ITEM_OVERHEAD_BYTES = 59;

/**
 * The size of the largest item, whatever limit its batch contains. Some replies need the value as one string, so it
 * must stay below the longest string of the JavaScript engine (about 512 MiB).
 */
export const ITEM_BYTES_CEILING = 256 * 1024 * 1024;

/**
 * What an item counts against the limit of the store beside its key and value. Its
 * record has a header of 56 bytes and a rounded length, and the hash table and the
 * expiry queue need up to 40. The rest is for records that are dead and not reused yet.
 */
export const STORE_OVERHEAD_BYTES = 200;

/**
 * The size of the largest store, whatever limit a batch contains. There are locations for 64 GiB of records, of which
 * those that are dead and the unused ends of others may take two fifths.
 */
const STORE_BYTES_CEILING = 32 * 1024 * 1024 * 1024;

/** A record is used again for a value that leaves at most this part of it unused. */
const UNUSED_FRACTION_MAX = 0.2;

export function isTooLarge(keyAndValueBytes: number, { itemBytesMax }: Pick<BatchHeader, 'itemBytesMax'>): boolean {
  return keyAndValueBytes + ITEM_OVERHEAD_BYTES > Math.min(itemBytesMax, ITEM_BYTES_CEILING);
}

/** What the item counts against the limit of the store. */
export function accountedBytesOf({ keyLength, valueLength }: StoredItem): number {
  return keyLength + valueLength + STORE_OVERHEAD_BYTES;
}

/** By how many bytes the store grows with a value of this length, which replaces that of `item` if there is one. */
export function growthOf(keyLength: number, item: StoredItem | undefined, valueLength: number): number {
  return item === undefined ? keyLength + valueLength + STORE_OVERHEAD_BYTES : valueLength - item.valueLength;
}

/**
 * The items by key, with their expiry queue and their total size. Each is a record in
 * memory that the garbage collector does not look into (records/segment.ts). An item that
 * is returned may be used until the next command: `moveSome` may then move its record.
 */
export class Store {
  /** Told of each item that is inserted, changed or removed. The owner of the store may bring its own. */
  changes = new RecentChanges();
  readonly #secret = hashSecret();
  readonly #memory = new RecordAllocator();
  readonly #table = new KeyTable(this.#memory);
  readonly #expiry = new ExpiryQueue(this.#memory);
  readonly #keyBytes = Buffer.allocUnsafeSlow(KEY_BYTES_MAX);
  #items = 0;
  /** The sum over all items of key, value and `STORE_OVERHEAD_BYTES`. */
  #bytes = 0;
  /** The number of the newest snapshot. It has not received the items that have a lower number yet. */
  #snapshotNumber = 0;
  #iterator: StoreIterator | null = null;
  /** Null while nobody needs it. */
  #keyOrder: KeyOrder | null = null;
  #wasKeyOrderUsed = false;

  get items(): number {
    return this.#items;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** When the next item expires, in cluster time; `Infinity` if none does. */
  get earliestExpiryMs(): number {
    return this.#expiry.earliestMs;
  }

  /** `key` has one character per byte. */
  get(key: string): StoredItem | undefined {
    if (key.length > KEY_BYTES_MAX) return undefined;
    return this.find(this.#encodeKey(key), 0, key.length);
  }

  /** Returns the item whose key is in `bytes` from `start` to `end`. */
  find(bytes: Buffer, start: number, end: number): StoredItem | undefined {
    const location = this.#table.find(hashOf(this.#secret, bytes, start, end), bytes, start, end);
    return location === NO_LOCATION ? undefined : this.#itemAt(location);
  }

  /**
   * Adds an item with the key in `keys` from `start` to `end`. The store must not have an item of this key. `nowMs` is
   * only recorded as the time of the write.
   */
  insert(
    keys: Buffer,
    start: number,
    end: number,
    value: NewValue,
    flags: number,
    expiresAtMs: number,
    cas: Cas,
    nowMs: number,
  ): ItemInPlace {
    const size = recordSize(end - start + (value.isLarge ? 0 : value.length));
    const segment = this.#memory.reserve(size);
    const at = segment.end;
    const hash = hashOf(this.#secret, keys, start, end);
    segment.setWord(at, Word.size, size);
    segment.setWord(at, Word.hash, hash);
    segment.setWord(at, Word.lengths, end - start);
    segment.setWord(at, Word.snapshotNumber, this.#snapshotNumber);
    segment.setWord(at, Word.queueIndex, UNQUEUED);
    segment.setWord(at, Word.largeValueIndex, NO_LARGE_VALUE);
    copyBytes(keys, start, end, segment.bytes, at + RECORD_HEADER_BYTES);
    this.#memory.commit(segment, size);
    const item = new ItemInPlace(segment, at);
    this.#table.add(hash, item.location);
    this.#keyOrder?.add(segment, at);
    this.changes.add(segment, at);
    this.#items++;
    this.#bytes += end - start + value.length + STORE_OVERHEAD_BYTES;
    this.#write(item, value, flags, expiresAtMs, cas, nowMs);
    this.#memory.addCompactionDebt(size);
    return item;
  }

  /** Replaces the value. The item has no tokens afterwards and counts as not fetched since this write. */
  update(item: ItemInPlace, value: NewValue, flags: number, expiresAtMs: number, cas: Cas, nowMs: number): void {
    if (item.snapshotNumber !== this.#snapshotNumber) this.#keepCopy(item);
    this.changes.add(item.segment, item.at);
    this.#bytes += value.length - item.valueLength;
    const size = recordSize(item.keyLength + (value.isLarge ? 0 : value.length));
    const currentSize = item.segment.word(item.at, Word.size);
    if (size > currentSize || currentSize - size > UNUSED_FRACTION_MAX * currentSize) {
      this.#move(item, size);
      this.#memory.addCompactionDebt(size);
    }
    this.#write(item, value, flags, expiresAtMs, cas, nowMs);
  }

  /** To those who follow the items, another time is no change. */
  reschedule(item: ItemInPlace, expiresAtMs: number): void {
    if (item.snapshotNumber !== this.#snapshotNumber) this.#keepCopy(item);
    this.#expiry.schedule(item.segment, item.at, item.location, expiresAtMs);
  }

  setTokens(item: ItemInPlace, tokens: number): void {
    if (item.snapshotNumber !== this.#snapshotNumber) this.#keepCopy(item);
    item.tokens = tokens;
  }

  setCas(item: ItemInPlace, cas: Cas): void {
    if (item.snapshotNumber !== this.#snapshotNumber) this.#keepCopy(item);
    item.cas = cas;
    this.changes.add(item.segment, item.at);
  }

  /** `item` still shows the item as it was. */
  remove(item: ItemInPlace): void {
    if (item.snapshotNumber !== this.#snapshotNumber) this.#keepCopy(item);
    const { segment, at } = item;
    // The record is about to lose a long value.
    item.removedValue = item.longValue;
    this.changes.add(segment, at);
    this.#keyOrder?.remove(segment, at);
    this.#expiry.remove(segment, at);
    this.#table.remove(segment.word(at, Word.hash), item.location);
    this.#items--;
    this.#bytes -= item.keyLength + item.valueLength + STORE_OVERHEAD_BYTES;
    this.#memory.free(segment, at);
    this.#memory.addCompactionDebt(segment.word(at, Word.size));
  }

  /**
   * Removes the item because its new expiration time is not in the future. `item` gets that time, because the
   * result of the command shows it. An open snapshot has a copy with the old time.
   */
  expire(item: ItemInPlace, expiresAtMs: number): void {
    this.remove(item);
    item.expiresAtMs = expiresAtMs;
  }

  /**
   * Removes items that expire at `nowMs` or before, at most `itemsMax`: the earliest first, and of those with the same
   * time the first by key. So replicas remove the same items, whatever order they keep them in.
   */
  removeExpired(nowMs: number, itemsMax: number): void {
    for (let remaining = itemsMax; remaining > 0 && this.#expiry.earliestMs <= nowMs; remaining--) {
      this.remove(this.#itemAt(this.#expiry.first()));
    }
  }

  /**
   * Whether the store has no room for so many bytes more. If it does not become larger, there always is: the limit may
   * have been lowered. Items that have expired make room: each frees at least `STORE_OVERHEAD_BYTES`, which bounds how
   * many are removed for one command.
   */
  lacksCapacity(growthBytes: number, storeBytesMax: number, nowMs: number): boolean {
    const bytesMax = Math.min(storeBytesMax, STORE_BYTES_CEILING);
    if (growthBytes <= 0 || this.#bytes + growthBytes <= bytesMax) return false;
    this.removeExpired(nowMs, Math.ceil(growthBytes / STORE_OVERHEAD_BYTES));
    return this.#bytes + growthBytes > bytesMax;
  }

  clear(): void {
    this.#memory.clear(this.#iterator?.isOpen === true);
    this.#table.clear();
    this.#expiry.clear();
    this.#keyOrder?.clear();
    this.changes.forget();
    this.#items = 0;
    this.#bytes = 0;
  }

  /** Moves a few records if memory is to be gained by that. To be called between two commands. */
  compactStep(): void {
    if (this.#memory.needsCompaction) this.#memory.compactStep(this.#moveAsItIs);
  }

  readonly #moveAsItIs = (segment: Segment, at: number): void => {
    const item = new ItemInPlace(segment, at);
    // An open snapshot walks over the segments as they were, so it would miss the item or see it twice.
    if (item.snapshotNumber !== this.#snapshotNumber) this.#keepCopy(item);
    this.#move(item, segment.word(at, Word.size));
  };

  /**
   * Begins a snapshot: an iteration over all items as they are now.
   * @throws RaftkvError INVARIANT_BROKEN if another snapshot is open
   */
  beginSnapshot(): StoreIterator {
    if (this.#iterator?.isOpen)
      throw new RaftkvError('INVARIANT_BROKEN', 'a snapshot was begun while another was open');
    this.#snapshotNumber++;
    const keyAndValueBytes = this.#bytes - this.#items * STORE_OVERHEAD_BYTES;
    this.#iterator = new StoreIterator(
      this.#snapshotNumber,
      this.#memory.createCursors(),
      this.#items,
      keyAndValueBytes,
    );
    return this.#iterator;
  }

  /** Iterates in no particular order. It may or may not see items that are written while it runs. */
  *entries(): IterableIterator<[string, StoredItem]> {
    for (const locations of this.#table.locations()) {
      // Records may move before the caller asks for the next one, so they are found by their keys again.
      for (const key of locations.map((location) => this.#itemAt(location).key)) {
        const item = this.get(key);
        if (item !== undefined) yield [key, item];
      }
    }
  }

  /** Puts so many more records in the order of their keys, if they are not in it yet. Returns whether all are. */
  order(records: number): boolean {
    this.#wasKeyOrderUsed = true;
    this.#keyOrder ??= new KeyOrder(this.#memory);
    return this.#keyOrder.fill(records);
  }

  /** Frees the memory of the order if nobody has asked for it since the last call. */
  dropUnusedOrder(): void {
    if (!this.#wasKeyOrderUsed) this.#keyOrder = null;
    this.#wasKeyOrderUsed = false;
  }

  /** The memory of the order. */
  get orderBytes(): number {
    return this.#keyOrder?.bytes ?? 0;
  }

  /**
   * Calls `visit` for each item from the key `from` on, in the order of the bytes of their keys, until it returns
   * false. To be called when `order` has just returned true.
   */
  forEachInKeyOrder(from: Buffer, visit: (item: StoredItem) => boolean): void {
    this.#keyOrder?.read(from, (segment, at) => visit(new ItemInPlace(segment, at)));
  }

  #encodeKey(key: string): Buffer {
    for (let i = 0; i < key.length; i++) this.#keyBytes[i] = key.charCodeAt(i);
    return this.#keyBytes;
  }

  #itemAt(location: Location): ItemInPlace {
    return new ItemInPlace(this.#memory.segmentOf(location), offsetOf(location));
  }

  /** Must be called before an item changes, if an open snapshot has not received it yet: gives the snapshot a copy. */
  #keepCopy(item: ItemInPlace): void {
    if (this.#iterator?.isOpen) this.#iterator.keep(item);
    item.snapshotNumber = this.#snapshotNumber;
  }

  /** Moves the item to a record of `size`. Of its value only what fits there is kept. */
  #move(item: ItemInPlace, size: number): void {
    const { segment, at, location } = item;
    const target = this.#memory.reserve(size);
    target.copy(segment, at, size);
    item.segment = target;
    item.at = target.end;
    this.#memory.commit(target, size);
    this.#table.moved(segment.word(at, Word.hash), location, item.location);
    this.#expiry.moved(target, item.at, item.location);
    this.#keyOrder?.moved(target, item.at, location);
    this.#memory.free(segment, at);
  }

  #write(item: ItemInPlace, value: NewValue, flags: number, expiresAtMs: number, cas: Cas, nowMs: number): void {
    const { segment, at } = item;
    const { keyLength } = item;
    const { bytes, start, end, isLarge: isLong } = value;
    if (isLong) segment.setLargeValue(at, value.largeValue ?? this.#copyLargeValue(value, item.longValue));
    else segment.dropLargeValue(at);
    segment.setWord(at, Word.valueLength, value.length);
    // Without tokens.
    segment.setWord(at, Word.lengths, isLong ? keyLength | LARGE : keyLength);
    if (!isLong) copyBytes(bytes, start, end, segment.bytes, item.valueAt);
    item.flags = flags;
    item.cas = cas;
    item.accessedAtSeconds = -Math.trunc(nowMs / 1000);
    this.#expiry.schedule(segment, at, item.location, expiresAtMs);
  }

  #copyLargeValue({ bytes, start, end }: NewValue, previous: LargeValue | null): LargeValue {
    return LargeValue.copyOf(bytes, start, end, previous, this.#iterator?.unusedValues ?? []);
  }
}
