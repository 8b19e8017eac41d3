// Converts elapsed time into Raft ticks and manages the replica loop's timer.

import type { Clock } from '../base/clock.ts';

/** If the loop runs more than this many ticks later than expected, the process is assumed to have been paused. */
const PAUSE_DETECTION_TICKS = 2;

/**
 * The loop's only timer. It counts elapsed ticks, so that the node can sleep through ticks in which nothing would
 * happen.
 *
 * Waking an idle process is expensive, because its caches are cold, so an idle follower wakes only for heartbeats. If
 * its timer fires late, the process was paused, so it reads pending input before concluding that the leader is dead.
 *
 * Longer ticks would slow down failover, because election jitter is counted in ticks. Less frequent heartbeats would
 * let a single late one trigger an election.
 */
export class Ticker {
  readonly #clock: Clock;
  readonly #tickMs: number;
  readonly #pauseTicksMax: number;
  readonly #onTimer: () => void;
  #lastTickMs: number;
  /** When `takeDueTicks` was last called. */
  #polledAtMs: number;
  /** When the most recently set timer is or was due to fire. */
  #wakesAtMs = Number.POSITIVE_INFINITY;
  /** Cancels the pending timer. Null once the timer has fired. */
  #cancelTimer: (() => void) | null = null;

  /** @param pauseTicksMax the maximum number of ticks counted for a process pause, however long it was */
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

  /** Sets the timer to fire after `ticks` or at `deadlineMs`, whichever is earlier. Call soon after `takeDueTicks`. */
  schedule(ticks: number, deadlineMs: number): void {
    // Node.js timers have a minimum delay of 1 ms.
    const delayMs = Math.max(1, Math.min(ticks * this.#tickMs, Math.ceil(deadlineMs - this.#polledAtMs)));
    if (this.#cancelTimer !== null && this.#wakesAtMs <= this.#polledAtMs + delayMs) return;
    this.stop();
    // Read the clock again, so that slow work since `takeDueTicks` is not mistaken for a process pause.
    this.#wakesAtMs = this.#clock.monotonicMs() + delayMs;
    this.#cancelTimer = this.#clock.after(delayMs, this.#onTimer);
  }

  /** Returns the number of ticks that have elapsed since the previous call. */
  takeDueTicks(): number {
    const nowMs = this.#clock.monotonicMs();
    const due = Math.floor((nowMs - this.#lastTickMs) / this.#tickMs);
    // On a busy node the timer fires late, but every other event also calls this method, so a recent call rules out a
    // pause.
    const expectedMs = Math.max(this.#wakesAtMs, this.#polledAtMs);
    const wasPaused = nowMs > expectedMs + PAUSE_DETECTION_TICKS * this.#tickMs;
    this.#polledAtMs = nowMs;
    this.#lastTickMs = wasPaused ? nowMs : this.#lastTickMs + due * this.#tickMs;
    return wasPaused ? Math.min(due, this.#pauseTicksMax) : due;
  }

  stop(): void {
    this.#cancelTimer?.();
  }
}
