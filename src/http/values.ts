import { RELATIVE_EXPTIME_SECONDS_MAX } from '../kv/operations/operations.ts';
import { Uint64Field } from '../memcached/tokens.ts';

/** Parses the numbers and preconditions of a request. */

/** Returns null unless the text is an unsigned 64-bit integer. */
export function readUint64(text: string): Uint64Field | null {
  const number = new Uint64Field();
  return number.read(Buffer.from(text), 0, text.length) ? number : null;
}

/** memcached stores 32 bits. */
export const FLAGS_MAX = 0xffff_ffff;
export const FLAGS_RULE = `flags must be an integer from 0 to ${FLAGS_MAX}`;

export function readFlags(text: string): number | null {
  return /^\d{1,10}$/.test(text) && Number(text) <= FLAGS_MAX ? Number(text) : null;
}

/** Keeps the expiration time representable. */
export const TTL_SECONDS_MAX = 1e10;

export const TTL_RULE = 'ttl must be a positive integer number of seconds, or "never"';

/** Converts a TTL in seconds to a memcached exptime. Returns null unless it follows `TTL_RULE`. */
export function readTimeToLive(ttl: string, nowMs: number): number | null {
  // Neither 0 nor null means this, because a miscalculated TTL often arrives as one of them.
  if (ttl === 'never') return 0;
  const seconds = /^\d{1,11}$/.test(ttl) ? Number(ttl) : 0;
  if (seconds < 1 || seconds > TTL_SECONDS_MAX) return null;
  return seconds <= RELATIVE_EXPTIME_SECONDS_MAX ? seconds : Math.ceil(nowMs / 1000) + seconds;
}

const ETAG_LIST_PATTERN = /^(?:W\/)?"[!#-~\x80-\xff]*"(?:[\t ]*,[\t ]*(?:W\/)?"[!#-~\x80-\xff]*")*$/;

/** Whether `condition` is `*`, a list of ETags, or empty. */
export function isValidConditionHeader(condition: string): boolean {
  return condition === '' || condition === '*' || ETAG_LIST_PATTERN.test(condition);
}

/** Whether `condition` matches an item with this CAS value. */
export function matchesEtagCondition(condition: string, cas: number | bigint): boolean {
  return condition === '*' || condition.split(',').some((etag) => etag.trim() === `"${cas}"`);
}
