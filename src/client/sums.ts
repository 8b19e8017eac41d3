/** Encodes the additions to counters that a transaction has not read. */
import type { Clock } from '../base/clock.ts';
import { UINT64_MAX } from './arguments.ts';
import { ttlToExptime } from './items.ts';

/** The combined `sum` calls on one key. */
export interface Sum {
  readonly delta: bigint;
  /** Applies only if the counter is created; 0 for no TTL. */
  readonly ttlSeconds: number;
}

/** As on the server, a counter stops at 0 and wraps around at 2^64. */
export function addToCounter(count: bigint, delta: bigint): bigint {
  return count + delta < 0n ? 0n : BigInt.asUintN(64, count + delta);
}

export function sumCommand(stored: string, { delta, ttlSeconds }: Sum, clock: Clock): string {
  return `${delta < 0n ? 'sumdown' : 'sumup'} ${stored} ${amountOf(delta)} ${ttlToExptime(ttlSeconds, clock)}`;
}

/** Combined amounts can exceed the 64 bits that the protocol accepts. */
function amountOf(delta: bigint): bigint {
  if (delta >= 0n) return BigInt.asUintN(64, delta);
  return -delta > UINT64_MAX ? UINT64_MAX : -delta;
}
