// The heuristic that briefly delays a batch of reads or writes so that concurrent requests can join it.

import type { Loop } from './node-loop.ts';

/**
 * How many idle event loop iterations (about 10 µs each) a batch waits. Busy iterations can be slow, so `DELAY_MS_MAX`
 * also limits the total delay.
 */
const IDLE_ITERATIONS_MAX = 3;
const DELAY_MS_MAX = 0.5;
/** Maximum batch delay while new clients keep connecting: enough time to accept about sixteen connections. */
export const DELAY_WHILE_CLIENTS_CONNECT_MS_MAX = 2;

/**
 * Decides whether a batch of reads or writes stays open for another event loop iteration. Every batch costs messages,
 * so a batch waits while more requests are likely to arrive (docs/internals/design/raft.md,
 * "Batch delay"). Correctness does not depend on this. The first matching rule wins:
 *
 * 1. A client has just connected: wait. Node.js accepts one connection per iteration, so more may be queued.
 * 2. A single client sent the whole batch and the preceding request: close, since no other client is active.
 * 3. Fewer requests are pending than last time: wait. Clients that received their responses together tend to send their
 *    next requests together.
 */
export class BatchDelay {
  /** How many pending requests to wait for (rule 3), estimated from the previous batch. */
  expectedRequests = 0;
  readonly #loop: Pick<Loop, 'scheduleIterationEnd'>;
  #hasNewConnection = false;
  #lastClient: unknown;
  #isSingleClient = false;
  /**
   * The pending request count when the batch last waited, and for how many consecutive iterations it has not changed.
   */
  #lastPendingCount = 0;
  #idleIterations = 0;

  constructor(loop: Pick<Loop, 'scheduleIterationEnd'>) {
    this.#loop = loop;
  }

  /** Enables rule 1 for this iteration, which must end with a call to `shouldWait` or `skipIteration`. */
  onClientConnected(): void {
    this.#hasNewConnection = true;
    this.#loop.scheduleIterationEnd();
  }

  /** Records which client sent a request, to detect a single active client (rule 2). */
  onRequestAdded(client: unknown, isFirstOfBatch: boolean): void {
    this.#isSingleClient = (isFirstOfBatch || this.#isSingleClient) && client === this.#lastClient;
    this.#lastClient = client;
  }

  /** Call at the end of an event loop iteration in which no batch is open. */
  skipIteration(): void {
    this.#hasNewConnection = false;
  }

  /**
   * Call at the end of an event loop iteration in which a batch is open. Returns whether the batch should stay open,
   * and if so schedules another iteration.
   *
   * @param count number of pending requests, including those in the batch
   * @param ageMs time since the batch was opened
   */
  shouldWait(count: number, ageMs: number): boolean {
    const isAccepting = this.#hasNewConnection && ageMs < DELAY_WHILE_CLIENTS_CONNECT_MS_MAX;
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
