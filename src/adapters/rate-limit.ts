/**
 * The rate-limit store (`raftkv/rate-limit`). Each visitor has one counter, which is created by the first hit
 * and whose TTL is the window. `incr` does not return the TTL, so reset times are read separately and cached.
 */
import { RaftkvError } from '../base/errors.ts';
import { checkOptions } from '../client/arguments.ts';
import type { Client, Item } from '../client/main.ts';
import { runMultiStep, type TrackWrite } from '../client/multi-step.ts';
import { checkMethods, checkUnused, type Signatures } from '../client/unused-arguments.ts';
import { KEYSPACE_RULES, type KeyspaceOptions, openKeyspace, TTL_ROUNDING_MS, ttlOptions } from './keyspace.ts';

/** The default of express-rate-limit. */
const DEFAULT_WINDOW_MS = 60_000;

type Awaitable<Value> = Value | Promise<Value>;
type HitCount = { totalHits: number; resetTime: Date | undefined };

/** As loose as express-rate-limit's `Store`, so that a variable of either type can hold the other. */
export type RateLimitStore = {
  init?(options: { windowMs: number }): Awaitable<void>;
  get?(key: string): Awaitable<HitCount | undefined>;
  increment(key: string): Awaitable<HitCount>;
  decrement(key: string): Awaitable<void>;
  resetKey(key: string): Awaitable<void>;
  resetAll?(): Awaitable<void>;
  shutdown?(): Awaitable<void>;
  localKeys?: boolean;
  prefix?: string;
};

export interface RateLimitStoreOptions extends KeyspaceOptions {}

const SIGNATURES: Signatures<Omit<RateLimitStore, 'shutdown'>> = {
  init: { count: 1, isSync: true },
  get: 1,
  increment: 1,
  decrement: 1,
  resetKey: 1,
  resetAll: 0,
};

/** What this process last saw of a visitor's window. */
interface Window {
  hits: number;
  readonly resetMs: number;
}

/**
 * Returns a store for one rate limiter of any framework. `prefix` is required, and limiters that have the same one share
 * their counters.
 * @throws RaftkvError REQUEST_INVALID
 */
export function rateLimitStore(client: Client, options: RateLimitStoreOptions = {}): RateLimitStore {
  checkUnused('rateLimitStore', 2, arguments);
  checkOptions(options, KEYSPACE_RULES);
  if (!options.prefix) {
    const remedy =
      "Give each limiter its own, such as { prefix: 'login-limit:' }. To keep the counts that were stored without one, " +
      "pass 'limit:%/WINDOW_MS/LIMIT:' with the limiter's numbers, or 'limit:%/WINDOW_MS:' if its limit is a function.";
    throw new RaftkvError('REQUEST_INVALID', 'rateLimitStore requires the option prefix', remedy);
  }
  const items = openKeyspace(client, options.prefix);
  let windowTtl = ttlOptions(DEFAULT_WINDOW_MS);
  let givenWindowMs: number | undefined;
  /** By key, oldest first. */
  const windows = new Map<string, Window>();

  const resetTimeOf = (item: Item | null) => Date.now() + (item?.ttlSeconds ?? 0) * 1000;
  /** Returns the reset time. A counter that someone has set without a TTL would otherwise block its visitor forever. */
  const ensureWindow = async (key: string, item: Item | null) => {
    const { ttlSeconds } = windowTtl;
    if (item?.ttlSeconds !== null || ttlSeconds === undefined) return resetTimeOf(item);
    await client.touch(key, ttlSeconds);
    return resetTimeOf({ ...item, ttlSeconds });
  };
  const remember = (key: string, window: Window) => {
    const nowMs = Date.now();
    for (const [oldKey, { resetMs }] of windows) {
      if (resetMs > nowMs) break;
      windows.delete(oldKey);
    }
    windows.delete(key);
    windows.set(key, window);
    return window;
  };
  const countHit = async (key: string, track: TrackWrite): Promise<Window> => {
    const cached = windows.get(key);
    const counted = track(client.incr(key, 1, windowTtl)).then(Number);
    if (cached === undefined || cached.resetMs - TTL_ROUNDING_MS <= Date.now()) {
      const [hits, item] = await Promise.all([counted, client.getItem(key)]);
      // A wrapper may have let the read overtake the increment.
      const isCurrent = Number(item?.value) >= hits;
      return remember(key, { hits, resetMs: await ensureWindow(key, isCurrent ? item : await client.getItem(key)) });
    }
    const hits = await counted;
    // If the count has not grown, another process may have reset the counter, which starts a new window.
    if (hits <= cached.hits)
      return remember(key, { hits, resetMs: await ensureWindow(key, await client.getItem(key)) });
    cached.hits = hits;
    return { ...cached };
  };

  const store: RateLimitStore = {
    // express-rate-limit compares prefixes to detect a request that is counted twice.
    prefix: items.fullPrefix,
    localKeys: false,
    init({ windowMs }) {
      const earlierMs = givenWindowMs ?? windowMs;
      // express-rate-limit only logs the error below. With the longer window, neither limiter lets too much through.
      if (windowMs >= earlierMs) {
        givenWindowMs = windowMs;
        windowTtl = ttlOptions(windowMs);
      }
      if (windowMs === earlierMs) return;
      const message = `one store cannot count windows of both ${earlierMs} ms and ${windowMs} ms`;
      throw new RaftkvError('REQUEST_INVALID', message, 'Call rateLimitStore once for each limiter.');
    },
    async get(key) {
      const item = await items.get(key);
      return item === null ? undefined : { totalHits: Number(item.value), resetTime: new Date(resetTimeOf(item)) };
    },
    async increment(key) {
      const { hits, resetMs } = await runMultiStep((track) => countHit(items.keyOf(key), track));
      return { totalHits: hits, resetTime: new Date(resetMs) };
    },
    async decrement(key) {
      await client.incr(items.keyOf(key), -1, windowTtl);
    },
    async resetKey(key) {
      windows.delete(items.keyOf(key));
      await items.delete(key);
    },
    async resetAll() {
      windows.clear();
      await items.clear('');
    },
  };
  return checkMethods('rateLimitStore', SIGNATURES, store);
}
