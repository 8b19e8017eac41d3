/**
 * Waiting for a lock. The calls of one client queue here, so only one of them at a time competes in the cluster
 * (`competitor.ts`) or holds the lock.
 *
 * When callers limit their wait and the lock is overloaded, the first call in the queue is always about to be aborted.
 * If each call started over, none would finish. The next call therefore takes over the acquisition in flight.
 */

import { unlessAborted, withAnySignal } from '../base/abort.ts';
import { checkKey } from '../client/arguments.ts';
import { clientPrefixOf, internalsOf } from '../client/wrappers.ts';
import { CallMutex } from './call-mutex.ts';
import { type Bid, Competitor } from './competitor.ts';
import type { Context } from './context.ts';
import { awaitRelease, type FencedLock, type LockLease, type LockRequest } from './lock.ts';

export interface WaitContext extends Context {
  /** Has an entry for each key that the client is waiting for, or holds after waiting. */
  readonly contenders: Map<string, WaitingCalls>;
}

/** @throws RaftkvError as `Client` does; the reason of `signal` if it is aborted */
export async function waitForLock(context: WaitContext, key: string, options: LockRequest): Promise<FencedLock> {
  options.signal?.throwIfAborted();
  // A wrapper may escape keys itself.
  if (typeof key !== 'string' || internalsOf(context.client)) checkKey(key, clientPrefixOf(context.client));
  const { contenders } = context;
  if (options.trace && contenders.has(key)) options.trace.contendedKey = key;
  const calls = contenders.get(key) ?? new WaitingCalls(context, key, () => contenders.delete(key));
  contenders.set(key, calls);
  return calls.acquire(options);
}

interface Acquisition {
  readonly bid: Bid;
  readonly controller: AbortController;
  readonly lease: Promise<LockLease>;
}

/** The calls of one client for one lock. */
class WaitingCalls {
  readonly #context: Context;
  readonly #key: string;
  readonly #competitor: Competitor;
  readonly #mutex: CallMutex;
  /** Rejects the queued calls when the competing call fails. Otherwise they would time out one after another. */
  #failureController = new AbortController();
  /** Belongs to the call that has the mutex, which must claim it, cancel it, or pass it on with the mutex. */
  #acquisition: Acquisition | null = null;

  constructor(context: Context, key: string, onIdle: () => void) {
    this.#context = context;
    this.#key = key;
    this.#competitor = new Competitor(context, key);
    this.#mutex = new CallMutex(() => {
      this.#competitor.leave();
      onIdle();
    });
  }

  async acquire(request: LockRequest): Promise<FencedLock> {
    const signals = [request.signal, this.#context.closeSignal, this.#failureController.signal];
    try {
      return await withAnySignal(signals, (signal) => this.#acquireInOrder(request, signal));
    } catch (error) {
      // Calls queue behind each other during an outage too, which must not look like a held lock.
      if (request.trace) request.trace.contendedKey = this.#competitor.hasSeenHolder ? this.#key : undefined;
      throw error;
    }
  }

  async #acquireInOrder(request: LockRequest, signal: AbortSignal): Promise<FencedLock> {
    await this.#mutex.enter(signal);
    try {
      const inherited = this.#acquisition && (await this.#takeOver(this.#acquisition, request, signal));
      signal.throwIfAborted();
      const lease = inherited ?? (await unlessAborted(this.#startAcquisition(request), signal));
      this.#acquisition = null;
      return this.#keepMutexWhileHeld(lease);
    } catch (error) {
      if (!signal.aborted) {
        this.#failureController.abort(error);
        this.#failureController = new AbortController();
      }
      if (!this.#mutex.hasWaiters) await this.#cancelAcquisition();
      // A caller that retries at once keeps its place. At the back of a long queue, it would only time out again.
      this.#mutex.leave((becomeIdle) => this.#context.clock.endOfIteration(becomeIdle));
      throw error;
    }
  }

  #startAcquisition(request: LockRequest): Promise<LockLease> {
    const controller = new AbortController();
    const bid = { request, signal: controller.signal };
    this.#acquisition = { bid, controller, lease: this.#competitor.compete(bid) };
    return this.#acquisition.lease;
  }

  /** Returns null if the call has to start its own acquisition. */
  async #takeOver(acquisition: Acquisition, request: LockRequest, signal: AbortSignal): Promise<LockLease | null> {
    acquisition.bid.request = request;
    // A request that was sent for the earlier call may time out before this call has had its `timeoutMs`.
    const lease = await unlessAborted(
      acquisition.lease.catch(() => null),
      signal,
    );
    if (lease?.satisfies(request)) return lease;
    await this.#cancelAcquisition();
    return null;
  }

  async #cancelAcquisition(): Promise<void> {
    if (this.#acquisition === null) return;
    const { controller, lease } = this.#acquisition;
    this.#acquisition = null;
    // The default reason would cost a stack trace for each call that an overload rejects.
    controller.abort('canceled');
    const released = lease.then((unclaimed) => unclaimed.release());
    await awaitRelease(released, controller.signal, this.#context.clock);
  }

  #keepMutexWhileHeld(lease: LockLease): FencedLock {
    let hasMutex = true;
    const leave = () => {
      if (hasMutex) this.#mutex.leave();
      hasMutex = false;
    };
    lease.onLost = leave;
    if (!lease.isHeld()) leave();
    return lease.toLock(() => lease.release().finally(leave));
  }
}
