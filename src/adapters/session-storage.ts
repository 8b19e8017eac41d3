/**
 * Loads, saves and renews sessions.
 *
 * express-session calls `touch` after every request that leaves the session data unchanged. Normally that only extends
 * the item's TTL, so the `cookie.expires` in the stored value goes stale, and reads derive it from the TTL instead. The
 * value is rewritten if the request changed the cookie itself, which express-session does not count as a change, and
 * once per cookie lifetime for the 0.2.0 adapter (see `stringifyPadded`).
 */
import { isDeepStrictEqual } from 'node:util';
import session, { type SessionData } from 'express-session';
import { previewValue, RaftkvError } from '../base/errors.ts';
import type { Client, Item } from '../client/main.ts';
import { notDoneError } from '../client/nodes/outcomes.ts';
import { internalsOf } from '../client/wrappers.ts';
import { type KeyspaceOptions, openKeyspace, TTL_ROUNDING_MS, ttlOptions } from './keyspace.ts';
import {
  type CookieSettings,
  cookieMsLeft,
  cookieSettingsOf,
  hasWholeLifetime,
  isSameCookie,
  isSameMaxAge,
  outlivesStoredDate,
  parsePadded,
  RENEWAL_MARGIN_MS,
  refreshCookieExpiry,
  renewedCookieMsLeft,
  stringifyPadded,
  withRenewedCookie,
} from './session-cookie.ts';
import { itemAsOfNow, LatestReads, type SessionRead } from './session-reads.ts';

export interface SessionStoreOptions extends KeyspaceOptions {
  /**
   * As a number: the idle timeout, in seconds, of a session whose cookie has no expiration date. Default: one day.
   * As a function: returns the TTL of every session, in seconds, regardless of its cookie.
   */
  readonly ttl?: number | ((session: SessionData) => number) | undefined;
  /** The same as a numeric `ttl`. */
  readonly ttlSeconds?: number | undefined;
  /** Store sessions without a TTL, so that they stay until they are destroyed. Implies `disableTouch`. */
  readonly disableTTL?: boolean | undefined;
  /** Do not renew a session on requests that leave it unchanged. */
  readonly disableTouch?: boolean | undefined;
  /**
   * Renew an unchanged session only if its last renewal is this many seconds old, or half of its lifetime if that is
   * less. An idle session may end that much earlier. By default, every request renews it. With this option, a slow
   * request that changes a session also cannot bring it back after it was destroyed.
   */
  readonly touchAfter?: number | undefined;
  /** Default: `JSON`. */
  readonly serializer?:
    | {
        stringify(session: SessionData): string;
        parse(text: string): SessionData | Promise<SessionData>;
      }
    | undefined;
}

const DAY_SECONDS = 24 * 3600;

type Mode = 'pipelined' | 'exclusive';

/** A request's session object as it was loaded or last saved. */
interface Origin {
  readonly cookie: CookieSettings;
  readonly read?: (SessionRead & { readonly endMs: number }) | undefined;
}

export function openSessions(client: Client, options: SessionStoreOptions) {
  const { prefix = 'session:', ttlSeconds = DAY_SECONDS, ttl = ttlSeconds } = options;
  const { disableTTL = false, disableTouch = false, touchAfter = 0 } = options;
  const items = openKeyspace(client, prefix);
  const expiresWithCookie = !disableTTL && typeof ttl === 'number';
  // Only sessions that are renewed, and stored as the 0.2.0 adapter would store them, need the padded date.
  const isPadded = expiresWithCookie && !disableTouch && options.serializer === undefined;
  const { serializer = { parse: parsePadded, stringify: isPadded ? stringifyPadded : JSON.stringify } } = options;
  const origins = new WeakMap<object, Origin>();
  const latestReads = new LatestReads();
  const inOrder = createCallQueue();

  const track = <Data extends SessionData>(data: Data, read?: Origin['read']): Data => {
    origins.set(data, { cookie: cookieSettingsOf(data), read });
    return data;
  };
  const parse = async (item: Item): Promise<SessionData> => serializer.parse(item.value.toString());
  const load = async (item: Item) => (expiresWithCookie ? refreshCookieExpiry(await parse(item), item) : parse(item));
  const lifetimeMs = (data: SessionData): number => {
    if (typeof ttl === 'number') return cookieMsLeft(data) ?? ttl * 1000;
    const seconds: unknown = ttl(data);
    if (typeof seconds === 'number' && !Number.isNaN(seconds)) return seconds * 1000;
    throw new RaftkvError(
      'REQUEST_INVALID',
      `the ttl function must return a number of seconds, not ${previewValue(seconds)}`,
    );
  };
  const ttlMsOf = (ms: number) => (disableTTL ? Number.POSITIVE_INFINITY : ms);
  const write = (id: string, mode: Mode, call: () => Promise<unknown>) =>
    inOrder(id, internalsOf(client) ? mode : 'exclusive', async () => {
      latestReads.delete(id);
      await call();
    });
  const destroy = (id: string) => write(id, 'pipelined', () => items.delete(id));
  /** When the session in `item` ends, unless it is renewed. */
  const endMsOf = (stored: SessionData, item: Item): number => {
    const msLeft = expiresWithCookie ? renewedCookieMsLeft(stored, item) : null;
    return Date.now() + (msLeft ?? (item.ttlSeconds ?? Number.POSITIVE_INFINITY) * 1000);
  };
  /** Whether `touchAfter` skips a renewal that would let a session last for `ms` from now, instead of until `endMs`. */
  const isRecent = (endMs: number, ms: number): boolean => {
    if (touchAfter === 0) return false;
    if (ms === Number.POSITIVE_INFINITY) return endMs === Number.POSITIVE_INFINITY;
    const ageMs = Date.now() + ms - endMs;
    // Leaving half of the lifetime keeps an active session alive, whatever the option says.
    return -TTL_ROUNDING_MS < ageMs && ageMs < touchAfter * 1000 && ageMs + TTL_ROUNDING_MS <= ms / 2;
  };
  /** Whether saving `value` would change nothing, and `touchAfter` skips the renewal. */
  const isRedundant = async (item: Item, value: string, ms: number): Promise<boolean> => {
    const [stored, saved] = await Promise.all([parse(item), serializer.parse(value)]);
    // Without a `maxAge`, a new date is not a renewal but a change.
    const contentOf = ({ cookie, ...data }: SessionData) => [data, cookie?.originalMaxAge ? null : cookie?.expires];
    // Fastify also ends a session at its cookie's date, even if the TTL is independent of that.
    const cookieMs = expiresWithCookie ? null : cookieMsLeft(saved);
    return (
      isRecent(endMsOf(stored, item), ttlMsOf(ms)) &&
      (cookieMs === null || isRecent(Date.now() + (cookieMsLeft(stored) ?? 0), cookieMs)) &&
      isSameCookie(cookieSettingsOf(stored), cookieSettingsOf(saved)) &&
      isDeepStrictEqual(contentOf(stored), contentOf(saved))
    );
  };

  /**
   * Renews the session in `item`. Returns false if the caller must read the item again first: either it has changed,
   * or it is from an earlier read (`isCurrent` is false), and another request may have renewed it for longer since.
   */
  async function renew(id: string, data: SessionData, item: Item, isCurrent: boolean): Promise<boolean> {
    // `data` is as old as its request. Only its cookie is used, because another request may have changed the rest.
    const stored = await parse(item);
    const { cookie } = data;
    const ms = lifetimeMs({ ...stored, cookie });
    const renewal = ttlOptions(expiresWithCookie && cookieMsLeft(data) !== null ? ms + RENEWAL_MARGIN_MS : ms);
    const isExtension = ms > 0 && (renewal.ttlSeconds ?? Number.POSITIVE_INFINITY) >= (item.ttlSeconds ?? 0);

    // A cookie that differs from the stored one was either changed by this request, or is outdated because another
    // request changed it. For a session object of unknown origin, accept the cookie only if it extends the session.
    const [given, current, known] = [cookieSettingsOf(data), cookieSettingsOf(stored), origins.get(data)?.cookie];
    const isChanged = !isSameCookie(given, current) && (known ? !isSameCookie(given, known) : isExtension);
    if (!isChanged && isRecent(endMsOf(stored, item), ms)) return true;
    if (!isCurrent && !(ms > 0 && hasWholeLifetime(data))) return false;
    if (isChanged) {
      const replaceCookie = async (latest: Item) => serializer.stringify({ ...(await parse(latest)), cookie });
      await (ms <= 0 ? items.delete(id) : items.update(id, replaceCookie, ttlOptions(ms), item));
      return true;
    }
    if (!isExtension || !isSameMaxAge(given, current)) return false;
    if (!isPadded || !outlivesStoredDate(data, item)) return items.renew(id, item, renewal);
    Object.assign(stored.cookie, { expires: cookie.expires });
    return items.replace(id, item, serializer.stringify(stored), renewal);
  }

  async function* entries() {
    for await (const [id, item] of items.entries('')) {
      const data = await load(item);
      if (data !== null) yield [id, data] as const;
    }
  }

  return {
    /** express-session has wrapped `plain` in `data`. Its request keeps the read from now on. */
    track<Data extends SessionData>(data: Data, plain: SessionData): Data {
      const read = origins.get(plain)?.read;
      if (read !== undefined) latestReads.delete(read.id);
      return track(data, read);
    },
    destroy,
    ids: () => items.names(''),
    clear: () => items.clear('').finally(() => latestReads.clear()),
    async get(id: string) {
      const read = await inOrder(id, 'pipelined', () => latestReads.read(id, () => items.get(id)));
      const data = read.item && (await load(read.item));
      return data && read.item && track(data, Object.assign(read, { endMs: endMsOf(data, read.item) }));
    },
    async set(id: string, data: SessionData) {
      const read = origins.get(data)?.read;
      const isLoaded = read?.id === id && data instanceof session.Session;
      const wasExpired = isLoaded && lifetimeMs(data) <= 0;
      const saved = isLoaded ? withRenewedCookie(data) : data;
      const ms = lifetimeMs(saved);
      track(data, read && { ...read, item: null });
      if (ms <= 0) return destroy(id);
      const [value, expiry] = [serializer.stringify(saved), ttlOptions(ttlMsOf(ms))];
      const overwrite = () => items.set(id, value, expiry);
      if (!isLoaded || (touchAfter === 0 && !wasExpired)) return write(id, 'pipelined', overwrite);
      await write(id, 'exclusive', async () => {
        if (await items.update(id, async () => value, expiry, read.item)) return;
        // A missing session that cannot have expired was destroyed, and must not return.
        if (!wasExpired && read.endMs - TTL_ROUNDING_MS <= Date.now()) await overwrite();
      });
    },
    async compareAndSet(id: string, generation: string, data: SessionData) {
      const ms = lifetimeMs(data);
      const value = ms <= 0 ? null : serializer.stringify(data);
      const hasGeneration = async (item: Item) => (generationOf(await parse(item)) ?? id) === generation;
      const replace = async (item: Item) => {
        if (!(await hasGeneration(item))) throw sessionGoneError();
        return value;
      };
      const save = async () => {
        const read = latestReads.get(id);
        const item = read?.item && (await hasGeneration(read.item)) ? itemAsOfNow(read) : null;
        if (touchAfter > 0 && item && value !== null && (await isRedundant(item, value, ms))) return true;
        latestReads.delete(id);
        return items.update(id, replace, ttlOptions(ttlMsOf(ms)), item);
      };
      if (!(await inOrder(id, 'exclusive', save))) throw sessionGoneError();
    },
    async touch(id: string, data: SessionData) {
      if (disableTouch || disableTTL) return;
      const { cookie, read } = origins.get(data) ?? {};
      const isLoaded = read?.id === id && read.item !== null;
      const isChanged = cookie && !isSameCookie(cookieSettingsOf(data), cookie);
      // Most page views end here, without parsing the item again.
      if (touchAfter > 0 && isLoaded && !isChanged && isRecent(read.endMs, lifetimeMs(data))) return;
      await inOrder(id, isChanged ? 'exclusive' : 'pipelined', async () => {
        const known = isLoaded && itemAsOfNow(read);
        if (known && (await renew(id, data, known, false))) return;
        const item = await items.get(id);
        // No retry is needed: a write that gets in first sets a fresh TTL itself.
        if (item !== null) await renew(id, data, item, true);
      });
    },
    async all() {
      const found: (readonly [string, SessionData])[] = [];
      for await (const entry of entries()) found.push(entry);
      return Object.fromEntries(found);
    },
    async count() {
      let count = 0;
      for await (const _ of entries()) count++;
      return count;
    },
  };
}

/**
 * Makes the calls on a session wait for earlier exclusive ones, because express-session redirects while it is still
 * saving. The client cannot order requests that a save has yet to make, or that a wrapper delays.
 */
function createCallQueue() {
  const lastSaves = new Map<string, Promise<unknown>>();
  return <Result>(id: string, mode: Mode, call: () => Promise<Result>): Promise<Result> => {
    if (mode === 'pipelined') return lastSaves.get(id)?.then(call, call) ?? call();
    const afterFailure = (error: unknown) => {
      // During an outage, the queued saves would otherwise time out one after another.
      if (error instanceof RaftkvError && (error.code === 'NOT_DONE' || error.code === 'OUTCOME_UNKNOWN'))
        throw notDoneError('an earlier save of the same session could not be completed');
      return call();
    };
    const result = lastSaves.get(id)?.then(call, afterFailure) ?? call();
    lastSaves.set(id, result);
    return result.finally(() => {
      if (lastSaves.get(id) === result) lastSaves.delete(id);
    });
  };
}

/** Undefined if the session was stored by express-session, or by an older `@fastify/session`. */
function generationOf(data: SessionData): unknown {
  return Reflect.get(data, '__fastifySessionMetadata')?.generation;
}

/** Not a RaftkvError, because `@fastify/session` prescribes the code. */
function sessionGoneError(): Error {
  const error = new Error('the session was not saved, because it has expired, or was destroyed or regenerated');
  return Object.assign(error, { code: 'ENOENT' });
}
