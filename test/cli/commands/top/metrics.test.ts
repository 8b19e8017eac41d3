import { describe, expect, it } from 'vitest';
import { addSamples, computeMetrics, NO_SAMPLES } from '../../../../src/cli/commands/top/metrics.ts';
import { NO_QUANTILES } from '../../../../src/page/model/history.ts';
import type { ClusterView, NodeSample } from '../../../../src/server/feed/types.ts';
import { viewAfter } from './views.ts';

const figuresAfter = (views: readonly ClusterView[]) => computeMetrics(views.reduce(addSamples, NO_SAMPLES), 2);
const counted = (gets: number, writes: number[] = [0, 0, 0, 0]): Partial<NodeSample> => ({
  operations: { get: gets, set: 0, delete: 0, arithmetic: 0, touch: 0, flush: 0 },
  requestDurations: { boundsMs: [1, 10, 100], reads: [0, 0, 0, 0], writes },
});

describe('node metrics', () => {
  it('are unknown before the second sample, and without requests', () => {
    expect(figuresAfter([viewAfter(0)]).operationsPerSecond).toBeNull();
    expect(figuresAfter([viewAfter(0), viewAfter(1)])).toMatchObject({ reads: NO_QUANTILES });
  });

  it('are rates over the last second and latencies over the last five', () => {
    const writes = (count: number) => [count, 0, 0, 0];
    const views = [0, 10, 20, 30, 40, 50, 160].map((gets, i) => viewAfter(i, { 2: counted(gets, writes(i * 10)) }));
    expect(figuresAfter(views)).toEqual({
      operationsPerSecond: { get: 110, set: 0, delete: 0, arithmetic: 0, touch: 0, flush: 0 },
      reads: NO_QUANTILES,
      writes: { median: 0.5, p99: 0.99 },
    });
  });

  it('do not jump because a view came early', () => {
    const views = [
      viewAfter(0, { 2: counted(0) }),
      viewAfter(1, { 2: counted(50) }),
      viewAfter(1.1, { 2: counted(60) }),
    ];
    expect(figuresAfter(views).operationsPerSecond?.get).toBe(50);
  });

  it('reset after a restart, a change of reporting node, or an outage', () => {
    expect(
      figuresAfter([viewAfter(0, { 2: counted(500) }), viewAfter(1, { 2: counted(7) })]).operationsPerSecond?.get,
    ).toBe(7);
    expect(figuresAfter([viewAfter(0), viewAfter(1, {}, { seenBy: 3 })]).operationsPerSecond).toBeNull();
    expect(figuresAfter([viewAfter(5), viewAfter(0)]).operationsPerSecond).toBeNull();
    const away = viewAfter(1);
    const nodes = away.nodes.map((node) => ({ ...node, reachable: node.id !== 2 }));
    expect(figuresAfter([viewAfter(0), { ...away, nodes }, viewAfter(2)]).operationsPerSecond).toBeNull();
  });
});
