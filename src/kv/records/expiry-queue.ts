import { PagedArray } from './paged-array.ts';
import { NO_LOCATION, offsetOf, type RecordAllocator, type RecordLocation } from './record-allocator.ts';
import { DoubleField, KEY_LENGTH_MASK, RECORD_HEADER_BYTES, type Segment, WordField } from './segment.ts';

/** A priority queue of records, ordered by expiration time. */

/** The `queueIndex` of a record that never expires. */
export const NO_QUEUE_INDEX = 0xffff_ffff;

/**
 * The records that have an expiration time, in a binary min-heap. Each record stores its own heap index, so changing
 * its time repositions it instead of adding a second entry. The heap is therefore never larger than the store, and
 * needs no sweep for stale entries, which would stall the node.
 *
 * Ties are broken by key. The order must not depend on the heap's history, because a replica that loaded a snapshot has
 * a different heap layout than the replica that wrote it.
 */
export class ExpiryQueue {
  readonly #allocator: RecordAllocator;
  readonly #locations = new PagedArray();
  /** The expiration times, parallel to `#locations`. Comparing them here is faster than reading each record. */
  readonly #expiryTimesMs = new PagedArray();

  constructor(allocator: RecordAllocator) {
    this.#allocator = allocator;
  }

  get size(): number {
    return this.#locations.length;
  }

  /** The earliest expiration of any record, in cluster time; `Infinity` if the queue is empty. */
  get earliestMs(): number {
    return this.#expiryTimesMs.length === 0 ? Number.POSITIVE_INFINITY : this.#expiryTimesMs.at(0);
  }

  /** Sets a record's expiration time and updates its position in the queue. `Infinity` means never. */
  schedule(segment: Segment, at: number, location: RecordLocation, expiresAtMs: number): void {
    const index = segment.word(at, WordField.queueIndex);
    const expiryField = (at >>> 3) + DoubleField.expiresAtMs;
    const previousExpiryMs = segment.doubles[expiryField] as number;
    segment.doubles[expiryField] = expiresAtMs;
    if (index === NO_QUEUE_INDEX) {
      if (expiresAtMs !== Number.POSITIVE_INFINITY) this.#siftUp(location, expiresAtMs, this.#locations.length);
      return;
    }
    if (expiresAtMs === previousExpiryMs) return;
    if (expiresAtMs === Number.POSITIVE_INFINITY) this.remove(segment, at);
    else if (expiresAtMs < previousExpiryMs) this.#siftUp(location, expiresAtMs, index);
    else this.#siftDown(location, expiresAtMs, index);
  }

  /** Updates the queue after a record has moved to `location`. */
  onRecordMoved(segment: Segment, at: number, location: RecordLocation): void {
    const index = segment.word(at, WordField.queueIndex);
    if (index !== NO_QUEUE_INDEX) this.#locations.set(index, location);
  }

  /** Removes a record from the queue without changing its expiration time. */
  remove(segment: Segment, at: number): void {
    const hole = segment.word(at, WordField.queueIndex);
    if (hole === NO_QUEUE_INDEX) return;
    segment.setWord(at, WordField.queueIndex, NO_QUEUE_INDEX);
    const last = this.#locations.pop();
    const lastTimeMs = this.#expiryTimesMs.pop();
    if (hole === this.#locations.length) return;
    const parent = (hole - 1) >>> 1;
    if (hole > 0 && this.#expiresBefore(lastTimeMs, last, parent)) this.#siftUp(last, lastTimeMs, hole);
    else this.#siftDown(last, lastTimeMs, hole);
  }

  /** Returns the location of the record that expires first, or `NO_LOCATION` if the queue is empty. */
  first(): RecordLocation {
    return this.#locations.length === 0 ? NO_LOCATION : this.#locations.at(0);
  }

  clear(): void {
    this.#locations.clear();
    this.#expiryTimesMs.clear();
  }

  /** Puts the record at heap position `index`, then moves it up past all ancestors that expire later. */
  #siftUp(location: RecordLocation, timeMs: number, index: number): void {
    let hole = index;
    while (hole > 0) {
      const parent = (hole - 1) >>> 1;
      if (!this.#expiresBefore(timeMs, location, parent)) break;
      this.#setHeapEntry(this.#locations.at(parent), this.#expiryTimesMs.at(parent), hole);
      hole = parent;
    }
    this.#setHeapEntry(location, timeMs, hole);
  }

  /** Puts the record at heap position `index`, then moves it down past all descendants that expire earlier. */
  #siftDown(location: RecordLocation, timeMs: number, index: number): void {
    const { length } = this.#locations;
    let hole = index;
    for (let child = 2 * hole + 1; child < length; child = 2 * hole + 1) {
      const sibling = child + 1;
      if (sibling < length && this.#expiresBefore(this.#expiryTimesMs.at(sibling), this.#locations.at(sibling), child))
        child = sibling;
      if (this.#expiresBefore(timeMs, location, child)) break;
      this.#setHeapEntry(this.#locations.at(child), this.#expiryTimesMs.at(child), hole);
      hole = child;
    }
    this.#setHeapEntry(location, timeMs, hole);
  }

  #setHeapEntry(location: RecordLocation, timeMs: number, index: number): void {
    this.#locations.set(index, location);
    this.#expiryTimesMs.set(index, timeMs);
    this.#allocator.segmentOf(location).setWord(offsetOf(location), WordField.queueIndex, index);
  }

  /** Whether the given record sorts before the record at heap position `index`. Keys are compared only on a tie. */
  #expiresBefore(timeMs: number, location: RecordLocation, index: number): boolean {
    const otherMs = this.#expiryTimesMs.at(index);
    return timeMs < otherMs || (timeMs === otherMs && this.#hasLowerKey(location, this.#locations.at(index)));
  }

  /** Compares keys bytewise. A key sorts before any longer key of which it is a prefix. */
  #hasLowerKey(location: RecordLocation, otherLocation: RecordLocation): boolean {
    const [segment, otherSegment] = [this.#allocator.segmentOf(location), this.#allocator.segmentOf(otherLocation)];
    const [at, otherAt] = [offsetOf(location), offsetOf(otherLocation)];
    const length = segment.word(at, WordField.lengths) & KEY_LENGTH_MASK;
    const otherLength = otherSegment.word(otherAt, WordField.lengths) & KEY_LENGTH_MASK;
    for (let i = RECORD_HEADER_BYTES; i < RECORD_HEADER_BYTES + Math.min(length, otherLength); i++) {
      const difference = (segment.bytes[at + i] ?? 0) - (otherSegment.bytes[otherAt + i] ?? 0);
      if (difference !== 0) return difference < 0;
    }
    return length < otherLength;
  }
}
