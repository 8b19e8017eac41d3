import { DEAD_RECORD_FLAG, RECORD_ALIGNMENT_BYTES, Segment, WordField } from './segment.ts';

/** Allocates item records in segments, and reclaims the space of freed records by incremental compaction. */

/**
 * The 32-bit address of a record: its segment number in the upper 16 bits, and its offset in multiples of
 * `RECORD_ALIGNMENT_BYTES` in the lower 16 bits. This addresses 64 GiB of records.
 */
export type RecordLocation = number;

/** The null location. It is never a valid address, because the first unit of every segment is left unused. */
export const NO_LOCATION: RecordLocation = 0;

const ALIGNMENT_SHIFT = 4;
const SEGMENT_NUMBER_SHIFT = 16;
const LOCATION_OFFSET_MASK = 0xffff;
const SEGMENT_BYTES = RECORD_ALIGNMENT_BYTES * (LOCATION_OFFSET_MASK + 1);
/** The first segment is small, because tests and simulations create many nearly empty state machines. */
const FIRST_SEGMENT_BYTES = 64 * 1024;

/** Compaction starts when dead records take up more than this fraction of the used memory, and more than a segment. */
const COMPACTION_THRESHOLD_DEAD_FRACTION = 0.2;
/**
 * The bytes of records to move for each byte written or freed. If a fifth of the memory is dead, the segment with the
 * most dead bytes is at most four fifths live, so moving four bytes out of it reclaims at least one.
 */
const COMPACTED_BYTES_PER_WRITTEN_BYTE = 4;

/** A scan position in a segment. The records from `at` to `end` have not been visited yet. */
export interface SegmentCursor {
  readonly segment: Segment;
  nextOffset: number;
  readonly endOffset: number;
}

/**
 * A bump allocator for records, which appends to the newest segment. A segment is released once all its records are
 * dead (freed). When too much memory is dead, the live records of the segment with the most dead bytes are moved out, a
 * few per command, so that no single command is delayed for long.
 */
export class RecordAllocator {
  /** Indexed by segment number; null for a released segment. */
  readonly #segments: (Segment | null)[] = [];
  readonly #freeSegmentNumbers: number[] = [];
  #newestSegment: Segment | null = null;
  /** The total size of all records, dead or live, and of the live records alone. */
  #usedBytes = 0;
  #liveBytes = 0;
  /** The segment being compacted, and the offset of its next record to examine. */
  #compactingSegment: Segment | null = null;
  #compactionOffset = 0;
  /** How many bytes of records compaction still has to move to keep up with writes and frees. */
  #compactionDebtBytes = 0;

  /** Returns one cursor per segment. Together they cover all records that exist now. */
  createCursors(): SegmentCursor[] {
    const segments = this.#segments.filter((segment) => segment !== null);
    return segments.map((segment) => ({ segment, nextOffset: segment.start, endOffset: segment.end }));
  }

  segmentOf(location: RecordLocation): Segment {
    // `location` refers to a live record, so its segment has not been released.
    return this.#segments[location >>> SEGMENT_NUMBER_SHIFT] as Segment;
  }

  /**
   * Returns a segment with at least `size` free bytes after its `end`. The caller writes a record there and then calls
   * `commit`.
   */
  reserve(size: number): Segment {
    const newest = this.#newestSegment;
    if (newest !== null && newest.end + size <= newest.bytes.length) return newest;
    const isFirst = newest === null && size <= FIRST_SEGMENT_BYTES / 2;
    const number = this.#freeSegmentNumbers.pop() ?? this.#segments.length;
    const segment = new Segment(number, isFirst ? FIRST_SEGMENT_BYTES : SEGMENT_BYTES);
    segment.start = RECORD_ALIGNMENT_BYTES;
    segment.end = RECORD_ALIGNMENT_BYTES;
    this.#segments[number] = segment;
    this.#newestSegment = segment;
    if (newest !== null && newest.liveBytes === 0) this.#releaseSegment(newest);
    return segment;
  }

  /** Accounts for a record that was written at the end of the segment returned by `reserve`. */
  commit(segment: Segment, size: number): void {
    segment.end += size;
    segment.liveBytes += size;
    this.#usedBytes += size;
    this.#liveBytes += size;
  }

  /** Marks a record as dead. Its bytes stay readable while an item view or an iterator refers to the segment. */
  free(segment: Segment, at: number): void {
    const size = segment.word(at, WordField.size);
    const lengths = segment.word(at, WordField.lengths);
    segment.dropLargeValue(at);
    segment.setWord(at, WordField.lengths, lengths | DEAD_RECORD_FLAG);
    segment.liveBytes -= size;
    this.#liveBytes -= size;
    if (segment.liveBytes === 0 && segment !== this.#newestSegment) this.#releaseSegment(segment);
  }

  /**
   * Frees all records. With `preservesBytes`, their bytes stay intact for an open snapshot. Otherwise the newest
   * segment is reused, because a batch may clear a nearly empty store thousands of times.
   */
  clear(preservesBytes: boolean): void {
    const newest = this.#newestSegment;
    for (const segment of this.#segments) if (segment !== null && segment !== newest) this.#releaseSegment(segment);
    if (newest !== null && preservesBytes && newest.largeValues.length > 0) {
      // Keeping this segment would keep its large values in memory after the snapshot is done.
      this.#releaseSegment(newest);
      this.#newestSegment = null;
    } else if (newest !== null) {
      if (!preservesBytes) newest.end = RECORD_ALIGNMENT_BYTES;
      newest.largeValues.length = 0;
      newest.start = newest.end;
      newest.liveBytes = 0;
    }
    this.#usedBytes = 0;
    this.#liveBytes = 0;
  }

  /** Reports that a command wrote or freed `bytes`. If enough memory is dead, schedules proportional compaction. */
  addCompactionDebt(bytes: number): void {
    const deadBytes = this.#usedBytes - this.#liveBytes;
    if (deadBytes > SEGMENT_BYTES && deadBytes > COMPACTION_THRESHOLD_DEAD_FRACTION * this.#usedBytes) {
      this.#compactionDebtBytes += COMPACTED_BYTES_PER_WRITTEN_BYTE * bytes;
    }
  }

  get needsCompaction(): boolean {
    return this.#compactionDebtBytes > 0;
  }

  /** Calls `move` for live records of the segment being compacted, until the compaction debt is paid. */
  compactStep(move: (segment: Segment, at: number) => void): void {
    while (this.#compactionDebtBytes > 0) {
      const segment = this.#compactingSegment;
      if (segment === null || segment.liveBytes === 0 || this.#compactionOffset >= segment.end) {
        if (!this.#selectSegmentToCompact()) return;
        continue;
      }
      const at = this.#compactionOffset;
      const size = segment.word(at, WordField.size);
      this.#compactionOffset += size;
      const isDead = (segment.word(at, WordField.lengths) & DEAD_RECORD_FLAG) !== 0;
      this.#compactionDebtBytes -= isDead ? RECORD_ALIGNMENT_BYTES : size;
      if (!isDead) move(segment, at);
    }
  }

  /** Selects the segment with the most dead bytes. Returns false if there is nothing to compact. */
  #selectSegmentToCompact(): boolean {
    let mostDeadBytes = 0;
    this.#compactingSegment = null;
    for (const segment of this.#segments) {
      if (segment === null || segment === this.#newestSegment) continue;
      const deadBytes = segment.end - segment.start - segment.liveBytes;
      if (deadBytes <= mostDeadBytes) continue;
      mostDeadBytes = deadBytes;
      this.#compactingSegment = segment;
      this.#compactionOffset = segment.start;
    }
    if (this.#compactingSegment === null) this.#compactionDebtBytes = 0;
    return this.#compactingSegment !== null;
  }

  #releaseSegment(segment: Segment): void {
    this.#usedBytes -= segment.end - segment.start;
    this.#segments[segment.number] = null;
    this.#freeSegmentNumbers.push(segment.number);
    if (this.#compactingSegment === segment) this.#compactingSegment = null;
  }
}

export function locationOf(segment: Segment, at: number): RecordLocation {
  return ((segment.number << SEGMENT_NUMBER_SHIFT) | (at >>> ALIGNMENT_SHIFT)) >>> 0;
}

/** Returns a record's byte offset within its segment. */
export function offsetOf(location: RecordLocation): number {
  return (location & LOCATION_OFFSET_MASK) << ALIGNMENT_SHIFT;
}
