import { describe, expect, it } from 'vitest';
import { backfillHistory, recordPasts } from '../../../src/page/model/backfill.ts';
import { EMPTY_HISTORY, recordView } from '../../../src/page/model/history.ts';
import type { ClusterView, NodeSample } from '../../../src/server/feed/types.ts';
import { sampleWith } from '../../server/feed/samples.ts';
import { type TestNode, viewWith } from '../views.ts';

type Past = NonNullable<NodeSample['past']>;
type PastPoint = NonNullable<Past['points'][number]>;

const NOW_MS = 1_000_000;
const pointWith = (changes: Partial<PastPoint>): PastPoint => ({
  ...{ reads: 0, writes: 0, readDurations: [], writeDurations: [], lagEntries: null, away: [] },
  ...changes,
});
const nodeWithPast = (newestMs: number, ...points: Past['points']): TestNode => ({
  sample: sampleWith({ past: { stepMs: 10_000, newestMs, points } }),
});

/** The points of a page that gets these views. */
function pointsOf(...views: readonly ClusterView[]) {
  let history = EMPTY_HISTORY;
  let pasts: ReturnType<typeof recordPasts> = new Map();
  for (const view of views) {
    history = recordView(history, view);
    const updatedPasts = recordPasts(pasts, view);
    if (updatedPasts !== pasts) history = backfillHistory(history, updatedPasts);
    pasts = updatedPasts;
  }
  return history.points;
}

const viewAt = (atMs: number, ...nodes: readonly TestNode[]) => viewWith({ atMs }, nodes);

describe('a page that has just been opened', () => {
  it('shows what the nodes remember, all together', () => {
    const one = nodeWithPast(
      6_000,
      pointWith({ reads: 100, lagEntries: 3 }),
      pointWith({ reads: 400 }),
      pointWith({ reads: 60 }),
    );
    const other = nodeWithPast(10_000, pointWith({ reads: 100, readDurations: [0, 100] }), pointWith({ reads: 200 }));
    const points = pointsOf(viewAt(NOW_MS, one, other));
    expect(points.map(({ atMs, readsPerSecond, lagEntries }) => [atMs - NOW_MS, readsPerSecond, lagEntries])).toEqual([
      [-20_000, 10, 3],
      [-10_000, 50, null],
      [0, 30, null],
    ]);
    expect(points[1]?.readMs.median).toBe(5.5);
  });

  it('goes on with what it sees itself', () => {
    const past = nodeWithPast(10_000, pointWith({ reads: 100 }), pointWith({ reads: 200 }));
    const nodes = [{ sample: sampleWith() }];
    const points = pointsOf(viewAt(NOW_MS, past), viewAt(NOW_MS + 1_000, ...nodes), viewAt(NOW_MS + 2_000, ...nodes));
    expect(points.map(({ atMs, readsPerSecond }) => [atMs - NOW_MS, readsPerSecond])).toEqual([
      [-10_000, 10],
      [0, 20],
      [1_000, 0],
      [2_000, 0],
    ]);
  });

  it('waits for no node: what another one tells later is added', () => {
    const [one, other] = [
      nodeWithPast(10_000, pointWith({ reads: 100 })),
      nodeWithPast(10_000, pointWith({ reads: 100 })),
    ];
    const points = pointsOf(
      viewAt(NOW_MS, one, { sample: null }),
      viewAt(NOW_MS + 100, { sample: sampleWith() }, other),
    );
    expect(points.map(({ readsPerSecond }) => readsPerSecond)).toEqual([20]);
  });

  it('marks a node that no other one could reach', () => {
    const lost = (...away: number[]) => pointWith({ away });
    // Node 3 was restarted, and remembers only what came after. Then the link between nodes 1 and 2 broke.
    const nodes = [
      nodeWithPast(10_000, lost(3), lost(2), lost()),
      nodeWithPast(10_000, lost(3), lost(1), lost()),
      nodeWithPast(10_000, lost(), lost()),
    ];
    expect(pointsOf(viewAt(NOW_MS, ...nodes)).map(({ away }) => away)).toEqual([[3], [], []]);
  });

  it('marks it also if it was away for a moment, and each node counts that to another part of the step', () => {
    const [lost, healthy] = [pointWith({ away: [3] }), pointWith({})];
    // Three seconds ago: a step of node 1 had just begun, and one of node 2 was about to end.
    const nodes = [nodeWithPast(4_000, healthy, healthy, lost), nodeWithPast(2_000, healthy, lost, healthy)];
    expect(pointsOf(viewAt(NOW_MS, ...nodes)).at(-1)?.away).toEqual([3]);
  });

  it('shows the first seconds of a cluster', () => {
    const points = pointsOf(viewAt(NOW_MS, nodeWithPast(2_000, pointWith({ reads: 10 }))));
    expect(points.map(({ readsPerSecond }) => readsPerSecond)).toEqual([5]);
  });

  it('has a gap where nobody remembers anything', () => {
    const points = pointsOf(
      viewAt(NOW_MS, nodeWithPast(10_000, pointWith({ reads: 10 }), null, pointWith({ reads: 20 }))),
    );
    expect(points.map(({ readsPerSecond }) => readsPerSecond)).toEqual([1, null, 2]);
  });
});

it('nothing is added while the nodes tell nothing of the past', () => {
  expect(pointsOf(viewAt(NOW_MS, { sample: sampleWith() }), viewAt(NOW_MS + 1_000, { sample: null }))).toHaveLength(2);
});
