/** A first-in, first-out mutex for the calls of one client that would otherwise compete in the cluster. */
import { onAbort } from '../base/abort.ts';

export class CallMutex {
  /** The functions that let each waiting call in, in order. */
  readonly #waiters = new Set<() => void>();
  readonly #onIdle: () => void;
  #isTaken = false;
  #entryCount = 0;

  /** @param onIdle called when a call leaves and no other is waiting */
  constructor(onIdle: () => void) {
    this.#onIdle = onIdle;
  }

  get hasWaiters(): boolean {
    return this.#waiters.size > 0;
  }

  /** Waits for the mutex, which the caller must `leave` once. If `signal` is aborted first, rejects with its reason. */
  enter(signal: AbortSignal): Promise<void> {
    if (!this.#isTaken) {
      this.#isTaken = true;
      this.#entryCount++;
      return Promise.resolve();
    }
    return new Promise((resolve, reject) => {
      const start = () => {
        unsubscribe();
        resolve();
      };
      this.#waiters.add(start);
      const unsubscribe = onAbort(signal, () => {
        this.#waiters.delete(start);
        reject(signal.reason);
      });
    });
  }

  /** @param schedule may postpone `onIdle`, which is then dropped if a new call enters first */
  leave(schedule = (becomeIdle: () => void) => becomeIdle()): void {
    const [next] = this.#waiters;
    if (next === undefined) {
      this.#isTaken = false;
      const entryCount = this.#entryCount;
      schedule(() => {
        if (entryCount === this.#entryCount) this.#onIdle();
      });
    } else {
      this.#waiters.delete(next);
      next();
    }
  }
}
