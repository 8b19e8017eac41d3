import { describe, expect, it, onTestFinished, vi } from 'vitest';
import type { Survey } from '../../../src/archive/source.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { hasLeader, surveyAfterElection } from '../../../src/cli/history/running-cluster.ts';

/** Surveys nodes of which the first leads from `electedAtMs` on, in simulated time. */
async function survey(nodeCount: number, electedAtMs: number) {
  vi.useFakeTimers({ now: 0 });
  onTestFinished(() => void vi.useRealTimers());
  const nodes = () => Array.from({ length: nodeCount }, (_, i) => ({ isLeader: i === 0 && Date.now() >= electedAtMs }));
  const surveying = surveyAfterElection({ survey: async () => ({ nodes: nodes() }) as unknown as Survey }, systemClock);
  await vi.runAllTimersAsync();
  return { hasLeader: hasLeader(await surveying), waitedMs: Date.now() };
}

describe("a command that reads the cluster's history", () => {
  it('waits for an election to end', async () => {
    expect(await survey(3, 8000)).toEqual({ hasLeader: true, waitedMs: 8000 });
  });

  it('gives up on a cluster that has lost its majority', async () => {
    expect(await survey(1, Infinity)).toEqual({ hasLeader: false, waitedMs: 10_000 });
  });

  it.each([0, 3])('does not wait for a stopped or a working cluster (%i nodes)', async (nodeCount) => {
    expect((await survey(nodeCount, 0)).waitedMs).toBe(0);
  });
});
