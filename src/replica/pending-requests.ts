import type { Clock } from '../base/clock.ts';

/** Why a request has no outcome. */
export type AbortReason = 'TIMEOUT' | 'STOPPING';

/** What somebody waits for, such as an operator for the change of a member. */
export interface PendingRequest<T> {
  /** Returns undefined while the outcome is open. May throw: then the request has failed. */
  readonly poll: () => T | undefined;
  /** Null for no limit. */
  readonly timeoutMs: number | null;
  /** Returns or throws the outcome after this time, or when the node ends. */
  readonly onAbort: (reason: AbortReason) => T;
}

/** Requests come from an operator or two. More would be a program gone wrong, and each is looked at in each action. */
const WAITING_MAX = 64;

/**
 * Requests that take longer than one turn. The loop looks at all of them at the end of each action, so the code that
 * brings an outcome about need not know who waits for it. Their time limits are timers of their own, because they must
 * also hold while the loop may not act (`Parts.mayAct`).
 */
export class PendingRequests {
  readonly #clock: Pick<Clock, 'after'>;
  /** Each settles its request if it can. With a reason to give up, in any case. */
  readonly #waiting = new Set<(reason?: AbortReason) => void>();
  #isStopped = false;

  constructor(clock: Pick<Clock, 'after'>) {
    this.#clock = clock;
  }

  /** The next request should be refused. */
  get isFull(): boolean {
    return this.#waiting.size >= WAITING_MAX;
  }

  wait<T>({ poll, timeoutMs, onAbort }: PendingRequest<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const end = () => {
        cancelTimer?.();
        this.#waiting.delete(settle);
      };
      const settle = (reason?: AbortReason) => {
        try {
          const outcome = poll() ?? (reason && onAbort(reason));
          if (outcome === undefined) return;
          end();
          resolve(outcome);
        } catch (error) {
          end();
          reject(error);
        }
      };
      const cancelTimer = timeoutMs === null ? null : this.#clock.after(timeoutMs, () => settle('TIMEOUT'));
      this.#waiting.add(settle);
      settle(this.#isStopped ? 'STOPPING' : undefined);
    });
  }

  settle(): void {
    if (this.#waiting.size > 0) for (const settle of this.#waiting) settle();
  }

  /** The node has ended. */
  end(): void {
    this.#isStopped = true;
    for (const settle of this.#waiting) settle('STOPPING');
  }
}
