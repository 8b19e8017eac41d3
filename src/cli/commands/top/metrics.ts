import {
  type CounterBaseline,
  histogramDeltas,
  NO_QUANTILES,
  type Quantiles,
  quantilesOf,
} from '../../../page/model/history.ts';
import { counterDelta } from '../../../server/feed/counts.ts';
import type { ClusterView, NodeSample } from '../../../server/feed/types.ts';

/** Computes each node's request rates and latencies from the cumulative counters in successive samples. */

export type Operation = keyof NodeSample['operations'];

export interface NodeMetrics {
  /** Null until there are two samples. */
  readonly operationsPerSecond: Readonly<Record<Operation, number>> | null;
  /** Recent read latencies; `writes` is the same for writes. */
  readonly reads: Quantiles;
  readonly writes: Quantiles;
}

export interface Samples {
  /** The node that sent the views. Timestamps are on its clock, so samples are discarded when it changes. */
  readonly seenBy: number;
  readonly atMs: number;
  /** The most recent samples of each node, oldest first. */
  readonly byNode: ReadonlyMap<number, readonly CounterBaseline[]>;
}

export const NO_SAMPLES: Samples = { seenBy: 0, atMs: 0, byNode: new Map() };

/** The minimum time between samples. A leader change triggers an extra view, and shorter intervals give noisy rates. */
const INTERVAL_MS_MIN = 900;
/** Latency quantiles cover the last five seconds, because one second may contain too few requests. */
const SAMPLES_KEPT = 6;

/** Returns `samples` updated with a new cluster view. */
export function addSamples(samples: Samples, { seenBy, atMs: viewedAtMs, nodes }: ClusterView): Samples {
  const isSameClock = seenBy === samples.seenBy && viewedAtMs >= samples.atMs;
  const byNode = new Map<number, readonly CounterBaseline[]>();
  for (const { id, sample, silentMs, reachable } of nodes) {
    const known = (isSameClock && samples.byNode.get(id)) || [];
    const atMs = viewedAtMs - silentMs;
    // Drop an unreachable node's samples. It has no rates until it has reported twice again.
    if (sample === null || !reachable) continue;
    const isNewSample = atMs - (known.at(-1)?.atMs ?? Number.NEGATIVE_INFINITY) >= INTERVAL_MS_MIN;
    byNode.set(id, isNewSample ? [...known, { sample, atMs }].slice(-SAMPLES_KEPT) : known);
  }
  return { seenBy, atMs: viewedAtMs, byNode };
}

export function computeMetrics(samples: Samples, id: number): NodeMetrics {
  const known = samples.byNode.get(id) ?? [];
  const [first, before, last] = [known.at(0), known.at(-2), known.at(-1)];
  if (first === undefined || before === undefined || last === undefined)
    return { operationsPerSecond: null, reads: NO_QUANTILES, writes: NO_QUANTILES };
  const seconds = (last.atMs - before.atMs) / 1000;
  const kinds = Object.entries(last.sample.operations) as [Operation, number][];
  const rates = kinds.map(([kind, count]) => [kind, counterDelta(count, before.sample.operations[kind]) / seconds]);
  const { boundsMs } = last.sample.requestDurations;
  return {
    operationsPerSecond: Object.fromEntries(rates) as Record<Operation, number>,
    reads: quantilesOf(boundsMs, histogramDeltas('reads', last, first)),
    writes: quantilesOf(boundsMs, histogramDeltas('writes', last, first)),
  };
}
