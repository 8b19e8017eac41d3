/** Additions to counters, and their bounds. */
import type { Clock } from '../base/clock.ts';
import { previewValue, RaftkvError } from '../base/errors.ts';
import type { IncrOptions } from './api.ts';
import { UINT64_MAX } from './arguments.ts';
import { ttlToExptime } from './items.ts';
import { failureError } from './nodes/outcomes.ts';

interface Bounds {
  /** Without one, a decrease stops at 0. */
  readonly min: bigint | undefined;
  readonly max: bigint;
}

/** The combined `sum` calls on one key. */
export interface Sum {
  readonly delta: bigint;
  /** Applies only if the counter is created; 0 for no TTL. */
  readonly ttlSeconds: number;
  readonly bounds: Bounds | undefined;
}

/** @throws RaftkvError REQUEST_INVALID */
export function toSum(delta: bigint, { ttlSeconds = 0, min, max }: IncrOptions): Sum {
  if (min === undefined && max === undefined) return { delta, ttlSeconds, bounds: undefined };
  // The default keeps a bounded counter from wrapping.
  const bounds = { min: min === undefined ? undefined : BigInt(min), max: BigInt(max ?? UINT64_MAX) };
  if (bounds.min === undefined || bounds.min <= bounds.max) return { delta, ttlSeconds, bounds };
  throw new RaftkvError('REQUEST_INVALID', `min (${min}) must not be greater than max (${max})`, 'Swap the two.');
}

/** Returns the net change, which every bound of either sum limits. */
export function combineSums(earlier: Sum | undefined, later: Sum): Sum {
  if (earlier === undefined) return later;
  const [a, b] = [earlier.bounds, later.bounds];
  const bounds =
    a && b ? { min: (a.min ?? -1n) > (b.min ?? -1n) ? a.min : b.min, max: a.max < b.max ? a.max : b.max } : (a ?? b);
  return { delta: earlier.delta + later.delta, ttlSeconds: earlier.ttlSeconds, bounds };
}

/** Returns the bound that can stop the sum, if any. */
export function boundOf({ delta, bounds }: Sum): bigint | undefined {
  return delta < 0n ? bounds?.min : bounds?.max;
}

/** As on the server, a counter stops at 0 and wraps around at 2^64. */
export function addToCounter(count: bigint, delta: bigint): bigint {
  return count + delta < 0n ? 0n : BigInt.asUintN(64, count + delta);
}

export function sumCommand(stored: string, sum: Sum, clock: Clock): string {
  const { delta, ttlSeconds } = sum;
  const line = `${delta < 0n ? 'sumdown' : 'sumup'} ${stored} ${amountOf(delta)} ${ttlToExptime(ttlSeconds, clock)}`;
  const bound = boundOf(sum);
  return bound === undefined ? line : `${line} ${bound}`;
}

/** Combined amounts can exceed the 64 bits that the protocol accepts. */
function amountOf(delta: bigint): bigint {
  if (delta >= 0n) return BigInt.asUintN(64, delta);
  return -delta > UINT64_MAX ? UINT64_MAX : -delta;
}

export function outOfBoundsError(key: string, sum: Sum): RaftkvError {
  const { delta } = sum;
  const change = delta < 0n ? `subtracting ${-delta} would take` : `adding ${delta} would take`;
  const message = `nothing was changed: ${change} ${previewValue(key)} ${delta < 0n ? 'below' : 'above'} ${boundOf(sum)}`;
  return Object.assign(failureError('REQUEST_REFUSED', { message, reason: 'OUT_OF_BOUNDS' }), { key });
}

/** The nodes of 2.0.0 take a bound for a syntax error, and so do not name the step themselves. */
export function explainRefusedBound<Failure>(error: Failure): Failure | RaftkvError {
  if (!(error instanceof RaftkvError && error.code === 'REQUEST_REFUSED' && error.reason === undefined)) return error;
  const remedy = 'min and max need release 3.0 on every node. Upgrade the nodes, and run `raftkv upgrade finish`.';
  return new RaftkvError(error.code, error.message, remedy);
}
