import { commandSpecOf } from '../../requests/commands.ts';
import { countGet, countTouch } from './counters.ts';
import type { ReplyContext } from './protocol.ts';
import type { FoundItem, Slot } from './slots.ts';

/**
 * Reading an item for a reply, and its side effects, in any protocol. Reply writers drive this, because a value is
 * copied straight from the store to the output, and only as fast as the client reads.
 */

/** Returns the item of a single-key read, or null for a miss. */
export function itemReadBySlot({ execution, found, key }: Slot, { replica }: ReplyContext): FoundItem | null {
  return (execution === 'read' ? replica.get(key) : found?.[0]) ?? null;
}

/** Returns the later of cluster time, which stands still without writes, and this node's clock, which may lag. */
export function freshNowMs({ replica, nowMs }: ReplyContext): number {
  return Math.max(replica.clusterTimeMs(), nowMs);
}

/**
 * Counts the read of one key, notifies watchers and updates the item's access time. Call it after writing the item,
 * because a reply may show the previous access time.
 * @param item null for a miss
 */
export function recordFetch(slot: Slot, key: string, item: FoundItem | null, context: ReplyContext): void {
  const { counters: group, isMeta } = commandSpecOf(slot.command);
  if (group !== 'metaTouch') countGet(item !== null, context.counters);
  if (group === 'getAndTouch' || group === 'metaTouch') countTouch(item !== null, context.counters);
  context.onKeyFetched(key, item);
  if (item !== null && !(isMeta && slot.meta.has('u'))) updateAccessTime(key, item, context);
}

/** Like `recordFetch`, for a touch whose reply describes the item without its value. */
export function recordTouch(key: string, item: FoundItem | null, context: ReplyContext): void {
  countTouch(item !== null, context.counters);
  if (item !== null) updateAccessTime(key, item, context);
}

/** Does nothing if the item has been written since it was found. */
function updateAccessTime(key: string, found: FoundItem, { replica, nowMs }: ReplyContext): void {
  const isInStore = found.copyValue !== undefined;
  const item = isInStore ? found : replica.get(key);
  // `Slot.onWriteResult` has made the access time positive, and a later write makes it negative again.
  const isFetched = isInStore || (item !== undefined && item.accessedAtSeconds > 0);
  if (item !== undefined && isFetched) item.accessedAtSeconds = Math.trunc(nowMs / 1000);
}
