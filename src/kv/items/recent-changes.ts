import { KEY_LENGTH_MASK, RECORD_HEADER_BYTES, type Segment, WordField } from '../records/segment.ts';

/** An in-memory ring buffer of recently changed keys, which subscribers read to keep their mirrors up to date. */

/** A position in the sequence of all changes, counted in 4-byte words. Later changes have higher offsets. */
export type ChangeOffset = number;

const WORD_BYTES = 4;
const WORD_SHIFT = 2;
const BLOCK_WORDS = 16 * 1024;
/** 8 MiB in total, or about 300,000 changes to 20-byte keys. A mirror that lags further behind starts over. */
const RING_BLOCKS = 128;

/** Written instead of a key length. The next two words hold the log index of the changes that follow. */
const LOG_ENTRY_MARKER = 0xffff_ffff;
const LOG_ENTRY_MARKER_WORDS = 3;
/** Written instead of a key length. The sequence continues in the next block. */
const NEXT_BLOCK_MARKER = 0xffff_fffe;
/** The space that one change may need: an entry marker, a length, the longest key and the end-of-block marker. */
const WORDS_PER_CHANGE_MAX = LOG_ENTRY_MARKER_WORDS + 1 + 64 + 1;

const TWO_TO_32 = 0x1_0000_0000;
const KEY_WORD_OFFSET = RECORD_HEADER_BYTES / WORD_BYTES;

class RingBlock {
  readonly words = new Uint32Array(BLOCK_WORDS);
  readonly bytes = Buffer.from(this.words.buffer);

  logIndexAt(at: number): number {
    return (this.words[at + 2] as number) * TWO_TO_32 + (this.words[at + 1] as number);
  }
}

/**
 * The keys of the most recently inserted, updated or removed items. Readers look up an item's current state themselves,
 * so one kind of record is enough. The ring is neither replicated nor persisted: it is empty after a restart or a
 * snapshot installation.
 *
 * ```
 *  block:  LOG_ENTRY_MARKER index │ length key │ length key │ LOG_ENTRY_MARKER index │ length key │ NEXT_BLOCK_MARKER
 * ```
 */
export class RecentChanges {
  readonly #blocks: (RingBlock | null)[] = Array.from({ length: RING_BLOCKS }, () => null);
  /** The words of the newest block; empty until the first change. */
  #newestBlockWords = new Uint32Array(0);
  /** The sequence number of the newest block (it never wraps), and the word offset at which its records end. */
  #newestBlockNumber = -1;
  #writeOffset = BLOCK_WORDS;
  /** The sequence number of the oldest block that is still in the ring. */
  #oldestBlockNumber = 0;
  /** The log index being applied, and the log index of the last entry marker in the newest block. */
  #applyingLogIndex = 0;
  #lastMarkedLogIndex = 0;
  /** The ring holds all changes of the entries after this log index. `Infinity` until the next entry is applied. */
  #completeAfterIndex = Number.POSITIVE_INFINITY;

  /** The offset just past the newest change. */
  get end(): ChangeOffset {
    return this.#newestBlockNumber * BLOCK_WORDS + this.#writeOffset;
  }

  /** The memory used by the ring. */
  get bytes(): number {
    return this.#blocks.filter((block) => block !== null).length * BLOCK_WORDS * WORD_BYTES;
  }

  /** The size of the changes from `offset` on. Once it reaches the ring's capacity, they start to be overwritten. */
  bytesSince(offset: ChangeOffset): number {
    return (this.end - offset) * WORD_BYTES;
  }

  /** Must be called before the log entry at `index` is applied. */
  beginLogEntry(index: number): void {
    this.#applyingLogIndex = index;
    if (this.#completeAfterIndex === Number.POSITIVE_INFINITY) this.#completeAfterIndex = index - 1;
  }

  /** Records a change to the item at `recordAt`. This runs for every write, so it copies the key word by word. */
  add(segment: Segment, recordAt: number): void {
    if (this.#writeOffset + WORDS_PER_CHANGE_MAX > BLOCK_WORDS) this.#startBlock();
    if (this.#lastMarkedLogIndex !== this.#applyingLogIndex) this.#writeEntryMarker();
    const from = segment.words;
    const words = this.#newestBlockWords;
    const record = recordAt >>> WORD_SHIFT;
    const length = (from[record + WordField.lengths] as number) & KEY_LENGTH_MASK;
    let at = this.#writeOffset;
    words[at++] = length;
    const end = record + KEY_WORD_OFFSET + ((length + WORD_BYTES - 1) >>> WORD_SHIFT);
    for (let i = record + KEY_WORD_OFFSET; i < end; i++) words[at++] = from[i] as number;
    this.#writeOffset = at;
  }

  /** Drops all history because any item may have changed. Every mirror must start over, even if it was up to date. */
  invalidate(): void {
    this.#newestBlockNumber++;
    this.#writeOffset = BLOCK_WORDS;
    this.#oldestBlockNumber = this.#newestBlockNumber + 1;
    this.#completeAfterIndex = Number.POSITIVE_INFINITY;
  }

  /** Whether the ring still holds all changes from `offset` on. */
  hasChangesFrom(offset: ChangeOffset): boolean {
    return offset >= this.#oldestBlockNumber * BLOCK_WORDS;
  }

  /** Returns the offset of the first change after log entry `index`, or null if some of those changes are gone. */
  offsetAfter(index: number): ChangeOffset | null {
    if (index < this.#completeAfterIndex) return null;
    let first = this.#oldestBlockNumber;
    while (first < this.#newestBlockNumber && this.#blockOf(first + 1).logIndexAt(0) <= index) first++;
    return this.#visitChanges(
      first * BLOCK_WORDS,
      (entry) => entry <= index,
      () => true,
    );
  }

  /**
   * Calls `visit` with the key of each change from `offset` on (as a byte range of `block`) until it returns false.
   * Returns the offset of the change at which it stopped, or `end`.
   */
  read(offset: ChangeOffset, visit: (block: Buffer, start: number, end: number) => boolean): ChangeOffset {
    return this.#visitChanges(offset, () => true, visit);
  }

  /** Like `read`, but also stops at the first log entry for which `shouldEnter` returns false. */
  #visitChanges(
    offset: ChangeOffset,
    shouldEnter: (entry: number) => boolean,
    visit: (block: Buffer, start: number, end: number) => boolean,
  ): ChangeOffset {
    const { end } = this;
    let blockNumber = Math.floor(offset / BLOCK_WORDS);
    let at = offset % BLOCK_WORDS;
    while (blockNumber * BLOCK_WORDS + at < end) {
      const block = this.#blockOf(blockNumber);
      const length = block.words[at] as number;
      if (length === NEXT_BLOCK_MARKER) {
        blockNumber++;
        at = 0;
      } else if (length === LOG_ENTRY_MARKER) {
        if (!shouldEnter(block.logIndexAt(at))) break;
        at += LOG_ENTRY_MARKER_WORDS;
      } else {
        const start = (at + 1) * WORD_BYTES;
        if (!visit(block.bytes, start, start + length)) break;
        at += 1 + Math.ceil(length / WORD_BYTES);
      }
    }
    return blockNumber * BLOCK_WORDS + at;
  }

  #blockOf(blockNumber: number): RingBlock {
    const slot = blockNumber % RING_BLOCKS;
    this.#blocks[slot] ??= new RingBlock();
    return this.#blocks[slot];
  }

  /** Starts a new block, overwriting the oldest if the ring is full. Every block begins with an entry marker. */
  #startBlock(): void {
    if (this.#writeOffset < BLOCK_WORDS) this.#newestBlockWords[this.#writeOffset] = NEXT_BLOCK_MARKER;
    this.#newestBlockNumber++;
    this.#writeOffset = 0;
    if (this.#newestBlockNumber - this.#oldestBlockNumber === RING_BLOCKS) {
      this.#oldestBlockNumber++;
      // The first entry of the new oldest block may have had earlier changes in the block being overwritten.
      this.#completeAfterIndex = Math.max(
        this.#completeAfterIndex,
        this.#blockOf(this.#oldestBlockNumber).logIndexAt(0),
      );
    }
    this.#newestBlockWords = this.#blockOf(this.#newestBlockNumber).words;
    this.#writeEntryMarker();
  }

  #writeEntryMarker(): void {
    this.#lastMarkedLogIndex = this.#applyingLogIndex;
    this.#newestBlockWords[this.#writeOffset] = LOG_ENTRY_MARKER;
    this.#newestBlockWords[this.#writeOffset + 1] = this.#applyingLogIndex;
    this.#newestBlockWords[this.#writeOffset + 2] = this.#applyingLogIndex / TWO_TO_32;
    this.#writeOffset += LOG_ENTRY_MARKER_WORDS;
  }
}
