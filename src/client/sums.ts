/** Additions to counters, and their bounds. */
import type { Clock } from '../base/clock.ts';
import { previewValue, RaftkvError } from '../base/errors.ts';
import { clampMax, crossesBound } from '../kv/arithmetic.ts';
import { DEFAULT_MAX, NO_CREATE_EXPTIME } from '../kv/operations/bound.ts';
import type { IncrOptions } from './api.ts';
import { checkDelta, UINT64_MAX } from './arguments.ts';
import { ttlToExptime } from './items.ts';
import { failureError } from './nodes/outcomes.ts';

interface Bounds {
  /** Without one, a decrease stops at 0. */
  readonly min: bigint | undefined;
  readonly max: bigint;
}

/** One addition to a counter, or the combined `sum` calls on one key. */
export interface Sum {
  readonly delta: bigint;
  /** The TTL with which it creates a missing counter; 0 for no TTL. Undefined if it creates none. */
  readonly ttlSeconds: number | undefined;
  readonly bounds: Bounds | undefined;
}

/** @throws RaftkvError REQUEST_INVALID */
export function toSum(by: number | bigint, options: IncrOptions): Sum {
  const delta = checkDelta(by);
  // A refund after a quota's window must not leave a counter that never expires. `-cost` is -0 if the cost is 0.
  const isDecrease = delta < 0n || Object.is(by, -0);
  return { delta, ttlSeconds: options.ttlSeconds ?? (isDecrease ? undefined : 0), bounds: toBounds(options) };
}

function toBounds(options: IncrOptions): Bounds | undefined {
  const { min } = options;
  const max = options.max === Number.POSITIVE_INFINITY ? undefined : options.max;
  if (min === undefined && max === undefined) return undefined;
  const bounds = { min: min === undefined ? undefined : BigInt(min), max: BigInt(max ?? DEFAULT_MAX) };
  if (bounds.min === undefined || bounds.min <= bounds.max) return bounds;
  throw new RaftkvError('REQUEST_INVALID', `min (${min}) must not be greater than max (${max})`, 'Swap the two.');
}

/** Returns the net change, which every bound of either sum limits. */
export function combineSums(earlier: Sum | undefined, later: Sum): Sum {
  if (earlier === undefined) return later;
  const [a, b] = [earlier.bounds, later.bounds];
  const bounds =
    a && b ? { min: (a.min ?? -1n) > (b.min ?? -1n) ? a.min : b.min, max: a.max < b.max ? a.max : b.max } : (a ?? b);
  return { delta: earlier.delta + later.delta, ttlSeconds: earlier.ttlSeconds ?? later.ttlSeconds, bounds };
}

/** Returns the bound that can stop the sum, if any. */
export function boundOf({ delta, bounds }: Sum): bigint | undefined {
  return delta < 0n ? bounds?.min : bounds?.max;
}

/** As on the server, a counter stops at 0 and wraps around at 2^64. */
export function addToCounter(count: bigint, delta: bigint): bigint {
  return count + delta < 0n ? 0n : BigInt.asUintN(64, count + delta);
}

/** Returns the result of an `incr` that has left this stored count. With a bound, a debt is negative. */
export function resultOf({ bounds }: Sum, storedCount: bigint): bigint {
  return bounds ? BigInt.asIntN(64, storedCount) : storedCount;
}

/** Judges a sum as the server does. @throws RaftkvError REQUEST_REFUSED */
export function checkBound(key: string, storedCount: bigint, sum: Sum): void {
  const bound = boundOf(sum);
  if (bound !== undefined && crossesBound(storedCount, sum.delta, bound)) throw outOfBoundsError(key, sum);
}

export function sumCommand(stored: string, sum: Sum, clock: Clock): string {
  const { delta, ttlSeconds } = sum;
  const exptime = ttlSeconds === undefined ? NO_CREATE_EXPTIME : ttlToExptime(ttlSeconds, clock);
  const line = `${delta < 0n ? 'sumdown' : 'sumup'} ${stored} ${amountOf(delta)} ${exptime}`;
  const bound = boundOf(sum);
  return bound === undefined ? line : `${line} ${bound}`;
}

/** Combined amounts can exceed the 64 bits that the protocol accepts. */
function amountOf(delta: bigint): bigint {
  if (delta >= 0n) return BigInt.asUintN(64, delta);
  return -delta > UINT64_MAX ? UINT64_MAX : -delta;
}

export function outOfBoundsError(key: string, { delta, bounds }: Sum): RaftkvError {
  const change =
    delta < 0n
      ? `subtracting ${-delta} would take ${previewValue(key)} below ${bounds?.min}`
      : `adding ${delta} would take ${previewValue(key)} above ${clampMax(bounds?.max ?? DEFAULT_MAX)}`;
  const message = `nothing was changed: ${change}`;
  return Object.assign(failureError('REQUEST_REFUSED', { message, reason: 'OUT_OF_BOUNDS' }), { key });
}
