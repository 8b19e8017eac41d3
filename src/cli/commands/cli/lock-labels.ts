/** Explains the items of application locks, whose raw values mean nothing to an operator. */
import { previewValue } from '../../../base/errors.ts';
import { hasLockId, lockValueOf } from '../../../base/lock-id.ts';
import type { Item } from '../../../client/api.ts';
import { parseQueue, queueKeyOf, timeoutKeyOf } from '../../../coordination/tickets.ts';
import { pluralize } from '../../terminal/output.ts';

/** Returns null for an ordinary item. */
export function describeLockItem(key: string, item: Item): string | null {
  if (item.ttlSeconds === null) return null;
  const value = item.value.toString();
  if (hasLockId(value)) {
    if (key.endsWith(timeoutKeyOf(''))) return "part of a lock queue: a slow waiter's request for more time";
    const holder = lockValueOf(value) === '' ? 'an unnamed holder' : previewValue(lockValueOf(value));
    return `a lock held by ${holder}; it does not expire while the holder keeps renewing it`;
  }
  if (!key.endsWith(queueKeyOf(''))) return null;
  const { served, issued } = parseQueue(item);
  // An application's own counter, such as `jobs.waiting`, is too small to have a served ticket.
  if (served === 0 || issued < served) return null;
  return `a lock queue with ${pluralize(issued - served, 'waiting client')}, including any that have given up`;
}
