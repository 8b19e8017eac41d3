/**
 * Competes with other clients for one lock, at a constant number of writes. Each client takes a ticket (`tickets.ts`),
 * follows the lock and its queue, and writes again only when its turn has come.
 */

import { pause, unlessAborted } from '../base/abort.ts';
import { RaftkvError } from '../base/errors.ts';
import { internalsOf } from '../client/wrappers.ts';
import type { Context } from './context.ts';
import { LockLease, type LockRequest, takeLease } from './lock.ts';
import { type LockState, LockWatch, readLockState } from './lock-watch.ts';
import { QueuePace } from './queue-pace.ts';
import type { Stall } from './queue-stalls.ts';
import * as tickets from './tickets.ts';

/** Taking a lock that has become free needs up to two round trips. The rest is a margin. */
const TICKET_TIMEOUT_ROUND_TRIPS = 4;

export interface Bid {
  /** The call on whose behalf the client competes. Replaced when the next call takes over. */
  request: LockRequest;
  /** Aborted when no call wants the lock anymore. */
  readonly signal: AbortSignal;
}

export class Competitor {
  /** Whether a node has reported that the lock is held or has a queue, or has granted it to this client. */
  hasSeenHolder = false;
  /** The writes with which the holder leaves the queue. Only its release waits for them. */
  leavingQueue: Promise<unknown> | undefined;
  readonly #context: Context;
  readonly #key: string;
  /** Passed on from call to call, so that an aborted call leaves no unused ticket. 0 means no ticket. */
  #ticketNumber = 0;
  /** Whether the previous ticket missed its turn. The waiter then subscribes, so that polling cannot starve it. */
  #wasSkipped = false;
  /** This client's request for a longer ticket timeout. */
  #timeoutRequest: { readonly timeoutMs: number; readonly unique: string } | null = null;
  /** Null while the lock is not known to be contended, or its queue is polled. */
  #watch: LockWatch | null = null;

  constructor(context: Context, key: string) {
    this.#context = context;
    this.#key = key;
  }

  async compete(bid: Bid): Promise<LockLease> {
    if (this.#watch === null) {
      const lease = await this.#take(bid, tickets.queueKeyOf(this.#key)).catch(ignoreRejectedWrite);
      if (lease !== null) return lease;
    }
    for (let hasLostRace = false; ; hasLostRace = true) {
      const queue = await this.#awaitTurn(bid, hasLostRace);
      const lease = await this.#take(bid);
      this.#context.stalls.end(this.#key);
      if (lease === null) continue;
      if (this.#ticketNumber === 0) this.stopWatching();
      // If this fails, the next waiter skips the ticket after a delay.
      const advancing = tickets.advanceQueue(this.#context.client, this.#key, queue, this.#ticketNumber);
      this.leavingQueue = advancing.catch(() => {});
      this.#ticketNumber = 0;
      this.#withdrawTimeoutRequest();
      return lease;
    }
  }

  stopWatching(): void {
    this.#watch?.stop();
    this.#watch = null;
  }

  stop(): void {
    this.stopWatching();
    this.#withdrawTimeoutRequest();
  }

  /** Resolves when the lock is free, and the tickets ahead have been served or have timed out. */
  async #awaitTurn(bid: Bid, hasLostRace: boolean): Promise<tickets.TicketQueue> {
    const { client, clock, stalls } = this.#context;
    const { signal } = bid;
    const pace = new QueuePace();
    let state: LockState | null = null;
    for (;;) {
      const startMs = clock.monotonicMs();
      if (state === null || !this.#hasTicket(state.queue))
        state = await unlessAborted(this.#readAndJoinQueue(bid, hasLostRace), signal);
      const { isHeld, queue, isConfirmed } = state;
      const { served } = queue;
      const ahead = this.#ticketNumber - served - 1;
      let remainingMs = Number.POSITIVE_INFINITY;
      if (isHeld) stalls.end(this.#key);
      else {
        if (ahead <= 0) return queue;
        const sinceMs = clock.monotonicMs();
        const stall = stalls.record(this.#key, { served, sinceMs, timeoutMs: tickets.TICKET_TIMEOUT_MS });
        // Only a read that started after the timeout proves that the tickets ahead have missed it.
        if (isConfirmed && startMs >= skipTimeMs(stall, ahead)) {
          stall.timeoutMs = await unlessAborted(tickets.readTicketTimeoutMs(client, this.#key), signal);
          if (startMs >= skipTimeMs(stall, ahead)) return queue;
        }
        remainingMs = Math.max(0, skipTimeMs(stall, ahead) - clock.monotonicMs());
      }
      const pollMs = this.#wasSkipped ? null : pace.nextPollMs(served, ahead, clock.monotonicMs());
      if (pollMs === null) {
        this.#watch ??= new LockWatch(this.#context, this.#key);
        state = await this.#watch.next(state, remainingMs, signal);
      } else {
        this.stopWatching();
        await pause(Math.min(pollMs, remainingMs), signal, clock);
        signal.throwIfAborted();
        state = null;
      }
    }
  }

  /** Reads the lock and its queue, and takes a ticket if this client has to wait and has none. */
  async #readAndJoinQueue({ request: { ttlSeconds, trace }, signal }: Bid, hasLostRace: boolean): Promise<LockState> {
    const { client, clock } = this.#context;
    const startMs = clock.monotonicMs();
    const state = await readLockState(this.#context, this.#key);
    signal.throwIfAborted();
    tickets.renewQueue(client, this.#key, state.queue).catch(() => {});
    if (this.#hasTicket(state.queue)) return state;
    this.#wasSkipped = this.#ticketNumber !== 0;
    const missedMs = this.#wasSkipped ? (this.#timeoutRequest?.timeoutMs ?? tickets.TICKET_TIMEOUT_MS) : 0;
    // A client that takes the lock in a loop leaves it free half of the time, but wins every race for it.
    const mustWait = hasLostRace || state.isHeld || state.queue.issued > state.queue.served;
    this.hasSeenHolder ||= mustWait;
    if (trace && mustWait) trace.contendedKey = this.#key;
    const readMs = clock.monotonicMs();
    // Without a ticket, for example because the store is full, a waiter tries whenever the lock is free.
    const queue = mustWait ? await tickets.joinQueue(client, this.#key, state.queue).catch(() => null) : null;
    this.#ticketNumber = queue?.issued ?? 0;
    if (queue === null) return state;
    // The shorter one, because the other may have waited for a connection or an election.
    const roundTripMs = Math.min(readMs - startMs, clock.monotonicMs() - readMs);
    // Doubling gives a skipped waiter its turn whatever delays it. One that needs longer could not keep the lock.
    const timeoutMs = Math.min(Math.max(TICKET_TIMEOUT_ROUND_TRIPS * roundTripMs, 2 * missedMs), ttlSeconds * 1000);
    if (timeoutMs > tickets.TICKET_TIMEOUT_MS) await this.#requestTimeout(timeoutMs).catch(() => {});
    if (signal.aborted) this.#withdrawTimeoutRequest();
    return { ...state, queue, isConfirmed: false };
  }

  /** False if the ticket was skipped, or the queue has expired or restarted. */
  #hasTicket({ served, issued }: tickets.TicketQueue): boolean {
    return served < this.#ticketNumber && this.#ticketNumber <= issued;
  }

  async #requestTimeout(timeoutMs: number): Promise<void> {
    const { client } = this.#context;
    const longestMs = Math.max(timeoutMs, await tickets.readTicketTimeoutMs(client, this.#key));
    const unique = await tickets.requestTicketTimeout(this.#context, this.#key, longestMs);
    if (unique) this.#timeoutRequest = { timeoutMs, unique };
  }

  #withdrawTimeoutRequest(): void {
    if (this.#timeoutRequest === null) return;
    this.#context.client.delete(tickets.timeoutKeyOf(this.#key), this.#timeoutRequest.unique).catch(() => {});
    this.#timeoutRequest = null;
  }

  async #take(bid: Bid, unlessExists?: string): Promise<LockLease | null> {
    const { request, signal } = bid;
    const lease = await takeLease(this.#context, this.#key, { ...request, signal }, unlessExists);
    // Through a wrapper, a write with `unlessExists` is not even sent.
    this.hasSeenHolder ||= unlessExists === undefined || internalsOf(this.#context.client) !== undefined;
    if (!(lease instanceof LockLease)) return null;
    if (bid.request === request || lease.satisfies(bid.request)) return lease;
    // The call that has taken over wants another TTL or value. It keeps the ticket.
    await lease.release();
    signal.throwIfAborted();
    return null;
  }
}

/** A caller can wait for a held lock although the store, quota or disk is full, or the queue's key is too long. */
function ignoreRejectedWrite(error: unknown): null {
  if (!(error instanceof RaftkvError)) throw error;
  if (['REQUEST_REFUSED', 'QUOTA_EXCEEDED', 'REQUEST_INVALID'].includes(error.code) || error.reason === 'DISK_FULL')
    return null;
  throw error;
}

/**
 * When a waiter skips the tickets ahead of it, whose owners may have died or given up. The delay grows with the
 * position, so that the first live waiter wins, but only logarithmically, so that hundreds of abandoned tickets delay
 * the lock by less than a second.
 */
function skipTimeMs(stall: Stall, ticketsAhead: number): number {
  return stall.sinceMs + stall.timeoutMs * Math.log2(1 + ticketsAhead);
}
