/**
 * Waiting for a lock, at a constant number of writes per waiter.
 *
 * The calls of one client queue locally, so only one of them at a time competes in the cluster or holds the lock. The
 * competing calls of different clients take tickets (`tickets.ts`). Each follows the lock and its queue, and
 * writes again only when its turn has come.
 */

import { unlessAborted, withAnySignal } from '../base/abort.ts';
import { RaftkvError } from '../base/errors.ts';
import { checkKey } from '../client/arguments.ts';
import { clientPrefixOf, internalsOf } from '../client/wrappers.ts';
import type { Context } from './context.ts';
import { type FencedLock, LockLease, type LockRequest, takeLease } from './lock.ts';
import { type LockState, LockWatch, readLockState } from './lock-watch.ts';
import * as tickets from './tickets.ts';
import { TurnQueue } from './turn-queue.ts';

/** Taking a lock that has become free needs up to two round trips. The rest is a margin. */
const TICKET_TIMEOUT_ROUND_TRIPS = 4;

export interface WaitContext extends Context {
  /** Has an entry for each key that the client is waiting for, or holds after waiting. */
  readonly contenders: Map<string, Contender>;
}

/** @throws RaftkvError as `Client` does; the reason of `signal` if it is aborted */
export async function waitForLock(context: WaitContext, key: string, options: LockRequest): Promise<FencedLock> {
  options.signal?.throwIfAborted();
  // A wrapper may escape keys itself.
  if (typeof key !== 'string' || internalsOf(context.client)) checkKey(key, clientPrefixOf(context.client));
  const { contenders } = context;
  if (options.trace && contenders.has(key)) options.trace.contendedKey = key;
  const contender = contenders.get(key) ?? new Contender(context, key, () => contenders.delete(key));
  contenders.set(key, contender);
  return contender.acquire(options);
}

/** Competes for one lock on behalf of all the calls of one client. */
class Contender {
  readonly #context: Context;
  readonly #key: string;
  readonly #localCallQueue: TurnQueue;
  /** Rejects the queued calls when the competing call fails. Otherwise they would time out one after another. */
  #failureController = new AbortController();
  /** Passed on from call to call, so that an aborted call leaves no unused ticket. 0 means no ticket. */
  #ticketNumber = 0;
  /** This client's request for a longer ticket timeout. */
  #timeoutRequest: { readonly timeoutMs: number; readonly unique: string } | null = null;
  /** Null while the lock is not known to be contended. */
  #watch: LockWatch | null = null;
  /** The writes with which the holder leaves the queue. Only its release waits for them. */
  #leavingQueue: Promise<unknown> | undefined;

  constructor(context: Context, key: string, onIdle: () => void) {
    this.#context = context;
    this.#key = key;
    this.#localCallQueue = new TurnQueue(() => {
      this.#stopWatching();
      this.#withdrawTimeoutRequest();
      onIdle();
    });
  }

  acquire(options: LockRequest): Promise<FencedLock> {
    return withAnySignal(
      [options.signal, this.#context.closeSignal, this.#failureController.signal],
      async (signal) => {
        await this.#localCallQueue.enter(signal);
        try {
          return this.#keepTurnWhileHeld(await this.#competeForLock(options, signal));
        } catch (error) {
          if (!signal.aborted) {
            this.#failureController.abort(error);
            this.#failureController = new AbortController();
          }
          this.#localCallQueue.leave();
          throw error;
        }
      },
    );
  }

  #keepTurnWhileHeld(lease: LockLease): FencedLock {
    // A leader may hold its lock for days, and need not follow the queue meanwhile.
    if (!this.#localCallQueue.hasWaiters) this.#stopWatching();
    let hasTurn = true;
    const leave = () => {
      if (hasTurn) this.#localCallQueue.leave();
      hasTurn = false;
    };
    lease.onLost = leave;
    if (!lease.isHeld()) leave();
    return lease.toLock(async () => {
      if (await lease.release().finally(leave)) await this.#leavingQueue;
    });
  }

  #stopWatching(): void {
    this.#watch?.stop();
    this.#watch = null;
  }

  async #competeForLock(request: LockRequest, signal: AbortSignal): Promise<LockLease> {
    if (this.#watch === null) {
      const lease = await this.#take(request, signal, tickets.queueKeyOf(this.#key)).catch(ignoreRejectedWrite);
      if (lease !== null) return lease;
    }
    for (;;) {
      const queue = await this.#awaitTurn(request, signal);
      const lease = await this.#take(request, signal);
      if (lease === null) continue;
      if (this.#ticketNumber === 0) this.#stopWatching();
      // If this fails, the next waiter skips the ticket after a delay.
      const advancing = tickets.advanceQueue(this.#context.client, this.#key, queue, this.#ticketNumber);
      this.#leavingQueue = advancing.catch(() => {});
      this.#ticketNumber = 0;
      this.#withdrawTimeoutRequest();
      return lease;
    }
  }

  /** Resolves when the lock is free, and the tickets ahead have been served or have timed out. */
  async #awaitTurn(request: LockRequest, signal: AbortSignal): Promise<tickets.TicketQueue> {
    const { client, clock } = this.#context;
    /** Since when the lock has been free at the current position of the queue. */
    let free: { readonly served: number; readonly sinceMs: number; timeoutMs: number } | null = null;
    let state: LockState | null = null;
    for (;;) {
      const startMs = clock.monotonicMs();
      if (state === null || !this.#hasTicket(state.queue))
        state = await unlessAborted(this.#readAndJoinQueue(request, signal), signal);
      const { isHeld, queue, isConfirmed } = state;
      if (request.trace && isHeld) request.trace.contendedKey = this.#key;
      let remainingMs = Number.POSITIVE_INFINITY;
      if (isHeld) free = null;
      else {
        const ahead = this.#ticketNumber - queue.served - 1;
        if (ahead <= 0) return queue;
        if (free === null || free.served !== queue.served)
          free = { served: queue.served, sinceMs: clock.monotonicMs(), timeoutMs: tickets.TICKET_TIMEOUT_MS };
        // Only a read that started after the timeout proves that the tickets ahead have missed it.
        if (isConfirmed && startMs >= skipTimeMs(free, ahead)) {
          free.timeoutMs = await unlessAborted(tickets.readTicketTimeoutMs(client, this.#key), signal);
          if (startMs >= skipTimeMs(free, ahead)) return queue;
        }
        remainingMs = Math.max(0, skipTimeMs(free, ahead) - clock.monotonicMs());
      }
      this.#watch ??= new LockWatch(this.#context, this.#key);
      state = await this.#watch.next(state, remainingMs, signal);
    }
  }

  /** Reads the lock and its queue, and takes a ticket if this client has to wait and has none. */
  async #readAndJoinQueue({ ttlSeconds }: LockRequest, signal: AbortSignal): Promise<LockState> {
    const { client, clock } = this.#context;
    const startMs = clock.monotonicMs();
    const state = await readLockState(this.#context, this.#key);
    signal.throwIfAborted();
    tickets.renewQueue(client, this.#key, state.queue).catch(() => {});
    if (this.#hasTicket(state.queue)) return state;
    const missedMs = this.#ticketNumber === 0 ? 0 : (this.#timeoutRequest?.timeoutMs ?? tickets.TICKET_TIMEOUT_MS);
    const mustWait = state.isHeld || state.queue.issued > state.queue.served;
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
    const unique = await tickets.requestTicketTimeout(client, this.#key, longestMs);
    if (unique) this.#timeoutRequest = { timeoutMs, unique };
  }

  #withdrawTimeoutRequest(): void {
    if (this.#timeoutRequest === null) return;
    this.#context.client.delete(tickets.timeoutKeyOf(this.#key), this.#timeoutRequest.unique).catch(() => {});
    this.#timeoutRequest = null;
  }

  async #take(request: LockRequest, signal: AbortSignal, unlessExists?: string): Promise<LockLease | null> {
    const lease = await takeLease(this.#context, this.#key, { ...request, signal }, unlessExists);
    return lease instanceof LockLease ? lease : null;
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
function skipTimeMs(free: { readonly sinceMs: number; readonly timeoutMs: number }, ticketsAhead: number): number {
  return free.sinceMs + free.timeoutMs * Math.log2(1 + ticketsAhead);
}
