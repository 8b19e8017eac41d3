/**
 * Arithmetic for `incr` and `decr` on unsigned 64-bit integers: `incr` wraps around, and `decr` stops at 0. Small
 * numbers are computed as doubles; only large ones use BigInt, which is much slower.
 *
 * A value is numeric if memcached's use of strtoull accepts it: leading white space and a plus sign are skipped, and
 * the digits end at white space, a NUL or the end of the value (so `5 apples` is 5). There are two differences: a minus
 * sign is never accepted, whereas strtoull wraps some large negative numbers to positive ones; and a value longer than
 * `NUMERIC_VALUE_BYTES_MAX` is never numeric.
 */

/**
 * The maximum length of a numeric value. The largest number has 20 digits, and below cluster level 11, `decr` pads a
 * shorter result to the old length; the remainder allows for leading zeros and white space. Without a limit, a 30-byte command could read and
 * copy a value of any size, on every replica and again on every restart.
 */
export const NUMERIC_VALUE_BYTES_MAX = 64;

const UINT64_MAX = 0xffff_ffff_ffff_ffffn;
const INT64_MAX = 0x7fff_ffff_ffff_ffffn;
const TWO_TO_32 = 0x1_0000_0000;
/** Any number with at most this many digits is exact as a double, even after adding a 32-bit delta. */
const SAFE_DOUBLE_DIGITS_MAX = 15;
/** The number of decimal digits in the largest 64-bit integer. */
export const UINT64_DIGITS_MAX = 20;

const SPACE = 0x20;
const PLUS = 0x2b;
const ZERO = 0x30;
const NINE = 0x39;

/** Returns the new number as decimal text, or null if `value` is not an unsigned 64-bit integer. */
export function addDelta(value: string, deltaHigh: number, deltaLow: number, direction: 'up' | 'down'): string | null {
  if (value.length > NUMERIC_VALUE_BYTES_MAX) return null;
  let start = 0;
  while (isWhiteSpace(value.charCodeAt(start))) start++;
  if (value.charCodeAt(start) === PLUS) start++;
  const end = endOfDigits(value, start);
  if (end === start) return null;
  if (end < value.length && !isWhiteSpace(value.charCodeAt(end)) && value.charCodeAt(end) !== 0) return null;
  while (start < end - 1 && value.charCodeAt(start) === ZERO) start++;

  if (end - start > UINT64_DIGITS_MAX) return null;
  if (end - start > SAFE_DOUBLE_DIGITS_MAX || deltaHigh > 0) {
    return addBigDelta(BigInt(value.slice(start, end)), deltaHigh, deltaLow, direction);
  }
  let number = 0;
  for (let i = start; i < end; i++) number = number * 10 + value.charCodeAt(i) - ZERO;
  return String(direction === 'up' ? number + deltaLow : Math.max(0, number - deltaLow));
}

/**
 * Whether a sum would cross its bound. Only the bound in the sum's direction counts, so a counter that is outside of
 * its bounds can move back.
 */
export function crossesUnsignedBound(count: bigint, delta: bigint, bound: bigint): boolean {
  return delta < 0n ? count + delta < bound : delta > 0n && count + delta > bound;
}

/**
 * The rule from `SIGNED_BOUND_LEVEL`. A stored count of 2^63 or more is a debt in two's complement, as the library's
 * `counter` writes it. So an increase must end below 2^63 whatever its bound, or it would turn a balance into a debt.
 */
export function crossesBound(storedCount: bigint, delta: bigint, bound: bigint): boolean {
  return crossesUnsignedBound(BigInt.asIntN(64, storedCount), delta, delta > 0n ? clampMax(bound) : bound);
}

/** Returns the upper bound that takes effect. */
export function clampMax(max: bigint): bigint {
  return max < INT64_MAX ? max : INT64_MAX;
}

function addBigDelta(number: bigint, deltaHigh: number, deltaLow: number, direction: 'up' | 'down'): string | null {
  if (number > UINT64_MAX) return null;
  const delta = BigInt(deltaHigh) * BigInt(TWO_TO_32) + BigInt(deltaLow);
  if (direction === 'up') return String((number + delta) & UINT64_MAX);
  return delta > number ? '0' : String(number - delta);
}

function endOfDigits(value: string, start: number): number {
  let end = start;
  for (let code = value.charCodeAt(end); code >= ZERO && code <= NINE; code = value.charCodeAt(end)) end++;
  return end;
}

/** Matches C's isspace: space, tab, newline, vertical tab, form feed and carriage return. */
function isWhiteSpace(code: number): boolean {
  return code === SPACE || (code >= 0x09 && code <= 0x0d);
}
