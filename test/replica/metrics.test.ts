import { expect, it } from 'vitest';
import { newMetrics } from './support.ts';

it('counts a leader once, however often it is forgotten and heard again', () => {
  const metrics = newMetrics();
  for (const leader of [0, 2, 0, 2, 3, 0, 2]) metrics.leaderChanged({ role: 'follower', leader });
  expect([metrics.leaderChanges, metrics.elections]).toEqual([3, 0]);
});

it('counts a campaign, not the question whether one would succeed', () => {
  const metrics = newMetrics();
  metrics.leaderChanged({ role: 'preCandidate', leader: 0 });
  metrics.leaderChanged({ role: 'candidate', leader: 0 });
  metrics.leaderChanged({ role: 'leader', leader: 1 });
  expect([metrics.leaderChanges, metrics.elections]).toEqual([1, 1]);
});

it('measures each read from the turn in which it came, but not the first, with which the node starts to serve', () => {
  const metrics = newMetrics({ monotonicMs: () => 1000 });
  const turns = [
    { arrivedAtMs: 0, completions: { length: 2 } },
    { arrivedAtMs: 500, completions: { length: 1 } },
  ];
  metrics.readsServed([{ groups: turns }]);
  metrics.readsServed([{ groups: turns }, { groups: turns }]);
  expect([metrics.reads.count, metrics.reads.sum]).toEqual([6, 5]);
});
