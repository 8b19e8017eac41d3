import { setImmediate as nextIteration } from 'node:timers/promises';
import { type Clock, systemClock } from '../../src/base/clock.ts';
import { untilDelivered } from './loopback.ts';

/** Enough event loop iterations for several round trips to a server in this process. */
const ITERATIONS_PER_TIMER = 50;
/** Some of those iterations wait for the network, whose delay is unrelated to their number. */
const ITERATIONS_PER_DELIVERY = 5;
/** Real time after which a condition is taken to never hold. */
const WAIT_MS_MAX = 60_000;

/** Creates a condition variable: `until(condition)` resolves once the condition holds after a call to `changed()`. */
export function createSignal() {
  const waiting = new Set<() => void>();
  return {
    changed() {
      for (const check of [...waiting]) check();
    },
    until(condition: () => boolean): Promise<void> {
      return new Promise((resolve) => {
        const check = () => {
          if (!condition()) return;
          waiting.delete(check);
          resolve();
        };
        waiting.add(check);
        check();
      });
    },
  };
}

/**
 * A clock that advances only on request. `scheduled` holds all requested delays in order, and `pending` those that have
 * not fired yet.
 */
export function createManualClock() {
  const signal = createSignal();
  const scheduled: number[] = [];
  const timers = new Map<number, { atMs: number; callback: () => void }>();
  let nowMs = 0;
  let nextId = 0;
  const clock: Clock = {
    wallMs: () => nowMs,
    monotonicMs: () => nowMs,
    after(delayMs, callback) {
      const id = nextId++;
      timers.set(id, { atMs: nowMs + delayMs, callback });
      scheduled.push(delayMs);
      signal.changed();
      return () => {
        timers.delete(id);
      };
    },
    endOfIteration: systemClock.endOfIteration,
  };
  function advance(ms: number): void {
    nowMs += ms;
    for (const [id, timer] of [...timers]) {
      if (timer.atMs > nowMs || !timers.delete(id)) continue;
      timer.callback();
    }
  }

  /** Advances to the next timer, unless there is none within `msMax`. */
  function advanceToNextTimer(msMax = Number.MAX_VALUE): void {
    const delayMs = Math.min(...Array.from(timers.values(), ({ atMs }) => atMs - nowMs));
    if (delayMs <= msMax) advance(Math.max(0, delayMs));
  }

  /** Advances from timer to timer until `condition` holds, by at most `msMax` in total. */
  async function advanceUntil(condition: () => boolean, msMax: number): Promise<void> {
    const [endMs, giveUpAtMs] = [nowMs + msMax, performance.now() + WAIT_MS_MAX];
    for (let iteration = 1; !condition(); iteration++) {
      if (performance.now() > giveUpAtMs) throw new Error(`the condition did not hold within ${msMax} ms`);
      if (iteration % ITERATIONS_PER_TIMER === 0) advanceToNextTimer(endMs - nowMs);
      await (iteration % ITERATIONS_PER_DELIVERY === 0 ? untilDelivered() : nextIteration());
    }
  }

  /** Like `advanceUntil`, until `promise` has settled. */
  async function settle<Result>(promise: Result | Promise<Result>, msMax: number): Promise<Result> {
    let isSettled = false;
    void Promise.allSettled([promise]).then(() => (isSettled = true));
    await advanceUntil(() => isSettled, msMax);
    return promise;
  }

  const pending = () => timers.size;
  return { clock, scheduled, until: signal.until, pending, advance, advanceToNextTimer, advanceUntil, settle };
}
