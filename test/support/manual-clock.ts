import { type Clock, systemClock } from '../../src/base/clock.ts';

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
  return {
    clock,
    scheduled,
    until: signal.until,
    pending: () => timers.size,
    advance(ms: number) {
      nowMs += ms;
      for (const [id, timer] of [...timers]) {
        if (timer.atMs > nowMs || !timers.delete(id)) continue;
        timer.callback();
      }
    },
  };
}
