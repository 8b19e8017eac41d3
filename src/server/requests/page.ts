import type { ItemWriter } from '../../kv/items/mirror-cursor.ts';
import type { StoredItem } from '../../kv/items/stored-item.ts';
import type { Replica } from '../../replica/replica.ts';
import { Output } from '../../requests/output.ts';

/** A page is encoded without interruption, and kept until it is sent. 1 MiB takes about a millisecond. */
export const PAGE_BYTES_MAX = 1024 * 1024;
/** This many small items take less time to encode than a page of the maximum size. */
export const PAGE_ITEMS_MAX = 1000;
/** The minimum cost of an item, so that skipping many expired items also ends a page. */
const PER_ITEM_OVERHEAD_BYTES = 64;

/** A piece of a page. */
export interface PageChunk {
  readonly bytes: Buffer;
  /** If the bytes are an item's value, which the store references until it is overwritten: its key. Otherwise empty. */
  readonly key: string;
}

export function totalChunkBytes(parts: readonly PageChunk[]): number {
  return parts.reduce((sum, { bytes }) => sum + bytes.length, 0);
}

/** Returns how many of these bytes the store also references. */
export function bytesSharedWithStore(parts: readonly PageChunk[], replica: Pick<Replica, 'get'>): number {
  return totalChunkBytes(parts.filter(({ key, bytes }) => key !== '' && replica.get(key)?.stableValue === bytes));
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

/** Reused for every page. */
const scratchOutput = new Output();

/** A batch of items or changes, encoded at a single moment. Each protocol's subclass provides the encoding. */
export abstract class Page implements ItemWriter {
  /** Whether no item has been listed. */
  isEmpty = true;
  bytesMax = PAGE_BYTES_MAX;
  protected readonly output = scratchOutput;
  /** The subclass writes these at the end. */
  protected readonly folders: Buffer[] = [];
  #parts: PageChunk[] = [];
  #countedBytes = 0;
  /** The part of `#countedBytes` that reports changes. */
  #changeBytes = 0;
  #itemsLeft = PAGE_ITEMS_MAX;
  readonly #listedBytesMax: number;

  /**
   * The item limit and `listedBytesMax` apply to listed items only. Changes may fill the whole page, because a
   * subscriber's mirror is only complete when all of them fit into one step.
   */
  constructor(listedBytesMax: number = PAGE_BYTES_MAX) {
    this.#listedBytesMax = listedBytesMax;
    scratchOutput.clear();
  }

  get isFull(): boolean {
    const listedBytes = this.#countedBytes - this.#changeBytes;
    return this.#countedBytes >= this.bytesMax || listedBytes >= this.#listedBytesMax || this.#itemsLeft === 0;
  }

  /** Lowers the size limit when memory is scarce. */
  lowerBytesMax(bytes: number): void {
    this.bytesMax = Math.min(this.bytesMax, bytes);
  }

  lowerItemsMax(count: number): void {
    this.#itemsLeft = Math.min(this.#itemsLeft, count);
  }

  onExpiredItemSkipped(): void {
    this.#countedBytes += PER_ITEM_OVERHEAD_BYTES;
  }

  item(item: StoredItem): void {
    this.isEmpty = false;
    this.#itemsLeft--;
    this.#countedBytes += PER_ITEM_OVERHEAD_BYTES;
    this.writeItem(item);
    this.endFullPart();
  }

  folder(prefix: Buffer): void {
    this.isEmpty = false;
    this.#itemsLeft--;
    this.#countedBytes += PER_ITEM_OVERHEAD_BYTES + prefix.length;
    this.folders.push(prefix);
  }

  changed(key: string, item: StoredItem | null): void {
    this.#countedBytes += PER_ITEM_OVERHEAD_BYTES;
    if (item === null) this.writeDeleted(key);
    else this.writeItem(item);
    this.#changeBytes = this.#countedBytes;
    this.endFullPart();
  }

  restart(): void {
    scratchOutput.clear();
    this.#parts = [];
    this.writeRestart();
  }

  /** Writes that the client's mirror now equals the store as of `position`. */
  abstract position(position: string): void;
  /** Ends the page of a listing. `next` is the first key of the next page, or null on the last one. */
  abstract end(next: Buffer | null): void;
  protected abstract writeItem(item: StoredItem): void;
  protected abstract writeDeleted(key: string): void;
  protected abstract writeRestart(): void;

  /** Returns the encoded page, which must not be used afterward. */
  take(): PageChunk[] {
    if (scratchOutput.length > 0) this.#endPart();
    return this.#parts;
  }

  /** Writes latin1 text, and counts it against the size limit. */
  protected write(written: string): void {
    this.countBytes(written.length);
    scratchOutput.latin1(written);
  }

  /** Counts bytes against the size limit. */
  protected countBytes(bytes: number): void {
    this.#countedBytes += bytes;
  }

  /** Appends an item's value without copying it. */
  protected appendValueByReference(key: string, bytes: Buffer): void {
    this.#endPart();
    this.#parts.push({ key, bytes });
  }

  protected endFullPart(): void {
    if (scratchOutput.isFull) this.#endPart();
  }

  #endPart(): void {
    this.#parts.push({ key: '', bytes: Buffer.from(scratchOutput.bufferedBytes()) });
    scratchOutput.clear();
  }
}
