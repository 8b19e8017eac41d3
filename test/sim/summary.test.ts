import { expect, it } from 'vitest';
import type { RunResult } from './run-result.ts';
import { NEVER_INJECTED_PLANS_MIN, Summary } from './summary.ts';

const run = (faults: RunResult['faults']) =>
  ({ violation: null, simulatedMs: 1, cpuMs: 1, undecided: false, counts: {}, faults }) as unknown as RunResult;

it('a summary lists the fault kinds that were often planned but never injected in any run', () => {
  const summary = new Summary();
  const half = NEVER_INJECTED_PLANS_MIN / 2;
  summary.add(run({ often: { planned: half, injected: 0 }, once: { planned: half, injected: 1 } }));
  expect(summary.neverInjected()).toEqual([]);
  summary.add(run({ often: { planned: half, injected: 0 }, once: { planned: half, injected: 0 } }));
  summary.add(run({ rare: { planned: half, injected: 0 } }));
  expect(summary.neverInjected()).toEqual(['often']);
});
