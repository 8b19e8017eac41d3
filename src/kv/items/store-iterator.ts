import { RaftkvError } from '../../base/errors.ts';
import type { LargeValue } from '../records/long-value.ts';
import type { SegmentCursor } from '../records/record-memory.ts';
import { DEAD, Segment, Word } from '../records/segment.ts';
import { ItemInPlace, type StoredItem } from './stored-item.ts';

/** The size of the pieces of memory for kept items: room for at least seven of the largest records. */
const PRESERVED_SEGMENT_BYTES = 128 * 1024;

/**
 * Returns all items as they were when the snapshot began, one by one, while the store continues to change. Each item is
 * returned once. The iterator walks over the segments of the store; an item that is changed, moved or removed before
 * the walk has reached it is passed to `keep` by the store.
 *
 * ```
 *  segments at start ── walk ──────────────────────────────▶ step() ─▶ the item as it was
 *       │                                                         ▲
 *       └─ changed, moved or removed before the walk reached it ─▶ kept
 * ```
 */
export class StoreIterator {
  /** True until all items were returned or `close` was called. */
  isOpen = true;
  readonly #snapshotNumber: number;
  readonly #cursors: SegmentCursor[];
  /** Copies of the records that were passed to `keep`, and those of them that were returned. */
  readonly #preserved: Segment[] = [];
  #preservedOffset = 0;
  /** A piece of memory whose items were all returned, for the next ones. */
  #spare: Segment | null = null;
  /** The long value of the item that was returned last. */
  #pinned: LargeValue | null = null;
  /** Long values that were replaced before they were returned. Their memory is for the next that replace one. */
  readonly unusedValues: LargeValue[] = [];
  /** The number of items that the iterator has not returned yet, and the bytes of their keys and values. */
  itemsLeft: number;
  bytesLeft: number;

  constructor(snapshotNumber: number, cursors: SegmentCursor[], items: number, bytes: number) {
    this.#snapshotNumber = snapshotNumber;
    this.#cursors = cursors;
    this.itemsLeft = items;
    this.bytesLeft = bytes;
    if (items === 0) this.close();
  }

  /** Copies an item that is about to change, as it was when the snapshot began. */
  keep({ segment, at }: StoredItem): void {
    const size = segment.word(at, Word.size);
    let last = this.#preserved.at(-1);
    if (last === undefined || last.end + size > last.bytes.length) {
      last = this.#spare ?? new Segment(0, PRESERVED_SEGMENT_BYTES);
      this.#spare = null;
      last.end = 0;
      last.largeValues.length = 0;
      this.#preserved.push(last);
    }
    segment.largeValue(at)?.pin();
    last.copy(segment, at, size);
    last.end += size;
  }

  /**
   * Looks at one item. Returns it if it belongs to the snapshot and was not returned before, otherwise null. The caller
   * must use it before the store changes; only its long value lasts until the next step. Kept items are returned first,
   * so that their memory is freed soon.
   * @throws RaftkvError INVARIANT_BROKEN if the number or size of the items is less than when the snapshot began
   */
  step(): StoredItem | null {
    this.#pinned?.unpin();
    if (this.#pinned?.isUnused) this.unusedValues.push(this.#pinned);
    this.#pinned = null;
    const [preserved] = this.#preserved;
    if (preserved !== undefined) return this.#emit(this.#nextPreserved(preserved));
    const cursor = this.#cursors.at(-1);
    if (cursor === undefined) throw this.#countMismatchError();
    if (cursor.at >= cursor.end) {
      this.#cursors.pop();
      return null;
    }
    const { segment, at } = cursor;
    cursor.at += segment.word(at, Word.size);
    if ((segment.word(at, Word.lengths) & DEAD) !== 0 || segment.word(at, Word.snapshotNumber) === this.#snapshotNumber)
      return null;
    segment.setWord(at, Word.snapshotNumber, this.#snapshotNumber);
    segment.largeValue(at)?.pin();
    return this.#emit(new ItemInPlace(segment, at));
  }

  /** Ends the iteration and frees the items that were not returned yet. */
  close(): void {
    this.isOpen = false;
    this.#spare = null;
    this.#preserved.length = 0;
    this.#cursors.length = 0;
    this.unusedValues.length = 0;
  }

  #nextPreserved(segment: Segment): ItemInPlace {
    const item = new ItemInPlace(segment, this.#preservedOffset);
    this.#preservedOffset += segment.word(this.#preservedOffset, Word.size);
    if (this.#preservedOffset === segment.end) {
      this.#preserved.shift();
      this.#preservedOffset = 0;
      this.#spare = segment;
    }
    return item;
  }

  #emit(item: StoredItem): StoredItem {
    this.#pinned = item.longValue;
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
    return new RaftkvError('INVARIANT_BROKEN', `a snapshot of the store ended with ${missing} less than there were`);
  }
}
