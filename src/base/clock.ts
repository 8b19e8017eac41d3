import { randomBytes } from 'node:crypto';
import { thisPlatform } from './platform.ts';

/**
 * An abstraction of time and the event loop. A real node uses `systemClock`, and the simulator injects its own clock.
 * Code that runs in the simulator must therefore not call `Date.now`, `performance.now`, `setTimeout` or `setImmediate`
 * directly.
 */
export interface Clock {
  /** Milliseconds since the Unix epoch. May jump in either direction, so use `monotonicMs` to measure durations. */
  wallMs(): number;
  /** Milliseconds since an arbitrary origin. Never decreases. */
  monotonicMs(): number;
  /**
   * Calls `callback` once, after at least `delayMs`. Returns a function that cancels the timer. With `unref`, the timer
   * does not keep the process alive.
   */
  after(delayMs: number, callback: () => void, options?: { readonly unref: boolean }): () => void;
  /** Calls `callback` at the end of this event loop iteration, after pending I/O, like `setImmediate`. */
  endOfIteration(callback: () => void): void;
}

/**
 * Calls `work` repeatedly, waiting `intervalMs` after each call finishes. Returns a stop function, whose promise
 * resolves once no call is in progress. `work` must not reject.
 */
export function repeat(clock: Clock, intervalMs: number, work: () => Promise<void>): () => Promise<void> {
  let isStopped = false;
  let running = Promise.resolve();
  let cancel = () => {};
  const schedule = () => {
    cancel = clock.after(intervalMs, () => {
      running = work().then(() => {
        if (!isStopped) schedule();
      });
    });
  };
  schedule();
  return () => {
    isStopped = true;
    cancel();
    return running;
  };
}

/** Calls `callback` in a microtask, even under Jest's fake timers, which stop `nextTick` and `queueMicrotask`. */
export function defer(callback: () => void): void {
  void Promise.resolve().then(callback);
}

/** Returns a function that schedules `run` as a microtask. Repeated calls before it runs have no further effect. */
export function coalesceInMicrotask(run: () => void): () => void {
  let isScheduled = false;
  const runNow = () => {
    isScheduled = false;
    run();
  };
  return () => {
    if (isScheduled) return;
    isScheduled = true;
    queueMicrotask(runNow);
  };
}

/**
 * Returns a number in [0, 1) made of 48 random bits from the operating system, so that clones of a virtual machine do
 * not generate the same sequence.
 */
export function systemRandom(): number {
  return randomBytes(6).readUIntBE(0, 6) / 2 ** 48;
}

/** The longest delay that `setTimeout` supports. With a longer one, Node.js warns and fires after 1 ms. */
export const TIMER_MS_MAX = 2 ** 31 - 1;

/** Requests wait for delays this short, so where timers are coarse, polling is worth the CPU time. */
const POLLED_DELAY_MS_MAX = 1;

/** A timer that checks the time in every event loop iteration. */
function pollUntil(dueMs: number, callback: () => void): () => void {
  const check = () => {
    if (performance.now() >= dueMs) callback();
    else immediate = setImmediate(check);
  };
  let immediate = setImmediate(check);
  return () => clearImmediate(immediate);
}

/** The real clock and event loop. */
export const systemClock: Clock = {
  wallMs: () => Date.now(),
  monotonicMs: () => performance.now(),
  after(delayMs, callback, options) {
    if (delayMs > TIMER_MS_MAX) {
      const waitForRest = () => {
        cancel = this.after(delayMs - TIMER_MS_MAX, callback, options);
      };
      let cancel = this.after(TIMER_MS_MAX, waitForRest, options);
      return () => cancel();
    }
    if (!thisPlatform.hasPreciseTimers && delayMs <= POLLED_DELAY_MS_MAX && !options?.unref)
      return pollUntil(performance.now() + delayMs, callback);
    const timer = setTimeout(callback, delayMs);
    if (options?.unref) timer.unref();
    return () => clearTimeout(timer);
  },
  endOfIteration(callback) {
    setImmediate(callback);
  },
};
