import {
  type Location,
  locationOf,
  offsetOf,
  type RecordAllocator,
  type SegmentCursor,
} from '../records/record-allocator.ts';
import { DEAD, KEY_LENGTH_MASK, RECORD_HEADER_BYTES, type Segment, WordField } from '../records/segment.ts';
import { SORT_RECORDS_MAX, sortByKey } from './key-sort.ts';

/** An ordered index over the store's keys, built on demand for prefix listings and subscriptions. */

/** The capacity of a block; a full block is split in two. Larger blocks sort slower, smaller ones use more memory. */
const BLOCK_KEYS = SORT_RECORDS_MAX;

/** The records in one key range, which ends at the next block's lower bound. */
class Block {
  /** The inclusive lower bound of this block's keys, as a latin1 string. */
  readonly lowerBound: string;
  readonly locations = new Uint32Array(BLOCK_KEYS);
  count = 0;
  isSorted = true;

  constructor(lowerBound: string) {
    this.lowerBound = lowerBound;
  }

  /** Returns the slot that holds `location`, or -1. Slots from `count` on hold stale data and are ignored. */
  slotOf(location: Location): number {
    const slot = this.locations.indexOf(location);
    return slot < this.count ? slot : -1;
  }

  /** Moves the records from `slot` onward to the end of `target`. */
  moveTo(target: Block, slot: number): void {
    target.locations.set(this.locations.subarray(slot, this.count), target.count);
    target.count += this.count - slot;
    this.count = slot;
  }
}

/**
 * The records in bytewise key order. The index is filled incrementally by a scan of the segments while the store keeps
 * changing, so the store reports every record that it creates, moves or removes.
 *
 * ```
 *  blocks:   '' │ c a b ── 'd' │ f d ── 'k' │ k m p       a new key is appended to its block;
 *                 sorted lazily, when read or full        within a block, records are found by location
 * ```
 */
export class KeyOrder {
  readonly #memory: RecordAllocator;
  #blocks: Block[] = [new Block('')];
  #cursors: SegmentCursor[];

  constructor(memory: RecordAllocator) {
    this.#memory = memory;
    this.#cursors = memory.createCursors();
  }

  get isComplete(): boolean {
    return this.#cursors.length === 0;
  }

  /** The memory used by the index. */
  get bytes(): number {
    return this.#blocks.length * BLOCK_KEYS * Uint32Array.BYTES_PER_ELEMENT;
  }

  /** Scans up to `records` more records into the index. Returns whether the index is complete. */
  fill(records: number): boolean {
    for (let remaining = records; remaining > 0; ) {
      const cursor = this.#cursors.at(-1);
      if (cursor === undefined) return true;
      const { segment, at } = cursor;
      if (at >= cursor.end) {
        this.#cursors.pop();
        continue;
      }
      cursor.at += segment.word(at, WordField.size);
      if ((segment.word(at, WordField.lengths) & DEAD) === 0) this.add(segment, at);
      remaining--;
    }
    return this.isComplete;
  }

  /** Adds a record to the index. */
  add(segment: Segment, at: number): void {
    const index = this.#blockIndexOf(keyOf(segment, at));
    const block = this.#blocks[index] as Block;
    block.locations[block.count++] = locationOf(segment, at);
    block.isSorted = false;
    if (block.count === BLOCK_KEYS) this.#split(index);
  }

  /** Reports that the record at `location` was copied to `at` in `segment`. The original is about to be freed. */
  moved(segment: Segment, at: number, location: Location): void {
    const block = this.#blocks[this.#blockIndexOf(keyOf(segment, at))] as Block;
    const slot = block.slotOf(location);
    // The initial scan had not reached the original yet, and will skip it once it is freed, so add the copy now.
    if (slot === -1) this.add(segment, at);
    else block.locations[slot] = locationOf(segment, at);
  }

  /** Removes a record from the index. Must be called before the record is freed. */
  remove(segment: Segment, at: number): void {
    const index = this.#blockIndexOf(keyOf(segment, at));
    const block = this.#blocks[index] as Block;
    const slot = block.slotOf(locationOf(segment, at));
    if (slot === -1) return;
    block.locations.copyWithin(slot, slot + 1, block.count);
    block.count--;
    // Merging ensures that two adjacent blocks are never both nearly empty, which bounds the memory per key.
    if (!this.#merge(index)) this.#merge(index - 1);
  }

  /** Empties the index after the store was cleared. */
  clear(): void {
    this.#blocks = [new Block('')];
    this.#cursors = [];
  }

  /** Calls `visit` for each record in key order, starting at the key `from`, until it returns false. */
  read(from: Buffer, visit: (segment: Segment, at: number) => boolean): void {
    const key = from.toString('latin1');
    let index = this.#blockIndexOf(key);
    for (let slot = this.#findSlot(key, this.#sortedBlock(index)); index < this.#blocks.length; slot = 0) {
      const { locations, count } = this.#sortedBlock(index++);
      for (; slot < count; slot++) {
        const location = locations[slot] as Location;
        if (!visit(this.#memory.segmentOf(location), offsetOf(location))) return;
      }
    }
  }

  /** Returns the index of the block whose range contains `key`. */
  #blockIndexOf(key: string): number {
    let low = 0;
    for (let high = this.#blocks.length; high - low > 1; ) {
      const middle = (low + high) >>> 1;
      if ((this.#blocks[middle] as Block).lowerBound <= key) low = middle;
      else high = middle;
    }
    return low;
  }

  /** Returns the slot of the first record in a sorted block whose key is not less than `key`. */
  #findSlot(key: string, { locations, count }: Block): number {
    let low = 0;
    for (let high = count; low < high; ) {
      const middle = (low + high) >>> 1;
      if (this.#keyAt(locations[middle] as Location) < key) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  #keyAt(location: Location): string {
    return keyOf(this.#memory.segmentOf(location), offsetOf(location));
  }

  #sortedBlock(index: number): Block {
    const block = this.#blocks[index] as Block;
    if (!block.isSorted) {
      const next = this.#blocks[index + 1];
      const depth = next === undefined ? 0 : commonPrefixLength(block.lowerBound, next.lowerBound);
      sortByKey(this.#memory, block.locations, 0, block.count, depth);
      block.isSorted = true;
    }
    return block;
  }

  #split(index: number): void {
    const block = this.#sortedBlock(index);
    const upper = new Block(this.#keyAt(block.locations[BLOCK_KEYS / 2] as Location));
    block.moveTo(upper, BLOCK_KEYS / 2);
    this.#blocks.splice(index + 1, 0, upper);
  }

  /** Merges the block at `index` with the next block if together they fill at most half a block. */
  #merge(index: number): boolean {
    const lower = this.#blocks[index];
    const upper = this.#blocks[index + 1];
    if (lower === undefined || upper === undefined || lower.count + upper.count > BLOCK_KEYS / 2) return false;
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
