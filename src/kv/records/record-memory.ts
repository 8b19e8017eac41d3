import { DEAD, Segment, UNIT_BYTES, Word } from './segment.ts';

/**
 * Where a record is: the number of its segment in the upper 16 bits, and its place there, in units, in the lower 16
 * bits. So a store may have 64 GiB of records.
 */
export type Location = number;

/** No record is there, because the first unit of a segment is not used. */
export const NO_LOCATION: Location = 0;

const UNIT_SHIFT = 4;
const SEGMENT_NUMBER_SHIFT = 16;
const UNITS_MASK = 0xffff;
const SEGMENT_BYTES = UNIT_BYTES * (UNITS_MASK + 1);
/** Most state machines of a test or a simulation never have more. */
const FIRST_SEGMENT_BYTES = 64 * 1024;

/**
 * The records of a segment are moved once dead ones take more than this part of the memory, and more than a segment.
 */
const DEAD_FRACTION_MAX = 0.2;
/**
 * For each byte that was written or freed, so many bytes of records are moved. If a fifth of the memory is dead, the
 * segment with most dead records is at most four fifths alive. So moving four bytes of it frees one.
 */
const COMPACTION_BYTES_PER_BYTE = 4;

/** Records that have to be looked at: those from `at` to `end`. */
export interface SegmentCursor {
  readonly segment: Segment;
  at: number;
  readonly end: number;
}

/**
 * Gives out memory for records, from the end of the newest segment. A segment is dropped when all its records are dead.
 * If too much of the memory is dead, the live records of the segment with most dead ones have to move, a few with each
 * command, so that no command waits for many.
 */
export class RecordAllocator {
  /** By number; null for a segment that was dropped. */
  readonly #segments: (Segment | null)[] = [];
  readonly #freeSegmentNumbers: number[] = [];
  #newest: Segment | null = null;
  /** The bytes of all records, and of those that are alive. */
  #usedBytes = 0;
  #liveBytes = 0;
  /** The segment whose records are being moved, and the next of them. */
  #compacting: Segment | null = null;
  #compactionOffset = 0;
  /** So many bytes are still to be moved for what was written and freed. */
  #compactionDebtBytes = 0;

  /** Begins to look at all records that there are now. */
  createCursors(): SegmentCursor[] {
    const segments = this.#segments.filter((segment) => segment !== null);
    return segments.map((segment) => ({ segment, at: segment.start, end: segment.end }));
  }

  segmentOf(location: Location): Segment {
    // The caller has the location of a live record, so its segment is there.
    return this.#segments[location >>> SEGMENT_NUMBER_SHIFT] as Segment;
  }

  /**
   * Returns a segment that has room for `size` bytes behind its `end`.
   * The caller writes a record there and calls `taken`.
   */
  reserve(size: number): Segment {
    const newest = this.#newest;
    if (newest !== null && newest.end + size <= newest.bytes.length) return newest;
    const isFirst = newest === null && size <= FIRST_SEGMENT_BYTES / 2;
    const number = this.#freeSegmentNumbers.pop() ?? this.#segments.length;
    const segment = new Segment(number, isFirst ? FIRST_SEGMENT_BYTES : SEGMENT_BYTES);
    segment.start = UNIT_BYTES;
    segment.end = UNIT_BYTES;
    this.#segments[number] = segment;
    this.#newest = segment;
    if (newest !== null && newest.liveBytes === 0) this.#drop(newest);
    return segment;
  }

  /** A record was written behind the end of the segment that `room` returned. */
  commit(segment: Segment, size: number): void {
    segment.end += size;
    segment.liveBytes += size;
    this.#usedBytes += size;
    this.#liveBytes += size;
  }

  /** The bytes of the record stay as they are for as long as an item or an iteration refers to the segment. */
  free(segment: Segment, at: number): void {
    const size = segment.word(at, Word.size);
    const lengths = segment.word(at, Word.lengths);
    segment.dropLargeValue(at);
    segment.setWord(at, Word.lengths, lengths | DEAD);
    segment.liveBytes -= size;
    this.#liveBytes -= size;
    if (segment.liveBytes === 0 && segment !== this.#newest) this.#drop(segment);
  }

  /**
   * Frees all records. With `keepsBytes` their bytes stay as they are. Otherwise the memory of the newest segment is
   * used again, because thousands of commands may each clear a store of a few items.
   */
  clear(preservesBytes: boolean): void {
    const newest = this.#newest;
    for (const segment of this.#segments) if (segment !== null && segment !== newest) this.#drop(segment);
    if (newest !== null && preservesBytes && newest.largeValues.length > 0) {
      // Its long values would stay in memory with it.
      this.#drop(newest);
      this.#newest = null;
    } else if (newest !== null) {
      if (!preservesBytes) newest.end = UNIT_BYTES;
      newest.largeValues.length = 0;
      newest.start = newest.end;
      newest.liveBytes = 0;
    }
    this.#usedBytes = 0;
    this.#liveBytes = 0;
  }

  /** Bytes were written or freed by a command: if much is dead, as many times more are to be moved. */
  addCompactionDebt(bytes: number): void {
    const deadBytes = this.#usedBytes - this.#liveBytes;
    if (deadBytes > SEGMENT_BYTES && deadBytes > DEAD_FRACTION_MAX * this.#usedBytes) {
      this.#compactionDebtBytes += COMPACTION_BYTES_PER_BYTE * bytes;
    }
  }

  get needsCompaction(): boolean {
    return this.#compactionDebtBytes > 0;
  }

  /** Calls `move` for live records that have to move to another segment, until that is enough for now. */
  compactStep(move: (segment: Segment, at: number) => void): void {
    while (this.#compactionDebtBytes > 0) {
      const segment = this.#compacting;
      if (segment === null || segment.liveBytes === 0 || this.#compactionOffset >= segment.end) {
        if (!this.#selectSegmentToCompact()) return;
        continue;
      }
      const at = this.#compactionOffset;
      const size = segment.word(at, Word.size);
      this.#compactionOffset += size;
      const isDead = (segment.word(at, Word.lengths) & DEAD) !== 0;
      this.#compactionDebtBytes -= isDead ? UNIT_BYTES : size;
      if (!isDead) move(segment, at);
    }
  }

  /** Chooses the segment with most dead bytes. Returns false if there is none. */
  #selectSegmentToCompact(): boolean {
    let mostDeadBytes = 0;
    this.#compacting = null;
    for (const segment of this.#segments) {
      if (segment === null || segment === this.#newest) continue;
      const deadBytes = segment.end - segment.start - segment.liveBytes;
      if (deadBytes <= mostDeadBytes) continue;
      mostDeadBytes = deadBytes;
      this.#compacting = segment;
      this.#compactionOffset = segment.start;
    }
    if (this.#compacting === null) this.#compactionDebtBytes = 0;
    return this.#compacting !== null;
  }

  #drop(segment: Segment): void {
    this.#usedBytes -= segment.end - segment.start;
    this.#segments[segment.number] = null;
    this.#freeSegmentNumbers.push(segment.number);
    if (this.#compacting === segment) this.#compacting = null;
  }
}

export function locationOf(segment: Segment, at: number): Location {
  return ((segment.number << SEGMENT_NUMBER_SHIFT) | (at >>> UNIT_SHIFT)) >>> 0;
}

/** Returns where in its segment a record is, in bytes. */
export function offsetOf(location: Location): number {
  return (location & UNITS_MASK) << UNIT_SHIFT;
}
