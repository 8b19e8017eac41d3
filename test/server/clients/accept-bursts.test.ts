import { expect, it } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { AcceptBursts } from '../../../src/server/clients/accept-bursts.ts';

/** Runs an event loop that accepts one waiting connection per iteration, in 0.1 ms, beside a client that is always busy. */
function acceptAll(connections: number, requestsMs: number) {
  let nowMs = 0;
  const callbacks: (() => void)[] = [];
  const bursts = new AcceptBursts({
    ...systemClock,
    monotonicMs: () => nowMs,
    endOfIteration: (run) => callbacks.push(run),
  });
  const waitsMs: number[] = [];
  let isWaiting = false;
  for (let left = connections; left > 0 || callbacks.length > 0; left--) {
    if (left > 0) bursts.noteAccepted();
    nowMs += 0.1;
    const sinceMs = nowMs;
    isWaiting ||= !bursts.proceedOrWait(() => {
      isWaiting = false;
      waitsMs.push(nowMs - sinceMs);
    });
    if (!isWaiting) nowMs += requestsMs;
    for (const callback of callbacks.splice(0)) callback();
  }
  expect(isWaiting).toBe(false);
  return { elapsedMs: nowMs, waitsMs };
}

it('a busy node shares its time between waiting connections and requests', () => {
  const { elapsedMs, waitsMs } = acceptAll(3000, 10);
  expect(elapsedMs).toBeLessThan(1000);
  expect(waitsMs.reduce((sum, ms) => sum + ms)).toBeLessThan(elapsedMs / 2);
});

it('a flood of connections delays a request by at most 100 ms', () => {
  expect(Math.max(...acceptAll(5000, 500).waitsMs)).toBeCloseTo(100, 0);
});

it('a few new connections delay no request', () => {
  expect(acceptAll(3, 10).waitsMs).toEqual([]);
});
