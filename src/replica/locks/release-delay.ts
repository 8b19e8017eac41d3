/**
 * Lets a release and the next waiter's `add` share one commit (docs/internals/design/locks.md). It only postpones an
 * append, and so cannot affect who gets the lock.
 */
import type { Clock } from '../../base/clock.ts';
import { ENTRY_HEADER_BYTES } from '../../raft/state/entry.ts';
import type { LockQueue } from './queue.ts';
import type { LockQueues } from './queues.ts';

/** How long a release waits for the `add`. It covers two round trips between zones on a busy machine. */
const RELEASE_DELAY_MS_MAX = 15;

export class ReleaseDelay {
  readonly #queues: LockQueues;
  readonly #clock: Pick<Clock, 'after'>;
  #examinedBatch: Buffer | undefined;
  #delay: { readonly queue: LockQueue; cancel(): void } | null = null;

  constructor(queues: LockQueues, clock: Pick<Clock, 'after'>) {
    this.#queues = queues;
    this.#clock = clock;
  }

  /**
   * Whether the leader should not append yet. A second batch ends the delay, so no other write ever waits for it.
   * @param onlyBatch undefined unless exactly one batch is queued
   * @param index the log index that it would get
   */
  holds(onlyBatch: Buffer | undefined, index: number): boolean {
    if (onlyBatch !== this.#examinedBatch) {
      this.#examinedBatch = onlyBatch;
      this.end();
      const queue = onlyBatch && this.#queues.onBatchQueued(onlyBatch, ENTRY_HEADER_BYTES, index);
      if (queue) this.#delay = { queue, cancel: this.#clock.after(RELEASE_DELAY_MS_MAX, () => this.end()) };
    }
    return this.#delay?.queue.isWorthDelayingRelease === true;
  }

  end(): void {
    this.#delay?.cancel();
    this.#delay = null;
  }
}
