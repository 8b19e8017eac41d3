import { copyBytes } from '../../base/bytes.ts';
import { RaftkvError } from '../../base/errors.ts';
import { type BatchHeader, KEY_BYTES_MAX } from '../operations/batch.ts';
import type { Cas } from '../operations/operations.ts';
import { ExpiryQueue, NO_QUEUE_INDEX } from '../records/expiry-queue.ts';
import { hashOf, hashSecret } from '../records/key-hash.ts';
import { KeyTable } from '../records/key-table.ts';
import { LargeValue } from '../records/large-value.ts';
import { NO_LOCATION, offsetOf, RecordAllocator, type RecordLocation } from '../records/record-allocator.ts';
import {
  LARGE_VALUE_FLAG,
  NO_LARGE_VALUE,
  RECORD_HEADER_BYTES,
  recordSize,
  type Segment,
  WordField,
} from '../records/segment.ts';
import { ASCENDING, type Direction } from './direction.ts';
import { KeyOrder } from './key-order.ts';
import { LockOrder } from './lock-order.ts';
import type { NewValue } from './new-value.ts';
import type { PrefixSizes } from './prefix-sizes.ts';
import { RecentChanges } from './recent-changes.ts';
import { StoreIterator } from './store-iterator.ts';
import { ItemView, type StoredItem } from './stored-item.ts';

/**
 * The in-memory item store. It ties together record allocation, the hash table, the expiry queue and the key order, and
 * keeps an open snapshot consistent while items change.
 */

/**
 * Added to the key and value lengths when an item is checked against `itemBytesMax`: memcached's item header (48), CAS
 * value (8), key terminator (1) and line ending (2). The same values therefore fit under the same limit as in
 * memcached.
 */
export const ITEM_OVERHEAD_BYTES = 59;

/**
 * The hard limit on item size, regardless of the limit in a batch. Some replies need the value as a single string, so
 * it must stay below V8's maximum string length (about 512 MiB).
 */
export const ITEM_BYTES_CEILING = 256 * 1024 * 1024;

/**
 * The per-item overhead charged against the store limit, in addition to key and value. It covers the 56-byte record
 * header, alignment, up to 40 bytes in the hash table and expiry queue, and dead records awaiting compaction.
 */
export const STORE_OVERHEAD_BYTES_PER_ITEM = 200;

/**
 * The hard limit on store size, regardless of the limit in a batch. A `RecordLocation` can address 64 GiB, and dead
 * records and unused space within records may take up two fifths of that.
 */
export const STORE_BYTES_CEILING = 32 * 1024 * 1024 * 1024;

/** A record is overwritten in place if the new value leaves at most this fraction of it unused. */
const IN_PLACE_WASTE_FRACTION_MAX = 0.2;

export function isTooLarge(keyAndValueBytes: number, { itemBytesMax }: Pick<BatchHeader, 'itemBytesMax'>): boolean {
  return keyAndValueBytes + ITEM_OVERHEAD_BYTES > Math.min(itemBytesMax, ITEM_BYTES_CEILING);
}

/** Returns the bytes that the item is charged against the store limit. */
export function accountedBytesOf({ keyLength, valueLength }: StoredItem): number {
  return keyLength + valueLength + STORE_OVERHEAD_BYTES_PER_ITEM;
}

/** Returns how many bytes the store grows by when a value of this length is inserted or replaces that of `item`. */
export function storeGrowthBytes(keyLength: number, item: StoredItem | undefined, valueLength: number): number {
  return item === undefined ? keyLength + valueLength + STORE_OVERHEAD_BYTES_PER_ITEM : valueLength - item.valueLength;
}

/**
 * The items by key, with their expiry queue and total size. Each item is a record in a buffer, which the garbage
 * collector does not scan (records/segment.ts). A returned item is valid only until the next command, because
 * `compactStep` may then move its record.
 */
export class Store {
  /** Records the key of every inserted, updated or removed item. The store's owner may replace this object. */
  changes = new RecentChanges();
  /** Null unless the node has quotas. */
  prefixSizes: PrefixSizes | null = null;
  readonly #hashSecret = hashSecret();
  readonly #allocator = new RecordAllocator();
  readonly #keyTable = new KeyTable(this.#allocator);
  readonly #expiryQueue = new ExpiryQueue(this.#allocator);
  readonly #keyScratchBuffer = Buffer.allocUnsafeSlow(KEY_BYTES_MAX);
  #itemCount = 0;
  /** The sum of key length, value length and `STORE_OVERHEAD_BYTES_PER_ITEM` over all items. */
  #accountedBytes = 0;
  /** The number of the newest snapshot. Items stamped with a lower number have not been captured by it yet. */
  #snapshotNumber = 0;
  #snapshotIterator: StoreIterator | null = null;
  /** The ordered key index. Built on demand, and null while no listing or subscription needs it. */
  #keyOrder: KeyOrder | null = null;
  /** The same for the locks alone. */
  #lockOrder: LockOrder | null = null;

  get items(): number {
    return this.#itemCount;
  }

  get bytes(): number {
    return this.#accountedBytes;
  }

  /** The earliest expiration of any item, in cluster time; `Infinity` if no item expires. */
  get earliestExpiryMs(): number {
    return this.#expiryQueue.earliestMs;
  }

  /** Looks up an item by its key, given as a latin1 string. */
  get(key: string): StoredItem | undefined {
    if (key.length > KEY_BYTES_MAX) return undefined;
    return this.find(this.#encodeKey(key), 0, key.length);
  }

  /** Looks up an item by its key, given as the range of `bytes` from `start` to `end`. */
  find(bytes: Buffer, start: number, end: number): StoredItem | undefined {
    const location = this.#keyTable.find(hashOf(this.#hashSecret, bytes, start, end), bytes, start, end);
    return location === NO_LOCATION ? undefined : this.#itemAt(location);
  }

  /**
   * Inserts an item whose key is the range of `keys` from `start` to `end`. The key must not be in the store already.
   * `nowMs` is only recorded as the time of the write.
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
  ): ItemView {
    const size = recordSize(end - start + (value.isLarge ? 0 : value.length));
    const segment = this.#allocator.reserve(size);
    const at = segment.end;
    const hash = hashOf(this.#hashSecret, keys, start, end);
    segment.setWord(at, WordField.size, size);
    segment.setWord(at, WordField.hash, hash);
    segment.setWord(at, WordField.lengths, end - start);
    segment.setWord(at, WordField.snapshotNumber, this.#snapshotNumber);
    segment.setWord(at, WordField.queueIndex, NO_QUEUE_INDEX);
    segment.setWord(at, WordField.largeValueIndex, NO_LARGE_VALUE);
    copyBytes(keys, start, end, segment.bytes, at + RECORD_HEADER_BYTES);
    this.#allocator.commit(segment, size);
    const item = new ItemView(segment, at);
    this.#keyTable.add(hash, item.location);
    this.#keyOrder?.add(segment, at);
    this.changes.add(segment, at);
    this.#itemCount++;
    this.#account(item, end - start + value.length + STORE_OVERHEAD_BYTES_PER_ITEM);
    this.#write(item, value, flags, expiresAtMs, cas, nowMs);
    this.#allocator.addCompactionDebt(size);
    return item;
  }

  /** Replaces the item's value, clears its STALE and WON bits, and marks it as not fetched since this write. */
  update(item: ItemView, value: NewValue, flags: number, expiresAtMs: number, cas: Cas, nowMs: number): void {
    if (item.snapshotNumber !== this.#snapshotNumber) this.#preserveForSnapshot(item);
    this.changes.add(item.segment, item.recordOffset);
    this.#lockOrder?.beforeChange(item);
    this.#account(item, value.length - item.valueLength);
    const size = recordSize(item.keyLength + (value.isLarge ? 0 : value.length));
    const currentSize = item.segment.word(item.recordOffset, WordField.size);
    if (size > currentSize || currentSize - size > IN_PLACE_WASTE_FRACTION_MAX * currentSize) {
      this.#moveToNewRecord(item, size);
      this.#allocator.addCompactionDebt(size);
    }
    this.#write(item, value, flags, expiresAtMs, cas, nowMs);
  }

  /** Changes the item's expiration time. This does not notify subscribers. */
  setExpiry(item: ItemView, expiresAtMs: number): void {
    if (item.snapshotNumber !== this.#snapshotNumber) this.#preserveForSnapshot(item);
    this.#lockOrder?.beforeChange(item);
    this.#expiryQueue.schedule(item.segment, item.recordOffset, item.location, expiresAtMs);
    this.#lockOrder?.afterChange(item);
  }

  setRecacheFlags(item: ItemView, tokens: number): void {
    if (item.snapshotNumber !== this.#snapshotNumber) this.#preserveForSnapshot(item);
    item.tokens = tokens;
  }

  setCas(item: ItemView, cas: Cas): void {
    if (item.snapshotNumber !== this.#snapshotNumber) this.#preserveForSnapshot(item);
    item.cas = cas;
    this.changes.add(item.segment, item.recordOffset);
  }

  /** Removes the item from the store. `item` remains readable and shows its last state. */
  remove(item: ItemView): void {
    if (item.snapshotNumber !== this.#snapshotNumber) this.#preserveForSnapshot(item);
    const { segment, recordOffset } = item;
    // Freeing the record drops its large value, so keep a reference in the view.
    item.largeValueAtRemoval = item.largeValue;
    this.changes.add(segment, recordOffset);
    this.#keyOrder?.remove(segment, recordOffset);
    this.#lockOrder?.beforeChange(item);
    this.#expiryQueue.remove(segment, recordOffset);
    this.#keyTable.remove(segment.word(recordOffset, WordField.hash), item.location);
    this.#itemCount--;
    this.#account(item, -accountedBytesOf(item));
    this.#allocator.free(segment, recordOffset);
    this.#allocator.addCompactionDebt(segment.word(recordOffset, WordField.size));
  }

  /**
   * Removes an item whose new expiration time is not in the future. `item` is given that time, because the command's
   * result reports it. An open snapshot keeps a copy with the old time.
   */
  expire(item: ItemView, expiresAtMs: number): void {
    this.remove(item);
    item.expiresAtMs = expiresAtMs;
  }

  /**
   * Removes up to `itemsMax` items that have expired by `nowMs`, earliest first, with ties broken by key. All replicas
   * therefore remove the same items, regardless of their memory layout.
   */
  removeExpired(nowMs: number, itemsMax: number): void {
    for (let remaining = itemsMax; remaining > 0 && this.#expiryQueue.earliestMs <= nowMs; remaining--) {
      this.remove(this.firstToExpire());
    }
  }

  /** Call only if some item has an expiration time. */
  firstToExpire(): ItemView {
    return this.#itemAt(this.#expiryQueue.first());
  }

  /**
   * Whether growing by `growthBytes` would exceed the store limit. A write that does not grow the store always fits,
   * because the limit may have been lowered. Expired items are removed first to free space; each frees at least
   * `STORE_OVERHEAD_BYTES_PER_ITEM`, which bounds how many one command removes.
   */
  lacksCapacity(growthBytes: number, storeBytesMax: number, nowMs: number): boolean {
    const bytesMax = Math.min(storeBytesMax, STORE_BYTES_CEILING);
    if (growthBytes <= 0 || this.#accountedBytes + growthBytes <= bytesMax) return false;
    this.removeExpired(nowMs, Math.ceil(growthBytes / STORE_OVERHEAD_BYTES_PER_ITEM));
    return this.#accountedBytes + growthBytes > bytesMax;
  }

  clear(): void {
    this.#allocator.clear(this.#snapshotIterator?.isOpen === true);
    this.#keyTable.clear();
    this.#expiryQueue.clear();
    this.#keyOrder?.clear();
    this.#lockOrder?.clear();
    this.prefixSizes?.clear();
    this.changes.invalidate();
    this.#itemCount = 0;
    this.#accountedBytes = 0;
  }

  /** Does a small amount of memory compaction, if any is due. Must be called between commands. */
  compactStep(): void {
    if (this.#allocator.needsCompaction) this.#allocator.compactStep(this.#relocateRecord);
  }

  readonly #relocateRecord = (segment: Segment, at: number): void => {
    const item = new ItemView(segment, at);
    // An open snapshot scans the segments as they were, so it would miss a moved item or see it twice.
    if (item.snapshotNumber !== this.#snapshotNumber) this.#preserveForSnapshot(item);
    this.#lockOrder?.beforeChange(item);
    this.#moveToNewRecord(item, segment.word(at, WordField.size));
    this.#lockOrder?.afterChange(item);
  };

  /**
   * Starts a snapshot: a point-in-time iteration over all items.
   * @throws RaftkvError INVARIANT_BROKEN if another snapshot is open
   */
  beginSnapshot(): StoreIterator {
    if (this.#snapshotIterator?.isOpen)
      throw new RaftkvError('INVARIANT_BROKEN', 'cannot start a snapshot while another is open');
    this.#snapshotNumber++;
    const keyAndValueBytes = this.#accountedBytes - this.#itemCount * STORE_OVERHEAD_BYTES_PER_ITEM;
    this.#snapshotIterator = new StoreIterator(
      this.#snapshotNumber,
      this.#allocator.createCursors(),
      this.#itemCount,
      keyAndValueBytes,
    );
    return this.#snapshotIterator;
  }

  /** Iterates over the items in no particular order. Items written during the iteration may or may not appear. */
  *entries(): IterableIterator<[string, StoredItem]> {
    for (const locations of this.#keyTable.locations()) {
      // Records may move while the generator is suspended, so look each one up again by its key.
      for (const key of locations.map((location) => this.#itemAt(location).key)) {
        const item = this.get(key);
        if (item !== undefined) yield [key, item];
      }
    }
  }

  /** Adds up to `records` more records to the ordered key index. Returns whether the index is complete. */
  buildKeyOrder(records: number, isLocksOnly = false): boolean {
    if (isLocksOnly) {
      this.#lockOrder ??= new LockOrder(this.#allocator);
      return this.#lockOrder.indexMoreRecords(records);
    }
    this.#keyOrder ??= new KeyOrder(this.#allocator);
    return this.#keyOrder.indexMoreRecords(records);
  }

  /** Frees each ordered key index that has not been used since the previous call. */
  dropUnusedKeyOrder(): void {
    if (!this.#keyOrder?.checkUsed()) this.#keyOrder = null;
    if (!this.#lockOrder?.checkUsed()) this.#lockOrder = null;
  }

  /** The memory used by the ordered key indexes. */
  get keyOrderBytes(): number {
    return (this.#keyOrder?.bytes ?? 0) + (this.#lockOrder?.bytes ?? 0);
  }

  /**
   * Calls `visit` for each item in bytewise key order, starting at the key `from`, until it returns false. Call it only
   * right after `buildKeyOrder` has returned true. All calls get the same view, so `visit` must not keep it.
   */
  forEachInKeyOrder(
    from: Buffer,
    visit: (item: StoredItem) => boolean,
    isLocksOnly = false,
    direction: Direction = ASCENDING,
  ): void {
    const order = isLocksOnly ? this.#lockOrder : this.#keyOrder;
    let view: ItemView | undefined;
    order?.forEachFrom(from, direction, (segment, at) => {
      view ??= new ItemView(segment, at);
      view.segment = segment;
      view.recordOffset = at;
      return visit(view);
    });
  }

  /** Adds about `items` more items to `prefixSizes`. Returns whether all prefixes are counted. */
  countPrefixSizes(items: number): boolean {
    const sizes = this.prefixSizes;
    if (sizes === null) return true;
    for (let remaining = items, shard = sizes.nextShard; shard !== null; shard = sizes.nextShard) {
      if (remaining <= 0) return false;
      for (const location of this.#keyTable.locationsIn(shard)) {
        const item = this.#itemAt(location);
        sizes.onItemScanned(item, accountedBytesOf(item), shard);
        remaining--;
      }
      sizes.onShardScanned(shard);
    }
    return true;
  }

  #account(item: StoredItem, growthBytes: number): void {
    this.#accountedBytes += growthBytes;
    this.prefixSizes?.onItemResized(item, growthBytes);
  }

  #encodeKey(key: string): Buffer {
    for (let i = 0; i < key.length; i++) this.#keyScratchBuffer[i] = key.charCodeAt(i);
    return this.#keyScratchBuffer;
  }

  #itemAt(location: RecordLocation): ItemView {
    return new ItemView(this.#allocator.segmentOf(location), offsetOf(location));
  }

  /** Gives an open snapshot a copy of the item. Must be called before changing an item that it has not captured. */
  #preserveForSnapshot(item: ItemView): void {
    if (this.#snapshotIterator?.isOpen) this.#snapshotIterator.copyBeforeChange(item);
    item.snapshotNumber = this.#snapshotNumber;
  }

  /** Moves the item to a new record of `size` bytes, truncating an inline value that does not fit. */
  #moveToNewRecord(item: ItemView, size: number): void {
    const { segment, recordOffset, location } = item;
    const target = this.#allocator.reserve(size);
    target.appendRecordCopy(segment, recordOffset, size);
    item.segment = target;
    item.recordOffset = target.end;
    this.#allocator.commit(target, size);
    this.#keyTable.onRecordMoved(segment.word(recordOffset, WordField.hash), location, item.location);
    this.#expiryQueue.onRecordMoved(target, item.recordOffset, item.location);
    this.#keyOrder?.onRecordMoved(target, item.recordOffset, location);
    this.#allocator.free(segment, recordOffset);
  }

  #write(item: ItemView, value: NewValue, flags: number, expiresAtMs: number, cas: Cas, nowMs: number): void {
    const { segment, recordOffset } = item;
    const { keyLength } = item;
    const { bytes, start, end, isLarge } = value;
    if (isLarge) segment.setLargeValue(recordOffset, value.largeValue ?? this.#copyLargeValue(value, item.largeValue));
    else segment.dropLargeValue(recordOffset);
    segment.setWord(recordOffset, WordField.valueLength, value.length);
    // This also clears the STALE and WON bits, which share the word.
    segment.setWord(recordOffset, WordField.lengths, isLarge ? keyLength | LARGE_VALUE_FLAG : keyLength);
    if (!isLarge) copyBytes(bytes, start, end, segment.bytes, item.valueOffset);
    item.flags = flags;
    item.cas = cas;
    item.accessedAtSeconds = -Math.trunc(nowMs / 1000);
    this.#expiryQueue.schedule(segment, recordOffset, item.location, expiresAtMs);
    this.#lockOrder?.afterChange(item);
  }

  #copyLargeValue({ bytes, start, end }: NewValue, previous: LargeValue | null): LargeValue {
    return LargeValue.copyOf(bytes, start, end, previous, this.#snapshotIterator?.reusableLargeValues ?? []);
  }
}
