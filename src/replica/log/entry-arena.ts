// A slab allocator for the log entries read during WAL replay.

interface Slab {
  readonly bytes: Buffer;
  /** Offset at which the next entry is written. */
  end: number;
  /** The highest log index stored in this slab. */
  lastIndex: number;
}

/**
 * Holds copies of the entries read from the WAL at startup. Most are applied right away and evicted from the log cache,
 * so their slabs are reused for later entries. See docs/internals/design/performance.md, "Buffer reuse".
 */
export class EntryArena {
  /** The slabs in use, oldest first. */
  readonly #slabs: Slab[] = [];
  readonly #slabBytes: number;

  /** @param slabBytes size of a slab, the unit of reuse. A larger entry gets its own buffer, which is never reused. */
  constructor(slabBytes: number) {
    this.#slabBytes = slabBytes;
  }

  /**
   * Returns a copy of an entry.
   *
   * @param firstNeededIndex copies of entries below this index are no longer referenced and may be overwritten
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

  /** Call when replay is finished. Each slab can then be garbage collected once no entry references it. */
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
