import type { Store } from 'express-rate-limit';
import { checkOptions } from '../client/arguments.ts';
import type { Client, Item } from '../client/main.ts';
import { KEYSPACE_RULES, type KeyspaceOptions, openKeyspace, ttlOptions } from './keyspace.ts';

/** That of express-rate-limit. */
const DEFAULT_WINDOW_MS = 60_000;

/**
 * Returns a store for one limiter of express-rate-limit, whose counts are below `prefix`, `limit:` by default. The
 * window of a count begins with its first hit, and has whole seconds.
 * @throws RaftkvError REQUEST_INVALID
 */
export function rateLimitStore(client: Client, options: KeyspaceOptions = {}): Store {
  checkOptions(options, KEYSPACE_RULES);
  const { prefix = 'limit:' } = options;
  const items = openKeyspace(client, prefix);
  let window = ttlOptions(DEFAULT_WINDOW_MS);
  /** When the counts end that were hit lately, so that a further hit is one request and not two. */
  const resetTimes = new Map<string, number>();

  const resetTimeOf = (item: Item | null) => Date.now() + (item?.ttlSeconds ?? 0) * 1000;
  const findResetTime = async (key: string): Promise<number> => {
    const nowMs = Date.now();
    const knownMs = resetTimes.get(key) ?? 0;
    if (knownMs > nowMs) return knownMs;
    const resetMs = resetTimeOf(await client.getItem(key));
    for (const [old, oldMs] of resetTimes) {
      if (oldMs > nowMs) break;
      resetTimes.delete(old);
    }
    // Behind all others, so that the oldest come first.
    resetTimes.delete(key);
    resetTimes.set(key, resetMs);
    return resetMs;
  };

  return {
    prefix,
    localKeys: false,
    init({ windowMs }) {
      window = ttlOptions(windowMs);
    },
    async get(key) {
      const item = await items.get(key);
      return item === null ? undefined : { totalHits: Number(item.value), resetTime: new Date(resetTimeOf(item)) };
    },
    async increment(name) {
      const key = items.keyOf(name);
      const [hits, resetMs] = await Promise.all([client.incr(key, 1, window), findResetTime(key)]);
      return { totalHits: Number(hits), resetTime: new Date(resetMs) };
    },
    async decrement(key) {
      await client.incr(items.keyOf(key), -1, window);
    },
    async resetKey(key) {
      resetTimes.delete(items.keyOf(key));
      await items.delete(key);
    },
    async resetAll() {
      resetTimes.clear();
      await items.clear('');
    },
  };
}
