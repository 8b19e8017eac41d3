/** Explains the items of application locks, whose raw values mean nothing to an operator. */

import { previewValue } from '../../../base/errors.ts';
import { formatCountWithNoun } from '../../../base/format.ts';
import { hasLockId, lockValueOf } from '../../../base/lock-id.ts';
import { parseTickets, ticketsKeyOf, ticketTimeoutKeyOf } from '../../../base/lock-tickets.ts';
import type { Client, Item } from '../../../client/api.ts';
import { internalsOf } from '../../../client/wrappers.ts';

/** Returns the line that follows the description of an item, or nothing if nobody waits for it. */
export async function describeWaiters(client: Client, key: string, item: Item | null): Promise<string> {
  const internals = internalsOf(client);
  if (!item?.ttlSeconds || internals === undefined) return '';
  // The item is worth showing even without the count.
  const count = await internals.countWaiters(key).catch(() => 0);
  return count ? `\n  ${formatCountWithNoun(count, 'waiting client')}` : '';
}

export function isLockItem({ ttlSeconds, value }: Item): boolean {
  return ttlSeconds !== null && hasLockId(value.toString());
}

/** Returns null for an ordinary item. */
export function describeLockItem(key: string, item: Item): string | null {
  if (item.ttlSeconds === null) return null;
  const value = item.value.toString();
  if (hasLockId(value)) {
    if (key.endsWith(ticketTimeoutKeyOf(''))) return "part of a lock queue: a slow waiter's request for more time";
    const holder = lockValueOf(value) === '' ? 'an unnamed holder' : previewValue(lockValueOf(value));
    return `a lock held by ${holder}; it does not expire while the holder keeps renewing it`;
  }
  if (!key.endsWith(ticketsKeyOf(''))) return null;
  const { served, issued } = parseTickets(value);
  // An application's own counter, such as `jobs.waiting`, is too small to have a served ticket.
  if (served === 0 || issued < served) return null;
  return `a lock queue with ${formatCountWithNoun(issued - served, 'waiting client')}, including any that have given up`;
}
