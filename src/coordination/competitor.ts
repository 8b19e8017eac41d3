/**
 * Competes with other clients for one lock (docs/internals/design/locks.md): waits for a turn in the leader's queue,
 * and then adds the lock's item. Mutual exclusion rests only on that `add`.
 */

import { unlessAborted } from '../base/abort.ts';
import { RaftkvError } from '../base/errors.ts';
import { TURN_MS_MAX } from '../base/lock-id.ts';
import type { Context } from './context.ts';
import { LockLease, type LockRequest, takeLease } from './lock.ts';
import { readLock, TurnWait, type TurnWaitEnd } from './turn-wait.ts';

/** The others wait at least this long for a client to use its turn. It covers a garbage collection. */
const TURN_MS_MIN = 100;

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
  /** The end of the wait, until a call has acted on it. */
  waitEnd?: Promise<TurnWaitEnd> | undefined;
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
    if (lease === null) readLock(client, this.#key).catch(() => {});
    return lease;
  }

  async #takeInTurn(bid: Bid, place: Place): Promise<LockLease> {
    for (;;) {
      bid.signal.throwIfAborted();
      if (bid.request.trace) bid.request.trace.contendedKey = this.#key;
      place.waitEnd ??= this.#wait(place);
      const end = await unlessAborted(place.waitEnd, bid.signal);
      const taking = this.#take(bid, end === 'free');
      const lease = await (end === 'polled-held' ? taking.catch(ignoreRejectedWrite) : taking);
      place.waitEnd = undefined;
      if (lease === null) {
        if (end !== 'polled-held') place.losses++;
        continue;
      }
      if (end === 'handover') this.#context.handovers.add(this.#key, this.#attemptMs);
      return lease;
    }
  }

  #wait(place: Place): Promise<TurnWaitEnd> {
    const { wait: previous, losses, sinceMs } = place;
    // Doubling gives a client that has missed its turn the time that it needs, whatever delays it.
    const turnMs = Math.min(2 ** losses * Math.max(TURN_MS_MIN, 2 * this.#attemptMs), TURN_MS_MAX);
    const wait = previous?.isSpent === false ? previous : new TurnWait(this.#context, this.#key, sinceMs, turnMs);
    place.wait = wait;
    // The node tells from this order that the client has lost its turn.
    if (wait !== previous) previous?.stop();
    return wait.next();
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
  if (!(error instanceof RaftkvError) || error.code === 'OUTCOME_UNKNOWN') throw error;
  if (['REQUEST_REFUSED', 'QUOTA_EXCEEDED'].includes(error.code) || error.reason === 'DISK_FULL') return null;
  throw error;
}
