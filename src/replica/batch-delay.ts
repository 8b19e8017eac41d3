// The heuristic that briefly delays a batch of reads or writes so that concurrent requests can join it.

import type { Clock } from '../base/clock.ts';
import type { Loop } from './node-loop.ts';

/** The age at which a batch closes. Node.js has no shorter timer. */
const DELAY_MS_MAX = 1;
/** With fewer pending requests, a millisecond would be much of their latency, and would save few messages. */
const BUSY_REQUESTS_MIN = 8;
/** How many idle event loop iterations (about 10 µs each) a batch waits on a node that is not busy. */
const IDLE_ITERATIONS_MAX = 3;
/** Maximum batch delay while new clients keep connecting: enough time to accept about sixteen connections. */
export const DELAY_WHILE_CLIENTS_CONNECT_MS_MAX = 2;

/**
 * Decides whether a batch of reads or writes stays open for another event loop iteration. Every batch costs messages,
 * so a batch waits while more requests are likely to arrive. Correctness does not depend on this. The first matching
 * rule wins:
 *
 * 1. A client has just connected: wait. Node.js accepts one connection per iteration, so more may be queued.
 * 2. A single client sent the whole batch and the preceding request: close, since no other client is active.
 * 3. Fewer requests are pending than last time: wait. Clients that received their responses together tend to send their
 *    next requests together. A busy node sleeps until they arrive; any other polls for a few iterations.
 *
 * Without rule 3, clients would split into alternating groups. To measure the effect, run
 * `npm run profile -- --operation get --connections 8`.
 */
export class BatchDelay {
  /** How many pending requests to wait for (rule 3), estimated from the previous batch. */
  expectedRequests = 0;
  readonly #loop: Pick<Loop, 'scheduleIterationEnd'>;
  readonly #clock: Pick<Clock, 'after'>;
  #cancelTimer: (() => void) | null = null;
  #hasNewConnection = false;
  #lastClient: unknown;
  #isSingleClient = false;
  /**
   * The pending request count when the batch last waited, and for how many consecutive iterations it has not changed.
   */
  #lastPendingCount = 0;
  #idleIterations = 0;

  constructor(loop: Pick<Loop, 'scheduleIterationEnd'>, clock: Pick<Clock, 'after'>) {
    this.#clock = clock;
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
   * and if so arranges for another call.
   *
   * @param count number of pending requests, including those in the batch
   * @param ageMs time since the batch was opened
   */
  shouldWait(count: number, ageMs: number): boolean {
    const isAccepting = this.#hasNewConnection && ageMs < DELAY_WHILE_CLIENTS_CONNECT_MS_MAX;
    this.#hasNewConnection = false;
    const shouldWait = isAccepting || (!this.#isSingleClient && this.#expectsMore(count, ageMs));
    if (!shouldWait) this.#stopTimer();
    else if (isAccepting || !this.#isBusy) this.#loop.scheduleIterationEnd();
    else this.#cancelTimer ??= this.#clock.after(DELAY_MS_MAX, this.#onTimer);
    return shouldWait;
  }

  get #isBusy(): boolean {
    return this.expectedRequests >= BUSY_REQUESTS_MIN;
  }

  readonly #onTimer = (): void => {
    this.#cancelTimer = null;
    this.#loop.scheduleIterationEnd();
  };

  #stopTimer(): void {
    this.#cancelTimer?.();
    this.#cancelTimer = null;
  }

  #expectsMore(count: number, ageMs: number): boolean {
    this.#idleIterations = count === this.#lastPendingCount ? this.#idleIterations + 1 : 1;
    const isIdle = !this.#isBusy && this.#idleIterations > IDLE_ITERATIONS_MAX;
    const expectsMore = count < this.expectedRequests && !isIdle && ageMs < DELAY_MS_MAX;
    this.#lastPendingCount = expectsMore ? count : 0;
    if (!expectsMore) this.expectedRequests = count;
    return expectsMore;
  }
}
