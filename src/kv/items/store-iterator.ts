import { RaftkvError } from '../../base/errors.ts';
import type { LongValue } from '../records/long-value.ts';
import type { Walk } from '../records/record-memory.ts';
import { DEAD, Segment, Word } from '../records/segment.ts';
import { ItemInPlace, type StoredItem } from './stored-item.ts';

/** The size of the pieces of memory for kept items: room for at least seven of the largest records. */
const KEPT_SEGMENT_BYTES = 128 * 1024;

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
  readonly #number: number;
  readonly #walks: Walk[];
  /** Copies of the records that were passed to `keep`, and those of them that were returned. */
  readonly #kept: Segment[] = [];
  #keptAt = 0;
  /** A piece of memory whose items were all returned, for the next ones. */
  #spare: Segment | null = null;
  /** The long value of the item that was returned last. */
  #lent: LongValue | null = null;
  /** Long values that were replaced before they were returned. Their memory is for the next that replace one. */
  readonly unusedValues: LongValue[] = [];
  /** The number of items that the iterator has not returned yet, and the bytes of their keys and values. */
  itemsLeft: number;
  bytesLeft: number;

  constructor(number: number, walks: Walk[], items: number, bytes: number) {
    this.#number = number;
    this.#walks = walks;
    this.itemsLeft = items;
    this.bytesLeft = bytes;
    if (items === 0) this.close();
  }

  /** Copies an item that is about to change, as it was when the snapshot began. */
  keep({ segment, at }: StoredItem): void {
    const size = segment.word(at, Word.size);
    let last = this.#kept.at(-1);
    if (last === undefined || last.end + size > last.bytes.length) {
      last = this.#spare ?? new Segment(0, KEPT_SEGMENT_BYTES);
      this.#spare = null;
      last.end = 0;
      last.longValues.length = 0;
      this.#kept.push(last);
    }
    segment.longValue(at)?.lend();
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
    this.#lent?.giveBack();
    if (this.#lent?.isUnused) this.unusedValues.push(this.#lent);
    this.#lent = null;
    const [kept] = this.#kept;
    if (kept !== undefined) return this.#given(this.#nextKept(kept));
    const walk = this.#walks.at(-1);
    if (walk === undefined) throw this.#lost();
    if (walk.at >= walk.end) {
      this.#walks.pop();
      return null;
    }
    const { segment, at } = walk;
    walk.at += segment.word(at, Word.size);
    if ((segment.word(at, Word.lengths) & DEAD) !== 0 || segment.word(at, Word.snapshotNumber) === this.#number)
      return null;
    segment.setWord(at, Word.snapshotNumber, this.#number);
    segment.longValue(at)?.lend();
    return this.#given(new ItemInPlace(segment, at));
  }

  /** Ends the iteration and frees the items that were not returned yet. */
  close(): void {
    this.isOpen = false;
    this.#spare = null;
    this.#kept.length = 0;
    this.#walks.length = 0;
    this.unusedValues.length = 0;
  }

  #nextKept(segment: Segment): ItemInPlace {
    const item = new ItemInPlace(segment, this.#keptAt);
    this.#keptAt += segment.word(this.#keptAt, Word.size);
    if (this.#keptAt === segment.end) {
      this.#kept.shift();
      this.#keptAt = 0;
      this.#spare = segment;
    }
    return item;
  }

  #given(item: StoredItem): StoredItem {
    this.#lent = item.longValue;
    this.itemsLeft--;
    this.bytesLeft -= item.keyLength + item.valueLength;
    if (this.itemsLeft === 0) {
      if (this.bytesLeft !== 0) throw this.#lost();
      this.close();
    }
    return item;
  }

  #lost(): RaftkvError {
    const what = `${this.itemsLeft} items and ${this.bytesLeft} bytes`;
    return new RaftkvError('INVARIANT_BROKEN', `a snapshot of the store ended with ${what} less than there were`);
  }
}
