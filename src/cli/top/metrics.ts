import { type Baseline, increasesOf, NO_QUANTILES, type Quantiles, quantilesOf } from '../../page/model/history.ts';
import { increase } from '../../server/feed/counts.ts';
import type { ClusterView, NodeSample } from '../../server/feed/types.ts';

/** What each node does in a second, from the counters of successive samples. */

export type Operation = keyof NodeSample['operations'];

export interface NodeMetrics {
  /** Null before the second sample. */
  readonly operationsPerSecond: Readonly<Record<Operation, number>> | null;
  /** How long requests took lately. */
  readonly reads: Quantiles;
  readonly writes: Quantiles;
}

export interface Samples {
  /** The node that shows the others. Another one has another clock. */
  readonly seenBy: number;
  readonly atMs: number;
  /** The newest samples of each node, oldest first. */
  readonly byNode: ReadonlyMap<number, readonly Baseline[]>;
}

export const NO_SAMPLES: Samples = { seenBy: 0, atMs: 0, byNode: new Map() };

/** Views also come at once when a leader changes. Rates over less than this would jump. */
const INTERVAL_MS_MIN = 900;
/** A second of few requests says little about how long they take, so quantiles are of the last five. */
const SAMPLES_KEPT = 6;

/** Adds the samples of the next view. */
export function addSamples(samples: Samples, { seenBy, atMs: viewedAtMs, nodes }: ClusterView): Samples {
  const isSameClock = seenBy === samples.seenBy && viewedAtMs >= samples.atMs;
  const byNode = new Map<number, readonly Baseline[]>();
  for (const { id, sample, silentMs, reachable } of nodes) {
    const known = (isSameClock && samples.byNode.get(id)) || [];
    const atMs = viewedAtMs - silentMs;
    // A node that was away has no rates until it has answered twice again.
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
  const rates = kinds.map(([kind, count]) => [kind, increase(count, before.sample.operations[kind]) / seconds]);
  const { boundsMs } = last.sample.requestDurations;
  return {
    operationsPerSecond: Object.fromEntries(rates) as Record<Operation, number>,
    reads: quantilesOf(boundsMs, increasesOf('reads', last, first)),
    writes: quantilesOf(boundsMs, increasesOf('writes', last, first)),
  };
}
