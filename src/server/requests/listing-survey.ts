/**
 * A first pass, in short steps, for the listings whose page can span any number of keys.
 *
 * - **Locks, and keys that match a pattern:** it finds the unexpired ones, and the page then reads only those. Such a
 *   page is no snapshot, but it has every such item in its range that existed throughout.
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
/** The keys that one page of a search examines: tens of milliseconds of work, and 20 round trips for a million. */
export const SEARCHED_KEYS_MAX = 50_000;

export class ListingSurvey implements FolderWriter {
  readonly kind = 'survey';
  readonly foundKeys: Buffer[] = [];
  /** The first key that has not been examined; null after the last. */
  nextKey: Buffer | null;
  readonly #listing: ListingRequest;
  readonly #slot: { chargeMemory(bytes: number): void };
  /** One more than a page has, so that the last page is known to be the last. */
  #entriesLeft: number;
  /** How many more keys later steps may examine. */
  #keysLeft: number;
  #stepItemsLeft = 0;

  constructor(listing: ListingRequest, from: Buffer, slot: { chargeMemory(bytes: number): void }) {
    this.#slot = slot;
    this.#listing = listing;
    this.nextKey = listing.pattern?.narrow(listing.key) === null ? null : from;
    this.#keysLeft = listing.pattern ? SEARCHED_KEYS_MAX : Number.POSITIVE_INFINITY;
    this.#entriesLeft = Math.min(listing.itemsMax ?? PAGE_ITEMS_MAX, PAGE_ITEMS_MAX) + 1;
  }

  /** Returns whether the survey is complete. */
  step(store: Store, timeMs: number): boolean {
    this.#stepItemsLeft = Math.min(ITEMS_PER_STEP, this.#keysLeft);
    this.#keysLeft -= this.#stepItemsLeft;
    this.nextKey &&= writeItemsAndFolders(store, this.#listing, this.nextKey, timeMs, this);
    return this.nextKey === null || this.#entriesLeft === 0 || this.#keysLeft === 0;
  }

  get isFull(): boolean {
    return this.#stepItemsLeft === 0 || this.#entriesLeft === 0;
  }

  onExpiredItemSkipped(): void {
    this.#stepItemsLeft--;
  }

  item(item: StoredItem): void {
    this.#stepItemsLeft--;
    const { isLocksOnly, pattern } = this.#listing;
    if (isLocksOnly && !isListedLock(item)) return;
    if (pattern?.matches(item.segment.bytes, item.keyOffset, item.valueOffset) === false) return;
    if (isLocksOnly || pattern) {
      this.foundKeys.push(Buffer.from(item.key, 'latin1'));
      this.#slot.chargeMemory(LISTED_KEY_BYTES);
    }
    this.#entriesLeft--;
  }

  folder(): void {
    this.#stepItemsLeft = 0;
    this.#entriesLeft--;
  }
}
