/** How a session's cookie is stored and compared, and how its expiration date relates to the item's TTL. */
import { isDeepStrictEqual } from 'node:util';
import session, { type SessionData } from 'express-session';
import type { Item } from '../client/main.ts';

/**
 * TTLs are rounded up to whole seconds, so an item can outlive its cookie by up to a second, and must then be treated
 * as expired. A renewed item also has an expired cookie in its value. To tell the two apart, a renewal adds this margin
 * to the TTL, and reads subtract it.
 */
export const RENEWAL_MARGIN_MS = 1_000;
/** express-session recomputes `originalMaxAge` from two clock readings on every request, so it drifts slightly. */
const MAX_AGE_TOLERANCE_MS = 1_000;

/** Version 1 stores a `cookie.expires` that is one lifetime late, and the real date in `cookie.exactExpires`. */
export function parsePadded(text: string): SessionData {
  const data: SessionData & { readonly cookie?: { exactExpires?: string } } = JSON.parse(text);
  if (data.cookie?.exactExpires === undefined) return data;
  const { exactExpires, ...cookie } = data.cookie;
  return Object.assign(data, { cookie: Object.assign(cookie, { expires: exactExpires }) });
}

/** Like `cookieMsLeft`, for the session that is stored in `item`, including its renewals. */
export function renewedCookieMsLeft(stored: SessionData, item: Item): number | null {
  const storedMs = cookieMsLeft(stored);
  return storedMs === null ? null : Math.max(storedMs, ttlMsLeft(item));
}

function ttlMsLeft({ ttlSeconds }: Item): number {
  return (ttlSeconds ?? 0) * 1000 - RENEWAL_MARGIN_MS;
}

/** Brings `cookie.expires` up to date with any renewals. Returns null if the session has expired. */
export function refreshCookieExpiry(data: SessionData, item: Item): SessionData | null {
  const msLeft = renewedCookieMsLeft(data, item);
  if (msLeft === null) return data;
  if (msLeft <= 0) return null;
  // A string, as in parsed JSON. express-session converts it to a Date.
  if (msLeft === ttlMsLeft(item)) Object.assign(data.cookie, { expires: new Date(Date.now() + msLeft).toISOString() });
  return data;
}

/** Returns null if the cookie has no valid expiration date. In stored data, the date is a string. */
export function cookieMsLeft({ cookie }: SessionData): number | null {
  const expiresMs = cookie?.expires ? Number(new Date(cookie.expires)) : Number.NaN;
  return Number.isNaN(expiresMs) ? null : expiresMs - Date.now();
}

/** Whether the cookie has just been renewed, so that no other renewal of it can have set a later date. */
export function hasWholeLifetime(data: SessionData): boolean {
  const msLeft = cookieMsLeft(data);
  return msLeft === null || msLeft > (data.cookie.originalMaxAge ?? Number.POSITIVE_INFINITY) - MAX_AGE_TOLERANCE_MS;
}

/** express-session renews the cookie only when it responds, so a save at any other time has an outdated date. */
export function withRenewedCookie(data: SessionData): SessionData {
  const originalMaxAge = data.cookie?.originalMaxAge;
  if (!originalMaxAge) return data;
  const renewal = { expires: new Date(Date.now() + originalMaxAge), originalMaxAge };
  return { ...data, cookie: Object.assign(new session.Cookie(), data.cookie, renewal) };
}

/** The parts of a cookie that a renewal does not change. */
export interface CookieSettings {
  readonly maxAgeMs: number | null;
  /** `path`, `secure` and so on. */
  readonly attributes: Readonly<Record<string, unknown>>;
}

export function cookieSettingsOf({ cookie }: SessionData): CookieSettings {
  // `toJSON` gives a live cookie the shape of a stored one. Fastify's `originalExpires` is the date that it loaded.
  const { expires, originalExpires, originalMaxAge, ...attributes } = Object(Object(cookie).toJSON?.() ?? cookie);
  return { maxAgeMs: typeof originalMaxAge === 'number' ? originalMaxAge : null, attributes };
}

export function isSameMaxAge({ maxAgeMs: a }: CookieSettings, { maxAgeMs: b }: CookieSettings): boolean {
  if (a === null || b === null) return a === b;
  // Setting `maxAge` to 0 ends a session, however short it was.
  return a > 0 === b > 0 && Math.abs(a - b) < MAX_AGE_TOLERANCE_MS;
}

/** An attribute that is undefined equals a missing one, as it does once it is stored. */
export function isSameCookie(a: CookieSettings, b: CookieSettings): boolean {
  const isSame = (name: string) => isDeepStrictEqual(a.attributes[name], b.attributes[name]);
  return isSameMaxAge(a, b) && Object.keys(a.attributes).every(isSame) && Object.keys(b.attributes).every(isSame);
}

const FASTIFY_END = Symbol('raftkv.SessionEndMs');

/**
 * Lets a Fastify request carry the time at which its session ends, which its cookie may not say. Fastify copies the
 * loaded data, and keeps the symbols of the cookie in its cookie options, which are never stored.
 */
export function markFastifyEnd(loaded: SessionData, endMs: number): void {
  Object.assign(loaded.cookie ?? {}, { [FASTIFY_END]: endMs });
}

/** A session that the request has created, or that another framework has stored, has only the date of its cookie. */
export function fastifyEndMsOf(live: SessionData): number {
  const marks = Object.getOwnPropertySymbols(live).map((symbol) => Reflect.get(live, symbol)?.[FASTIFY_END]);
  const { originalExpires, expires } = Object(live.cookie);
  return Number(marks.find((mark) => mark !== undefined) ?? originalExpires ?? expires ?? Number.POSITIVE_INFINITY);
}
