import type { Loop } from './node-loop.ts';

/** An event loop iteration without input takes about 10 µs. Others may be long, so the time is limited, too. */
const IDLE_ITERATIONS_MAX = 3;
const DELAY_MS_MAX = 0.5;
/** The limit while a client connects in every iteration: enough time to accept about sixteen of them. */
export const CONNECTING_MS_MAX = 2;

/**
 * Decides whether a batch of reads or writes stays open for another event loop iteration. Every batch costs messages,
 * so a batch waits while more requests are likely to arrive (docs/why/raft.md, "A batch waits for those who ask
 * together"). No guarantee depends on this. The first rule that applies decides:
 *
 *   1. A client has just connected: wait. Node.js accepts one connection per iteration, so more may be queued.
 *   2. One client has sent the whole batch and the request before it: close. There is nobody to wait for.
 *   3. Fewer requests are pending than before: wait. Clients that got their replies together return together.
 */
export class BatchDelay {
  /** How many requests are likely to be pending again. */
  expectedRequests = 0;
  readonly #loop: Pick<Loop, 'scheduleIterationEnd'>;
  #hasNewConnection = false;
  #lastClient: unknown;
  #isSingleClient = false;
  /** How many requests were pending when the batch last waited, and for how many iterations in a row. */
  #lastPendingCount = 0;
  #idleIterations = 0;

  constructor(loop: Pick<Loop, 'scheduleIterationEnd'>) {
    this.#loop = loop;
  }

  /** Enables rule 1 for this iteration, which must end with a call of `waits` or `skipTurn`. */
  clientConnected(): void {
    this.#hasNewConnection = true;
    this.#loop.scheduleIterationEnd();
  }

  /** Records the sender of a request, for rule 2. */
  requestAdded(client: unknown, isFirstOfBatch: boolean): void {
    this.#isSingleClient = (isFirstOfBatch || this.#isSingleClient) && client === this.#lastClient;
    this.#lastClient = client;
  }

  /** Ends an iteration without an open batch. */
  skipIteration(): void {
    this.#hasNewConnection = false;
  }

  /**
   * Ends an iteration with an open batch. Returns whether the batch waits for the next one, which is then scheduled.
   * @param count the pending requests, including those of the batch
   * @param ageMs the time since the batch was opened
   */
  shouldWait(count: number, ageMs: number): boolean {
    const isAccepting = this.#hasNewConnection && ageMs < CONNECTING_MS_MAX;
    this.#hasNewConnection = false;
    const shouldWait = isAccepting || (!this.#isSingleClient && this.#expectsMore(count, ageMs));
    if (shouldWait) this.#loop.scheduleIterationEnd();
    return shouldWait;
  }

  #expectsMore(count: number, ageMs: number): boolean {
    this.#idleIterations = count === this.#lastPendingCount ? this.#idleIterations + 1 : 1;
    const expectsMore =
      count < this.expectedRequests && this.#idleIterations <= IDLE_ITERATIONS_MAX && ageMs <= DELAY_MS_MAX;
    this.#lastPendingCount = expectsMore ? count : 0;
    if (!expectsMore) this.expectedRequests = count;
    return expectsMore;
  }
}
