/**
 * The rate-limit store (`raftkv/rate-limit`). Each visitor has one counter, which is created by the first hit
 * and whose TTL is the window. `incr` does not return the TTL, so reset times are read separately and cached.
 *
 * Limiters that share a counter reset each other, so the default keys contain the window and the limit, which are the
 * same in every process: `limit:%/60000/100:visitor`. Version 1 counted in `limit:visitor`. Such a count is added until
 * it expires, or an upgrade would give every visitor a new allowance.
 */
import { RaftkvError } from '../base/errors.ts';
import { checkOptions } from '../client/arguments.ts';
import type { Client, Item } from '../client/main.ts';
import { runMultiStep, type TrackWrite } from '../client/multi-step.ts';
import { checkMethods, checkUnused, type Signatures } from '../client/unused-arguments.ts';
import { listKeys } from '../client/wrappers.ts';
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
  /** The count under the key of version 1. Once it is 0, it is not read again in this window. */
  inheritedHits?: number;
}

/** Frameworks pass all of their options to `init`. Their `limit` may be a function. */
interface Policy {
  readonly windowMs: number;
  readonly limit?: unknown;
}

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
  const inherited = prefix === undefined ? openKeyspace(client, DEFAULT_PREFIX) : undefined;
  let items = openCounters({ windowMs: DEFAULT_WINDOW_MS });
  let windowTtl = ttlOptions(DEFAULT_WINDOW_MS);
  let givenWindowMs: number | undefined;
  /** By key, oldest first. */
  const windows = new Map<string, Window>();

  const hitsOf = (item: Item | null | undefined) => Number(item?.value ?? 0);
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
  const countAllHits = async (name: string, track: TrackWrite): Promise<HitCount> => {
    const key = items.keyOf(name);
    const reading = windows.get(key)?.inheritedHits === 0 ? undefined : inherited?.get(name);
    const [inheritedItem, { hits, resetMs }] = await Promise.all([reading, countHit(key, track)]);
    const inheritedHits = hitsOf(inheritedItem);
    const window = windows.get(key);
    if (window !== undefined) window.inheritedHits = inheritedHits;
    return { totalHits: hits + inheritedHits, resetTime: new Date(resetMs) };
  };
  const clearInherited = async (track: TrackWrite) => {
    for await (const key of listKeys(client, DEFAULT_PREFIX))
      if (!key.startsWith(DEFAULT_PREFIX + SECTION_MARK)) await track(client.delete(key));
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
      }
      if (windowMs === earlierMs) return;
      const message = `one store cannot count windows of both ${earlierMs} ms and ${windowMs} ms`;
      throw new RaftkvError('REQUEST_INVALID', message, 'Call rateLimitStore once for each limiter.');
    },
    async get(key) {
      const [own, inheritedItem] = await Promise.all([items.get(key), inherited?.get(key)]);
      const item = own ?? inheritedItem;
      if (!item) return undefined;
      return { totalHits: hitsOf(own) + hitsOf(inheritedItem), resetTime: new Date(resetTimeOf(item)) };
    },
    increment: async (key) => runMultiStep((track) => countAllHits(key, track)),
    async decrement(key) {
      await client.incr(items.keyOf(key), -1, windowTtl);
    },
    async resetKey(key) {
      windows.delete(items.keyOf(key));
      await runMultiStep(async (track) => {
        const [inheritedItem] = await Promise.all([inherited?.get(key), track(items.delete(key))]);
        if (inheritedItem) await inherited?.delete(key);
      });
    },
    async resetAll() {
      windows.clear();
      await runMultiStep(async (track) => {
        await track(items.clear(''));
        if (inherited) await clearInherited(track);
      });
    },
  };
  return checkMethods('rateLimitStore', SIGNATURES, store);
}
