import { expect, it } from 'vitest';
import { EMPTY_HISTORY, recordView } from '../../../src/page/model/history.ts';
import { findOutages, leadershipsBetween, recordElections } from '../../../src/page/model/leadership.ts';
import { sampleWith } from '../../server/feed/samples.ts';
import { viewWith } from '../views.ts';

const election = (atMs: number, term: number, leader: number | null) => ({ atMs, term, leader });
const viewReporting = (...elections: ReturnType<typeof election>[]) =>
  viewWith({}, [{ sample: sampleWith({ elections }) }]);

it('leader changes become periods, clipped to the visible range', () => {
  const elections = [election(10, 1, 1), election(50, 1, null), election(60, 2, 3)];
  expect(leadershipsBetween(elections, 20, 100)).toEqual([
    { fromMs: 20, toMs: 50, leader: 1, term: 1 },
    { fromMs: 50, toMs: 60, leader: null, term: 1 },
    { fromMs: 60, toMs: 100, leader: 3, term: 2 },
  ]);
  expect(leadershipsBetween(elections, 70, 100)).toEqual([{ fromMs: 70, toMs: 100, leader: 3, term: 2 }]);
});

it('leader changes survive a node restart, and those before the visible range are dropped', () => {
  const before = recordElections([], viewReporting(election(10, 1, 1), election(20, 2, 2), election(30, 3, 1)), 25);
  expect(before.map(({ term }) => term)).toEqual([2, 3]);
  const after = recordElections(before, viewReporting(election(40, 4, 2)), 25);
  expect(after.map(({ term }) => term)).toEqual([2, 3, 4]);
  expect(recordElections(after, viewReporting(election(40, 4, 2)), 25)).toEqual(after);
});

it('a newly opened page uses the longest-running node, because a restarted node has no earlier elections', () => {
  const elections = [election(10, 1, 2), election(20, 2, 1)];
  const view = viewWith({}, [
    { sample: sampleWith({ uptimeSeconds: 3, elections: [election(30, 2, 1)] }) },
    { sample: sampleWith({ uptimeSeconds: 900, elections }) },
  ]);
  expect(recordElections([], view, 0)).toEqual(elections);
});

it('unreachable nodes become outages, however short', () => {
  const [up, down] = [{ sample: sampleWith() }, { sample: sampleWith(), reachable: false }];
  const views = [
    viewWith({ atMs: 1_000 }, [up, up, up]),
    viewWith({ atMs: 2_000 }, [up, down, up]),
    viewWith({ atMs: 3_000 }, [up, down, up]),
    viewWith({ atMs: 4_000 }, [up, up, up]),
    viewWith({ atMs: 4_100 }, [up, up, down]),
    viewWith({ atMs: 5_000 }, [up, up, up]),
  ];
  expect(findOutages(views.reduce(recordView, EMPTY_HISTORY).points)).toEqual([
    { fromMs: 1_000, toMs: 3_000, nodes: [2] },
    { fromMs: 3_000, toMs: 4_000, nodes: [3] },
  ]);
});
