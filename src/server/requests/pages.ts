import { LAST_CHUNK } from '../../http/chunks.ts';
import { isChunkedStream } from '../../http/events.ts';
import { goOnBehind, isOrdered, writeItems } from '../../kv/items/copy.ts';
import type { ListingRequest } from '../../requests/request.ts';
import { EventPage, JsonPage } from './json-pages.ts';
import { LinePage } from './line-page.ts';
import { type Page, partBytes } from './page.ts';
import type { AnswerContext, Slot } from './slots.ts';

/** So many items of a page need less time than the longest page, however short they are. */
const PAGE_ITEMS_MAX = 1000;

export function newPage(asked: ListingRequest, nowMs: number): Page {
  switch (asked.form) {
    case 'lines':
      return new LinePage(asked.shown, PAGE_ITEMS_MAX, nowMs);
    case 'json':
      return new JsonPage(asked, PAGE_ITEMS_MAX);
    case 'events':
      return new EventPage(asked, PAGE_ITEMS_MAX);
  }
}

/** The bytes that mark the orderly end of a subscription; null if closing the connection is enough. */
export function terminatorOf(asked: ListingRequest): Buffer | null {
  return isChunkedStream(asked) ? LAST_CHUNK : null;
}

/** Writes the reply to `list`. False if it has stopped in the middle of it. */
export function writePage(slot: Slot, context: AnswerContext): boolean {
  return (slot.page !== null || gatherPage(slot, context)) && sendPage(slot, context);
}

/**
 * Gathers what a listing shows. False if the keys are not in order yet, and others have to be served before that goes
 * on.
 */
export function gatherPage(slot: Slot, context: AnswerContext): boolean {
  const { asked } = slot;
  if (asked === null) return true;
  const { store, timeMs } = context.replica.view;
  // One item is no more work than a get.
  if (!asked.isExact) {
    do if (!context.mayGoOn()) return false;
    while (!isOrdered(store, asked));
  }
  const page = newPage(asked, Math.max(timeMs, context.nowMs));
  const from = slot.passed === null ? asked.from : goOnBehind(store, asked, asked.from, timeMs, slot.passed);
  const next = writeItems(store, asked, from, timeMs, page);
  // A million items may be due at once. The client could not go on behind a page without any key.
  if (next !== null && page.isEmpty) {
    slot.passed = { next, at: store.changes.end };
    return gatherPage(slot, context);
  }
  page.end(next);
  slot.page = page.take();
  slot.hold(partBytes(slot.page));
  return true;
}

/** Writes what was gathered. False if it has stopped in the middle of it. */
export function sendPage(slot: Slot, context: AnswerContext): boolean {
  for (const { bytes } of slot.page?.slice(slot.keysAnswered) ?? []) {
    // A large part is sent in pieces, and is held until then.
    if (slot.keysAnswered > 0 && !context.mayWriteMore()) return false;
    context.output.lasting('', bytes);
    slot.keysAnswered++;
  }
  return true;
}
