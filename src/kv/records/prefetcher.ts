import type { KeyTable } from './key-table.ts';
import type { RecordMemory } from './record-memory.ts';
import { RECORD_HEADER_BYTES } from './segment.ts';

/** So many keys are looked up together. With 32, pipelined writes take a tenth longer in the store. */
export const PREFETCHED_MAX = 128;

/**
 * Reads the records of the next commands, so that they are in the cache of the processor when
 * the commands are applied. Otherwise each command waits for its entry in the key table, and
 * then for its record: some 100 ns each. The processor waits for many at once, if no address
 * depends on what another read returns. So all entries are read first, and then all records.
 *
 * docs/why/speed.md, "Items are read before they are needed", has the figures.
 */
export class Prefetcher {
  /** Means nothing. But if nothing came of the reads, the compiler would leave them out. */
  sum = 0;
  readonly #hashes = new Uint32Array(PREFETCHED_MAX);
  readonly #sizes = new Uint32Array(PREFETCHED_MAX);
  readonly #locations = new Uint32Array(PREFETCHED_MAX);
  #count = 0;

  get isFull(): boolean {
    return this.#count === PREFETCHED_MAX;
  }

  /** The hash of the key that was added at `position` before the last `run`. */
  hashAt(position: number): number {
    return this.#hashes[position] as number;
  }

  /**
   * Adds a key with this hash to those of the next `run`, which must not be more than `PREFETCHED_MAX`. So many bytes
   * of the key and the value will be needed.
   */
  add(hash: number, keyAndValueBytes: number): void {
    this.#hashes[this.#count] = hash;
    this.#sizes[this.#count] = RECORD_HEADER_BYTES + keyAndValueBytes;
    this.#count++;
  }

  run(table: KeyTable, memory: RecordMemory): void {
    const hashes = this.#hashes;
    const locations = this.#locations;
    const count = this.#count;
    let sum = 0;
    // The shorter a loop, the more of its reads the processor has under way.
    for (let i = 0; i < count; i++) sum ^= table.touch(hashes[i] as number);
    for (let i = 0; i < count; i++) locations[i] = table.guess(hashes[i] as number);
    for (let i = 0; i < count; i++) sum ^= memory.touchFirst(locations[i] as number);
    for (let i = 0; i < count; i++) sum ^= memory.touch(locations[i] as number, this.#sizes[i] as number);
    this.sum = sum;
    this.#count = 0;
  }
}
