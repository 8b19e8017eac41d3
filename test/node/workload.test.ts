import { expect, it } from 'vitest';
import { watchWorkload } from '../../src/node/workload.ts';

it.each([
  ['is lightly loaded', false, { activeMs: 300, cpuMs: 400, bytes: 1e6 }],
  ['is starved of CPU', false, { activeMs: 1000, cpuMs: 100, bytes: 0 }],
  ['is saturated', true, { activeMs: 950, cpuMs: 500, bytes: 0 }],
  ['sends a snapshot', true, { activeMs: 50, cpuMs: 50, bytes: 1e7 }],
])('a node that %s counts as busy until the work ends: %s', (_, isBusy, work) => {
  let totals = { atMs: 0, activeMs: 0, cpuMs: 0, bytes: 0 };
  const wasBusy = watchWorkload(
    () => [{ bytesOut: 0, bulk: { bytesOut: totals.bytes } }],
    () => totals,
  );
  totals = { atMs: 1000, ...work };
  expect(wasBusy()).toBe(isBusy);
  totals = { atMs: 1100, ...work };
  expect(wasBusy()).toBe(false);
});
