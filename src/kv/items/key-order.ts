import {
  locationOf,
  offsetOf,
  type RecordAllocator,
  type RecordLocation,
  type SegmentCursor,
} from '../records/record-allocator.ts';
import { DEAD_RECORD_FLAG, KEY_LENGTH_MASK, RECORD_HEADER_BYTES, type Segment, WordField } from '../records/segment.ts';
import type { Direction } from './direction.ts';
import { SORT_RECORDS_MAX, sortByKey } from './key-sort.ts';

/** An ordered index over the store's keys, built on demand for prefix listings and subscriptions. */

/** The capacity of a block; a full block is split in two. Larger blocks sort slower, smaller ones use more memory. */
const KEYS_PER_BLOCK = SORT_RECORDS_MAX;

/** The records in one key range, which ends at the next block's lower bound. */
class KeyRangeBlock {
  /** The inclusive lower bound of this block's keys, as a latin1 string. */
  readonly lowerBound: string;
  readonly locations = new Uint32Array(KEYS_PER_BLOCK);
  count = 0;
  isSorted = true;

  constructor(lowerBound: string) {
    this.lowerBound = lowerBound;
  }

  /** Returns the slot that holds `location`, or -1. Slots from `count` on hold stale data and are ignored. */
  slotOf(location: RecordLocation): number {
    const slot = this.locations.indexOf(location);
    return slot < this.count ? slot : -1;
  }

  /** Moves the records from `slot` onward to the end of `target`. */
  moveTo(target: KeyRangeBlock, slot: number): void {
    target.locations.set(this.locations.subarray(slot, this.count), target.count);
    target.count += this.count - slot;
    this.count = slot;
  }
}

/**
 * An index of the store's records in bytewise key order. It is built incrementally by scanning the segments. The store
 * keeps changing during the scan, so it notifies the index of every record that it creates, moves or removes.
 *
 * The index is a sorted list of blocks, each covering one key range. A new key is appended to its block, and the block
 * is sorted only when it is read or becomes full. To move or remove a record, the index searches the record's block for
 * its memory location, which works whether or not the block is sorted.
 */
export class KeyOrder {
  #wasUsed = false;
  readonly #allocator: RecordAllocator;
  #blocks: KeyRangeBlock[] = [new KeyRangeBlock('')];
  #buildCursors: SegmentCursor[];

  constructor(allocator: RecordAllocator) {
    this.#allocator = allocator;
    this.#buildCursors = allocator.createCursors();
  }

  get isComplete(): boolean {
    return this.#buildCursors.length === 0;
  }

  /** The memory used by the index. */
  get bytes(): number {
    return this.#blocks.length * KEYS_PER_BLOCK * Uint32Array.BYTES_PER_ELEMENT;
  }

  /** Returns whether `indexMoreRecords`, which precedes every read, was called since the previous check. */
  checkUsed(): boolean {
    const wasUsed = this.#wasUsed;
    this.#wasUsed = false;
    return wasUsed;
  }

  /** Scans up to `records` more records into the index. Returns whether the index is complete. */
  indexMoreRecords(records: number): boolean {
    this.#wasUsed = true;
    for (let remaining = records; remaining > 0; ) {
      const cursor = this.#buildCursors.at(-1);
      if (cursor === undefined) return true;
      const { segment, nextOffset: at } = cursor;
      if (at >= cursor.endOffset) {
        this.#buildCursors.pop();
        continue;
      }
      cursor.nextOffset += segment.word(at, WordField.size);
      if ((segment.word(at, WordField.lengths) & DEAD_RECORD_FLAG) === 0) this.addScanned(segment, at);
      remaining--;
    }
    return this.isComplete;
  }

  protected addScanned(segment: Segment, at: number): void {
    this.add(segment, at);
  }

  /** Adds a record to the index. */
  add(segment: Segment, at: number): void {
    const index = this.#blockIndexOf(keyOf(segment, at));
    const block = this.#blocks[index] as KeyRangeBlock;
    block.locations[block.count++] = locationOf(segment, at);
    block.isSorted = false;
    if (block.count === KEYS_PER_BLOCK) this.#split(index);
  }

  /** Reports that the record at `location` was copied to `at` in `segment`. The original is about to be freed. */
  onRecordMoved(segment: Segment, at: number, location: RecordLocation): void {
    const block = this.#blocks[this.#blockIndexOf(keyOf(segment, at))] as KeyRangeBlock;
    const slot = block.slotOf(location);
    // The initial scan had not reached the original yet, and will skip it once it is freed, so add the copy now.
    if (slot === -1) this.add(segment, at);
    else block.locations[slot] = locationOf(segment, at);
  }

  /** Removes a record from the index. Must be called before the record is freed. */
  remove(segment: Segment, at: number): void {
    const index = this.#blockIndexOf(keyOf(segment, at));
    const block = this.#blocks[index] as KeyRangeBlock;
    const slot = block.slotOf(locationOf(segment, at));
    if (slot === -1) return;
    block.locations.copyWithin(slot, slot + 1, block.count);
    block.count--;
    // Merging ensures that two adjacent blocks are never both nearly empty, which bounds the memory per key.
    if (!this.#tryMergeWithNext(index)) this.#tryMergeWithNext(index - 1);
  }

  /** Empties the index after the store was cleared. */
  clear(): void {
    this.#blocks = [new KeyRangeBlock('')];
    this.#buildCursors = [];
  }

  /** Calls `visit` for each record in the given order, starting at the key `from`, until it returns false. */
  forEachFrom(from: Buffer, { sign }: Direction, visit: (segment: Segment, at: number) => boolean): void {
    const key = from.toString('latin1');
    const firstIndex = this.#blockIndexOf(key);
    for (let index = firstIndex; index >= 0 && index < this.#blocks.length; index += sign) {
      const block = this.#sortedBlock(index);
      const { locations, count } = block;
      const edge = sign > 0 ? 0 : count - 1;
      const firstSlot = index === firstIndex ? this.#findSlot(key, block, sign) : edge;
      for (let slot = firstSlot; slot >= 0 && slot < count; slot += sign) {
        const location = locations[slot] as RecordLocation;
        if (!visit(this.#allocator.segmentOf(location), offsetOf(location))) return;
      }
    }
  }

  /** Returns the index of the block whose range contains `key`. */
  #blockIndexOf(key: string): number {
    let low = 0;
    for (let high = this.#blocks.length; high - low > 1; ) {
      const middle = (low + high) >>> 1;
      if ((this.#blocks[middle] as KeyRangeBlock).lowerBound <= key) low = middle;
      else high = middle;
    }
    return low;
  }

  /** Returns the slot of `key` in a sorted block, or else the nearest in that direction, which may be out of range. */
  #findSlot(key: string, { locations, count }: KeyRangeBlock, sign: Direction['sign']): number {
    let low = 0;
    for (let high = count; low < high; ) {
      const middle = (low + high) >>> 1;
      const found = this.#keyAt(locations[middle] as RecordLocation);
      if (found === key) return middle;
      if (found < key) low = middle + 1;
      else high = middle;
    }
    return sign > 0 ? low : low - 1;
  }

  #keyAt(location: RecordLocation): string {
    return keyOf(this.#allocator.segmentOf(location), offsetOf(location));
  }

  #sortedBlock(index: number): KeyRangeBlock {
    const block = this.#blocks[index] as KeyRangeBlock;
    if (!block.isSorted) {
      const next = this.#blocks[index + 1];
      const depth = next === undefined ? 0 : commonPrefixLength(block.lowerBound, next.lowerBound);
      sortByKey(this.#allocator, block.locations, 0, block.count, depth);
      block.isSorted = true;
    }
    return block;
  }

  #split(index: number): void {
    const block = this.#sortedBlock(index);
    const upper = new KeyRangeBlock(this.#keyAt(block.locations[KEYS_PER_BLOCK / 2] as RecordLocation));
    block.moveTo(upper, KEYS_PER_BLOCK / 2);
    this.#blocks.splice(index + 1, 0, upper);
  }

  /** Merges the block at `index` with the next block if together they fill at most half a block. */
  #tryMergeWithNext(index: number): boolean {
    const lower = this.#blocks[index];
    const upper = this.#blocks[index + 1];
    if (lower === undefined || upper === undefined || lower.count + upper.count > KEYS_PER_BLOCK / 2) return false;
    upper.moveTo(lower, 0);
    lower.isSorted &&= upper.isSorted;
    this.#blocks.splice(index + 1, 1);
    return true;
  }
}

/** Returns the record's key as a latin1 string. */
function keyOf(segment: Segment, at: number): string {
  const start = at + RECORD_HEADER_BYTES;
  return segment.bytes.toString('latin1', start, start + (segment.word(at, WordField.lengths) & KEY_LENGTH_MASK));
}

/** Returns the length of the common prefix of `a` and `b`, which every key that sorts between them shares. */
function commonPrefixLength(a: string, b: string): number {
  let length = 0;
  while (length < a.length && a.charCodeAt(length) === b.charCodeAt(length)) length++;
  return length;
}
