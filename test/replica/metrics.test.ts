import { expect, it } from 'vitest';
import { newMetrics } from './support.ts';

it('counts a leader once, however often it is lost and rediscovered', () => {
  const metrics = newMetrics();
  for (const leader of [0, 2, 0, 2, 3, 0, 2]) metrics.onLeaderChanged({ role: 'follower', leader });
  expect([metrics.leaderChanges, metrics.elections]).toEqual([3, 0]);
});

it('counts elections but not pre-votes', () => {
  const metrics = newMetrics();
  metrics.onLeaderChanged({ role: 'preCandidate', leader: 0 });
  metrics.onLeaderChanged({ role: 'candidate', leader: 0 });
  metrics.onLeaderChanged({ role: 'leader', leader: 1 });
  expect([metrics.leaderChanges, metrics.elections]).toEqual([1, 1]);
});

it('measures each read from the iteration in which it arrived, except for the initial readiness read', () => {
  const metrics = newMetrics({ monotonicMs: () => 1000 });
  const turns = [
    { arrivedAtMs: 0, completions: { length: 2 } },
    { arrivedAtMs: 500, completions: { length: 1 } },
  ];
  metrics.recordReadsServed([{ groups: turns }]);
  metrics.recordReadsServed([{ groups: turns }, { groups: turns }]);
  expect([metrics.reads.count, metrics.reads.sum]).toEqual([6, 5]);
});
