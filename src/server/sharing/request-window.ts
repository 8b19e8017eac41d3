/**
 * Keeps a flood of pipelined requests in the connections' input, where it delays only its senders.
 *
 * A few hundred connections can submit seconds of work at once, and every renewal and heartbeat would wait behind it.
 * Beyond a few requests in flight, a connection therefore needs space in the window, and connections take turns while
 * it is full. A time budget per iteration would not work, because most of a request's cost comes after the iteration
 * that reads it.
 *
 * - A request leaves the window when its result arrives. Unread replies, open transactions and lock waiters take no
 *   space, and closing a connection frees none early.
 * - Reads have their own window, so that a stalled disk does not hold them up.
 */
import type { Clock } from '../../base/clock.ts';
import type { Failure } from '../../replica/failure.ts';
import type { ClientLimits } from './limits.ts';

/**
 * The first measurement is assumed: about what one core does before its code is optimized. Otherwise, the first burst
 * would need several round trips to open the window. A higher rate would delay quiet clients under a CPU limit.
 */
const ASSUMED = { requests: 2500, ms: 25 };
/** Earlier measurements fade out. This spans two periods of a container's CPU limit. */
const MEASURED_MS_MAX = 200;

export interface WindowClient {
  /** Lets the connection submit this many requests. */
  startTurn(requestCount: number): void;
}

type Limits = Pick<ClientLimits, 'windowRequestsMin' | 'windowWorkMs' | 'turnRequestsMin'>;

/**
 * Limits the requests that wait for the replica, across all connections, to what the node completes in `windowWorkMs`.
 * Only the time in which the event loop is active counts, so a slow disk or network does not shrink the window.
 */
export class RequestWindow {
  readonly #clock: Clock;
  readonly #limits: Limits;
  readonly #activeMs: () => number;
  #waiting = new Set<WindowClient>();
  #size = 0;
  #inFlight = 0;
  /** Lifts the limit during an outage, so that requests time out together instead of one window after another. */
  #didLastRequestTimeOut = false;
  /** Null under a light load, whose small batches say little about the node's capacity. */
  #measuredUntilMs: number | null = null;
  #measuredMs = ASSUMED.ms;
  #measuredRequests = ASSUMED.requests;
  #isResumeScheduled = false;

  /** @param activeMs returns the total time for which the event loop has not been idle */
  constructor(clock: Clock, limits: Limits, activeMs: () => number) {
    this.#clock = clock;
    this.#limits = limits;
    this.#activeMs = activeMs;
    this.#resize();
  }

  /** Returns false if the client has to wait for its turn. */
  admitOrEnqueue(client: WindowClient): boolean {
    if (this.#waiting.size === 0 && this.#hasRoom) return true;
    this.#waiting.add(client);
    return false;
  }

  onSubmitted(): void {
    if (++this.#inFlight >= this.#limits.windowRequestsMin) this.#measuredUntilMs ??= this.#activeMs();
  }

  /** Call when the replica has the results, whether or not a client ever reads them. */
  onCompleted(count: number, failure: Failure | null): void {
    this.#inFlight -= count;
    this.#didLastRequestTimeOut = failure === 'timeout';
    if (this.#measuredUntilMs === null) return;
    if (failure === null) this.#measuredRequests += count;
    if (!this.#isResumeScheduled) this.#clock.endOfIteration(this.#resume);
    this.#isResumeScheduled = true;
  }

  get #hasRoom(): boolean {
    return this.#inFlight < this.#size || this.#didLastRequestTimeOut;
  }

  readonly #resume = (): void => {
    this.#isResumeScheduled = false;
    this.#measure();
    this.#resize();
    if (this.#waiting.size > 0) this.#startTurns();
    if (this.#inFlight === 0) this.#measuredUntilMs = null;
  };

  #measure(): void {
    const activeMs = this.#activeMs();
    const measuredMs = this.#measuredMs + activeMs - (this.#measuredUntilMs ?? activeMs);
    this.#measuredUntilMs = activeMs;
    this.#measuredMs = Math.min(measuredMs, MEASURED_MS_MAX);
    this.#measuredRequests *= this.#measuredMs / measuredMs;
  }

  #resize(): void {
    const { windowRequestsMin, windowWorkMs } = this.#limits;
    this.#size = windowRequestsMin + (this.#measuredRequests / this.#measuredMs) * windowWorkMs;
  }

  /** Each client's turn is its share of the window, so that it waits for about one window. */
  #startTurns(): void {
    const requestCount = Math.max(this.#limits.turnRequestsMin, Math.ceil(this.#size / this.#waiting.size));
    for (const client of this.#waiting) {
      if (!this.#hasRoom) return;
      this.#waiting.delete(client);
      client.startTurn(requestCount);
    }
    // V8 would keep deleted clients reachable from the old set: see server/clients/connection-set.ts.
    this.#waiting = new Set();
  }
}
