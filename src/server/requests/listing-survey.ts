/**
 * A first pass, in short steps, for the listings whose page can span any number of keys.
 *
 * - **Locks:** it finds the unexpired ones, and the page then reads only those. Such a page is no snapshot, but it has
 *   every lock in its range that was held throughout.
 * - **Folders:** each seek may have to sort a block of the key order. The page repeats the seeks without interruption,
 *   and then finds the blocks sorted.
 */
import { type FolderWriter, writeItemsAndFolders } from '../../kv/items/folders.ts';
import { isListedLock } from '../../kv/items/lock-order.ts';
import type { Store } from '../../kv/items/store.ts';
import type { StoredItem } from '../../kv/items/stored-item.ts';
import { LISTED_KEY_BYTES, type ListingRequest } from '../../requests/arguments.ts';
import { PAGE_ITEMS_MAX } from './page.ts';

/** Keeps a step well under a millisecond. */
const ITEMS_PER_STEP = 256;

export class ListingSurvey implements FolderWriter {
  readonly kind = 'survey';
  readonly lockKeys: Buffer[] = [];
  /** The first key that has not been examined; null after the last. */
  nextKey: Buffer | null;
  readonly #listing: ListingRequest;
  readonly #slot: { chargeMemory(bytes: number): void };
  /** One more than a page has, so that the last page is known to be the last. */
  #entriesLeft: number;
  #stepItemsLeft = 0;

  constructor(listing: ListingRequest, from: Buffer, slot: { chargeMemory(bytes: number): void }) {
    this.#slot = slot;
    this.#listing = listing;
    this.nextKey = from;
    this.#entriesLeft = Math.min(listing.itemsMax ?? PAGE_ITEMS_MAX, PAGE_ITEMS_MAX) + 1;
  }

  /** Returns whether the survey is complete. */
  step(store: Store, timeMs: number): boolean {
    this.#stepItemsLeft = ITEMS_PER_STEP;
    this.nextKey &&= writeItemsAndFolders(store, this.#listing, this.nextKey, timeMs, this);
    return this.nextKey === null || this.#entriesLeft === 0;
  }

  get isFull(): boolean {
    return this.#stepItemsLeft === 0 || this.#entriesLeft === 0;
  }

  onExpiredItemSkipped(): void {
    this.#stepItemsLeft--;
  }

  item(item: StoredItem): void {
    this.#stepItemsLeft--;
    if (this.#listing.isLocksOnly) {
      if (!isListedLock(item)) return;
      this.lockKeys.push(Buffer.from(item.key, 'latin1'));
      this.#slot.chargeMemory(LISTED_KEY_BYTES);
    }
    this.#entriesLeft--;
  }

  folder(): void {
    this.#stepItemsLeft = 0;
    this.#entriesLeft--;
  }
}
