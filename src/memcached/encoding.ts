import { RELATIVE_EXPTIME_SECONDS_MAX } from '../kv/operations/operations.ts';

/** Encodes keys and expiration times for tools that write memcached requests. */

/** The text protocol reads the 30 days before this Unix time as negative numbers, which would expire the item. */
const NEGATIVE_EXPTIMES_END = 2 ** 32;

/** Returns the exptime for a Unix time in seconds, or 0 for `Infinity`. */
export function absoluteExptime(seconds: number): number {
  if (!Number.isFinite(seconds)) return 0;
  const isReadAsNegative = seconds >= NEGATIVE_EXPTIMES_END - RELATIVE_EXPTIME_SECONDS_MAX;
  return isReadAsNegative ? Math.max(seconds, NEGATIVE_EXPTIMES_END) : seconds;
}

/** @param key a latin1 string, one character per byte */
export function base64Key(key: string): string {
  return Buffer.from(key, 'latin1').toString('base64');
}
