import type { Clock } from '../../base/clock.ts';

/** After this many consecutive event loop iterations with a new connection, more are probably waiting. */
const ITERATIONS_BEFORE_BURST = 4;
/** Well below the delay after which clients suspect the node and open even more connections. */
const BURST_MS_MAX = 100;

/**
 * Gives waiting connections up to half of the node's time. Node.js accepts one connection per event loop iteration, and
 * the iterations of a busy node are long, so the clients of a failed node would time out in the listen backlog. During
 * a burst, new requests wait, which makes iterations short. A burst ends when the backlog is empty, or when it has
 * lasted as long as the iterations that led to it.
 */
export class AcceptBursts {
  /** How many iterations have accepted a connection. Each takes one from every listen backlog that is not empty. */
  acceptingIterations = 0;
  readonly #clock: Clock;
  #state: 'idle' | 'counting' | 'bursting' = 'idle';
  /** Whether a connection was accepted in this iteration. */
  #hasAccepted = false;
  #hasBacklogEmptied = false;
  #countedIterations = 0;
  #countingSinceMs = 0;
  #burstEndMs = 0;
  readonly #waiters = new Set<() => void>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Must be called for each TCP connection, before any TLS handshake. */
  noteAccepted(): void {
    this.#hasAccepted = true;
    if (this.#state !== 'idle') return;
    this.#startCounting();
    this.#clock.endOfIteration(this.#endIteration);
  }

  /** Returns false if a request has to wait, in which case `resume` is called after the burst. */
  proceedOrWait(resume: () => void): boolean {
    if (this.#state !== 'bursting') return true;
    this.#waiters.add(resume);
    return false;
  }

  /** Returns whether an event loop iteration has found no connection to accept since the last call. */
  takeBacklogWasEmpty(): boolean {
    const wasEmpty = this.#hasBacklogEmptied || this.#state === 'idle';
    this.#hasBacklogEmptied = false;
    return wasEmpty;
  }

  #startCounting(): void {
    this.#state = 'counting';
    this.#countedIterations = 0;
    this.#countingSinceMs = this.#clock.monotonicMs();
  }

  readonly #endIteration = (): void => {
    const nowMs = this.#clock.monotonicMs();
    if (this.#hasAccepted) this.acceptingIterations++;
    if (!this.#hasAccepted) {
      this.#state = 'idle';
      this.#hasBacklogEmptied = true;
    } else if (this.#state === 'bursting') {
      if (nowMs >= this.#burstEndMs) this.#startCounting();
    } else if (++this.#countedIterations === ITERATIONS_BEFORE_BURST) {
      this.#state = 'bursting';
      this.#burstEndMs = nowMs + Math.min(nowMs - this.#countingSinceMs, BURST_MS_MAX);
    }
    this.#hasAccepted = false;
    if (this.#state !== 'idle') this.#clock.endOfIteration(this.#endIteration);
    if (this.#state === 'bursting') return;
    for (const resume of this.#waiters) resume();
    this.#waiters.clear();
  };
}
