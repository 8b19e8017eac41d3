/**
 * Waiting for a lock, at a constant number of writes per waiter.
 *
 * The calls of one client queue locally, so only one of them at a time competes in the cluster or holds the lock. The
 * competing calls of different clients take tickets (`tickets.ts`). A waiter whose turn has not come only reads.
 */

import { onAbort, pause, unlessAborted, withAnySignal } from '../base/abort.ts';
import type { Clock } from '../base/clock.ts';
import { TurnQueue } from '../client/turn-queue.ts';
import type { Context } from './context.ts';
import { ItemWatch } from './item-watch.ts';
import { type Lock, type LockOptions, type LockRequest, takeLock } from './lock.ts';
import { advanceQueue, joinQueue, readQueue, type TicketQueue } from './tickets.ts';

export interface WaitOptions extends LockOptions {
  /** Aborts the wait. */
  readonly signal?: AbortSignal;
}

/** How long the next ticket gets to take a free lock before it is skipped: this time, or these many round trips. */
const TICKET_TIMEOUT_MS_MIN = 100;
const TICKET_TIMEOUT_ROUND_TRIPS = 4;
/** While the lock is free, a waiter polls after this time per ticket ahead of it. It is about one handoff. */
const POLL_MS_PER_TICKET = 5;
/** How long an aborted call waits for its lock to be released. If no node responds, the lock expires instead. */
const RELEASE_GRACE_MS = 500;

export interface WaitContext extends Context {
  /** Has an entry for each key that the client is waiting for, or holds after waiting. */
  readonly contenders: Map<string, Contender>;
}

/** @throws RaftkvError as `Client` does; the reason of `signal` if it is aborted */
export async function waitForLock(
  context: WaitContext,
  key: string,
  options: WaitOptions & LockRequest,
): Promise<Lock> {
  options.signal?.throwIfAborted();
  const { contenders } = context;
  const contender = contenders.get(key) ?? new Contender(context, key, () => contenders.delete(key));
  contenders.set(key, contender);
  return contender.acquire(options);
}

/** Waits for a release, but only briefly once `signal` is aborted. Never rejects: an unreleased lock expires. */
export async function awaitRelease(release: Promise<unknown>, signal: AbortSignal, clock: Clock): Promise<void> {
  const settled = new AbortController();
  const finished = release.catch(() => {}).then(() => settled.abort());
  await unlessAborted(finished, signal).catch(() => pause(RELEASE_GRACE_MS, settled.signal, clock));
}

/** Competes for one lock on behalf of all the calls of one client. */
class Contender {
  readonly #context: Context;
  readonly #key: string;
  readonly #localCallQueue: TurnQueue;
  /** Rejects the queued calls when the competing call fails. Otherwise they would time out one after another. */
  #failureController = new AbortController();
  /** Both are passed on from call to call, so that an aborted call leaves no unused ticket. 0 means no ticket. */
  #ticketNumber = 0;
  #watch: ItemWatch | null = null;

  constructor(context: Context, key: string, onIdle: () => void) {
    this.#context = context;
    this.#key = key;
    this.#localCallQueue = new TurnQueue(() => {
      this.#stopWatching();
      onIdle();
    });
  }

  acquire(options: WaitOptions & LockRequest): Promise<Lock> {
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

  #keepTurnWhileHeld(lock: Lock): Lock {
    // A leader may hold its lock for days, and needs no subscription meanwhile.
    if (!this.#localCallQueue.hasWaiters) this.#stopWatching();
    let hasTurn = true;
    const leave = () => {
      if (hasTurn) this.#localCallQueue.leave();
      hasTurn = false;
    };
    onAbort(lock.signal, leave);
    const release = () => lock.release().finally(leave);
    return { ...lock, release, [Symbol.asyncDispose]: release };
  }

  #stopWatching(): void {
    this.#watch?.stop();
    this.#watch = null;
  }

  async #competeForLock(request: LockRequest, signal: AbortSignal): Promise<Lock> {
    const { client, clock } = this.#context;
    /** When this waiter first saw the lock free at the current position of the queue. */
    let free: { readonly served: number; readonly sinceMs: number } | null = null;
    for (;;) {
      signal.throwIfAborted();
      const startMs = clock.monotonicMs();
      const { isHeld, queue } = await unlessAborted(this.#readLockAndJoinQueue(signal), signal);
      if (isHeld) {
        free = null;
        this.#watch ??= new ItemWatch(client, this.#key, clock);
        await this.#watch.wait(signal);
        continue;
      }
      const nowMs = clock.monotonicMs();
      if (free === null || free.served !== queue.served) free = { served: queue.served, sinceMs: nowMs };
      const ahead = this.#hasTicket(queue) ? this.#ticketNumber - queue.served - 1 : 0;
      const remainingMs = delayBeforeSkippingTicketMs(ahead, nowMs - startMs) - (nowMs - free.sinceMs);
      if (remainingMs > 0) {
        await pause(Math.min(remainingMs, ahead * POLL_MS_PER_TICKET), signal, clock);
        continue;
      }
      const lock = await this.#takeUnlessAborted(request, queue, signal);
      if (lock !== null) return lock;
    }
  }

  /** Reads the lock and its queue, and takes a ticket if this client has to wait and has none. */
  async #readLockAndJoinQueue(signal: AbortSignal): Promise<{ readonly isHeld: boolean; readonly queue: TicketQueue }> {
    const [item, queue] = await Promise.all([
      this.#context.client.getItem(this.#key),
      readQueue(this.#context.client, this.#key),
    ]);
    const isHeld = item !== null;
    if (this.#hasTicket(queue) || signal.aborted) return { isHeld, queue };
    const mustWait = isHeld || queue.issued > queue.served;
    // Without a ticket, for example because the store is full, a waiter tries whenever the lock is free.
    const joined = mustWait ? await joinQueue(this.#context.client, this.#key).catch(() => null) : null;
    this.#ticketNumber = joined?.issued ?? 0;
    return { isHeld, queue: joined ?? queue };
  }

  /** False if the ticket was skipped, or the queue has expired or restarted. */
  #hasTicket({ served, issued }: TicketQueue): boolean {
    return served < this.#ticketNumber && this.#ticketNumber <= issued;
  }

  async #takeUnlessAborted(request: LockRequest, queue: TicketQueue, signal: AbortSignal): Promise<Lock | null> {
    const taking = this.#tryTakeLock(request, queue);
    try {
      const lock = await unlessAborted(taking, signal);
      signal.throwIfAborted();
      return lock;
    } catch (error) {
      // After an abort, the write in flight may still take the lock.
      const released = taking.then((lock) => lock?.release());
      await awaitRelease(released, signal, this.#context.clock);
      throw error;
    }
  }

  async #tryTakeLock(request: LockRequest, queue: TicketQueue): Promise<Lock | null> {
    const lock = await takeLock(this.#context, this.#key, request);
    if (lock === null) return null;
    // If this fails, the next waiter skips the ticket after a delay.
    if (this.#hasTicket(queue))
      await advanceQueue(this.#context.client, this.#key, queue, this.#ticketNumber).catch(() => {});
    this.#ticketNumber = 0;
    return lock.signal.aborted ? null : lock;
  }
}

/**
 * How long the lock must stay free before a waiter skips the tickets ahead of it, whose owners may have died or given
 * up. The delay grows with the position, so that the first live waiter wins, but only logarithmically, so that
 * hundreds of abandoned tickets delay the lock by less than a second.
 */
function delayBeforeSkippingTicketMs(ticketsAhead: number, roundTripMs: number): number {
  return Math.max(TICKET_TIMEOUT_MS_MIN, TICKET_TIMEOUT_ROUND_TRIPS * roundTripMs) * Math.log2(1 + ticketsAhead);
}
