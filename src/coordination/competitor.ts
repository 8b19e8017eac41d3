/**
 * Competes with other clients for one lock (docs/internals/design/locks.md): waits for a turn in the leader's queue,
 * and then adds the lock's item. Mutual exclusion rests only on that `add`. On an older node, clients race instead.
 */

import { randomInt } from 'node:crypto';
import { pause, unlessAborted } from '../base/abort.ts';
import { RaftkvError } from '../base/errors.ts';
import { TURN_MS_MAX } from '../base/lock-id.ts';
import { TICKET_TIMEOUT_MS, TICKETS_TTL, ticketsKeyOf } from '../base/lock-tickets.ts';
import type { Context } from './context.ts';
import { discardTickets } from './item-writes.ts';
import { LockLease, type LockRequest, takeLease } from './lock.ts';
import { isLockHeld, TurnWait, type WaitEnd } from './turn-wait.ts';

/** The others wait at least this long for a client to use its turn. It covers a garbage collection. */
const TURN_MS_MIN = 100;
/** A client is starving once it has lost the free lock this often, and has waited this long. */
const STARVING = { losses: 2, waitedMs: 500 };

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
  wait?: TurnWait;
  /** The end of `wait`, until a call has acted on it. */
  waitEnd?: Promise<WaitEnd> | undefined;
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

  /** After an abort, the client stays in the queue until the next call or `leave`. */
  async compete(bid: Bid): Promise<LockLease> {
    const isNewcomer = this.#place?.wait === undefined;
    this.#place ??= { sinceMs: this.#context.clock.monotonicMs(), losses: 0 };
    const place = this.#place;
    try {
      return (isNewcomer ? await this.#takeIfFree(bid) : null) ?? (await this.#takeInTurn(bid, place));
    } finally {
      if (!bid.signal.aborted) this.leave();
    }
  }

  leave(): void {
    this.#place?.wait?.stop();
    this.#place = null;
  }

  async #takeIfFree(bid: Bid): Promise<LockLease | null> {
    const { client, handovers } = this.#context;
    const previousMs = handovers.take(this.#key);
    if (previousMs !== undefined) {
      // After a handover, others are probably still waiting, and trying first would only cost a log entry.
      this.#attemptMs = previousMs;
      this.hasSeenHolder = true;
      return null;
    }
    const lease = await this.#take(bid, true).catch(ignoreRejectedWrite);
    // Only for the warning about an item that never expires.
    if (lease === null) isLockHeld(client, this.#key).catch(() => {});
    return lease;
  }

  async #takeInTurn(bid: Bid, place: Place): Promise<LockLease> {
    const { client, clock } = this.#context;
    for (; ; place.losses++) {
      bid.signal.throwIfAborted();
      if (bid.request.trace) bid.request.trace.contendedKey = this.#key;
      const isStarving = place.losses >= STARVING.losses && clock.monotonicMs() - place.sinceMs >= STARVING.waitedMs;
      // Clients of every version leave a free lock alone for a moment if it has an unused ticket.
      if (isStarving && !place.waitEnd) client.incr(ticketsKeyOf(this.#key), 1, TICKETS_TTL).catch(() => {});
      place.waitEnd ??= this.#wait(place);
      const end = await unlessAborted(place.waitEnd, bid.signal);
      if (end === 'race' && place.losses > 0) await this.#delayRace(place, bid.signal);
      const lease = await this.#take(bid, end === 'race' && !isStarving);
      place.waitEnd = undefined;
      if (lease === null) continue;
      this.#recordWin(end, isStarving);
      return lease;
    }
  }

  #wait(place: Place): Promise<WaitEnd> {
    const { wait: previous, losses, sinceMs } = place;
    if (previous && !previous.isSpent) return previous.next();
    // Doubling gives a client that has missed its turn the time that it needs, whatever delays it.
    const turnMs = Math.min(2 ** losses * Math.max(TURN_MS_MIN, 2 * this.#attemptMs), TURN_MS_MAX);
    place.wait = new TurnWait(this.#context, this.#key, sinceMs, turnMs);
    previous?.stop();
    return place.wait.next();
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
