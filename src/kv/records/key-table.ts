import { type Location, NO_LOCATION, offsetOf, type RecordAllocator } from './record-allocator.ts';
import { KEY_LENGTH_MASK, RECORD_HEADER_BYTES, WordField } from './segment.ts';

/** The hash table that maps keys to record locations. */

/**
 * The number of independent tables that the keys are spread over. Resizing rehashes a whole table at once, so a single
 * table with millions of keys would stall the node for about an election timeout.
 */
const SHARDS = 256;
const SHARD_SHIFT = 24;
const ENTRIES_INITIAL = 8;
/** A shard grows above the maximum load factor, and shrinks below the minimum unless it has its initial size. */
const LOAD_FACTOR_MAX = 0.75;
const LOAD_FACTOR_MIN = 0.125;

/** A sharded hash table with linear probing. Each entry is two words: the key's hash and the record's location. */
export class KeyTable {
  readonly #memory: RecordAllocator;
  #shards: readonly Shard[] = emptyShards();

  constructor(memory: RecordAllocator) {
    this.#memory = memory;
  }

  /** Returns the location of the record whose key is `bytes` from `start` to `end`, or `NO_LOCATION`. */
  find(hash: number, bytes: Uint8Array, start: number, end: number): Location {
    const { entries, mask } = this.#shardOf(hash);
    for (let at = hash & mask; ; at = (at + 1) & mask) {
      const location = entries[2 * at + 1] ?? NO_LOCATION;
      if (location === NO_LOCATION) return NO_LOCATION;
      if (entries[2 * at] === hash && this.#hasKey(location, bytes, start, end)) return location;
    }
  }

  /** Adds a record. Its key must not be in the table already. */
  add(hash: number, location: Location): void {
    this.#shardOf(hash).add(hash, location);
  }

  /** Updates the entry of a record that has moved from `from` to `to`. */
  moved(hash: number, from: Location, to: Location): void {
    this.#shardOf(hash).replace(hash, from, to);
  }

  remove(hash: number, location: Location): void {
    this.#shardOf(hash).remove(hash, location);
  }

  /** Skips empty shards, because a single batch may contain thousands of `flush_all` commands. */
  clear(): void {
    for (const shard of this.#shards) if (shard.count > 0) shard.clear();
  }

  /** Yields all locations, one shard at a time. Each shard is read only when the iteration reaches it. */
  *locations(): IterableIterator<readonly Location[]> {
    for (const shard of this.#shards) if (shard.count > 0) yield shard.locations();
  }

  #hasKey(location: Location, bytes: Uint8Array, start: number, end: number): boolean {
    const segment = this.#memory.segmentOf(location);
    const at = offsetOf(location);
    if ((segment.word(at, WordField.lengths) & KEY_LENGTH_MASK) !== end - start) return false;
    const recordBytes = segment.bytes;
    for (let i = start, j = at + RECORD_HEADER_BYTES; i < end; i++, j++) if (recordBytes[j] !== bytes[i]) return false;
    return true;
  }

  #shardOf(hash: number): Shard {
    // The shifted hash is always less than `SHARDS`.
    return this.#shards[hash >>> SHARD_SHIFT] as Shard;
  }
}

function emptyShards(): Shard[] {
  return Array.from({ length: SHARDS }, () => new Shard());
}

/**
 * The placeholder shared by all empty shards, so that an empty store needs little memory. It is never written to,
 * because the first `add` always resizes.
 */
const NO_ENTRIES = new Uint32Array(2);

class Shard {
  count = 0;
  entries = NO_ENTRIES;
  /** The shard's capacity minus one. The capacity is a power of two. */
  mask = 0;

  add(hash: number, location: Location): void {
    if (this.count + 1 > LOAD_FACTOR_MAX * (this.mask + 1))
      this.#resize(Math.max(ENTRIES_INITIAL, 2 * (this.mask + 1)));
    this.count++;
    this.#put(hash, location);
  }

  replace(hash: number, from: Location, to: Location): void {
    this.entries[2 * this.#slotOf(hash, from) + 1] = to;
  }

  /** Uses backward-shift deletion: later entries move into the gap, so that no probe sequence stops early there. */
  remove(hash: number, location: Location): void {
    const { entries, mask } = this;
    let gap = this.#slotOf(hash, location);
    for (let at = (gap + 1) & mask; entries[2 * at + 1] !== NO_LOCATION; at = (at + 1) & mask) {
      const homeSlot = (entries[2 * at] ?? 0) & mask;
      if (((at - homeSlot) & mask) < ((at - gap) & mask)) continue;
      entries[2 * gap] = entries[2 * at] ?? 0;
      entries[2 * gap + 1] = entries[2 * at + 1] ?? NO_LOCATION;
      gap = at;
    }
    entries[2 * gap + 1] = NO_LOCATION;
    this.count--;
    if (mask >= ENTRIES_INITIAL && this.count < LOAD_FACTOR_MIN * (mask + 1)) this.#resize((mask + 1) / 2);
  }

  clear(): void {
    this.count = 0;
    this.entries = NO_ENTRIES;
    this.mask = 0;
  }

  locations(): Location[] {
    const locations: Location[] = [];
    for (let at = 1; at < this.entries.length; at += 2) {
      const location = this.entries[at] ?? NO_LOCATION;
      if (location !== NO_LOCATION) locations.push(location);
    }
    return locations;
  }

  #slotOf(hash: number, location: Location): number {
    let at = hash & this.mask;
    while (this.entries[2 * at + 1] !== location) at = (at + 1) & this.mask;
    return at;
  }

  #put(hash: number, location: Location): void {
    let at = hash & this.mask;
    while (this.entries[2 * at + 1] !== NO_LOCATION) at = (at + 1) & this.mask;
    this.entries[2 * at] = hash;
    this.entries[2 * at + 1] = location;
  }

  #resize(length: number): void {
    const { entries } = this;
    this.entries = new Uint32Array(2 * length);
    this.mask = length - 1;
    for (let i = 0; i < entries.length; i += 2) {
      const location = entries[i + 1] ?? NO_LOCATION;
      if (location !== NO_LOCATION) this.#put(entries[i] ?? 0, location);
    }
  }
}
