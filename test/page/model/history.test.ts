import { describe, expect, it } from 'vitest';
import { EMPTY_HISTORY, HISTORY_MS, type History, recordView } from '../../../src/page/model/history.ts';
import type { ClusterView, NodeSample } from '../../../src/server/feed/types.ts';
import { sampleWith } from '../../server/feed/samples.ts';
import { type TestNode, viewWith } from '../views.ts';

const NO_OPERATIONS = sampleWith().operations;

/** A view at that time in which node 1 leads. */
function viewAt(atMs: number, nodes: readonly TestNode[]): ClusterView {
  return viewWith({ atMs }, nodes);
}

const sampleWithCounts = (get: number, set = 0, changes: Partial<NodeSample> = {}) =>
  sampleWith({ operations: { ...NO_OPERATIONS, get, set }, ...changes });

const historyOf = (...views: readonly ClusterView[]): History => views.reduce(recordView, EMPTY_HISTORY);

describe('the history', () => {
  it('has the requests of all nodes per second', () => {
    const { points } = historyOf(
      viewAt(1_000, [{ sample: sampleWithCounts(100, 10) }, { sample: sampleWithCounts(500) }]),
      viewAt(3_000, [{ sample: sampleWithCounts(140, 30) }, { sample: sampleWithCounts(600) }]),
    );
    expect(points.map(({ readsPerSecond, writesPerSecond }) => [readsPerSecond, writesPerSecond])).toEqual([
      [null, null],
      [70, 10],
    ]);
  });

  it('counts what a node that did not answer has done meanwhile over that whole time', () => {
    const { points } = historyOf(
      viewAt(1_000, [{ sample: sampleWithCounts(100) }]),
      viewAt(2_000, [{ sample: sampleWithCounts(100), silentMs: 1_000 }]),
      viewAt(3_000, [{ sample: sampleWithCounts(300) }]),
    );
    expect(points.map(({ readsPerSecond }) => readsPerSecond)).toEqual([null, null, 100]);
  });

  it('begins again with a node that was restarted', () => {
    const { points } = historyOf(
      viewAt(1_000, [{ sample: sampleWithCounts(9_000) }]),
      viewAt(2_000, [{ sample: sampleWithCounts(7) }]),
    );
    expect(points.at(-1)?.readsPerSecond).toBe(7);
  });

  it('skips views that come early because a leader has changed, and loses none of their requests', () => {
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

  it('has a gap where no view came', () => {
    const { points } = historyOf(
      viewAt(1_000, [{ sample: sampleWithCounts(0) }]),
      viewAt(2_000, [{ sample: sampleWithCounts(10) }]),
      viewAt(12_000, [{ sample: sampleWithCounts(110) }]),
    );
    expect(points.map(({ readsPerSecond }) => readsPerSecond)).toEqual([null, 10, null, 10]);
  });

  it('forgets what is older than ten minutes, and all if the clock was set back', () => {
    const nodes = [{ sample: sampleWithCounts(0) }];
    const times = (history: History) => history.points.map(({ atMs }) => atMs);
    const long = historyOf(viewAt(0, nodes), viewAt(3_000, nodes), viewAt(HISTORY_MS + 1_000, nodes));
    expect(times(long)).toEqual([3_000, 3_001, HISTORY_MS + 1_000]);
    expect(times(recordView(long, viewAt(500, nodes)))).toEqual([500]);
    expect(recordView(long, viewAt(HISTORY_MS + 990, nodes))).toBe(long);
  });

  it('takes quantiles of the last five seconds, and reads and writes apart', () => {
    const slow = (reads: number[], writes: number[]) =>
      sampleWith({ requestDurations: { boundsMs: [1, 10, 100], reads, writes } });
    const { points } = historyOf(
      viewAt(1_000, [{ sample: slow([0, 0, 0, 0], [0, 0, 0, 0]) }]),
      viewAt(2_000, [{ sample: slow([10, 0, 0, 0], [0, 0, 0, 0]) }]),
      viewAt(3_000, [{ sample: slow([10, 0, 0, 0], [0, 0, 10, 0]) }]),
    );
    expect(points.at(-1)).toMatchObject({ readMs: { median: 0.5 }, writeMs: { median: 55 } });
  });

  it('has the lag of the slowest follower that can be reached', () => {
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
