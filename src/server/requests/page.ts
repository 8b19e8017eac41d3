import type { CopyWriter } from '../../kv/items/copy.ts';
import type { StoredItem } from '../../kv/items/stored-item.ts';
import type { Replica } from '../../replica/replica.ts';
import { Output } from '../../requests/output.ts';

/** A page is gathered at one moment, and waits in memory for its reader: 1 MiB takes about a millisecond. */
export const PAGE_BYTES_MAX = 1024 * 1024;
/** This many small items take less time to encode than a page of the maximum size. */
const PAGE_ITEMS_MAX = 1000;
/** The minimum cost of an item, so that skipping many expired items also ends a page. */
const ITEM_COST_BYTES = 64;

/** Bytes of a page. */
export interface Part {
  readonly bytes: Buffer;
  /** That of the item whose value they are: the store has them, too, until it is written again. Empty for others. */
  readonly key: string;
}

export function partBytes(parts: readonly Part[]): number {
  return parts.reduce((sum, { bytes }) => sum + bytes.length, 0);
}

/** How many of these bytes the store has all the same. */
export function sharedBytes(parts: readonly Part[], replica: Pick<Replica, 'get'>): number {
  return partBytes(parts.filter(({ key, bytes }) => key !== '' && replica.get(key)?.lastingValue === bytes));
}

/** How a protocol encodes the items of a subscription. */
export interface PageFormat {
  /** Formats with the same id produce the same bytes, so their subscribers can share a page. */
  readonly id: string;
  /** Whether every new mirror starts with a reset message, even if the client had no earlier position. */
  readonly startsWithReset: boolean;
  /** The bytes that mark the orderly end of the stream; null if closing the connection is enough. */
  readonly terminator: Buffer | null;
  createPage(nowMs: number): Page;
}

/** Filled again for each page. */
const text = new Output();

/** Items as they are at one moment, as a part of a reply. How they are written is up to each form of a listing. */
export abstract class Page implements CopyWriter {
  /** It has no item. */
  isEmpty = true;
  bytesMax = PAGE_BYTES_MAX;
  protected readonly output = text;
  #parts: Part[] = [];
  #bytes = 0;
  /** The part of `#bytes` that reports changes. */
  #changeBytes = 0;
  #itemsLeft = PAGE_ITEMS_MAX;
  readonly #listedBytesMax: number;

  /**
   * The item limit and `listedBytesMax` apply to listed items only.
   * Changes may fill the whole page, because a subscriber's mirror is only
   * complete when all of them fit into one step.
   */
  constructor(listedBytesMax: number = PAGE_BYTES_MAX) {
    this.#listedBytesMax = listedBytesMax;
    text.clear();
  }

  get isFull(): boolean {
    const listedBytes = this.#bytes - this.#changeBytes;
    return this.#bytes >= this.bytesMax || listedBytes >= this.#listedBytesMax || this.#itemsLeft === 0;
  }

  /** There is memory for so many bytes only. */
  limit(bytes: number): void {
    this.bytesMax = Math.min(this.bytesMax, bytes);
  }

  passed(): void {
    this.#bytes += ITEM_COST_BYTES;
  }

  item(item: StoredItem): void {
    this.isEmpty = false;
    this.#itemsLeft--;
    this.#bytes += ITEM_COST_BYTES;
    this.writeItem(item);
    this.endFullPart();
  }

  changed(key: string, item: StoredItem | null): void {
    this.#bytes += ITEM_COST_BYTES;
    if (item === null) this.writeDeleted(key);
    else this.writeItem(item);
    this.#changeBytes = this.#bytes;
    this.endFullPart();
  }

  restart(): void {
    text.clear();
    this.#parts = [];
    this.writeRestart();
  }

  /** The copy of a client that has read this equals the store as of `position`. */
  abstract position(position: string): void;
  /** A listing is at its end, or goes on with the key `next`. */
  abstract end(next: Buffer | null): void;
  protected abstract writeItem(item: StoredItem): void;
  protected abstract writeDeleted(key: string): void;
  protected abstract writeRestart(): void;

  /** Returns the bytes. The page is of no use afterwards. */
  take(): Part[] {
    if (text.length > 0) this.#endPart();
    return this.#parts;
  }

  /** Writes text with one character per byte, which counts. */
  protected write(written: string): void {
    this.count(written.length);
    text.latin1(written);
  }

  /** So many bytes more are on the page. */
  protected count(bytes: number): void {
    this.#bytes += bytes;
  }

  /** The value of the item `key`, which is not copied. What is in the output comes before it. */
  protected insert(key: string, bytes: Buffer): void {
    this.#endPart();
    this.#parts.push({ key, bytes });
  }

  protected endFullPart(): void {
    if (text.isFull) this.#endPart();
  }

  #endPart(): void {
    this.#parts.push({ key: '', bytes: Buffer.from(text.gathered()) });
    text.clear();
  }
}
