/**
 * Timeouts that read the sockets first. When a suspended or blocked process resumes, Node.js runs its overdue timers
 * before it polls for I/O, so a plain timer would report a timeout for a response that has already arrived.
 */
import type { Clock } from '../../base/clock.ts';

/** Fires when `timeoutMs` has passed since the last `restart`. Restarting a running timer allocates nothing. */
export class IdleTimer {
  readonly #clock: Clock;
  readonly #timeoutMs: number;
  readonly #onTimeout: () => void;
  /** Null while the timer is paused. */
  #deadlineMs: number | null = null;
  #cancelTimer: (() => void) | null = null;

  constructor(clock: Clock, timeoutMs: number, onTimeout: () => void) {
    this.#clock = clock;
    this.#timeoutMs = timeoutMs;
    this.#onTimeout = onTimeout;
  }

  restart(): void {
    this.#deadlineMs = this.#clock.monotonicMs() + this.#timeoutMs;
    if (this.#cancelTimer === null) this.#schedule(this.#timeoutMs);
  }

  /** Like `stop`, but keeps the underlying timer for the next `restart`. */
  pause(): void {
    this.#deadlineMs = null;
  }

  stop(): void {
    this.pause();
    this.#cancelTimer?.();
    this.#cancelTimer = null;
  }

  #schedule(delayMs: number): void {
    this.#cancelTimer = this.#clock.after(delayMs, () => {
      this.#cancelTimer = null;
      this.#clock.endOfIteration(() => this.#checkDeadline());
    });
  }

  #checkDeadline(): void {
    if (this.#deadlineMs === null || this.#cancelTimer !== null) return;
    const remainingMs = this.#deadlineMs - this.#clock.monotonicMs();
    if (remainingMs > 0) {
      this.#schedule(remainingMs);
      return;
    }
    this.pause();
    this.#onTimeout();
  }
}

const BACKOFF_MS_MIN = 100;
/** Bounds how long a client stays disconnected after the cluster has recovered. */
const BACKOFF_MS_MAX = 1_000;

/** Exponential backoff with jitter, so that clients that failed together do not retry together. */
export function backoffMs(previousRetries: number, random: () => number): number {
  return Math.min(BACKOFF_MS_MIN * 2 ** previousRetries, BACKOFF_MS_MAX) * (1 - random() / 2);
}
