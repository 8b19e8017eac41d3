import { expect, it } from 'vitest';
import { EMPTY_HISTORY, recordView } from '../../../src/page/model/history.ts';
import { listFreezes, NO_REPORTS, recordIncidents } from '../../../src/page/model/incidents.ts';
import {
  findOutages,
  type LeadershipsByNode,
  leadershipsBetween,
  mergeLeaderships,
  recordLeaderships,
} from '../../../src/page/model/leadership.ts';
import type { ClusterView } from '../../../src/server/feed/types.ts';
import { sampleWith } from '../../server/feed/samples.ts';
import { viewWith } from '../views.ts';

const election = (atMs: number, term: number, leader: number | null) => ({ atMs, term, leader });

it('leader changes become periods, clipped to the visible range', () => {
  const elections = [election(10, 1, 1), election(50, 1, null), election(60, 2, 3)];
  expect(leadershipsBetween(elections, 20, 100)).toEqual([
    { fromMs: 20, toMs: 50, leader: 1, term: 1 },
    { fromMs: 50, toMs: 60, leader: null, term: 1 },
    { fromMs: 60, toMs: 100, leader: 3, term: 2 },
  ]);
  expect(leadershipsBetween(elections, 70, 100)).toEqual([{ fromMs: 70, toMs: 100, leader: 3, term: 2 }]);
});

/** What a page that has received `views` draws. */
function bandsAfter(...views: ClusterView[]) {
  const records = views.reduce<LeadershipsByNode>((known, view) => recordLeaderships(known, view, 0), new Map());
  const freezes = listFreezes(views.reduce((known, view) => recordIncidents(known, view, 0, 0), NO_REPORTS));
  return { leaders: mergeLeaderships(records, freezes, views.at(-1)?.voters ?? []), outages: findOutages([], freezes) };
}

const NOW_MS = 100_000;
const running = (...elections: ReturnType<typeof election>[]) => ({ sample: sampleWith({ elections }) });
/** A node that was frozen from second 20 to second 60. */
const frozen = (...elections: ReturnType<typeof election>[]) => {
  const stall = { kind: 'stall', atMs: 20_000, ageMs: NOW_MS - 20_000, durationMs: 40_000, cpuMs: 0 };
  return { sample: sampleWith({ elections, incidents: [stall] }) };
};

it('an open page keeps the leaders from before a restart of all nodes, and shows none in between', () => {
  const before = viewWith({ atMs: 30 }, [running(election(10, 1, 1), election(20, 2, 2))]);
  const after = viewWith({ atMs: 50 }, [running(election(40, 4, 2))]);
  expect(bandsAfter(before, after, after).leaders).toEqual([
    ...[election(10, 1, 1), election(20, 2, 2), election(30, 2, null), election(40, 4, 2)],
  ]);
});

it('forgets periods that are neither visible nor reported any more', () => {
  const before = viewWith({ atMs: 30 }, [running(election(10, 1, 1), election(20, 2, 2))]);
  const after = viewWith({ atMs: 50 }, [running(election(40, 4, 2))]);
  const records = recordLeaderships(recordLeaderships(new Map(), before, 0), after, 25);
  expect(records.get(1)?.map(({ term }) => term)).toEqual([2, 4]);
});

it('a page of a restarted node shows the earlier elections that other nodes remember', () => {
  const elections = [election(10, 1, 2), election(20, 2, 1)];
  const view = viewWith({ atMs: NOW_MS }, [running(election(30, 2, 1)), running(...elections)]);
  expect(bandsAfter(view).leaders).toEqual(elections);
});

it.each([1, 2, 3])('the page of node %i shows no leader while nodes 2 and 3 were frozen', (seenBy) => {
  const [first, outage, recovery] = [election(1_000, 2, 2), election(21_000, 2, null), election(60_000, 2, 2)];
  const nodes = [running(election(9_000, 2, 2), outage, recovery), frozen(first), frozen(first)];
  expect(bandsAfter(viewWith({ atMs: NOW_MS, seenBy }, nodes))).toEqual({
    leaders: [first, outage, recovery],
    outages: [{ fromMs: 20_000, toMs: 60_000, nodes: [2, 3] }],
  });
});

it('the page of a node that was cut off shows the leader that the majority kept', () => {
  const first = election(1_000, 2, 2);
  const cutOff = running(first, election(20_000, 2, null), election(60_000, 2, 2));
  expect(bandsAfter(viewWith({ atMs: NOW_MS }, [cutOff, running(first), running(first)])).leaders).toEqual([first]);
});

it('shows no leader while all nodes were frozen', () => {
  const node = frozen(election(1_000, 2, 2));
  expect(bandsAfter(viewWith({ atMs: NOW_MS }, [node, node, node])).leaders).toEqual([
    ...[election(1_000, 2, 2), election(20_000, 2, null), election(60_000, 2, 2)],
  ]);
});

it('the page of a frozen leader shows when the others replaced it', () => {
  const elections = [election(1_000, 1, 1), election(20_500, 1, null), election(21_000, 2, 3)];
  const nodes = [frozen(election(1_000, 1, 1), election(60_020, 2, 3)), running(...elections), running(...elections)];
  expect(bandsAfter(viewWith({ atMs: NOW_MS }, nodes)).leaders).toEqual(elections);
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
