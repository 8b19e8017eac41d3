/**
 * Provides features of `RaftkvClient` for any `Client`. This is the only code that tells a client from an application's
 * wrapper around one.
 *
 * Testing for a method is not enough. `{ ...client, list }` has a `keys` that bypasses its `list`, and a wrapper's
 * `touch` may drop the third argument. A wrapper is therefore called only through the methods of `Client`.
 */
import type { Client, Item, RaftkvClient } from './api.ts';
import { isTransactionsUnsupported } from './nodes/outcomes.ts';

/** In the global registry, so that the package's ES module and CommonJS builds recognize each other's clients. */
const ORIGINAL_CLIENT = Symbol.for('raftkv.OriginalClient');

/** The mark refers to the client itself, so it does not hold for a proxy or for an object that inherits it. */
export function markOriginal(client: RaftkvClient): RaftkvClient {
  return Object.defineProperty(client, ORIGINAL_CLIENT, { value: client, configurable: true });
}

function isOriginal(client: Client): client is RaftkvClient {
  return Reflect.get(client, ORIGINAL_CLIENT) === client;
}

/** Never aborted for a wrapper that forwards only methods. There, the next call fails with `ClientClosed`. */
export function closeSignalOf(client: Client): AbortSignal {
  const signal: unknown = Reflect.get(client, 'closeSignal');
  return signal instanceof AbortSignal ? signal : new AbortController().signal;
}

/** Returns the `keyPrefix`; empty for a wrapper that forwards only methods. */
export function clientPrefixOf(client: Client): string {
  const prefix: unknown = Reflect.get(client, 'keyPrefix');
  return typeof prefix === 'string' ? prefix : '';
}

export async function* listEntries(client: Client, keyPrefix: string): AsyncGenerator<[key: string, item: Item]> {
  for (let page = await client.list(keyPrefix); page.size > 0; ) {
    yield* page;
    page = await client.list(keyPrefix, { after: [...page.keys()].at(-1) ?? '' });
  }
}

export async function* listKeys(client: Client, keyPrefix: string): AsyncGenerator<string> {
  if (isOriginal(client)) yield* client.keys(keyPrefix);
  else for await (const [key] of listEntries(client, keyPrefix)) yield key;
}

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
  if (isOriginal(client)) {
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
