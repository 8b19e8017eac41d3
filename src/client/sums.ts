/**
 * Encodes the additions to counters that a transaction has not read.
 *
 * Below `PIPELINING_LEVEL`, the cluster cannot create a counter: `incr` fails if it is missing, and `add` fails if it
 * exists. The commit then has to guess, and a wrong guess is a conflict.
 */
import type { Clock } from '../base/clock.ts';
import { PIPELINING_LEVEL } from '../base/versions.ts';
import { UINT64_MAX } from './arguments.ts';
import type { Command } from './commands.ts';
import { buildWrite, storeCommand, ttlToExptime } from './items.ts';
import type { GracefulSender } from './nodes/failover.ts';
import { GREETING } from './nodes/greeting.ts';
import { PROBE_REQUEST } from './nodes/probe-round.ts';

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

export class SumEncoder {
  readonly #sender: GracefulSender;
  readonly #clock: Clock;
  #hasAskedForLevel = false;

  constructor(sender: GracefulSender, clock: Clock) {
    this.#sender = sender;
    this.#clock = clock;
  }

  get knowsLevel(): boolean {
    return this.#hasAskedForLevel || this.#sender.level >= PIPELINING_LEVEL;
  }

  /** A node that has just restarted may report too low a level. After a read, it has caught up. */
  async learnLevel(): Promise<void> {
    for (const request of [PROBE_REQUEST, GREETING])
      if (!this.knowsLevel) await this.#sender.send([], Buffer.from(request), 'read');
    this.#hasAskedForLevel = true;
  }

  encode(stored: string, { delta, ttlSeconds }: Sum, seemsMissing: boolean): Command['parts'] {
    if (this.#sender.level >= PIPELINING_LEVEL)
      return [
        `${delta < 0n ? 'sumdown' : 'sumup'} ${stored} ${amountOf(delta)} ${ttlToExptime(ttlSeconds, this.#clock)}`,
      ];
    if (!seemsMissing) return [`${delta < 0n ? 'decr' : 'incr'} ${stored} ${amountOf(delta)}`];
    return storeCommand(
      stored,
      buildWrite(Buffer.from(`${addToCounter(0n, delta)}`), { ttlSeconds }),
      null,
      this.#clock,
    );
  }
}

/** Combined amounts can exceed the 64 bits that the protocol accepts. */
function amountOf(delta: bigint): bigint {
  if (delta >= 0n) return BigInt.asUintN(64, delta);
  return -delta > UINT64_MAX ? UINT64_MAX : -delta;
}
