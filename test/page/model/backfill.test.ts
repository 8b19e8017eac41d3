import { describe, expect, it } from 'vitest';
import { backfillHistory, recordNodeHistories } from '../../../src/page/model/backfill.ts';
import { EMPTY_HISTORY, recordView } from '../../../src/page/model/history.ts';
import { findOutages } from '../../../src/page/model/leadership.ts';
import { MetricsHistoryRecorder } from '../../../src/server/feed/metrics-history.ts';
import type { ClusterView, NodeSample } from '../../../src/server/feed/types.ts';
import { sampleWith } from '../../server/feed/samples.ts';
import { type TestNode, viewWith } from '../views.ts';

type Past = NonNullable<NodeSample['past']>;
type PastPoint = NonNullable<Past['points'][number]>;

const NOW_MS = 1_000_000;
const pointWith = (changes: Partial<PastPoint>): PastPoint => ({
  ...{ reads: 0, writes: 0, readDurations: [], writeDurations: [], lagEntries: null, away: [] },
  items: 0,
  storeBytes: 0,
  ready: true,
  ...changes,
});
const nodeWithPast = (newestMs: number, ...points: Past['points']): TestNode => ({
  sample: sampleWith({ past: { stepMs: 10_000, newestMs, points } }),
});

/** Returns the chart points of a page that received these views. */
function pointsOf(...views: readonly ClusterView[]) {
  let history = EMPTY_HISTORY;
  let pasts: ReturnType<typeof recordNodeHistories> = new Map();
  for (const view of views) {
    history = recordView(history, view);
    const updatedPasts = recordNodeHistories(pasts, view);
    if (updatedPasts !== pasts) history = backfillHistory(history, updatedPasts, view.voters, view.learners);
    pasts = updatedPasts;
  }
  return history.points;
}

const viewAt = (atMs: number, ...nodes: readonly TestNode[]) => viewWith({ atMs }, nodes);

/** Returns the drawn outages, with their times relative to now. */
const outagesOf = (nodes: readonly TestNode[]) =>
  findOutages(pointsOf(viewAt(NOW_MS, ...nodes))).map(({ fromMs, toMs, nodes }) => [
    fromMs - NOW_MS,
    toMs - NOW_MS,
    nodes,
  ]);

/** A node that has recorded its past from `startMs` until time 0, and lost node 3 whenever `isDown`. */
function witness(startMs: number, isDown: (atMs: number) => boolean): TestNode {
  const recorder = new MetricsHistoryRecorder();
  const sampleAt = (atMs: number) =>
    sampleWith({ peersMissing: isDown(atMs) ? [{ id: 3, refused: false, problem: '' }] : [] });
  for (let atMs = startMs; atMs < 0; atMs += 100) {
    recorder.onConnectivityChanged(new Map([[3, !isDown(atMs)]]), atMs);
    if ((atMs - startMs) % 10_000 === 0) recorder.finishStep(sampleAt(atMs), atMs);
  }
  return { sample: sampleWith({ past: recorder.report(sampleAt(0), 0) }) };
}

describe('a newly opened page', () => {
  it.each([
    [-32_000, -27_000],
    [-15_300, -15_100],
    [-45_000, Infinity],
  ])('draws an outage from %d to %d ms with its real duration', (fromMs, toMs) => {
    const isDown = (atMs: number) => fromMs <= atMs && atMs < toMs;
    expect(outagesOf([witness(-61_000, isDown), witness(-68_000, isDown)])).toEqual([[fromMs, Math.min(toMs, 0), [3]]]);
  });

  it('draws a flapping connection as one outage', () => {
    expect(outagesOf([witness(-60_000, (atMs) => atMs > -40_000 && atMs % 200 === 0)])).toEqual([[-40_000, 0, [3]]]);
  });

  it('combines the recorded pasts of all nodes', () => {
    const one = nodeWithPast(
      6_000,
      pointWith({ reads: 100, lagEntries: 3 }),
      pointWith({ reads: 400 }),
      pointWith({ reads: 60 }),
    );
    const other = nodeWithPast(10_000, pointWith({ reads: 100, readDurations: [0, 100] }), pointWith({ reads: 200 }));
    const points = pointsOf(viewAt(NOW_MS, one, other));
    expect(points.map(({ atMs, readsPerSecond, lagEntries }) => [atMs - NOW_MS, readsPerSecond, lagEntries])).toEqual([
      [-20_000, null, 3],
      [-10_000, 50, null],
      [0, 30, null],
    ]);
    expect(points[1]?.readMs.median).toBe(5.5);
  });

  it('continues with the views that it receives live', () => {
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

  it('does not wait for all nodes, and adds a past that arrives later', () => {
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

  it('marks a node that no other node could reach', () => {
    const lost = (...away: number[]) => pointWith({ away });
    // Node 3 restarted and has no earlier data. Then nodes 1 and 2 lost their connection to each other.
    const nodes = [
      nodeWithPast(10_000, lost(3), lost(2), lost()),
      nodeWithPast(10_000, lost(3), lost(1), lost()),
      nodeWithPast(10_000, lost(), lost()),
    ];
    expect(outagesOf(nodes)).toEqual([[-30_000, -20_000, [3]]]);
  });

  it("marks a brief outage even if the nodes' steps are not aligned", () => {
    const [lost, healthy] = [pointWith({ away: [3] }), pointWith({})];
    // The outage was three seconds ago, when node 1's step had just started and node 2's was about to end.
    const nodes = [nodeWithPast(4_000, healthy, healthy, lost), nodeWithPast(2_000, healthy, lost, healthy)];
    expect(outagesOf(nodes)).toEqual([[-4_000, -2_000, [3]]]);
  });

  it('takes the store size from the leader, or else from any node that was ready', () => {
    const sized = (items: number, lagEntries: number | null = null) =>
      pointWith({ items, storeBytes: 10 * items, lagEntries });
    const nodes = [nodeWithPast(10_000, null, sized(9)), nodeWithPast(10_000, sized(5), sized(2, 0))];
    expect(pointsOf(viewAt(NOW_MS, ...nodes)).map(({ items, storeBytes }) => [items, storeBytes])).toEqual([
      [5, 50],
      [2, 20],
    ]);
  });

  describe('after a node was added and the others were restarted', () => {
    const stored = pointWith({ items: 400, reads: 10 });
    const restarted = nodeWithPast(10_000, stored);
    const points = () =>
      pointsOf(viewAt(NOW_MS, restarted, restarted, nodeWithPast(10_000, pointWith({ ready: false }), stored, stored)));

    it('shows a gap instead of the empty store of the new node', () => {
      expect(points().map(({ items }) => items)).toEqual([null, 400, 400]);
    });

    it("does not show the new node's requests as those of the cluster", () => {
      expect(points().map(({ readsPerSecond }) => readsPerSecond)).toEqual([null, null, 3]);
    });
  });

  it('marks an outage that a node missed because it was still waiting to be added', () => {
    const recorder = new MetricsHistoryRecorder();
    const waiting = sampleWith({ role: 'uninitialized', ready: false, peersConnected: [] });
    for (const atMs of [-20_000, -10_000]) recorder.finishStep(waiting, atMs);
    const added = { sample: sampleWith({ past: recorder.report(sampleWith(), 0) }) };
    const member = witness(-30_000, (atMs) => atMs >= -18_000 && atMs < -15_000);
    expect(outagesOf([member, member, { sample: null }, added])).toEqual([[-18_000, -15_000, [3]]]);
  });

  it('shows the first seconds of a cluster', () => {
    const points = pointsOf(viewAt(NOW_MS, nodeWithPast(2_000, pointWith({ reads: 10 }))));
    expect(points.map(({ readsPerSecond }) => readsPerSecond)).toEqual([5]);
  });

  it('has a gap where no node has data', () => {
    const points = pointsOf(
      viewAt(NOW_MS, nodeWithPast(10_000, pointWith({ reads: 10 }), null, pointWith({ reads: 20 }))),
    );
    expect(points.map(({ readsPerSecond }) => readsPerSecond)).toEqual([1, null, 2]);
  });
});

describe('the request rates of the past', () => {
  const busy = pointWith({ reads: 100 });
  const running = nodeWithPast(10_000, busy, busy, busy);
  const restarted = nodeWithPast(10_000, busy);
  const ratesOf = (...views: readonly ClusterView[]) =>
    pointsOf(...views).map(({ readsPerSecond, uncounted }) => ({ readsPerSecond, uncounted }));
  const withIncident = ({ sample }: TestNode, incident: Omit<NodeSample['incidents'][number], 'atMs'>): TestNode => ({
    sample: sampleWith({ ...sample, incidents: [{ ...incident, atMs: 0 }] }),
  });

  it('name the node whose share a restart has erased', () => {
    expect(ratesOf(viewAt(NOW_MS, running, running, restarted))).toEqual([
      { readsPerSecond: 20, uncounted: [3] },
      { readsPerSecond: 20, uncounted: [3] },
      { readsPerSecond: 30, uncounted: [] },
    ]);
  });

  it('name a learner too, and a removed node, but no node before it was added', () => {
    const uncountedIn = (view: ClusterView) => ratesOf(view).map(({ uncounted }) => uncounted);
    const saw = (change: string) => withIncident(running, { kind: 'membership', node: 3, change, ageMs: 12_000 });
    const withLearner = viewWith({ atMs: NOW_MS, voters: [1, 2], learners: [3] }, [running, running, restarted]);
    expect(uncountedIn(withLearner)).toEqual([[3], [3], []]);
    expect(uncountedIn(viewAt(NOW_MS, saw('removed'), running))).toEqual([[3], [3], []]);
    expect(uncountedIn(viewAt(NOW_MS, saw('added'), running, restarted))).toEqual([[], [], []]);
  });

  it('keep the share of a node that restarts while the page is open', () => {
    const longer = nodeWithPast(10_000, busy, busy, busy, busy, busy);
    const views = [viewAt(NOW_MS, running, running, running), viewAt(NOW_MS + 20_000, longer, longer, restarted)];
    expect(ratesOf(...views).slice(0, 3)).toEqual(Array(3).fill({ readsPerSecond: 30, uncounted: [] }));
  });

  it.each([12_000, 14_000, 16_000, 21_000])('keep every step around a short stall %i ms ago', (ageMs) => {
    const stalled = withIncident(running, { kind: 'stall', ageMs, durationMs: 1_400 });
    expect(pointsOf(viewAt(NOW_MS, stalled))).toMatchObject(Array(3).fill({ readsPerSecond: 10, items: 0 }));
  });

  it('draw the requests from just before and after a pause next to it, and none inside it', () => {
    // The node's steps start 43, 33, 23 and 13 s ago, and it was paused from 41 to 9 s ago.
    const past = nodeWithPast(3_000, pointWith({ reads: 20 }), null, null, pointWith({ reads: 60 }), pointWith({}));
    const paused = withIncident(past, { kind: 'stall', ageMs: 41_000, durationMs: 32_000 });
    const rates = ratesOf(viewAt(NOW_MS, paused)).map(({ readsPerSecond }) => readsPerSecond);
    expect(rates).toEqual([2, null, null, null, 6]);
  });

  it('keep the requests of a step that began shortly before a pause ended', () => {
    // The node's steps start 37, 27, 17 and 7 s ago, and it was paused from 31 to 9 s ago.
    const past = nodeWithPast(7_000, busy, null, pointWith({ reads: 20 }), pointWith({ reads: 70 }));
    const paused = withIncident(past, { kind: 'stall', ageMs: 31_000, durationMs: 22_000 });
    expect(ratesOf(viewAt(NOW_MS, paused)).map(({ readsPerSecond }) => readsPerSecond)).toEqual([10, null, null, 12]);
  });

  it('are the same whenever the page is opened', () => {
    const openedAfter = (ms: number) =>
      pointsOf(viewAt(NOW_MS + ms, nodeWithPast(ms, busy, pointWith({ reads: 500 }), pointWith({}))))
        .filter(({ atMs }) => atMs <= NOW_MS)
        .map(({ atMs, readsPerSecond }) => ({ atMs, readsPerSecond }));
    expect(openedAfter(7_000)).toEqual(openedAfter(2_000));
  });
});

describe('the latencies of the past', () => {
  const slow = nodeWithPast(10_000, pointWith({ reads: 1, readDurations: [0, 0, 1] }));

  it('are not repeated in the first seconds after the page was opened', () => {
    const points = pointsOf(viewAt(NOW_MS, slow), viewAt(NOW_MS + 1_000, { sample: sampleWith() }));
    expect(points.map(({ readMs }) => readMs.median)).toEqual([55, null]);
  });

  it('have a gap where the rates have one', () => {
    expect(pointsOf(viewAt(NOW_MS, slow, { sample: null }, { sample: null }))).toMatchObject([
      { readsPerSecond: null, readMs: { median: null } },
    ]);
  });
});

it('nothing is backfilled if no node reports its past', () => {
  expect(pointsOf(viewAt(NOW_MS, { sample: sampleWith() }), viewAt(NOW_MS + 1_000, { sample: null }))).toHaveLength(2);
});
