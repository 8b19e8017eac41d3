import type { Clock } from '../base/clock.ts';

/** If the loop reads the clock more ticks late than this, the process was paused. */
const TICKS_LATE_MAX = 2;

/** The loop's one timer. It counts the ticks that have passed, so the node can sleep through those that do nothing. */
export class Ticker {
  readonly #clock: Clock;
  readonly #tickMs: number;
  readonly #pauseTicksMax: number;
  readonly #onTimer: () => void;
  #lastTickMs: number;
  /** When `takeDue` was called last. */
  #polledAtMs: number;
  /** When the last timer that was set goes off, or should have. */
  #wakesAtMs = Number.POSITIVE_INFINITY;
  /** Null if it has gone off. */
  #cancelTimer: (() => void) | null = null;

  /** A pause of the process counts for at most `pauseTicksMax`. */
  constructor(clock: Clock, tickMs: number, pauseTicksMax: number, onTimer: () => void) {
    this.#clock = clock;
    this.#tickMs = tickMs;
    this.#pauseTicksMax = pauseTicksMax;
    this.#onTimer = () => {
      this.#cancelTimer = null;
      onTimer();
    };
    this.#lastTickMs = clock.monotonicMs();
    this.#polledAtMs = this.#lastTickMs;
    this.schedule(1, Number.POSITIVE_INFINITY);
  }

  /** Has the timer go off in `ticks` or at `deadlineMs`, whichever is first. To be called soon after `takeDue`. */
  schedule(ticks: number, deadlineMs: number): void {
    // At least 1 ms, as for all timers of Node.js.
    const delayMs = Math.max(1, Math.min(ticks * this.#tickMs, Math.ceil(deadlineMs - this.#polledAtMs)));
    if (this.#cancelTimer !== null && this.#wakesAtMs <= this.#polledAtMs + delayMs) return;
    this.stop();
    // What was done since `takeDue` may have taken long. That is no pause.
    this.#wakesAtMs = this.#clock.monotonicMs() + delayMs;
    this.#cancelTimer = this.#clock.after(delayMs, this.#onTimer);
  }

  /** Returns how many ticks are due since the last call. */
  takeDueTicks(): number {
    const nowMs = this.#clock.monotonicMs();
    const due = Math.floor((nowMs - this.#lastTickMs) / this.#tickMs);
    // On a busy node the timer waits for other events, and each of them comes here, too.
    const expectedMs = Math.max(this.#wakesAtMs, this.#polledAtMs);
    const wasPaused = nowMs > expectedMs + TICKS_LATE_MAX * this.#tickMs;
    this.#polledAtMs = nowMs;
    this.#lastTickMs = wasPaused ? nowMs : this.#lastTickMs + due * this.#tickMs;
    return wasPaused ? Math.min(due, this.#pauseTicksMax) : due;
  }

  stop(): void {
    this.#cancelTimer?.();
  }
}
