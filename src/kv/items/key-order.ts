import {
  type Location,
  locationOf,
  offsetOf,
  type RecordAllocator,
  type SegmentCursor,
} from '../records/record-memory.ts';
import { DEAD, KEY_LENGTH_MASK, RECORD_HEADER_BYTES, type Segment, Word } from '../records/segment.ts';
import { SORT_RECORDS_MAX, sortByKey } from './key-sort.ts';

/** A block that is full becomes two. Longer ones take longer to sort, shorter ones take more memory. */
const BLOCK_KEYS = SORT_RECORDS_MAX;

/** Records whose keys come before those of the next block. */
class Block {
  /** No key of this block comes before it. One character per byte. */
  readonly lowerBound: string;
  readonly locations = new Uint32Array(BLOCK_KEYS);
  count = 0;
  isSorted = true;

  constructor(lowerBound: string) {
    this.lowerBound = lowerBound;
  }

  /** Returns the place of a location, or -1. What is behind `count` is left from before. */
  slotOf(location: Location): number {
    const slot = this.locations.indexOf(location);
    return slot < this.count ? slot : -1;
  }

  /** Moves what is from `place` on to the end of `other`. */
  moveTo(target: Block, slot: number): void {
    target.locations.set(this.locations.subarray(slot, this.count), target.count);
    target.count += this.count - slot;
    this.count = slot;
  }
}

/**
 * The records in the order of the bytes of their keys. It is filled by a walk over the memory while the store goes on
 * to change. The store tells of each record that it makes, moves or removes meanwhile.
 *
 * ```
 *  blocks:   '' │ c a b ── 'd' │ f d ── 'k' │ k m p       a new key goes to the end of its block,
 *                 sorted when it is read, or full         and a record is found there by its location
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

  /** The memory that it uses. */
  get bytes(): number {
    return this.#blocks.length * BLOCK_KEYS * Uint32Array.BYTES_PER_ELEMENT;
  }

  /** Looks at so many more records, and returns whether that were all. */
  fill(records: number): boolean {
    for (let remaining = records; remaining > 0; ) {
      const cursor = this.#cursors.at(-1);
      if (cursor === undefined) return true;
      const { segment, at } = cursor;
      if (at >= cursor.end) {
        this.#cursors.pop();
        continue;
      }
      cursor.at += segment.word(at, Word.size);
      if ((segment.word(at, Word.lengths) & DEAD) === 0) this.add(segment, at);
      remaining--;
    }
    return this.isComplete;
  }

  /** A record is new. */
  add(segment: Segment, at: number): void {
    const index = this.#blockIndexOf(keyOf(segment, at));
    const block = this.#blocks[index] as Block;
    block.locations[block.count++] = locationOf(segment, at);
    block.isSorted = false;
    if (block.count === BLOCK_KEYS) this.#split(index);
  }

  /** A record has a copy at another place, and is about to be freed at `location`. */
  moved(segment: Segment, at: number, location: Location): void {
    const block = this.#blocks[this.#blockIndexOf(keyOf(segment, at))] as Block;
    const slot = block.slotOf(location);
    // The walk was still to come to it, and passes what is freed.
    if (slot === -1) this.add(segment, at);
    else block.locations[slot] = locationOf(segment, at);
  }

  /** A record is about to be freed. */
  remove(segment: Segment, at: number): void {
    const index = this.#blockIndexOf(keyOf(segment, at));
    const block = this.#blocks[index] as Block;
    const slot = block.slotOf(locationOf(segment, at));
    if (slot === -1) return;
    block.locations.copyWithin(slot, slot + 1, block.count);
    block.count--;
    // So two neighbors are never nearly empty, and a key never takes more than a few places.
    if (!this.#merge(index)) this.#merge(index - 1);
  }

  /** The store has no records any more. */
  clear(): void {
    this.#blocks = [new Block('')];
    this.#cursors = [];
  }

  /** Calls `visit` for each record from the key `from` on, until it returns false. */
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

  /** Returns the number of the block to which the key belongs. */
  #blockIndexOf(key: string): number {
    let low = 0;
    for (let high = this.#blocks.length; high - low > 1; ) {
      const middle = (low + high) >>> 1;
      if ((this.#blocks[middle] as Block).lowerBound <= key) low = middle;
      else high = middle;
    }
    return low;
  }

  /** Returns the place of the first record of a sorted block that does not come before the key. */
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

  /** Puts two neighbors together if they fill at most half a block. */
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

/** With one character per byte. */
function keyOf(segment: Segment, at: number): string {
  const start = at + RECORD_HEADER_BYTES;
  return segment.bytes.toString('latin1', start, start + (segment.word(at, Word.lengths) & KEY_LENGTH_MASK));
}

/** All keys between the two begin with as many equal characters. */
function commonPrefixLength(a: string, b: string): number {
  let length = 0;
  while (length < a.length && a.charCodeAt(length) === b.charCodeAt(length)) length++;
  return length;
}
