import { writeItemsAndFolders } from '../../kv/items/folders.ts';
import { isListedLock } from '../../kv/items/lock-order.ts';
import { ensureKeyOrder, findResumeKey } from '../../kv/items/mirror-cursor.ts';
import type { ListingRequest } from '../../requests/arguments.ts';
import { argumentOf } from '../../requests/arguments.ts';
import { ListingSurvey } from './listing-survey.ts';
import { type Page, type PageChunk, totalChunkBytes } from './page.ts';
import type { ReplyContext } from './protocol.ts';
import { isInSnapshot, type SnapshotLimits } from './read-snapshot.ts';
import type { Slot } from './slots.ts';

/** The reply to `list`: one page of items, encoded at a single moment and then sent as fast as the client reads. */

/**
 * Encodes the page and keeps it in `slot.progress`. Returns its parts, or null if the time slice has ended while the
 * keys are still being sorted or surveyed.
 */
export function buildListingPage(
  slot: Slot,
  context: ReplyContext,
  limits: SnapshotLimits,
  createPage: (listing: ListingRequest, nowMs: number) => Page,
): readonly PageChunk[] | null {
  const listing = argumentOf(slot, 'listing');
  const { store, timeMs } = context.replica.view;
  const isFiltered = listing.isLocksOnly || listing.pattern !== undefined;
  if (isFiltered || listing.separator) slot.progress ??= new ListingSurvey(listing, listing.from, slot);
  const { progress } = slot;
  const survey = progress?.kind === 'survey' ? progress : undefined;
  // A single key is no more work than a `get`.
  const isCheap = listing.isExact && listing.namedKeys === undefined;
  do if (!isCheap && !context.continueOrYield()) return null;
  while (!ensureKeyOrder(store, listing) || survey?.step(store, timeMs) === false);
  const page = createPage(listing, Math.max(timeMs, context.nowMs));
  if (listing.itemsMax !== undefined) page.lowerItemsMax(listing.itemsMax);
  const from =
    progress?.kind === 'scan' ? findResumeKey(store, listing, listing.from, timeMs, progress.passed) : listing.from;
  const keys = isFiltered ? survey?.foundKeys : listing.namedKeys;
  const next = keys
    ? (writeNamedItems(keys, listing, context, limits, page) ?? survey?.nextKey ?? null)
    : writeItemsAndFolders(store, listing, from, timeMs, page);
  // A page may cover only expired items. The scan continues, because the client needs a key to request the next page.
  // A search returns instead, so that its caller sees progress and can give up.
  if (next !== null && page.isEmpty && listing.pattern === undefined) {
    const passed = { nextKey: next, changeOffset: store.changes.end };
    slot.progress = listing.isLocksOnly ? new ListingSurvey(listing, next, slot) : { kind: 'scan', passed };
    return buildListingPage(slot, context, limits, createPage);
  }
  page.end(next);
  const parts = page.take();
  slot.progress = { kind: 'page', parts, partCount: 0 };
  slot.chargeMemory(totalChunkBytes(parts));
  return parts;
}

/** Returns the first key that does not fit into the page, if any. The snapshot of the client's own keys always fits. */
function writeNamedItems(
  keys: readonly Buffer[],
  listing: ListingRequest,
  context: ReplyContext,
  limits: SnapshotLimits,
  page: Page,
): Buffer | null {
  const { store, timeMs } = context.replica.view;
  let itemCount = 0;
  let valueBytes = 0;
  for (const key of keys) {
    const item = store.find(key, 0, key.length);
    if (item === undefined || item.expiresAtMs <= timeMs || (listing.isLocksOnly && !isListedLock(item))) continue;
    const mustFit = listing.namedKeys !== undefined && isInSnapshot(itemCount, valueBytes, limits);
    if (itemCount === listing.itemsMax || (page.isFull && !mustFit)) return key;
    page.item(item);
    itemCount++;
    valueBytes += item.valueLength;
  }
  return null;
}

export function hasPage({ progress }: Slot): boolean {
  return progress?.kind === 'page';
}

/** Writes the gathered page. Returns false if it must be called again to finish. */
export function sendPage({ progress }: Slot, context: ReplyContext): boolean {
  if (progress?.kind !== 'page') return false;
  for (const { bytes } of progress.parts.slice(progress.partCount)) {
    // A large part is sent in pieces, and nothing may be written until it is complete.
    if (progress.partCount > 0 && !context.continueOrYieldAfterKey()) return false;
    context.output.writeImmutableValue('', bytes);
    progress.partCount++;
  }
  return true;
}
