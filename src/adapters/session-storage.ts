/**
 * Loads, saves and renews sessions.
 *
 * express-session calls `touch` after every request that leaves the session data unchanged. Normally that only extends
 * the item's TTL, so the `cookie.expires` in the stored value goes stale, and reads derive it from the TTL instead. The
 * value is rewritten if the request changed the cookie itself, which express-session does not count as a change.
 *
 * A save never recreates a missing session, because a logout may have removed it. To outlast a slow request, a session
 * that is near its end is therefore also renewed while the request is open.
 *
 * Fastify's sessions end at their stored date instead. The store cannot tell whether their request will save them, so
 * the TTL that it adds for a slow request must not extend the login.
 */
import { isDeepStrictEqual } from 'node:util';
import session, { type SessionData } from 'express-session';
import { previewValue, RaftkvError } from '../base/errors.ts';
import type { Client, Item } from '../client/main.ts';
import { internalsOf } from '../client/wrappers.ts';
import { type KeyspaceOptions, openKeyspace, TTL_ROUNDING_MS, ttlOptions, type Write } from './keyspace.ts';
import {
  type CookieSettings,
  cookieMsLeft,
  cookieSettingsOf,
  fastifyEndMsOf,
  hasWholeLifetime,
  isSameCookie,
  isSameMaxAge,
  markFastifyEnd,
  parsePadded,
  RENEWAL_MARGIN_MS,
  refreshCookieExpiry,
  renewedCookieMsLeft,
  withRenewedCookie,
} from './session-cookie.ts';
import { createSessionQueue, type Stored } from './session-queue.ts';
import { itemAsOfNow, LatestReads, type SessionRead } from './session-reads.ts';

interface ExpressRequest {
  readonly session?: unknown;
  readonly upgrade?: boolean;
  readonly res?: { readonly writableEnded?: boolean };
}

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
   * less. An idle session may end that much earlier. By default, every request renews it.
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
/** Lets a request end, or opt out by unsetting `req.session`, before its session is renewed for it. */
const RENEWAL_DELAY_MS_MAX = 1_000;
const DELETION: Write = { value: null, options: {} };

/** `endMs` is until when a request can save the session, unless it is renewed. */
type DatedRead = SessionRead & { endMs: number };

/** A request's session object as it was loaded or last saved. */
interface Origin {
  readonly cookie: CookieSettings;
  readonly read?: DatedRead | undefined;
  /** The application has set `cookie.expires` or `maxAge` on this object. */
  readonly hasOwnDate: boolean;
}

export function openSessions(client: Client, options: SessionStoreOptions) {
  const { prefix = 'session:', ttlSeconds = DAY_SECONDS, ttl = ttlSeconds } = options;
  const { disableTTL = false, disableTouch = false, touchAfter = 0 } = options;
  const items = openKeyspace(client, prefix);
  const expiresWithCookie = !disableTTL && typeof ttl === 'number';
  const { serializer = { parse: parsePadded, stringify: JSON.stringify } } = options;
  const origins = new WeakMap<object, Origin>();
  /** What a request has last stored of its own session. */
  const lastSaves = new WeakMap<object, Pick<DatedRead, 'id' | 'endMs'>>();
  const latestReads = new LatestReads();
  // A wrapper may reorder the calls on a session, so only the client itself is trusted to keep their order.
  const queue = createSessionQueue(items, latestReads, internalsOf(client) !== undefined);

  const track = <Data extends SessionData>(data: Data, read?: Origin['read'], hasOwnDate = false): Data => {
    origins.set(data, { cookie: cookieSettingsOf(data), read, hasOwnDate });
    return data;
  };
  const parse = async (item: Stored): Promise<SessionData> => serializer.parse(item.value.toString());
  /** The time left of a session that ends at its stored date, whatever its TTL. Null for any other session. */
  const fixedMsLeft = (stored: SessionData) => (expiresWithCookie && isFastify(stored) ? cookieMsLeft(stored) : null);
  const hasEnded = (stored: SessionData) => (fixedMsLeft(stored) ?? Number.POSITIVE_INFINITY) <= 0;
  /**
   * Includes a session past its stored date that a slow request may still save. Otherwise, "log out everywhere" would
   * miss it.
   */
  const load = async (item: Item) => {
    const data = await parse(item);
    if (fixedMsLeft(data) !== null) return itemEndMsOf(data, item) > Date.now() ? data : null;
    return expiresWithCookie ? refreshCookieExpiry(data, item) : data;
  };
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
  const writeOf = (data: SessionData, ms = lifetimeMs(data)): Write =>
    ms <= 0 ? DELETION : { value: serializer.stringify(data), options: ttlOptions(ttlMsOf(ms)) };
  const saveCookie = (id: string, data: SessionData, known?: Item | null) => {
    const change = async (item: Stored | null) => {
      const stored = item && (await parse(item));
      if (!stored || isSameCookie(cookieSettingsOf(stored), cookieSettingsOf(data))) return null;
      return writeOf({ ...stored, cookie: data.cookie });
    };
    return queue.save(id, change, known);
  };
  /** Until when a request can save the session in `item`, unless it is renewed. */
  const itemEndMsOf = (stored: SessionData, item: Item): number => {
    const msLeft = expiresWithCookie ? renewedCookieMsLeft(stored, item) : null;
    return Date.now() + (msLeft ?? (item.ttlSeconds ?? Number.POSITIVE_INFINITY) * 1000);
  };
  /** Until when a new request finds the session in `item`, unless it is renewed. */
  const endMsOf = (stored: SessionData, item: Item): number => {
    const msLeft = fixedMsLeft(stored);
    return msLeft === null ? itemEndMsOf(stored, item) : Date.now() + msLeft;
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

  const renewalOf = (data: SessionData, ms: number) =>
    ttlOptions(expiresWithCookie && cookieMsLeft(data) !== null ? ms + RENEWAL_MARGIN_MS : ms);

  /**
   * Returns the renewal that leaves a request at least half of its session's lifetime, or null if it needs none. A
   * failure is left to the request's save to report.
   */
  function planRenewal(data: SessionData, read: DatedRead): (() => Promise<void>) | null {
    const { id, item } = read;
    if (disableTouch || disableTTL || item === null) return null;
    const ms = lifetimeMs(withRenewedCookie(data));
    if (read.endMs - Date.now() >= ms / 2) return null;
    const newTtl = renewalOf(data, ms);
    return async () => {
      const startMs = Date.now();
      if (await items.renew(id, item, newTtl).catch(() => false)) read.endMs = startMs + ms;
    };
  }

  async function renewForExpress(data: SessionData, read: DatedRead): Promise<void> {
    const renewal = planRenewal(data, read);
    if (renewal === null) return;
    const request: ExpressRequest = Reflect.get(data, 'req');
    // A WebSocket's handshake has no response whose end would save the session.
    const renewIfInUse = () => request.session && !request.upgrade && !request.res?.writableEnded && renewal();
    setTimeout(renewIfInUse, Math.max(0, Math.min(RENEWAL_DELAY_MS_MAX, (read.endMs - Date.now()) / 2))).unref();
  }

  async function renewForFastify(data: SessionData, read: DatedRead): Promise<void> {
    await planRenewal(data, read)?.();
  }

  /**
   * Renews the session in `item`. Returns false if the caller must read the item again first: either it has changed,
   * or it is from an earlier read (`isCurrent` is false), and another request may have renewed it for longer since.
   */
  async function renew(id: string, data: SessionData, item: Item, isCurrent: boolean): Promise<boolean> {
    // `data` is as old as its request. Only its cookie is used, because another request may have changed the rest.
    const stored = await parse(item);
    const { cookie } = data;
    const ms = lifetimeMs({ ...stored, cookie });
    const renewal = renewalOf(data, ms);
    const isExtension = ms > 0 && (renewal.ttlSeconds ?? Number.POSITIVE_INFINITY) >= (item.ttlSeconds ?? 0);

    // A cookie that differs from the stored one was either changed by this request, or is outdated because another
    // request changed it. For a session object of unknown origin, accept the cookie only if it extends the session.
    const [given, current, known] = [cookieSettingsOf(data), cookieSettingsOf(stored), origins.get(data)?.cookie];
    const isChanged = !isSameCookie(given, current) && (known ? !isSameCookie(given, known) : isExtension);
    if (!isChanged && isRecent(endMsOf(stored, item), ms)) return true;
    if (!isCurrent && !(ms > 0 && hasWholeLifetime(data))) return false;
    if (isChanged) return saveCookie(id, data, item);
    if (!isExtension || !isSameMaxAge(given, current)) return false;
    if (fixedMsLeft(stored) === null) return items.renew(id, item, renewal);
    return items.replace(id, item, serializer.stringify({ ...stored, cookie }), ttlOptions(ms));
  }

  /** What a request last knew of the stored session. Undefined for plain data, a new session, or a copy. */
  const lastKnown = (id: string, data: SessionData) =>
    data instanceof session.Session
      ? [lastSaves.get(data), origins.get(data)?.read].find((known) => known?.id === id)
      : undefined;

  async function* entries() {
    for await (const { name: id, item } of items.entries('')) {
      const data = await load(item);
      if (data !== null) yield [id, data] as const;
    }
  }

  return {
    /** express-session has wrapped `plain` in `data`. Its request keeps the read from now on. */
    track<Data extends SessionData>(data: Data, plain: SessionData, isReload: boolean): Data {
      const read = origins.get(plain)?.read;
      if (read !== undefined) latestReads.delete(read.id);
      if (read !== undefined && !isReload && !isFromLoad(data)) renewForExpress(data, read).catch(() => {});
      return track(data, read);
    },
    destroy: async (id: string) => void (await queue.save(id, DELETION)),
    ids: () => items.names(''),
    clear: () => items.clear('').finally(() => latestReads.clear()),
    async get(id: string) {
      const read = await queue.afterSaves(id, () => latestReads.read(id, () => items.get(id)));
      const data = read.item && (await load(read.item));
      if (!data || !read.item) return null;
      if (hasEnded(data)) {
        // This request may be a logout, which will not find the session. A slow request must not undo that.
        const deleteIfEnded = async (stored: Stored | null) =>
          stored && hasEnded(await parse(stored)) ? DELETION : null;
        await queue.save(id, deleteIfEnded).catch(allowReadOnlyUser);
        return null;
      }
      const dated = Object.assign(read, { endMs: itemEndMsOf(data, read.item) });
      // Fastify makes no other call at the start of a request.
      if (isFastify(data)) {
        await renewForFastify(data, dated).catch(() => {});
        markFastifyEnd(data, dated.endMs);
      }
      return track(data, dated);
    },
    async set(id: string, data: SessionData) {
      const origin = origins.get(data);
      const read = origin?.read;
      const isLive = data instanceof session.Session;
      const isLoaded = isLive && read?.id === id;
      const hasOwnDate = origin && (origin.hasOwnDate || !isSameMaxAge(origin.cookie, cookieSettingsOf(data)));
      const isRenewal = isLive && !hasOwnDate && (lifetimeMs(data) <= 0 || (isLoaded && !isFromLoad(data)));
      const write = writeOf(isRenewal ? withRenewedCookie(data) : data);
      const known = lastKnown(id, data);
      const endMs = Date.now() + (write.options.ttlSeconds ?? Number.POSITIVE_INFINITY) * 1000;
      track(data, read && { ...read, item: null }, hasOwnDate);
      if (write === DELETION) return void (await queue.save(id, write));
      // A session that has gone missing must not return. Even if it was due to expire, a logout may have come first.
      const change = known ? async (stored: Stored | null) => stored && write : write;
      const isSaved = await queue.save(id, change, isLoaded ? read.item : null);
      if (known && !isSaved) return checkNotExpired(known.endMs);
      if (isLoaded || (isLive && data.id === id)) lastSaves.set(data, { id, endMs });
    },
    async compareAndSet(id: string, generation: string, data: SessionData) {
      const ms = lifetimeMs(data);
      const write = writeOf(data, ms);
      await queue.save(id, async (stored) => {
        // Fastify ignores `ENOENT`, which is right only after a logout, or if the request has changed nothing.
        if (!stored && Reflect.get(data, 'isModified')?.call(data)) checkNotExpired(fastifyEndMsOf(data));
        if (!stored || (generationOf(await parse(stored)) ?? id) !== generation) throw sessionGoneError();
        const read = latestReads.get(id);
        const item = touchAfter > 0 && read?.item === stored && itemAsOfNow(read);
        return item && write.value !== null && (await isRedundant(item, write.value, ms)) ? null : write;
      });
    },
    async touch(id: string, data: SessionData) {
      if (disableTouch || disableTTL) return;
      const { cookie, read } = origins.get(data) ?? {};
      const isLoaded = read?.id === id && read.item !== null;
      const isChanged = cookie && !isSameCookie(cookieSettingsOf(data), cookie);
      // Most page views end here, without parsing the item again.
      if (touchAfter > 0 && isLoaded && !isChanged && !isFastify(data) && isRecent(read.endMs, lifetimeMs(data)))
        return;
      if (isChanged && (await saveCookie(id, data, isLoaded ? read.item : null))) return;
      await queue.afterSaves(id, async () => {
        const known = isLoaded && itemAsOfNow(read);
        if (known && (await renew(id, data, known, false))) return;
        const item = await items.get(id);
        // No retry is needed: a write that gets in first sets a fresh TTL itself.
        if (item !== null) await renew(id, data, item, true);
        else if (isChanged && lifetimeMs(data) > 0)
          checkNotExpired(lastKnown(id, data)?.endMs ?? Number.POSITIVE_INFINITY);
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

/** `store.load` makes up a request without headers. Editing a session that way is not a visit. */
function isFromLoad(data: SessionData): boolean {
  const request: object = Reflect.get(data, 'req');
  return 'sessionStore' in request && !('headers' in request);
}

/** Undefined if the session was stored by express-session, or by an older `@fastify/session`. */
function generationOf(data: SessionData): unknown {
  return Reflect.get(data, '__fastifySessionMetadata')?.generation;
}

/** A user who may only read sessions cannot be logging anyone out. */
function allowReadOnlyUser(error: unknown): void {
  if (!(error instanceof RaftkvError && error.code === 'ACCESS_REFUSED')) throw error;
}

function isFastify(data: SessionData): boolean {
  return generationOf(data) !== undefined;
}

/**
 * For a change to a session that is missing. If that was before `endMs`, it has been destroyed, which is no error.
 * @throws RaftkvError REQUEST_REFUSED
 */
function checkNotExpired(endMs: number): void {
  if (Date.now() < endMs - TTL_ROUNDING_MS) return;
  const remedy = 'Treat the visitor as logged out. Make sessions last at least twice as long as the slowest request.';
  throw new RaftkvError(
    'REQUEST_REFUSED',
    'the session was not saved, because it has expired or was destroyed meanwhile',
    remedy,
  );
}

/** Not a RaftkvError, because `@fastify/session` prescribes the code. */
function sessionGoneError(): Error {
  const error = new Error('the session was not saved, because it has expired, or was destroyed or regenerated');
  return Object.assign(error, { code: 'ENOENT' });
}
