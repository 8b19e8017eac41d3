/** Extends the TTL of an item without changing it, for locks, holds and web sessions. */
import type { Client, Item } from './api.ts';
import { isUnwrapped } from './lifecycle.ts';
import { isTransactionsUnsupported } from './nodes/outcomes.ts';

/** Four renewals per TTL leave time for retries. */
export const renewalIntervalMs = (ttlSeconds: number) => (ttlSeconds * 1000) / 4;

/**
 * Sets the TTL of `item` in one write, unless it has changed since it was read. Returns its cas unique afterwards, or
 * null if it has changed.
 *
 * A conditional `touch` keeps the cas unique and notifies no subscriber. The value is rewritten instead if the cluster
 * has no transactions, or if the client is a wrapper: one that dropped the condition would renew another holder's lock.
 */
export async function renewItem(
  client: Client,
  key: string,
  item: Item,
  ttlSeconds: number | undefined,
): Promise<string | null> {
  if (isUnwrapped(client)) {
    try {
      return (await client.touch(key, ttlSeconds, item.unique)) ? item.unique : null;
    } catch (error) {
      if (!isTransactionsUnsupported(error)) throw error;
    }
  }
  const [isStored, current] = await Promise.all([
    client.cas(key, item.value, item.unique, { flags: item.flags, ...(ttlSeconds !== undefined && { ttlSeconds }) }),
    client.getItem(key),
  ]);
  return isStored && current?.value.equals(item.value) ? current.unique : null;
}
