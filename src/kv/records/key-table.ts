import { NO_LOCATION, offsetOf, type RecordAllocator, type RecordLocation } from './record-allocator.ts';
import { KEY_LENGTH_MASK, RECORD_HEADER_BYTES, WordField } from './segment.ts';

/** The hash table that maps keys to record locations. */

/**
 * The number of independent tables that the keys are spread over. Resizing rehashes a whole table at once, so a single
 * table with millions of keys would stall the node for about an election timeout.
 */
export const SHARD_COUNT = 256;
const SHARD_SHIFT = 24;
const SHARD_CAPACITY_INITIAL = 8;
/** A shard grows above the maximum load factor, and shrinks below the minimum unless it has its initial size. */
const LOAD_FACTOR_MAX = 0.75;
const LOAD_FACTOR_MIN = 0.125;

/** A sharded hash table with linear probing. Each entry is two words: the key's hash and the record's location. */
export class KeyTable {
  readonly #allocator: RecordAllocator;
  #shards: readonly Shard[] = emptyShards();

  constructor(allocator: RecordAllocator) {
    this.#allocator = allocator;
  }

  /** Returns the location of the record whose key is `bytes` from `start` to `end`, or `NO_LOCATION`. */
  find(hash: number, bytes: Uint8Array, start: number, end: number): RecordLocation {
    const { hashSlots, slotMask } = this.#shardOf(hash);
    for (let at = hash & slotMask; ; at = (at + 1) & slotMask) {
      const location = hashSlots[2 * at + 1] ?? NO_LOCATION;
      if (location === NO_LOCATION) return NO_LOCATION;
      if (hashSlots[2 * at] === hash && this.#hasKey(location, bytes, start, end)) return location;
    }
  }

  /** Adds a record. Its key must not be in the table already. */
  add(hash: number, location: RecordLocation): void {
    this.#shardOf(hash).add(hash, location);
  }

  /** Updates the entry of a record that has moved from `from` to `to`. */
  onRecordMoved(hash: number, from: RecordLocation, to: RecordLocation): void {
    this.#shardOf(hash).replace(hash, from, to);
  }

  remove(hash: number, location: RecordLocation): void {
    this.#shardOf(hash).remove(hash, location);
  }

  /** Skips empty shards, because a single batch may contain thousands of `flush_all` commands. */
  clear(): void {
    for (const shard of this.#shards) if (shard.keyCount > 0) shard.clear();
  }

  /** Yields all locations, one shard at a time. Each shard is read only when the iteration reaches it. */
  *locations(): IterableIterator<readonly RecordLocation[]> {
    for (const shard of this.#shards) if (shard.keyCount > 0) yield shard.locations();
  }

  locationsIn(shardNumber: number): readonly RecordLocation[] {
    return this.#shards[shardNumber]?.locations() ?? [];
  }

  #hasKey(location: RecordLocation, bytes: Uint8Array, start: number, end: number): boolean {
    const segment = this.#allocator.segmentOf(location);
    const at = offsetOf(location);
    if ((segment.word(at, WordField.lengths) & KEY_LENGTH_MASK) !== end - start) return false;
    const recordBytes = segment.bytes;
    for (let i = start, j = at + RECORD_HEADER_BYTES; i < end; i++, j++) if (recordBytes[j] !== bytes[i]) return false;
    return true;
  }

  #shardOf(hash: number): Shard {
    // The shifted hash is always less than `SHARD_COUNT`.
    return this.#shards[shardNumberOf(hash)] as Shard;
  }
}

export function shardNumberOf(hash: number): number {
  return hash >>> SHARD_SHIFT;
}

function emptyShards(): Shard[] {
  return Array.from({ length: SHARD_COUNT }, () => new Shard());
}

/**
 * The placeholder shared by all empty shards, so that an empty store needs little memory. It is never written to,
 * because the first `add` always resizes.
 */
const EMPTY_SLOTS = new Uint32Array(2);

class Shard {
  keyCount = 0;
  hashSlots = EMPTY_SLOTS;
  /** The shard's capacity minus one. The capacity is a power of two. */
  slotMask = 0;

  add(hash: number, location: RecordLocation): void {
    if (this.keyCount + 1 > LOAD_FACTOR_MAX * (this.slotMask + 1))
      this.#resize(Math.max(SHARD_CAPACITY_INITIAL, 2 * (this.slotMask + 1)));
    this.keyCount++;
    this.#put(hash, location);
  }

  replace(hash: number, from: RecordLocation, to: RecordLocation): void {
    this.hashSlots[2 * this.#slotOf(hash, from) + 1] = to;
  }

  /** Uses backward-shift deletion: later entries move into the gap, so that no probe sequence stops early there. */
  remove(hash: number, location: RecordLocation): void {
    const { hashSlots, slotMask } = this;
    let gap = this.#slotOf(hash, location);
    for (let at = (gap + 1) & slotMask; hashSlots[2 * at + 1] !== NO_LOCATION; at = (at + 1) & slotMask) {
      const homeSlot = (hashSlots[2 * at] ?? 0) & slotMask;
      if (((at - homeSlot) & slotMask) < ((at - gap) & slotMask)) continue;
      hashSlots[2 * gap] = hashSlots[2 * at] ?? 0;
      hashSlots[2 * gap + 1] = hashSlots[2 * at + 1] ?? NO_LOCATION;
      gap = at;
    }
    hashSlots[2 * gap + 1] = NO_LOCATION;
    this.keyCount--;
    if (slotMask >= SHARD_CAPACITY_INITIAL && this.keyCount < LOAD_FACTOR_MIN * (slotMask + 1))
      this.#resize((slotMask + 1) / 2);
  }

  clear(): void {
    this.keyCount = 0;
    this.hashSlots = EMPTY_SLOTS;
    this.slotMask = 0;
  }

  locations(): RecordLocation[] {
    const locations: RecordLocation[] = [];
    for (let at = 1; at < this.hashSlots.length; at += 2) {
      const location = this.hashSlots[at] ?? NO_LOCATION;
      if (location !== NO_LOCATION) locations.push(location);
    }
    return locations;
  }

  #slotOf(hash: number, location: RecordLocation): number {
    let at = hash & this.slotMask;
    while (this.hashSlots[2 * at + 1] !== location) at = (at + 1) & this.slotMask;
    return at;
  }

  #put(hash: number, location: RecordLocation): void {
    let at = hash & this.slotMask;
    while (this.hashSlots[2 * at + 1] !== NO_LOCATION) at = (at + 1) & this.slotMask;
    this.hashSlots[2 * at] = hash;
    this.hashSlots[2 * at + 1] = location;
  }

  #resize(length: number): void {
    const { hashSlots } = this;
    this.hashSlots = new Uint32Array(2 * length);
    this.slotMask = length - 1;
    for (let i = 0; i < hashSlots.length; i += 2) {
      const location = hashSlots[i + 1] ?? NO_LOCATION;
      if (location !== NO_LOCATION) this.#put(hashSlots[i] ?? 0, location);
    }
  }
}
