import { randomBytes } from 'node:crypto';

/**
 * The time and the event loop. A node gets `systemClock`, and the simulator passes its own clock. So code that the
 * simulator runs must not call `Date.now`, `performance.now`, `setTimeout` or `setImmediate` itself.
 */
export interface Clock {
  /** Milliseconds since the Unix epoch. May jump in either direction, so durations are measured with `monotonicMs`. */
  wallMs(): number;
  /** Milliseconds since an arbitrary moment. Never goes back. */
  monotonicMs(): number;
  /** Calls back once after at least `delayMs`. The returned function cancels the call. */
  after(delayMs: number, callback: () => void): () => void;
  /** Calls back at the end of this turn of the event loop, after the sockets that had bytes were read. */
  endOfTurn(callback: () => void): void;
}

/**
 * Calls `work` again and again, each time `intervalMs` after the last call has ended. Returns a function that ends
 * this, whose promise resolves when no call is under way any more. `work` must not reject.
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

/** Returns a function that has `run` called at the end of the present callback, once however often it is called. */
export function endOfCallback(run: () => void): () => void {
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
 * Returns a number in [0, 1) of 48 random bits from the operating
 * system, so that two copies of a machine do not draw the same ones.
 */
export function systemRandom(): number {
  return randomBytes(6).readUIntBE(0, 6) / 2 ** 48;
}

/** A longer delay would end after 1 ms, with a warning of Node.js. */
const TIMER_MS_MAX = 2 ** 31 - 1;

/** The clock and the event loop of the system. */
export const systemClock: Clock = {
  wallMs: () => Date.now(),
  monotonicMs: () => performance.now(),
  after(delayMs, callback) {
    if (delayMs > TIMER_MS_MAX) {
      let cancel = this.after(TIMER_MS_MAX, () => {
        cancel = this.after(delayMs - TIMER_MS_MAX, callback);
      });
      return () => cancel();
    }
    const timer = setTimeout(callback, delayMs);
    return () => clearTimeout(timer);
  },
  endOfTurn(callback) {
    setImmediate(callback);
  },
};
