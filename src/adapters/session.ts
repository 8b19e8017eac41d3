/**
 * The express-session store (`raftkv/session`), with the options of connect-redis. It also serves `@fastify/session`.
 *
 * express-session calls `touch` after every request that leaves the session data unchanged. Normally that only extends
 * the item's TTL, so the `cookie.expires` in the stored value goes stale, and reads derive it from the TTL instead. The
 * value is rewritten if the request changed the cookie itself, which express-session does not count as a change, and
 * once per cookie lifetime for the 0.2.0 adapter (see `stringifyPadded`).
 */
import { callbackify, isDeepStrictEqual } from 'node:util';
import session, { type SessionData } from 'express-session';
import { previewValue, RaftkvError } from '../base/errors.ts';
import { BOOLEAN_RULE, checkOptions, type OptionRules, SECONDS_RULE } from '../client/arguments.ts';
import type { Client, Item } from '../client/main.ts';
import { notDoneError } from '../client/nodes/outcomes.ts';
import { KEYSPACE_RULES, type KeyspaceOptions, openKeyspace, ttlOptions } from './keyspace.ts';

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
  /** Default: `JSON`. */
  readonly serializer?:
    | {
        stringify(session: SessionData): string;
        parse(text: string): SessionData | Promise<SessionData>;
      }
    | undefined;
}

type Callback<Result = unknown> = (error: unknown, result?: Result) => void;

/** Each method takes a callback, and also returns a promise of the same result. */
export interface SessionStore extends session.Store {
  /** For `@fastify/session`, whose applications declare their fields on another type than `SessionData`. */
  get<Data = SessionData>(id: string, callback: Callback<Data | null>): Promise<SessionData | null>;
  get(id: string, callback?: Callback<SessionData | null>): Promise<SessionData | null>;
  set(id: string, data: SessionData, callback?: Callback): Promise<void>;
  /**
   * For `@fastify/session`: like `set`, but fails with the code `ENOENT` if the session has been destroyed or
   * regenerated, so that a slow request cannot undo a logout.
   */
  compareAndSet(id: string, generation: string, data: SessionData, callback?: Callback): Promise<void>;
  touch(id: string, data: SessionData, callback?: Callback): Promise<void>;
  destroy(id: string, callback?: Callback): Promise<void>;
  all(callback?: Callback<Record<string, SessionData>>): Promise<Record<string, SessionData>>;
  /** Lists session ids without reading the sessions. */
  ids(callback?: Callback<string[]>): Promise<string[]>;
  length(callback?: Callback<number>): Promise<number>;
  clear(callback?: Callback): Promise<void>;
}

const OPTION_RULES: OptionRules<SessionStoreOptions> = {
  ...KEYSPACE_RULES,
  ttl: {
    expectation: `${SECONDS_RULE.expectation}, or a function`,
    accepts: (value) => SECONDS_RULE.accepts(value) || typeof value === 'function',
  },
  ttlSeconds: SECONDS_RULE,
  disableTTL: BOOLEAN_RULE,
  disableTouch: BOOLEAN_RULE,
  serializer: {
    expectation: 'an object with the methods stringify and parse',
    accepts: (value) => ['stringify', 'parse'].every((method) => typeof Object(value)[method] === 'function'),
  },
};
const DAY_SECONDS = 24 * 3600;
/**
 * TTLs are rounded up to whole seconds, so an item can outlive its cookie by up to a second, and must then be treated
 * as expired. A renewed item also has an expired cookie in its value. To tell the two apart, a renewal adds this margin
 * to the TTL, and reads subtract it.
 */
const RENEWAL_MARGIN_MS = 1_000;
/** express-session recomputes `originalMaxAge` from two clock readings on every request, so it drifts slightly. */
const MAX_AGE_TOLERANCE_MS = 1_000;

/**
 * Returns a store for express-session or `@fastify/session`. The default `prefix` is `session:`.
 * @throws RaftkvError REQUEST_INVALID
 */
export function sessionStore(client: Client, options: SessionStoreOptions = {}): SessionStore {
  checkOptions(options, OPTION_RULES);
  if (options.ttl !== undefined && options.ttlSeconds !== undefined)
    throw new RaftkvError('REQUEST_INVALID', 'ttl cannot be combined with ttlSeconds', 'Pass only one of them.');
  const sessions = openSessions(client, options);

  return new (class extends session.Store {
    override createSession(...args: Parameters<session.Store['createSession']>) {
      return sessions.track(super.createSession(...args));
    }
    get(id: string, callback?: Callback<SessionData | null>) {
      return withCallback(sessions.get(id), callback);
    }
    set(id: string, data: SessionData, callback?: Callback) {
      return withCallback(sessions.set(id, data), callback);
    }
    compareAndSet(id: string, generation: string, data: SessionData, callback?: Callback) {
      return withCallback(sessions.compareAndSet(id, generation, data), callback);
    }
    override touch(id: string, data: SessionData, callback?: Callback) {
      return withCallback(sessions.touch(id, data), callback);
    }
    destroy(id: string, callback?: Callback) {
      return withCallback(sessions.destroy(id), callback);
    }
    override all(callback?: Callback<Record<string, SessionData>>) {
      return withCallback(sessions.all(), callback);
    }
    ids(callback?: Callback<string[]>) {
      return withCallback(sessions.ids(), callback);
    }
    override length(callback?: Callback<number>) {
      return withCallback(sessions.count(), callback);
    }
    override clear(callback?: Callback) {
      return withCallback(sessions.clear(), callback);
    }
  })();
}

/** Attaches a callback even if none is given, so that ignoring the result never causes an unhandled rejection. */
function withCallback<Result>(result: Promise<Result>, callback: Callback<Result> = () => {}): Promise<Result> {
  callbackify(() => result)(callback);
  return result;
}

function openSessions(client: Client, options: SessionStoreOptions) {
  const { prefix = 'session:', ttlSeconds = DAY_SECONDS, ttl = ttlSeconds } = options;
  const { disableTTL = false, disableTouch = false } = options;
  const items = openKeyspace(client, prefix);
  const expiresWithCookie = !disableTTL && typeof ttl === 'number';
  // Only sessions that are renewed, and stored as the 0.2.0 adapter would store them, need the padded date.
  const isPadded = expiresWithCookie && !disableTouch && options.serializer === undefined;
  const { serializer = { parse: parsePadded, stringify: isPadded ? stringifyPadded : JSON.stringify } } = options;
  /** The cookie that each request's session object had when it was loaded or last saved. */
  const knownCookies = new WeakMap<object, CookieSettings>();
  const inOrder = createSaveQueue();

  const track = <Data extends SessionData>(data: Data): Data => {
    knownCookies.set(data, cookieSettingsOf(data));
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
  const destroy = async (id: string) => void (await items.delete(id));
  async function* entries() {
    for await (const [id, item] of items.entries('')) {
      const data = await load(item);
      if (data !== null) yield [id, data] as const;
    }
  }

  return {
    track,
    destroy,
    ids: () => items.names(''),
    clear: () => items.clear(''),
    async get(id: string) {
      const item = await items.get(id);
      const data = item && (await load(item));
      return data && track(data);
    },
    async set(id: string, data: SessionData) {
      const ms = lifetimeMs(track(data));
      if (ms <= 0) return destroy(id);
      await items.set(id, serializer.stringify(data), disableTTL ? {} : ttlOptions(ms));
    },
    async compareAndSet(id: string, generation: string, data: SessionData) {
      const ms = lifetimeMs(data);
      const value = ms <= 0 ? null : serializer.stringify(data);
      const replace = async (item: Item) => {
        if ((generationOf(await parse(item)) ?? id) !== generation) throw sessionGoneError();
        return value;
      };
      const isSaved = await inOrder(id, () => items.update(id, replace, disableTTL ? {} : ttlOptions(ms)));
      if (!isSaved) throw sessionGoneError();
    },
    async touch(id: string, data: SessionData) {
      const item = disableTouch || disableTTL ? null : await items.get(id);
      if (item === null) return;
      // `data` is as old as its request. Only its cookie is used, because another request may have changed the rest.
      const stored = await parse(item);
      const { cookie } = data;
      const ms = lifetimeMs({ ...stored, cookie });
      const renewal = ttlOptions(expiresWithCookie && cookieMsLeft(data) !== null ? ms + RENEWAL_MARGIN_MS : ms);
      const isExtension = ms > 0 && (renewal.ttlSeconds ?? Number.POSITIVE_INFINITY) >= (item.ttlSeconds ?? 0);

      // A cookie that differs from the stored one was either changed by this request, or is outdated because another
      // request changed it. For a session object of unknown origin, accept the cookie only if it extends the session.
      const [given, current, known] = [cookieSettingsOf(data), cookieSettingsOf(stored), knownCookies.get(data)];
      const isChanged = !isSameCookie(given, current) && (known ? !isSameCookie(given, known) : isExtension);
      if (isChanged) {
        if (ms <= 0) return destroy(id);
        const replaceCookie = async (latest: Item) => serializer.stringify({ ...(await parse(latest)), cookie });
        await items.update(id, replaceCookie, ttlOptions(ms));
      } else if (isExtension && isSameMaxAge(given, current)) {
        // No retry is needed: a write that gets in first sets a fresh TTL itself.
        if (isPadded && outlivesStoredDate(data, item)) {
          Object.assign(stored.cookie, { expires: cookie.expires });
          await items.replace(id, item, serializer.stringify(stored), renewal);
        } else {
          await items.renew(id, item, renewal);
        }
      }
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
 * Runs the conditional saves of each session one at a time. Fastify saves on every request, so the requests of one page
 * would otherwise conflict, and a retry could overwrite a later save.
 */
function createSaveQueue() {
  const lastSaves = new Map<string, Promise<boolean>>();
  return (id: string, save: () => Promise<boolean>): Promise<boolean> => {
    const afterFailure = (error: unknown) => {
      // During an outage, the queued saves would otherwise time out one after another.
      if (error instanceof RaftkvError && (error.code === 'NOT_DONE' || error.code === 'OUTCOME_UNKNOWN'))
        throw notDoneError('an earlier save of the same session could not be completed');
      return save();
    };
    const result = lastSaves.get(id)?.then(save, afterFailure) ?? save();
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

/**
 * The 0.2.0 adapter treats a session as expired once its stored `cookie.expires` has passed, whatever its TTL. That
 * date is therefore stored one lifetime late, which leaves time for renewals that change only the TTL. The TTL still
 * ends the session. The real date is in `cookie.exactExpires`, which express-session drops when 0.2.0 saves the cookie.
 */
function stringifyPadded(data: SessionData): string {
  const msLeft = cookieMsLeft(data);
  if (msLeft === null) return JSON.stringify(data);
  const cookie: { readonly expires: string } = JSON.parse(JSON.stringify(data.cookie));
  const expires = new Date(Date.now() + 2 * msLeft);
  return JSON.stringify({ ...data, cookie: { ...cookie, expires, exactExpires: cookie.expires } });
}

function parsePadded(text: string): SessionData {
  const data: SessionData & { readonly cookie?: { exactExpires?: string } } = JSON.parse(text);
  if (data.cookie?.exactExpires === undefined) return data;
  Object.assign(data.cookie, { expires: data.cookie.exactExpires });
  delete data.cookie.exactExpires;
  return data;
}

/** Whether the 0.2.0 adapter would expire the session in `item` before the cookie of `renewed` expires. */
function outlivesStoredDate(renewed: SessionData, item: Item): boolean {
  const storedMs = cookieMsLeft(JSON.parse(item.value.toString()));
  return storedMs !== null && (cookieMsLeft(renewed) ?? 0) > storedMs;
}

/** Brings `cookie.expires` up to date with any renewals. Returns null if the session has expired. */
function refreshCookieExpiry(data: SessionData, item: Item): SessionData | null {
  const storedMs = cookieMsLeft(data);
  if (storedMs === null) return data;
  const renewedMs = (item.ttlSeconds ?? 0) * 1000 - RENEWAL_MARGIN_MS;
  if (Math.max(storedMs, renewedMs) <= 0) return null;
  // A string, as in parsed JSON. express-session converts it to a Date.
  if (renewedMs > storedMs) Object.assign(data.cookie, { expires: new Date(Date.now() + renewedMs).toISOString() });
  return data;
}

/** Returns null if the cookie has no valid expiration date. In stored data, the date is a string. */
function cookieMsLeft({ cookie }: SessionData): number | null {
  const expiresMs = cookie?.expires ? Number(new Date(cookie.expires)) : Number.NaN;
  return Number.isNaN(expiresMs) ? null : expiresMs - Date.now();
}

/** The parts of a cookie that a renewal does not change. */
interface CookieSettings {
  readonly maxAgeMs: number | null;
  /** `path`, `secure` and so on. */
  readonly attributes: object;
}

function cookieSettingsOf({ cookie }: SessionData): CookieSettings {
  // The round trip gives a live Cookie and a stored one the same shape.
  const { expires: _, originalMaxAge, ...attributes } = JSON.parse(JSON.stringify(cookie ?? {}));
  return { maxAgeMs: typeof originalMaxAge === 'number' ? originalMaxAge : null, attributes };
}

function isSameMaxAge({ maxAgeMs: a }: CookieSettings, { maxAgeMs: b }: CookieSettings): boolean {
  if (a === null || b === null) return a === b;
  // Setting `maxAge` to 0 ends a session, however short it was.
  return a > 0 === b > 0 && Math.abs(a - b) < MAX_AGE_TOLERANCE_MS;
}

function isSameCookie(a: CookieSettings, b: CookieSettings): boolean {
  return isSameMaxAge(a, b) && isDeepStrictEqual(a.attributes, b.attributes);
}
