import { RaftkvError } from '../../base/errors.ts';
import type { LargeValue } from '../records/large-value.ts';
import type { SegmentCursor } from '../records/record-allocator.ts';
import { DEAD_RECORD_FLAG, Segment, WordField } from '../records/segment.ts';
import { ItemView, type StoredItem } from './stored-item.ts';

/** A point-in-time iterator over the store, used for snapshots and state digests. */

/** The size of each segment for preserved records: enough for at least seven of the largest records. */
const PRESERVED_SEGMENT_BYTES = 128 * 1024;

/**
 * Returns each item exactly once, as it was when the snapshot began, while the store keeps changing. The iterator scans
 * the store's segments. Before the store changes, moves or removes an item that the scan has not reached, it passes the
 * item to `copyBeforeChange` (copy-on-write).
 *
 * ```
 *  segments at start ── scan ──────────────────────────────▶ step() ─▶ the item as it was
 *       │                                                         ▲
 *       └─ changed, moved or removed before the scan reached it ─▶ preserved
 * ```
 */
export class StoreIterator {
  /** True until all items have been returned or `close` is called. */
  isOpen = true;
  readonly #snapshotNumber: number;
  readonly #cursors: SegmentCursor[];
  /** Segments with copies of the records passed to `copyBeforeChange`, and the read offset in the first segment. */
  readonly #preservedSegments: Segment[] = [];
  #preservedOffset = 0;
  /** A fully consumed segment, kept for reuse by `copyBeforeChange`. */
  #spareSegment: Segment | null = null;
  /** The large value of the most recently returned item, which stays pinned until the next step. */
  #pinnedLargeValue: LargeValue | null = null;
  /** Large values that were overwritten during the snapshot and have since been read. New values reuse the memory. */
  readonly reusableLargeValues: LargeValue[] = [];
  /** The number of items not yet returned, and the total size of their keys and values. */
  itemsLeft: number;
  bytesLeft: number;

  constructor(snapshotNumber: number, cursors: SegmentCursor[], items: number, bytes: number) {
    this.#snapshotNumber = snapshotNumber;
    this.#cursors = cursors;
    this.itemsLeft = items;
    this.bytesLeft = bytes;
    if (items === 0) this.close();
  }

  /** Saves a copy of an item that is about to change, so that the snapshot still sees its original state. */
  copyBeforeChange({ segment, recordOffset }: StoredItem): void {
    const size = segment.word(recordOffset, WordField.size);
    let last = this.#preservedSegments.at(-1);
    if (last === undefined || last.end + size > last.bytes.length) {
      last = this.#spareSegment ?? new Segment(0, PRESERVED_SEGMENT_BYTES);
      this.#spareSegment = null;
      last.end = 0;
      last.largeValues.length = 0;
      this.#preservedSegments.push(last);
    }
    segment.largeValue(recordOffset)?.pin();
    last.appendRecordCopy(segment, recordOffset, size);
    last.end += size;
  }

  /**
   * Examines one record. Returns the item if it belongs to the snapshot and has not been returned before, otherwise
   * null. The item is valid only until the store changes, except for a large value, which is valid until the next step.
   * Preserved items are returned first, so that their memory is freed early.
   * @throws RaftkvError INVARIANT_BROKEN if the items' count or total size is less than when the snapshot began
   */
  step(): StoredItem | null {
    this.#pinnedLargeValue?.unpin();
    if (this.#pinnedLargeValue?.isUnused) this.reusableLargeValues.push(this.#pinnedLargeValue);
    this.#pinnedLargeValue = null;
    const [preserved] = this.#preservedSegments;
    if (preserved !== undefined) return this.#emit(this.#nextPreserved(preserved));
    const cursor = this.#cursors.at(-1);
    if (cursor === undefined) throw this.#countMismatchError();
    if (cursor.nextOffset >= cursor.endOffset) {
      this.#cursors.pop();
      return null;
    }
    const { segment, nextOffset: at } = cursor;
    cursor.nextOffset += segment.word(at, WordField.size);
    if (
      (segment.word(at, WordField.lengths) & DEAD_RECORD_FLAG) !== 0 ||
      segment.word(at, WordField.snapshotNumber) === this.#snapshotNumber
    )
      return null;
    segment.setWord(at, WordField.snapshotNumber, this.#snapshotNumber);
    segment.largeValue(at)?.pin();
    return this.#emit(new ItemView(segment, at));
  }

  /** Stops the iteration and frees the preserved items that have not been returned. */
  close(): void {
    this.isOpen = false;
    this.#spareSegment = null;
    this.#preservedSegments.length = 0;
    this.#cursors.length = 0;
    this.reusableLargeValues.length = 0;
  }

  #nextPreserved(segment: Segment): ItemView {
    const item = new ItemView(segment, this.#preservedOffset);
    this.#preservedOffset += segment.word(this.#preservedOffset, WordField.size);
    if (this.#preservedOffset === segment.end) {
      this.#preservedSegments.shift();
      this.#preservedOffset = 0;
      this.#spareSegment = segment;
    }
    return item;
  }

  #emit(item: StoredItem): StoredItem {
    this.#pinnedLargeValue = item.largeValue;
    this.itemsLeft--;
    this.bytesLeft -= item.keyLength + item.valueLength;
    if (this.itemsLeft === 0) {
      if (this.bytesLeft !== 0) throw this.#countMismatchError();
      this.close();
    }
    return item;
  }

  #countMismatchError(): RaftkvError {
    const missing = `${this.itemsLeft} items and ${this.bytesLeft} bytes`;
    return new RaftkvError('INVARIANT_BROKEN', `a snapshot of the store is missing ${missing}`);
  }
}
