import { describe, expect, it } from 'vitest';
import { EMPTY_HISTORY, HISTORY_WINDOW_MS, type History, recordView } from '../../../src/page/model/history.ts';
import { findOutages } from '../../../src/page/model/leadership.ts';
import type { ClusterView, NodeSample } from '../../../src/server/feed/types.ts';
import { sampleWith } from '../../server/feed/samples.ts';
import { type TestNode, viewWith } from '../views.ts';

const NO_OPERATIONS = sampleWith().operations;

/** Returns a view at `atMs` in which node 1 is the leader. */
function viewAt(atMs: number, nodes: readonly TestNode[]): ClusterView {
  return viewWith({ atMs }, nodes);
}

const sampleWithCounts = (get: number, set = 0, changes: Partial<NodeSample> = {}) =>
  sampleWith({ operations: { ...NO_OPERATIONS, get, set }, ...changes });

const historyOf = (...views: readonly ClusterView[]): History => views.reduce(recordView, EMPTY_HISTORY);

describe('the history', () => {
  it('sums the request rates of all nodes', () => {
    const { points } = historyOf(
      viewAt(1_000, [{ sample: sampleWithCounts(100, 10) }, { sample: sampleWithCounts(500) }]),
      viewAt(3_000, [{ sample: sampleWithCounts(140, 30) }, { sample: sampleWithCounts(600) }]),
    );
    expect(points.map(({ readsPerSecond, writesPerSecond }) => [readsPerSecond, writesPerSecond])).toEqual([
      [null, null],
      [70, 10],
    ]);
  });

  it('averages the requests of an unresponsive node over the whole time it was silent', () => {
    const { points } = historyOf(
      viewAt(1_000, [{ sample: sampleWithCounts(100) }]),
      viewAt(2_000, [{ sample: sampleWithCounts(100), silentMs: 1_000 }]),
      viewAt(3_000, [{ sample: sampleWithCounts(300) }]),
    );
    expect(points.map(({ readsPerSecond }) => readsPerSecond)).toEqual([null, null, 100]);
  });

  it('names a silent node as uncounted, until two of its samples are close enough to date its requests', () => {
    const viewOf = (seconds: number, sampledAtSeconds: number) => {
      const reporting = { sample: sampleWithCounts(10 * seconds) };
      // Rounding makes the same sample look a little newer in each view.
      const silentMs = (seconds - sampledAtSeconds) * 999;
      return viewAt(1_000 * seconds, [
        reporting,
        reporting,
        { sample: sampleWithCounts(10 * sampledAtSeconds), silentMs },
      ]);
    };
    const { points } = historyOf(...[0, 1, 1, 1, 1, 5, 6].map((sampledAt, seconds) => viewOf(seconds, sampledAt)));
    expect(points.slice(1).map(({ readsPerSecond, uncounted }) => ({ readsPerSecond, uncounted }))).toEqual([
      { readsPerSecond: 30, uncounted: [] },
      ...Array(4).fill({ readsPerSecond: 20, uncounted: [3] }),
      { readsPerSecond: 30, uncounted: [] },
    ]);
  });

  it('handles the counter reset of a restarted node', () => {
    const { points } = historyOf(
      viewAt(1_000, [{ sample: sampleWithCounts(9_000) }]),
      viewAt(2_000, [{ sample: sampleWithCounts(7) }]),
    );
    expect(points.at(-1)?.readsPerSecond).toBe(7);
  });

  it('skips early views caused by leader changes without losing their requests', () => {
    const { points } = historyOf(
      viewAt(1_000, [{ sample: sampleWithCounts(0) }]),
      viewAt(1_100, [{ sample: sampleWithCounts(80) }]),
      viewAt(2_000, [{ sample: sampleWithCounts(100) }]),
    );
    expect(points.map(({ atMs, readsPerSecond }) => [atMs, readsPerSecond])).toEqual([
      [1_000, null],
      [2_000, 100],
    ]);
  });

  it('has a gap where no views arrived, and does not move the requests of that time after it', () => {
    const { points } = historyOf(
      viewAt(1_000, [{ sample: sampleWithCounts(0) }]),
      viewAt(2_000, [{ sample: sampleWithCounts(10) }]),
      viewAt(12_000, [{ sample: sampleWithCounts(110) }]),
      viewAt(13_000, [{ sample: sampleWithCounts(110) }]),
    );
    expect(points.map(({ readsPerSecond }) => readsPerSecond)).toEqual([null, 10, null, null, 0]);
  });

  it('drops points older than ten minutes, and all points if the clock jumps backward', () => {
    const nodes = [{ sample: sampleWithCounts(0) }];
    const times = (history: History) => history.points.map(({ atMs }) => atMs);
    const long = historyOf(viewAt(0, nodes), viewAt(3_000, nodes), viewAt(HISTORY_WINDOW_MS + 1_000, nodes));
    expect(times(long)).toEqual([3_000, 3_001, HISTORY_WINDOW_MS + 1_000]);
    expect(times(recordView(long, viewAt(500, nodes)))).toEqual([500]);
    expect(recordView(long, viewAt(HISTORY_WINDOW_MS + 990, nodes))).toBe(long);
  });

  it('computes quantiles over the last five seconds, separately for reads and writes', () => {
    const slow = (reads: number[], writes: number[]) =>
      sampleWith({ requestDurations: { boundsMs: [1, 10, 100], reads, writes } });
    const { points } = historyOf(
      viewAt(1_000, [{ sample: slow([0, 0, 0, 0], [0, 0, 0, 0]) }]),
      viewAt(2_000, [{ sample: slow([10, 0, 0, 0], [0, 0, 0, 0]) }]),
      viewAt(3_000, [{ sample: slow([10, 0, 0, 0], [0, 0, 10, 0]) }]),
    );
    expect(points.at(-1)).toMatchObject({ readMs: { median: 0.5 }, writeMs: { median: 55 } });
  });

  it('takes the store size from the most up-to-date reachable node', () => {
    const { points } = historyOf(
      viewAt(0, [
        { sample: sampleWith({ appliedIndex: 90, items: 500, storeBytes: 5_000 }) },
        { sample: sampleWith({ appliedIndex: 100, items: 0, storeBytes: 0 }) },
        { sample: sampleWith({ appliedIndex: 101, items: 1, storeBytes: 10 }), reachable: false },
      ]),
    );
    expect(points).toMatchObject([{ items: 0, storeBytes: 0 }]);
  });

  it('has gaps instead of the empty store and idle clients of a node that is not a member', () => {
    const waiting = { sample: sampleWith({ role: 'uninitialized', ready: false, items: 0, storeBytes: 0 }) };
    const { points } = historyOf(...[1_000, 2_000].map((atMs) => viewWith({ atMs, voters: [] }, [waiting])));
    expect(points.at(-1)).toMatchObject({ items: null, storeBytes: null, readsPerSecond: null, writesPerSecond: null });
  });

  it('reports the lag of the slowest reachable follower', () => {
    const followers = [
      { id: 2, lagEntries: 7, roundTripMs: 1 },
      { id: 3, lagEntries: 900, roundTripMs: null },
    ];
    const nodes = (isLeader: boolean): TestNode[] => [
      { sample: sampleWith(isLeader ? { role: 'leader', followers } : {}) },
      { sample: sampleWith() },
      { sample: sampleWith(), reachable: false },
    ];
    expect(historyOf(viewAt(0, nodes(true))).points[0]?.lagEntries).toBe(7);
    expect(historyOf(viewAt(0, nodes(false))).points[0]?.lagEntries).toBeNull();
  });
});

it('bounds the downtime of a peer only if no node was running to see its restart', () => {
  const viewAt = (atMs: number, ...uptimes: number[]) =>
    viewWith(
      { atMs },
      uptimes.map((uptimeSeconds) => ({ sample: sampleWith({ uptimeSeconds }) })),
    );
  const restartsAt = (...uptimes: number[]) =>
    [viewAt(1_000, 60, 60), viewAt(9_000, ...uptimes)].reduce(recordView, EMPTY_HISTORY).restarts;
  expect(restartsAt(2, 2)).toEqual([1, 2].map((id) => ({ fromMs: 1_000, toMs: 9_000, nodes: [id] })));
  expect(restartsAt(68, 2)).toEqual([]);
});

it('records the downtime of the watched node once it has restarted', () => {
  const viewAt = (atMs: number, uptimeSeconds: number) =>
    viewWith({ atMs }, [{ sample: sampleWith({ uptimeSeconds }) }]);
  const views = [viewAt(1_000, 60), viewAt(3_000, 1), viewAt(4_000, 2)];
  expect(views.reduce(recordView, EMPTY_HISTORY).points.map(({ away }) => away)).toEqual([[], [1], []]);
});

it('records a short outage that begins right after the page was opened', () => {
  const viewOfTwo = (atMs: number, reachable: boolean) =>
    viewAt(atMs, [{ sample: sampleWith() }, { sample: sampleWith(), reachable }]);
  const { points } = historyOf(viewOfTwo(1_000, true), viewOfTwo(1_400, false), viewOfTwo(2_400, true));
  expect(findOutages(points)).toEqual([{ fromMs: 1_000, toMs: 1_400, nodes: [2] }]);
});
