/**
 * The rate-limit store (`raftkv/rate-limit`). Each visitor has one counter, which is created by the first hit
 * and whose TTL is the window. `incr` does not return the TTL, so reset times are read separately and cached.
 *
 * Limiters that share a counter reset each other, so the default keys contain the window and the limit, which are the
 * same in every process: `limit:%/60000/100:visitor`.
 */
import { RaftkvError } from '../base/errors.ts';
import { checkOptions } from '../client/arguments.ts';
import type { Client, Item } from '../client/main.ts';
import { runMultiStep, type TrackWrite } from '../client/multi-step.ts';
import { checkMethods, checkUnused, type Signatures } from '../client/unused-arguments.ts';
import { KEYSPACE_RULES, type KeyspaceOptions, openKeyspace, TTL_ROUNDING_MS, ttlOptions } from './keyspace.ts';

/** The default of express-rate-limit. */
const DEFAULT_WINDOW_MS = 60_000;
const DEFAULT_PREFIX = 'limit:';
/** A keyspace escapes `%` in names, so no visitor's name can address another limiter's counter. */
const SECTION_MARK = '%/';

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

/** Frameworks pass all of their options to `init`. Their `limit` may be a function. */
interface Policy {
  readonly windowMs: number;
  readonly limit?: unknown;
}

/**
 * For the default counters of a client, by prefix: the store that was initialized for them, or null if several were.
 */
const ownersByClient = new WeakMap<Client, Map<string, RateLimitStore | null>>();

function sectionOf({ windowMs, limit }: Policy): string {
  return `${SECTION_MARK}${windowMs}${typeof limit === 'number' ? `/${limit}` : ''}:`;
}

/**
 * Returns a store for one rate limiter of any framework. Limiters share their counters if they have the same `prefix`,
 * or none and the same window and limit.
 * @throws RaftkvError REQUEST_INVALID
 */
export function rateLimitStore(client: Client, options: RateLimitStoreOptions = {}): RateLimitStore {
  checkUnused('rateLimitStore', 2, arguments);
  checkOptions(options, KEYSPACE_RULES);
  const { prefix } = options;
  const openCounters = (policy: Policy) =>
    prefix === undefined ? openKeyspace(client, DEFAULT_PREFIX, sectionOf(policy)) : openKeyspace(client, prefix);
  let items = openCounters({ windowMs: DEFAULT_WINDOW_MS });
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
  const owners = ownersByClient.get(client) ?? new Map<string, RateLimitStore | null>();
  ownersByClient.set(client, owners);
  const isShared = () => prefix === undefined && owners.has(items.fullPrefix) && owners.get(items.fullPrefix) !== store;
  /** A reset after each successful request would let unlimited requests through the other limiter. */
  const checkUnshared = () => {
    if (!isShared()) return;
    const message = 'another limiter has the same window and limit, so its counters would be reset too';
    throw new RaftkvError('REQUEST_INVALID', message, 'Give each limiter its own prefix.');
  };

  const store: RateLimitStore = {
    // express-rate-limit compares prefixes to detect a request that is counted twice.
    prefix: items.fullPrefix,
    localKeys: false,
    init(policy) {
      const { windowMs } = policy;
      const earlierMs = givenWindowMs ?? windowMs;
      // express-rate-limit only logs the error below. With the longer window, neither limiter lets too much through.
      if (windowMs >= earlierMs) {
        givenWindowMs = windowMs;
        windowTtl = ttlOptions(windowMs);
        items = openCounters(policy);
        store.prefix = items.fullPrefix;
        if (prefix === undefined) owners.set(items.fullPrefix, isShared() ? null : store);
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
      checkUnshared();
      windows.delete(items.keyOf(key));
      await items.delete(key);
    },
    async resetAll() {
      checkUnshared();
      windows.clear();
      await items.clear('');
    },
  };
  return checkMethods('rateLimitStore', SIGNATURES, store);
}
