import { KEY_LENGTH_MASK, RECORD_HEADER_BYTES, type Segment, Word } from '../records/segment.ts';

/** A place in the sequence of all changes, in words of 4 bytes. What is recorded later has a higher one. */
export type ChangeOffset = number;

const WORD_BYTES = 4;
const WORD_SHIFT = 2;
const BLOCK_WORDS = 16 * 1024;
/** 8 MiB: some 300,000 changes of keys with 20 bytes. A copy that has missed more of them begins again. */
const RING_BLOCKS = 128;

/** In place of the length of a key: two words with an index follow. The next changes are of that entry. */
const ENTRY_MARKER = 0xffff_ffff;
const ENTRY_WORDS = 3;
/** In place of the length of a key: the sequence goes on in the next block. */
const NEXT_BLOCK_MARKER = 0xffff_fffe;
/** The longest record, with its entry before it, and the word that ends the block. */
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
 * The names of the items that were inserted, changed or removed last, in a ring of memory. Whether an item exists now
 * is for the reader to look up, so one kind of record is enough. It is local and in memory only: a node that has just
 * started, or has installed a snapshot, knows nothing of what was before.
 *
 * ```
 *  block:  ENTRY index │ length key │ length key │ ENTRY index │ length key │ CONTINUED
 * ```
 */
export class RecentChanges {
  readonly #blocks: (Block | null)[] = Array.from({ length: RING_BLOCKS }, () => null);
  /** Those of the newest block; at first of none. */
  #words = new Uint32Array(0);
  /** The number of the newest block, counted since the beginning, and where its records end. */
  #newestBlock = -1;
  #writeOffset = BLOCK_WORDS;
  /** The number of the oldest block. */
  #oldest = 0;
  /** The entry that is being applied, and the last one that is named in the newest block. */
  #entryIndex = 0;
  #markedIndex = 0;
  /** All changes of the entries behind this one are here. `Infinity` until the next entry. */
  #completeAfterIndex = Number.POSITIVE_INFINITY;

  /** Behind the newest change. */
  get end(): ChangeOffset {
    return this.#newestBlock * BLOCK_WORDS + this.#writeOffset;
  }

  /** The memory that it uses. */
  get bytes(): number {
    return this.#blocks.filter((block) => block !== null).length * BLOCK_WORDS * WORD_BYTES;
  }

  /** The memory of the changes from `offset` on. At `BLOCKS` blocks they begin to be forgotten. */
  bytesBehind(offset: ChangeOffset): number {
    return (this.end - offset) * WORD_BYTES;
  }

  /** The entry at `index` is about to be applied. */
  startEntry(index: number): void {
    this.#entryIndex = index;
    if (this.#completeAfterIndex === Number.POSITIVE_INFINITY) this.#completeAfterIndex = index - 1;
  }

  /** The item whose record is at `recordAt` has changed. Each write comes here, so the key is copied in words. */
  add(segment: Segment, recordAt: number): void {
    if (this.#writeOffset + RESERVED_WORDS > BLOCK_WORDS) this.#nextBlock();
    if (this.#markedIndex !== this.#entryIndex) this.#writeEntryMarker();
    const from = segment.words;
    const words = this.#words;
    const record = recordAt >>> WORD_SHIFT;
    const length = (from[record + Word.lengths] as number) & KEY_LENGTH_MASK;
    let at = this.#writeOffset;
    words[at++] = length;
    const end = record + KEY_WORD_OFFSET + ((length + WORD_BYTES - 1) >>> WORD_SHIFT);
    for (let i = record + KEY_WORD_OFFSET; i < end; i++) words[at++] = from[i] as number;
    this.#writeOffset = at;
  }

  /** Any item may have changed. Who follows the changes has to begin again, even if it was at their end. */
  forget(): void {
    this.#newestBlock++;
    this.#writeOffset = BLOCK_WORDS;
    this.#oldest = this.#newestBlock + 1;
    this.#completeAfterIndex = Number.POSITIVE_INFINITY;
  }

  /** Whether all changes from `offset` on are here. */
  has(offset: ChangeOffset): boolean {
    return offset >= this.#oldest * BLOCK_WORDS;
  }

  /** Returns where the changes of the entries behind `index` begin; null if some of them were forgotten. */
  behind(index: number): ChangeOffset | null {
    if (index < this.#completeAfterIndex) return null;
    let first = this.#oldest;
    while (first < this.#newestBlock && this.#blockOf(first + 1).entryAt(0) <= index) first++;
    return this.#walk(
      first * BLOCK_WORDS,
      (entry) => entry <= index,
      () => true,
    );
  }

  /**
   * Calls `visit` with the key of each change from `offset` on, which lies in `block` from `start` to `end`, until it
   * returns false. Returns where that change begins, or the end.
   */
  read(offset: ChangeOffset, visit: (block: Buffer, start: number, end: number) => boolean): ChangeOffset {
    return this.#walk(offset, () => true, visit);
  }

  /** The same, but ends at the first entry for which `enter` returns false. */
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

  /** Each block begins with the entry of its first change. */
  #nextBlock(): void {
    if (this.#writeOffset < BLOCK_WORDS) this.#words[this.#writeOffset] = NEXT_BLOCK_MARKER;
    this.#newestBlock++;
    this.#writeOffset = 0;
    if (this.#newestBlock - this.#oldest === RING_BLOCKS) {
      this.#oldest++;
      // Its first changes may have been in the block that is used again.
      this.#completeAfterIndex = Math.max(this.#completeAfterIndex, this.#blockOf(this.#oldest).entryAt(0));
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
