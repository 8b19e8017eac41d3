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
const ENTRY_MARKER = 0xffff_ffff;
const ENTRY_WORDS = 3;
/** Written instead of a key length. The sequence continues in the next block. */
const NEXT_BLOCK_MARKER = 0xffff_fffe;
/** The space that one change may need: an entry marker, a length, the longest key and the end-of-block marker. */
const RESERVED_WORDS = ENTRY_WORDS + 1 + 64 + 1;

const TWO_TO_32 = 0x1_0000_0000;
const KEY_WORD_OFFSET = RECORD_HEADER_BYTES / WORD_BYTES;

class Block {
  readonly words = new Uint32Array(BLOCK_WORDS);
  readonly bytes = Buffer.from(this.words.buffer);

  entryAt(at: number): number {
    return (this.words[at + 2] as number) * TWO_TO_32 + (this.words[at + 1] as number);
  }
}

/**
 * The keys of the most recently inserted, updated or removed items. Readers look up an item's current state themselves,
 * so one kind of record is enough. The ring is neither replicated nor persisted: it is empty after a restart or a
 * snapshot installation.
 *
 * ```
 *  block:  ENTRY_MARKER index │ length key │ length key │ ENTRY_MARKER index │ length key │ NEXT_BLOCK_MARKER
 * ```
 */
export class RecentChanges {
  readonly #blocks: (Block | null)[] = Array.from({ length: RING_BLOCKS }, () => null);
  /** The words of the newest block; empty until the first change. */
  #words = new Uint32Array(0);
  /** The sequence number of the newest block (it never wraps), and the word offset at which its records end. */
  #newestBlock = -1;
  #writeOffset = BLOCK_WORDS;
  /** The sequence number of the oldest block that is still in the ring. */
  #oldestBlock = 0;
  /** The log index being applied, and the log index of the last entry marker in the newest block. */
  #entryIndex = 0;
  #markedIndex = 0;
  /** The ring holds all changes of the entries after this log index. `Infinity` until the next entry is applied. */
  #completeAfterIndex = Number.POSITIVE_INFINITY;

  /** The offset just past the newest change. */
  get end(): ChangeOffset {
    return this.#newestBlock * BLOCK_WORDS + this.#writeOffset;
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
  startEntry(index: number): void {
    this.#entryIndex = index;
    if (this.#completeAfterIndex === Number.POSITIVE_INFINITY) this.#completeAfterIndex = index - 1;
  }

  /** Records a change to the item at `recordAt`. This runs for every write, so it copies the key word by word. */
  add(segment: Segment, recordAt: number): void {
    if (this.#writeOffset + RESERVED_WORDS > BLOCK_WORDS) this.#startBlock();
    if (this.#markedIndex !== this.#entryIndex) this.#writeEntryMarker();
    const from = segment.words;
    const words = this.#words;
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
    this.#newestBlock++;
    this.#writeOffset = BLOCK_WORDS;
    this.#oldestBlock = this.#newestBlock + 1;
    this.#completeAfterIndex = Number.POSITIVE_INFINITY;
  }

  /** Whether the ring still holds all changes from `offset` on. */
  has(offset: ChangeOffset): boolean {
    return offset >= this.#oldestBlock * BLOCK_WORDS;
  }

  /** Returns the offset of the first change after log entry `index`, or null if some of those changes are gone. */
  offsetAfter(index: number): ChangeOffset | null {
    if (index < this.#completeAfterIndex) return null;
    let first = this.#oldestBlock;
    while (first < this.#newestBlock && this.#blockOf(first + 1).entryAt(0) <= index) first++;
    return this.#walk(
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
    return this.#walk(offset, () => true, visit);
  }

  /** Like `read`, but also stops at the first log entry for which `shouldEnter` returns false. */
  #walk(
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
      } else if (length === ENTRY_MARKER) {
        if (!shouldEnter(block.entryAt(at))) break;
        at += ENTRY_WORDS;
      } else {
        const start = (at + 1) * WORD_BYTES;
        if (!visit(block.bytes, start, start + length)) break;
        at += 1 + Math.ceil(length / WORD_BYTES);
      }
    }
    return blockNumber * BLOCK_WORDS + at;
  }

  #blockOf(blockNumber: number): Block {
    const slot = blockNumber % RING_BLOCKS;
    this.#blocks[slot] ??= new Block();
    return this.#blocks[slot];
  }

  /** Starts a new block, overwriting the oldest if the ring is full. Every block begins with an entry marker. */
  #startBlock(): void {
    if (this.#writeOffset < BLOCK_WORDS) this.#words[this.#writeOffset] = NEXT_BLOCK_MARKER;
    this.#newestBlock++;
    this.#writeOffset = 0;
    if (this.#newestBlock - this.#oldestBlock === RING_BLOCKS) {
      this.#oldestBlock++;
      // The first entry of the new oldest block may have had earlier changes in the block being overwritten.
      this.#completeAfterIndex = Math.max(this.#completeAfterIndex, this.#blockOf(this.#oldestBlock).entryAt(0));
    }
    this.#words = this.#blockOf(this.#newestBlock).words;
    this.#writeEntryMarker();
  }

  #writeEntryMarker(): void {
    this.#markedIndex = this.#entryIndex;
    this.#words[this.#writeOffset] = ENTRY_MARKER;
    this.#words[this.#writeOffset + 1] = this.#entryIndex;
    this.#words[this.#writeOffset + 2] = this.#entryIndex / TWO_TO_32;
    this.#writeOffset += ENTRY_WORDS;
  }
}
