import { describe, expect, it } from 'vitest';
import { MetricsHistoryRecorder } from '../../../src/server/feed/metrics-history.ts';
import {
  HISTORY_POINTS_MAX,
  HISTORY_STEP_MS,
  type NodeSample,
  nodeSampleSchema,
} from '../../../src/server/feed/types.ts';
import { sampleWith } from './samples.ts';

const connectivity = (...up: number[]) => new Map([2, 3].map((id) => [id, up.includes(id)]));

const sampleWithCounts = (get: number, set: number, changes: Partial<NodeSample> = {}) => {
  const operations = { ...sampleWith().operations, get, set };
  return sampleWith({
    operations,
    requestDurations: { boundsMs: [1, 10], reads: [get, 0, 0], writes: [0, set, 0] },
    ...changes,
  });
};

describe("a node's recorded past", () => {
  it('has one point per completed step, plus one for the current step', () => {
    const past = new MetricsHistoryRecorder();
    past.finishStep(sampleWithCounts(100, 10), 0);
    past.finishStep(sampleWithCounts(150, 10, { items: 7, storeBytes: 700 }), HISTORY_STEP_MS);
    const { newestMs, points } = past.report(sampleWithCounts(155, 13), HISTORY_STEP_MS + 2_000);
    expect(newestMs).toBe(2_000);
    expect(points).toEqual([
      {
        reads: 50,
        writes: 0,
        readDurations: [50],
        writeDurations: [],
        lagEntries: null,
        away: [],
        items: 7,
        storeBytes: 700,
        ready: true,
      },
      {
        reads: 5,
        writes: 3,
        readDurations: [5],
        writeDurations: [0, 3],
        lagEntries: null,
        away: [],
        items: 10,
        storeBytes: 1000,
        ready: true,
      },
    ]);
  });

  it('records no outage of a peer before an attempt to connect has failed', () => {
    const past = new MetricsHistoryRecorder();
    past.finishStep(sampleWithCounts(0, 0), 0);
    const peersMissing = ['', 'connection refused'].map((problem, i) => ({ id: i + 2, refused: false, problem }));
    const { outages } = past.report(sampleWithCounts(0, 0, { peersMissing }), 100);
    expect(outages?.map(({ id }) => id)).toEqual([3]);
  });

  it('lists members that were disconnected, even briefly, but not during startup', () => {
    const past = new MetricsHistoryRecorder();
    const missing = (...ids: number[]) =>
      sampleWithCounts(0, 0, { peersMissing: ids.map((id) => ({ id, refused: false, problem: '' })) });
    const step = (i: number, ...ids: number[]) => past.finishStep(missing(...ids), i * HISTORY_STEP_MS);
    past.onConnectivityChanged(connectivity(), 0);
    step(0, 2, 3);
    past.onConnectivityChanged(connectivity(2, 3), 0);
    step(1);
    past.onConnectivityChanged(connectivity(3), 0);
    past.onConnectivityChanged(connectivity(2, 3), 0);
    step(2);
    past.onConnectivityChanged(connectivity(2), 0);
    step(3, 3);
    past.onConnectivityChanged(connectivity(2, 3), 0);
    step(4);
    const { points } = past.report(missing(2), 4 * HISTORY_STEP_MS + 1);
    expect(points.map((point) => point?.away)).toEqual([[], [2], [3], [3], [2]]);
  });

  it('includes the lag of reachable followers while this node is the leader', () => {
    const past = new MetricsHistoryRecorder();
    const followers = [
      { id: 2, lagEntries: 7, roundTripMs: 1 },
      { id: 3, lagEntries: 900, roundTripMs: null },
    ];
    past.finishStep(sampleWithCounts(0, 0), 0);
    expect(past.report(sampleWithCounts(0, 0, { role: 'leader', followers }), 1).points.at(-1)?.lagEntries).toBe(7);
  });

  it('marks steps in which the process was paused, and covers at most ten minutes', () => {
    const past = new MetricsHistoryRecorder();
    past.finishStep(sampleWithCounts(0, 0), 0);
    past.finishStep(sampleWithCounts(0, 0), HISTORY_STEP_MS);
    past.finishStep(sampleWithCounts(0, 0), 4 * HISTORY_STEP_MS);
    const isKnown = () => past.report(sampleWithCounts(0, 0), 0).points.map((point) => point !== null);
    expect(isKnown()).toEqual([true, true, false, false, true]);
    past.finishStep(sampleWithCounts(0, 0), 1_000 * HISTORY_STEP_MS);
    expect(isKnown()).toHaveLength(HISTORY_POINTS_MAX + 1);
  });

  it.each([
    ['before', false],
    ['after', true],
  ])('keeps requests at the time when they were served, %s the timer that a pause has delayed', (_when, hasFired) => {
    const past = new MetricsHistoryRecorder();
    past.finishStep(sampleWithCounts(0, 0), 0);
    past.finishStep(sampleWithCounts(100, 0), 10_000);
    if (hasFired) past.finishStep(sampleWithCounts(130, 0), 47_000);
    const { points, newestMs } = past.report(sampleWithCounts(130, 0), 47_000);
    const startMsOf = (i: number) => 47_000 - newestMs - (points.length - 1 - i) * HISTORY_STEP_MS;
    expect(points.flatMap((point, i) => (point?.reads ? { startMs: startMsOf(i), reads: point.reads } : []))).toEqual([
      { startMs: 0, reads: 100 },
      { startMs: 10_000, reads: 30 },
    ]);
  });

  it('shortens the step after a late one, so that earlier steps keep their times', () => {
    const past = new MetricsHistoryRecorder();
    past.finishStep(sampleWithCounts(0, 0), 0);
    past.finishStep(sampleWithCounts(0, 0), 14_000);
    expect(past.report(sampleWithCounts(0, 0), 15_000).newestMs).toBe(5_000);
    expect(past.stepEndMs).toBe(20_000);
  });

  it('fits in a sample at its maximum size', () => {
    const past = new MetricsHistoryRecorder();
    const counts = (count: number) => Array.from({ length: 17 }, () => count);
    const busy = (count: number) =>
      sampleWith({
        operations: { ...sampleWith().operations, get: count, set: count },
        requestDurations: { boundsMs: counts(1), reads: counts(count), writes: counts(count) },
      });
    for (let i = 0; i <= HISTORY_POINTS_MAX; i++) past.finishStep(busy(i * 1_000_000), i * HISTORY_STEP_MS);
    const report = past.report(busy(HISTORY_POINTS_MAX * 1_000_000), HISTORY_POINTS_MAX * HISTORY_STEP_MS);
    expect(nodeSampleSchema.safeParse({ ...sampleWith(), past: report }).success).toBe(true);
    expect(JSON.stringify(report).length).toBeLessThan(32 * 1024);
  });
});
