import { RELATIVE_EXPTIME_SECONDS_MAX } from '../kv/operations/operations.ts';
import { Uint64Field } from '../memcached/tokens.ts';

/** Numbers and conditions as they stand in a request. */

/** Null if the text is no unsigned number of 64 bits. */
export function readUint64(text: string): Uint64Field | null {
  const number = new Uint64Field();
  return number.read(Buffer.from(text), 0, text.length) ? number : null;
}

const SECONDS_MAX = 1e10;

/** Returns the expiration time that `ttl` seconds from now are for the store; null if it is no whole number from 1. */
export function readTimeToLive(ttl: string, nowMs: number): number | null {
  const seconds = /^\d{1,11}$/.test(ttl) ? Number(ttl) : 0;
  if (seconds < 1 || seconds > SECONDS_MAX) return null;
  return seconds <= RELATIVE_EXPTIME_SECONDS_MAX ? seconds : Math.ceil(nowMs / 1000) + seconds;
}

const ETAGS = /^(?:W\/)?"[!#-~\x80-\xff]*"(?:[\t ]*,[\t ]*(?:W\/)?"[!#-~\x80-\xff]*")*$/;

/** Whether `condition` is `*`, a list of ETags as they came in responses, or empty. */
export function isCondition(condition: string): boolean {
  return condition === '' || condition === '*' || ETAGS.test(condition);
}

/** Whether `condition` names an item with this cas unique. */
export function isMatch(condition: string, cas: number | bigint): boolean {
  return condition === '*' || condition.split(',').some((etag) => etag.trim() === `"${cas}"`);
}
