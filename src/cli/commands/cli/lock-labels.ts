/** Explains the items of application locks, whose raw values mean nothing to an operator. */

import { previewValue } from '../../../base/errors.ts';
import { formatCountWithNoun } from '../../../base/format.ts';
import { hasLockId, lockValueOf } from '../../../base/lock-id.ts';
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
export function describeLockItem(item: Item): string | null {
  if (!isLockItem(item)) return null;
  const label = lockValueOf(item.value.toString());
  const holder = label === '' ? 'an unnamed holder' : previewValue(label);
  return `a lock held by ${holder}; it does not expire while the holder keeps renewing it`;
}
