/**
 * The encoding of `Op.boundedSum`. Its flags are its direction, its argument is the amount, and its value is the bound
 * in decimal: the lowest result of a decrease, or the highest of an increase.
 */

export const SUM_UP_FLAGS = 0;
export const SUM_DOWN_FLAGS = 1;

/** The `max` of an increase that has only a `min`. Like any `max`, it keeps the counter from wrapping around. */
export const DEFAULT_MAX = 2n ** 64n - 1n;

/** The exptime of a sum that must not create its counter: the new item would expire at once, so it is not stored. */
export const NO_CREATE_EXPTIME = -1;

/** Whether the bytes from `start` to `end` are an unsigned 64-bit integer, without a sign or padding. */
export function isBound(bytes: Buffer, start: number, end: number): boolean {
  if (end - start > 20) return false;
  const text = bytes.toString('latin1', start, end);
  return /^\d+$/.test(text) && (text.length < 20 || text <= '18446744073709551615');
}
