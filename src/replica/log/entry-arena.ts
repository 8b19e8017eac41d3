interface Slab {
  readonly bytes: Buffer;
  /** Where the next entry is written. */
  end: number;
  /** The highest index of an entry in it. */
  lastIndex: number;
}

/**
 * The memory of the entries that a starting node reads from its log. Most of them are applied soon and leave the log's
 * memory. Then the next entries are written over them. See docs/why/speed.md, "New memory costs more than a copy".
 */
export class EntryArena {
  /** Oldest first. */
  readonly #slabs: Slab[] = [];
  readonly #slabBytes: number;

  /**
   * @param slabBytes the memory that is used again at once. A longer entry gets memory of its own, which is not used
   * again.
   */
  constructor(slabBytes: number) {
    this.#slabBytes = slabBytes;
  }

  /**
   * Returns a copy of an entry.
   * @param firstNeededIndex copies of entries with a lower index are not used any more
   */
  copy(entry: Buffer, index: number, firstNeededIndex: number): Buffer {
    if (entry.length > this.#slabBytes) return Buffer.from(entry);
    let slab = this.#slabs.at(-1);
    if (slab === undefined || slab.end + entry.length > this.#slabBytes) {
      slab = this.#acquireSlab(firstNeededIndex);
      this.#slabs.push(slab);
    }
    const start = slab.end;
    slab.end += entry.copy(slab.bytes, start);
    slab.lastIndex = Math.max(slab.lastIndex, index);
    return slab.bytes.subarray(start, slab.end);
  }

  /** To be called when no more entries are read. Each piece then lasts as long as a copy in it is used. */
  release(): void {
    this.#slabs.length = 0;
  }

  #acquireSlab(firstNeededIndex: number): Slab {
    const [oldest] = this.#slabs;
    const isUnused = oldest !== undefined && oldest.lastIndex < firstNeededIndex;
    if (isUnused) this.#slabs.shift();
    return { bytes: isUnused ? oldest.bytes : Buffer.allocUnsafeSlow(this.#slabBytes), end: 0, lastIndex: 0 };
  }
}
