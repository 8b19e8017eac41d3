import { counterDelta, counterDeltas } from '../../server/feed/counts.ts';
import { describeNodeInView } from '../../server/feed/phase.ts';
import type { ClusterView, NodeSample, NodeView } from '../../server/feed/types.ts';
import { quantileMs, sumHistograms } from './histogram.ts';
import { includesMajority } from './majority.ts';

/**
 * The time series behind the live page's charts: one point per second for the last ten minutes. Points from before the
 * page was opened are added by `backfill.ts`. Nodes send cumulative counters, so each point is computed from the
 * difference between two views.
 */

export const HISTORY_WINDOW_MS = 10 * 60 * 1000;
/**
 * Minimum interval between points. Views arrive once per second and on leader changes, and rates over shorter intervals
 * would be noisy.
 */
const POINT_INTERVAL_MS = 900;
/** A sample's time is computed anew from each view, so the same sample can look this much newer in the next one. */
const SAMPLE_TIME_ERROR_MS = 100;
/**
 * If no view arrives for this long, the charts show a gap. Samples that are further apart cannot date their requests.
 */
const CHART_GAP_THRESHOLD_MS = 3_500;
/** Quantiles are computed over this period, because a single second may have too few requests to be meaningful. */
const QUANTILE_WINDOW_MS = 5_000;

export interface HistoryPoint {
  /** The time of the point, by the watched node's clock. */
  readonly atMs: number;
  /** The nodes that have reported on the time up to this point. Empty for the first point and in gaps. */
  readonly reporters: readonly number[];
  /** The members whose requests the rates lack. Empty if there are no rates. */
  readonly uncounted: readonly number[];
  /** Keys per second. Null unless the requests of a majority of the voters are known. */
  readonly readsPerSecond: number | null;
  readonly writesPerSecond: number | null;
  /** Request latency. The quantiles are null if there were no requests. */
  readonly readMs: Quantiles;
  readonly writeMs: Quantiles;
  /** The number of entries that the slowest reachable follower has not persisted yet. Null if there is no leader. */
  readonly lagEntries: number | null;
  /** The size of the store. Null if no node was ready. */
  readonly items: number | null;
  readonly storeBytes: number | null;
  /** Nodes that this page saw as unreachable at any time since the previous point. */
  readonly away: readonly number[];
  /** The outages that the nodes recorded since the previous point, if the page did not observe that period. */
  readonly recordedOutages?: readonly Outage[];
  /** Whether the point comes from the nodes' recorded past instead of from views that this page received live. */
  readonly isBackfilled: boolean;
  readonly durations: LatencyHistograms;
}

export interface Outage {
  readonly fromMs: number;
  readonly toMs: number;
  /** The unreachable nodes. */
  readonly nodes: readonly number[];
}

export interface Quantiles {
  readonly median: number | null;
  readonly p99: number | null;
}

export const NO_QUANTILES: Quantiles = { median: null, p99: null };

/** Latency histograms of the requests since the previous point. */
interface LatencyHistograms {
  readonly boundsMs: readonly number[];
  readonly reads: readonly number[];
  readonly writes: readonly number[];
}

/** A node's sample and when it was taken, used as the baseline for computing rates. */
export interface CounterBaseline {
  readonly atMs: number;
  readonly sample: NodeSample;
}

export interface History {
  /** Oldest first. */
  readonly points: readonly HistoryPoint[];
  readonly baselines: ReadonlyMap<number, CounterBaseline>;
  /** Restarts that no running node saw. Each lasted at most from the node's last sample before it to the first after. */
  readonly restarts: readonly Outage[];
  /** Whether the page had no views just before the last point, so that the point says nothing about that time. */
  readonly isAfterGap: boolean;
}

export const EMPTY_HISTORY: History = { points: [], baselines: new Map(), restarts: [], isAfterGap: false };

export function recordView(history: History, view: ClusterView): History {
  const last = history.points.at(-1);
  // Start over if the node's clock jumped backward. A small correction only delays the next point.
  if (last !== undefined && last.atMs - view.atMs > CHART_GAP_THRESHOLD_MS) return recordView(EMPTY_HISTORY, view);
  if (last !== undefined && view.atMs - last.atMs < POINT_INTERVAL_MS) {
    const unreachable = unreachableIds(view);
    if (history.isAfterGap || unreachable.length === 0) return history;
    // Any other point covers no time, or may be replaced by a backfill, so the outage gets a point of its own.
    if (isObserved(last) || view.atMs <= last.atMs) return addUnreachableToLastPoint(history, last, unreachable);
  }
  const current = updateBaselines(view, history.baselines);
  const gap = last !== undefined && view.atMs - last.atMs > CHART_GAP_THRESHOLD_MS ? [gapPoint(last.atMs + 1)] : [];
  const known = history.points.filter(({ atMs }) => atMs >= view.atMs - HISTORY_WINDOW_MS);
  const earlier = [...known, ...gap];
  const isOwnRestart = hasRestarted(view, history.baselines);
  const isAfterGap = gap.length > 0 || isOwnRestart;
  const away = [...(isOwnRestart ? [view.seenBy] : []), ...(isAfterGap ? [] : unreachableIds(view))];
  const restarts = [...history.restarts, ...findUnseenRestarts(view, history.baselines)];
  return {
    points: [...earlier, { ...buildPoint(view, current, history.baselines, earlier), away }],
    baselines: current,
    restarts: restarts.filter(({ toMs }) => toMs >= view.atMs - HISTORY_WINDOW_MS),
    isAfterGap,
  };
}

/** Whether the point covers a period that this page has watched live. */
export function isObserved({ isBackfilled, reporters }: HistoryPoint): boolean {
  return !isBackfilled && reporters.length > 0;
}

function unreachableIds(view: ClusterView): number[] {
  return view.nodes.filter((node) => describeNodeInView(node, view).phase === 'down').map(({ id }) => id);
}

function findUnseenRestarts({ atMs, nodes }: ClusterView, baselines: History['baselines']): Outage[] {
  const longestUptimeSeconds = Math.max(...nodes.map(({ sample }) => sample?.uptimeSeconds ?? 0));
  return nodes.flatMap(({ id, sample, silentMs }) => {
    const before = baselines.get(id);
    if (before === undefined || sample === null || sample.uptimeSeconds >= before.sample.uptimeSeconds) return [];
    const wasSeen = atMs - longestUptimeSeconds * 1000 <= before.atMs;
    return wasSeen ? [] : [{ fromMs: before.atMs, toMs: atMs - silentMs, nodes: [id] }];
  });
}

/** No view shows the watched node as down, because it sends none in that state. Its uptime reveals the outage. */
function hasRestarted({ seenBy, nodes }: ClusterView, baselines: History['baselines']): boolean {
  const before = baselines.get(seenBy)?.sample.uptimeSeconds ?? 0;
  return (nodes.find(({ id }) => id === seenBy)?.sample?.uptimeSeconds ?? 0) < before;
}

/** Adds unreachable nodes to the last point, so that an outage shorter than the point interval is still recorded. */
function addUnreachableToLastPoint(history: History, last: HistoryPoint, away: readonly number[]): History {
  const all = [...new Set([...last.away, ...away])];
  if (all.length === last.away.length) return history;
  return { ...history, points: [...history.points.slice(0, -1), { ...last, away: all }] };
}

export function gapPoint(atMs: number): HistoryPoint {
  return {
    ...{ atMs, readsPerSecond: null, writesPerSecond: null, lagEntries: null, away: [], isBackfilled: false },
    ...{ items: null, storeBytes: null, reporters: [], uncounted: [] },
    ...{ readMs: NO_QUANTILES, writeMs: NO_QUANTILES, durations: { boundsMs: [], reads: [], writes: [] } },
  };
}

function updateBaselines(
  view: ClusterView,
  earlier: ReadonlyMap<number, CounterBaseline>,
): Map<number, CounterBaseline> {
  const baselines = new Map(earlier);
  for (const { id, sample, silentMs } of view.nodes) {
    if (sample !== null) baselines.set(id, { sample, atMs: view.atMs - silentMs });
  }
  return baselines;
}

function buildPoint(
  view: ClusterView,
  current: ReadonlyMap<number, CounterBaseline>,
  before: ReadonlyMap<number, CounterBaseline>,
  points: readonly HistoryPoint[],
): Omit<HistoryPoint, 'away'> {
  const reported = [...current].flatMap(([id, now]) => {
    const then = before.get(id);
    return then !== undefined && now.atMs - then.atMs > SAMPLE_TIME_ERROR_MS ? [{ id, now, then }] : [];
  });
  const pairs = reported.filter(({ now, then }) => now.atMs - then.atMs <= CHART_GAP_THRESHOLD_MS);
  const rate = (count: (sample: NodeSample) => number) =>
    pairs.reduce((sum, { now, then }) => {
      const seconds = (now.atMs - then.atMs) / 1000;
      return sum + counterDelta(count(now.sample), count(then.sample)) / seconds;
    }, 0);
  const durations: LatencyHistograms = {
    boundsMs: pairs[0]?.now.sample.requestDurations.boundsMs ?? [],
    reads: sumHistograms(pairs.map(({ now, then }) => histogramDeltas('reads', now, then))),
    writes: sumHistograms(pairs.map(({ now, then }) => histogramDeltas('writes', now, then))),
  };
  // A backfilled point, or one before a gap, has requests from long before this one.
  const earlier = points.filter(({ atMs, isBackfilled }) => !isBackfilled && view.atMs - atMs < QUANTILE_WINDOW_MS);
  const recent = [...earlier.map((point) => point.durations), durations];
  const { items = null, storeBytes = null } = mostAdvancedSample(view) ?? {};
  const point = {
    ...{ atMs: view.atMs, items, storeBytes },
    reporters: reported.map(({ id }) => id),
    readsPerSecond: rate(({ operations }) => operations.get),
    writesPerSecond: rate(totalWrites),
    readMs: quantilesOf(durations.boundsMs, sumHistograms(recent.map(({ reads }) => reads))),
    writeMs: quantilesOf(durations.boundsMs, sumHistograms(recent.map(({ writes }) => writes))),
    lagEntries: maxFollowerLag(view),
    isBackfilled: false,
    durations,
  };
  const counted = pairs.map(({ id }) => id);
  return markUncounted(point, counted, view.voters, [...view.voters, ...view.learners]);
}

/**
 * Names the members whose requests the rates and latencies lack. Leaves a gap instead if those are most of the voters,
 * because the few others may have been idle.
 */
export function markUncounted<
  Point extends Pick<HistoryPoint, 'readsPerSecond' | 'writesPerSecond' | 'readMs' | 'writeMs'>,
>(
  point: Point,
  counted: readonly number[],
  voters: ClusterView['voters'],
  members: readonly number[],
): Point & Pick<HistoryPoint, 'uncounted'> {
  if (!includesMajority(counted, voters))
    return {
      ...point,
      readsPerSecond: null,
      writesPerSecond: null,
      readMs: NO_QUANTILES,
      writeMs: NO_QUANTILES,
      uncounted: [],
    };
  return { ...point, uncounted: members.filter((id) => !counted.includes(id)).sort((a, b) => a - b) };
}

/** Returns the latency histogram of the requests that a node served between two samples. */
export function histogramDeltas(kind: 'reads' | 'writes', now: CounterBaseline, then: CounterBaseline): number[] {
  return counterDeltas(now.sample.requestDurations[kind], then.sample.requestDurations[kind]);
}

export function totalWrites({ operations }: Pick<NodeSample, 'operations'>): number {
  return operations.set + operations.delete + operations.arithmetic + operations.touch + operations.flush;
}

export function quantilesOf(boundsMs: readonly number[], counts: readonly number[]): Quantiles {
  return { median: quantileMs(boundsMs, counts, 0.5), p99: quantileMs(boundsMs, counts, 0.99) };
}

/** Returns the leader, or null if there is none or it is unreachable. */
export function findLeader({ nodes, leader }: ClusterView): NodeView | null {
  return nodes.find(({ id, reachable, sample }) => id === leader && reachable && sample?.role === 'leader') ?? null;
}

/** The sample of the ready node that has applied the most entries. Any other may have an empty or outdated store. */
function mostAdvancedSample({ nodes }: ClusterView): NodeSample | undefined {
  const samples = nodes.flatMap(({ reachable, sample }) => (reachable && sample?.ready ? [sample] : []));
  return samples.sort((a, b) => b.appliedIndex - a.appliedIndex)[0];
}

function maxFollowerLag(view: ClusterView): number | null {
  const followers = findLeader(view)?.sample?.followers;
  if (followers === undefined) return null;
  const reachable = new Set(view.nodes.filter((node) => node.reachable).map(({ id }) => id));
  return Math.max(0, ...followers.filter(({ id }) => reachable.has(id)).map(({ lagEntries }) => lagEntries));
}
