import { PagedArray } from './paged-numbers.ts';
import { type Location, NO_LOCATION, offsetOf, type RecordAllocator } from './record-memory.ts';
import { DoubleField, KEY_LENGTH_MASK, RECORD_HEADER_BYTES, type Segment, Word } from './segment.ts';

/** The `queueIndex` of a record that never expires. */
export const UNQUEUED = 0xffff_ffff;

/**
 * The records that will expire: a binary heap in which every record knows its index. So a record whose time changes is
 * moved rather than added again. The heap is never larger than the store, and no stale entries have to be swept out,
 * which would stall the node.
 *
 * The order is that of the times, and of the keys if the times are the same. It must not depend on how the heap came
 * about, because replicas that loaded a snapshot have another heap than those that wrote it.
 */
export class ExpiryQueue {
  readonly #memory: RecordAllocator;
  readonly #locations = new PagedArray();
  /**
   * When the record at the same index of `#locations` expires. Comparing these is faster than looking at each record.
   */
  readonly #times = new PagedArray();

  constructor(memory: RecordAllocator) {
    this.#memory = memory;
  }

  get size(): number {
    return this.#locations.length;
  }

  /** When the next record expires, in cluster time; `Infinity` if none does. */
  get earliestMs(): number {
    return this.#times.length === 0 ? Number.POSITIVE_INFINITY : this.#times.at(0);
  }

  /** Sets the expiration time of a record; `Infinity` for never. */
  schedule(segment: Segment, at: number, location: Location, expiresAtMs: number): void {
    const index = segment.word(at, Word.queueIndex);
    const expiryField = (at >>> 3) + DoubleField.expiresAtMs;
    const previousExpiryMs = segment.doubles[expiryField] as number;
    segment.doubles[expiryField] = expiresAtMs;
    if (index === UNQUEUED) {
      if (expiresAtMs !== Number.POSITIVE_INFINITY) this.#siftUp(location, expiresAtMs, this.#locations.length);
      return;
    }
    if (expiresAtMs === previousExpiryMs) return;
    if (expiresAtMs === Number.POSITIVE_INFINITY) this.remove(segment, at);
    else if (expiresAtMs < previousExpiryMs) this.#siftUp(location, expiresAtMs, index);
    else this.#siftDown(location, expiresAtMs, index);
  }

  /** The record is at `location` now. */
  moved(segment: Segment, at: number, location: Location): void {
    const index = segment.word(at, Word.queueIndex);
    if (index !== UNQUEUED) this.#locations.set(index, location);
  }

  /** Takes a record out. It keeps its expiration time. */
  remove(segment: Segment, at: number): void {
    const hole = segment.word(at, Word.queueIndex);
    if (hole === UNQUEUED) return;
    segment.setWord(at, Word.queueIndex, UNQUEUED);
    const last = this.#locations.pop();
    const lastTimeMs = this.#times.pop();
    if (hole === this.#locations.length) return;
    const parent = (hole - 1) >>> 1;
    if (hole > 0 && this.#isBefore(lastTimeMs, last, parent)) this.#siftUp(last, lastTimeMs, hole);
    else this.#siftDown(last, lastTimeMs, hole);
  }

  /** Returns the record that expires first; `NOWHERE` if none does. */
  first(): Location {
    return this.#locations.length === 0 ? NO_LOCATION : this.#locations.at(0);
  }

  clear(): void {
    this.#locations.clear();
    this.#times.clear();
  }

  /** Places the record at `index` or, as far as its ancestors expire later, further up. */
  #siftUp(location: Location, timeMs: number, index: number): void {
    let hole = index;
    while (hole > 0) {
      const parent = (hole - 1) >>> 1;
      if (!this.#isBefore(timeMs, location, parent)) break;
      this.#place(this.#locations.at(parent), this.#times.at(parent), hole);
      hole = parent;
    }
    this.#place(location, timeMs, hole);
  }

  /** Places the record at `index` or, as far as its descendants expire earlier, further down. */
  #siftDown(location: Location, timeMs: number, index: number): void {
    const { length } = this.#locations;
    let hole = index;
    for (let child = 2 * hole + 1; child < length; child = 2 * hole + 1) {
      const sibling = child + 1;
      if (sibling < length && this.#isBefore(this.#times.at(sibling), this.#locations.at(sibling), child))
        child = sibling;
      if (this.#isBefore(timeMs, location, child)) break;
      this.#place(this.#locations.at(child), this.#times.at(child), hole);
      hole = child;
    }
    this.#place(location, timeMs, hole);
  }

  #place(location: Location, timeMs: number, index: number): void {
    this.#locations.set(index, location);
    this.#times.set(index, timeMs);
    this.#memory.segmentOf(location).setWord(offsetOf(location), Word.queueIndex, index);
  }

  /** Whether a record expires before the one at `index`. The keys are looked at only if the times are the same. */
  #isBefore(timeMs: number, location: Location, index: number): boolean {
    const otherMs = this.#times.at(index);
    return timeMs < otherMs || (timeMs === otherMs && this.#hasLowerKey(location, this.#locations.at(index)));
  }

  /** In the order of the bytes; a key comes before those that begin with it. */
  #hasLowerKey(location: Location, otherLocation: Location): boolean {
    const [segment, otherSegment] = [this.#memory.segmentOf(location), this.#memory.segmentOf(otherLocation)];
    const [at, otherAt] = [offsetOf(location), offsetOf(otherLocation)];
    const length = segment.word(at, Word.lengths) & KEY_LENGTH_MASK;
    const otherLength = otherSegment.word(otherAt, Word.lengths) & KEY_LENGTH_MASK;
    for (let i = RECORD_HEADER_BYTES; i < RECORD_HEADER_BYTES + Math.min(length, otherLength); i++) {
      const difference = (segment.bytes[at + i] ?? 0) - (otherSegment.bytes[otherAt + i] ?? 0);
      if (difference !== 0) return difference < 0;
    }
    return length < otherLength;
  }
}
