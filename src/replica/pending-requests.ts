// Tracks long-running requests, such as admin operations, by polling each for its result after every loop action.

import type { Clock } from '../base/clock.ts';

/** Why a request was aborted before it had a result. */
export type AbortReason = 'TIMEOUT' | 'STOPPING';

/** A request that is waiting for its result, such as a membership change waiting to be committed. */
export interface PendingRequest<T> {
  /** Returns the result, or undefined if there is none yet. Throwing fails the request. */
  readonly poll: () => T | undefined;
  /** Null means no timeout. */
  readonly timeoutMs: number | null;
  /** Returns or throws the result when the request times out or the replica stops. */
  readonly onAbort: (reason: AbortReason) => T;
}

/**
 * Maximum number of pending requests, each of which is polled in every action. They come from one or two operators, so
 * more suggests a runaway script.
 */
const PENDING_REQUESTS_MAX = 64;

/**
 * Requests that outlast one event loop iteration. The loop polls them all at the end of every action, so the code that
 * produces a result does not need to know who is waiting. Each timeout has its own timer, because it must fire even
 * while the loop is suspended (`ReplicaContext.mayAct`).
 */
export class PendingRequests {
  readonly #clock: Pick<Clock, 'after'>;
  /** One callback per request, which settles the request if it has a result or if an abort reason is passed. */
  readonly #settleCallbacks = new Set<(reason?: AbortReason) => void>();
  #isStopped = false;

  constructor(clock: Pick<Clock, 'after'>) {
    this.#clock = clock;
  }

  /** Whether the limit has been reached, so that new requests should be rejected. */
  get isFull(): boolean {
    return this.#settleCallbacks.size >= PENDING_REQUESTS_MAX;
  }

  wait<T>({ poll, timeoutMs, onAbort }: PendingRequest<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const cleanUp = () => {
        cancelTimer?.();
        this.#settleCallbacks.delete(trySettle);
      };
      const trySettle = (reason?: AbortReason) => {
        try {
          const outcome = poll() ?? (reason && onAbort(reason));
          if (outcome === undefined) return;
          cleanUp();
          resolve(outcome);
        } catch (error) {
          cleanUp();
          reject(error);
        }
      };
      const cancelTimer = timeoutMs === null ? null : this.#clock.after(timeoutMs, () => trySettle('TIMEOUT'));
      this.#settleCallbacks.add(trySettle);
      trySettle(this.#isStopped ? 'STOPPING' : undefined);
    });
  }

  pollAll(): void {
    if (this.#settleCallbacks.size > 0) for (const trySettle of this.#settleCallbacks) trySettle();
  }

  /** Aborts all pending and future requests because the replica has stopped. */
  abortAll(): void {
    this.#isStopped = true;
    for (const trySettle of this.#settleCallbacks) trySettle('STOPPING');
  }
}
