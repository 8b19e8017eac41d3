/**
 * Competes with other clients for one lock (docs/internals/design/locks.md): waits for a turn in the leader's queue,
 * and then adds the lock's item. Mutual exclusion rests only on that `add`. On an older node, clients race instead.
 */

import { randomInt } from 'node:crypto';
import { pause, unlessAborted } from '../base/abort.ts';
import { RaftkvError } from '../base/errors.ts';
import { TURN_MS_MAX } from '../base/lock-id.ts';
import { TICKET_TIMEOUT_MS, ticketsKeyOf } from '../base/lock-tickets.ts';
import type { Context } from './context.ts';
import { discardTickets } from './item-writes.ts';
import { LockLease, type LockRequest, takeLease } from './lock.ts';
import { isLockHeld, TurnWait, type WaitEnd } from './turn-wait.ts';

/** The others wait at least this long for a client to use its turn. It covers a garbage collection. */
const TURN_MS_MIN = 100;
/** A client is starving once it has lost the free lock this often, and has waited this long. */
const STARVING = { losses: 2, waitedMs: 500 };
/** Removes the request of a starving client that has died. It must outlast the time for which a lock is held. */
const TICKETS_TTL = { ttlSeconds: 600 };

export interface Bid {
  /** The call on whose behalf the client competes. Replaced when the next call takes over. */
  request: LockRequest;
  /** Aborted when no call wants the lock anymore. */
  readonly signal: AbortSignal;
}

/** It passes from an aborted call to the next. */
interface Place {
  readonly sinceMs: number;
  losses: number;
}

export class Competitor {
  /** Whether a node has reported that the lock is held or has a queue, or has granted it to this client. */
  hasSeenHolder = false;
  readonly #context: Context;
  readonly #key: string;
  #place: Place | null = null;
  /** How long the last attempt took. */
  #attemptMs = 0;

  constructor(context: Context, key: string) {
    this.#context = context;
    this.#key = key;
  }

  async compete(bid: Bid): Promise<LockLease> {
    const { client, clock, handovers } = this.#context;
    this.#place ??= { sinceMs: clock.monotonicMs(), losses: 0 };
    const place = this.#place;
    // After a handover, others are probably still waiting, and trying first would only cost a log entry.
    const previousMs = handovers.take(this.#key);
    this.#attemptMs = previousMs ?? 0;
    this.hasSeenHolder ||= previousMs !== undefined;
    let lease = previousMs === undefined ? await this.#take(bid, true).catch(ignoreRejectedWrite) : null;
    // Only for the warning about an item that never expires.
    if (lease === null && previousMs === undefined) isLockHeld(client, this.#key).catch(() => {});
    lease ??= await this.#takeInTurn(bid, place);
    this.#place = null;
    return lease;
  }

  async #takeInTurn(bid: Bid, place: Place): Promise<LockLease> {
    const { client, clock } = this.#context;
    let wait: TurnWait | undefined;
    try {
      for (; ; place.losses++) {
        bid.signal.throwIfAborted();
        if (bid.request.trace) bid.request.trace.contendedKey = this.#key;
        const isStarving = place.losses >= STARVING.losses && clock.monotonicMs() - place.sinceMs >= STARVING.waitedMs;
        // Clients of every version leave a free lock alone for a moment if it has an unused ticket.
        if (isStarving) client.incr(ticketsKeyOf(this.#key), 1, TICKETS_TTL).catch(() => {});
        // Doubling gives a client that has missed its turn the time that it needs, whatever delays it.
        const turnMs = Math.min(2 ** place.losses * Math.max(TURN_MS_MIN, 2 * this.#attemptMs), TURN_MS_MAX);
        if (wait === undefined || wait.isSpent) {
          const lostWait = wait;
          wait = new TurnWait(this.#context, this.#key, place.sinceMs, turnMs);
          lostWait?.stop();
        }
        const end = await unlessAborted(wait.next(), bid.signal);
        if (end === 'race' && place.losses > 0) await this.#delayRace(place, bid.signal);
        const lease = await this.#take(bid, end === 'race' && !isStarving);
        if (lease === null) continue;
        this.#recordWin(end, isStarving);
        return lease;
      }
    } finally {
      wait?.stop();
    }
  }

  /** Without a random delay, the nearest client would win every race. It shrinks, so that older waiters tend to win. */
  async #delayRace({ sinceMs }: Place, signal: AbortSignal): Promise<void> {
    const { clock } = this.#context;
    const age = Math.max(1, (clock.monotonicMs() - sinceMs) / STARVING.waitedMs);
    const delayMs = Math.floor(randomInt(TICKET_TIMEOUT_MS) / age ** 2);
    if (delayMs > 0) await pause(delayMs, signal, clock);
  }

  #recordWin(end: WaitEnd, wasStarving: boolean): void {
    if (end === 'handover') this.#context.handovers.add(this.#key, this.#attemptMs);
    // A turn at a lock that was already free comes after the owners of any tickets have had their chance.
    if (wasStarving || end === 'turn') void discardTickets(this.#context.client, this.#key);
  }

  async #take(bid: Bid, yields: boolean): Promise<LockLease | null> {
    const { clock } = this.#context;
    const { request, signal } = bid;
    const startMs = clock.monotonicMs();
    const lease = await takeLease(this.#context, this.#key, { ...request, signal }, yields);
    this.#attemptMs = clock.monotonicMs() - startMs;
    this.hasSeenHolder = true;
    if (!(lease instanceof LockLease)) return null;
    if (bid.request === request || lease.satisfies(bid.request)) return lease;
    // The call that has taken over wants another TTL or value. It keeps the place.
    await lease.release();
    signal.throwIfAborted();
    return null;
  }
}

/** A caller can wait for a held lock although the store, quota or disk is full. */
function ignoreRejectedWrite(error: unknown): null {
  if (!(error instanceof RaftkvError)) throw error;
  if (['REQUEST_REFUSED', 'QUOTA_EXCEEDED'].includes(error.code) || error.reason === 'DISK_FULL') return null;
  throw error;
}
