import { counterDeltas, increase } from '../../server/feed/counts.ts';
import type { ClusterView, NodeSample, NodeView } from '../../server/feed/types.ts';
import { quantileMs, sumHistograms } from './histogram.ts';

/**
 * The last ten minutes: one point for each second since the page was opened, and what the nodes remember of the time
 * before (`remembered.ts`). The nodes send counters since their start, so a point is the difference between two views.
 */

export const HISTORY_MS = 10 * 60 * 1000;
/** Views come once a second, and at once when a leader changes. Rates over less than this would jump. */
const POINT_INTERVAL_MS = 900;
/** No view for so long leaves a gap in the plots. */
const GAP_MS = 3_500;
/** Quantiles are of the requests of so many points, because a second of few requests says little. */
const QUANTILE_POINTS = 5;

export interface HistoryPoint {
  /** By the clock of the node that answers. */
  readonly atMs: number;
  /** Of all nodes together, in keys a second. Null where nothing is known: at the start and in a gap. */
  readonly readsPerSecond: number | null;
  readonly writesPerSecond: number | null;
  /** How long requests took. Null if there were none. */
  readonly readMs: Quantiles;
  readonly writeMs: Quantiles;
  /** Entries that the slowest follower in reach has not on its disk yet. Null without a leader. */
  readonly lagEntries: number | null;
  /** Nodes that were out of reach at some time since the point before. */
  readonly away: readonly number[];
  /** By the nodes: the page itself has not seen this time. */
  readonly isBackfilled: boolean;
  readonly durations: Durations;
}

export interface Quantiles {
  readonly median: number | null;
  readonly p99: number | null;
}

export const NO_QUANTILES: Quantiles = { median: null, p99: null };

/** Requests by how long they took, since the point before. */
interface Durations {
  readonly boundsMs: readonly number[];
  readonly reads: readonly number[];
  readonly writes: readonly number[];
}

/** The counters of a node, and when it sent them. */
export interface Baseline {
  readonly atMs: number;
  readonly sample: NodeSample;
}

export interface History {
  /** Oldest first. */
  readonly points: readonly HistoryPoint[];
  readonly baselines: ReadonlyMap<number, Baseline>;
}

export const EMPTY_HISTORY: History = { points: [], baselines: new Map() };

export function recordView(history: History, view: ClusterView): History {
  const last = history.points.at(-1);
  // The clock of the node was set back. A correction of some milliseconds only delays the next point.
  if (last !== undefined && last.atMs - view.atMs > GAP_MS) return recordView(EMPTY_HISTORY, view);
  if (last !== undefined && view.atMs - last.atMs < POINT_INTERVAL_MS)
    return withUnreachable(history, last, unreachableIds(view));
  const current = updateBaselines(view, history.baselines);
  const gap = last !== undefined && view.atMs - last.atMs > GAP_MS ? [gapPoint(last.atMs + 1)] : [];
  const known = history.points.filter(({ atMs }) => atMs >= view.atMs - HISTORY_MS);
  const earlier = [...known, ...gap];
  return { points: [...earlier, buildPoint(view, current, history.baselines, earlier)], baselines: current };
}

const unreachableIds = ({ nodes }: ClusterView): number[] =>
  nodes.filter(({ reachable }) => !reachable).map(({ id }) => id);

/** A node may be away for less than a second. */
function withUnreachable(history: History, last: HistoryPoint, away: readonly number[]): History {
  const all = [...new Set([...last.away, ...away])];
  if (all.length === last.away.length) return history;
  return { ...history, points: [...history.points.slice(0, -1), { ...last, away: all }] };
}

export function gapPoint(atMs: number): HistoryPoint {
  return {
    ...{ atMs, readsPerSecond: null, writesPerSecond: null, lagEntries: null, away: [], isBackfilled: false },
    ...{ readMs: NO_QUANTILES, writeMs: NO_QUANTILES, durations: { boundsMs: [], reads: [], writes: [] } },
  };
}

function updateBaselines(view: ClusterView, earlier: ReadonlyMap<number, Baseline>): Map<number, Baseline> {
  const baselines = new Map(earlier);
  for (const { id, sample, silentMs } of view.nodes) {
    if (sample !== null) baselines.set(id, { sample, atMs: view.atMs - silentMs });
  }
  return baselines;
}

function buildPoint(
  view: ClusterView,
  current: ReadonlyMap<number, Baseline>,
  before: ReadonlyMap<number, Baseline>,
  points: readonly HistoryPoint[],
): HistoryPoint {
  const pairs = [...current].flatMap(([id, now]) => {
    const then = before.get(id);
    return then !== undefined && now.atMs > then.atMs ? [{ now, then }] : [];
  });
  const rate = (count: (sample: NodeSample) => number) =>
    pairs.length === 0
      ? null
      : pairs.reduce((sum, { now, then }) => {
          const seconds = (now.atMs - then.atMs) / 1000;
          return sum + increase(count(now.sample), count(then.sample)) / seconds;
        }, 0);
  const durations: Durations = {
    boundsMs: pairs[0]?.now.sample.requestDurations.boundsMs ?? [],
    reads: sumHistograms(pairs.map(({ now, then }) => increasesOf('reads', now, then))),
    writes: sumHistograms(pairs.map(({ now, then }) => increasesOf('writes', now, then))),
  };
  const recent = [...points.slice(1 - QUANTILE_POINTS).map((point) => point.durations), durations];
  return {
    atMs: view.atMs,
    readsPerSecond: rate(({ operations }) => operations.get),
    writesPerSecond: rate(writesOf),
    readMs: quantilesOf(durations.boundsMs, sumHistograms(recent.map(({ reads }) => reads))),
    writeMs: quantilesOf(durations.boundsMs, sumHistograms(recent.map(({ writes }) => writes))),
    lagEntries: maxFollowerLag(view),
    away: unreachableIds(view),
    isBackfilled: false,
    durations,
  };
}

/** Of the requests between two samples of a node, by how long they took. */
export function increasesOf(kind: 'reads' | 'writes', now: Baseline, then: Baseline): number[] {
  return counterDeltas(now.sample.requestDurations[kind], then.sample.requestDurations[kind]);
}

export function writesOf({ operations }: Pick<NodeSample, 'operations'>): number {
  return operations.set + operations.delete + operations.arithmetic + operations.touch + operations.flush;
}

export function quantilesOf(boundsMs: readonly number[], counts: readonly number[]): Quantiles {
  return { median: quantileMs(boundsMs, counts, 0.5), p99: quantileMs(boundsMs, counts, 0.99) };
}

/** The node that leads, if it answers. */
export function leaderOf({ nodes, leader }: ClusterView): NodeView | null {
  return nodes.find(({ id, reachable, sample }) => id === leader && reachable && sample?.role === 'leader') ?? null;
}

function maxFollowerLag(view: ClusterView): number | null {
  const followers = leaderOf(view)?.sample?.followers;
  if (followers === undefined) return null;
  const reachable = new Set(view.nodes.filter((node) => node.reachable).map(({ id }) => id));
  return Math.max(0, ...followers.filter(({ id }) => reachable.has(id)).map(({ lagEntries }) => lagEntries));
}
