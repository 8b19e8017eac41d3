import type { ClusterView, NodeSample } from '../../server/feed/types.ts';
import { sumHistograms } from './histogram.ts';
import {
  gapPoint,
  HISTORY_WINDOW_MS,
  type History,
  type HistoryPoint,
  isObserved,
  markUncounted,
  type Outage,
  quantilesOf,
} from './history.ts';
import { isFreeze } from './incidents.ts';

/**
 * Backfills the charts from each node's recorded past, for the time before the page was opened or while it was
 * disconnected. Each node records only itself, and the nodes' steps are not aligned. The page therefore uses its own
 * steps and takes each node's values at the midpoint of each. Outages can be short, so they keep their own times.
 */

type ReportedHistory = NonNullable<NodeSample['past']>;
type NodePoint = NonNullable<ReportedHistory['points'][number]>;

/** One step of a node's recorded past, with times converted to the watched node's clock. */
interface HistoryStep {
  readonly point: NodePoint | null;
  readonly startMs: number;
  readonly endMs: number;
}

interface NodeHistory {
  readonly stepMs: number;
  /** Oldest first. */
  readonly steps: readonly HistoryStep[];
  /** When this node was disconnected from its peers. */
  readonly outages: readonly Outage[];
  /** With `atMs` converted to the watched node's clock. */
  readonly incidents: NodeSample['incidents'];
  readonly boundsMs: readonly number[];
}

export type HistoriesByNode = ReadonlyMap<number, NodeHistory>;

/**
 * Stores the recorded pasts in a view; the feed sends each node's past only once. Returns `known` itself if the view
 * has none.
 */
export function recordNodeHistories(known: HistoriesByNode, { nodes, atMs }: ClusterView): HistoriesByNode {
  const reported = nodes.flatMap(({ id, sample, silentMs }): [number, NodeHistory][] => {
    const past = sample?.past;
    if (!past || past.points.length === 0) return [];
    const { boundsMs } = sample.requestDurations;
    const reportedAtMs = atMs - silentMs;
    const steps = toHistorySteps(past, reportedAtMs);
    const outages = toOutages(past, steps, reportedAtMs);
    const incidents = sample.incidents.map((incident) => ({ ...incident, atMs: reportedAtMs - incident.ageMs }));
    const latest = { stepMs: past.stepMs, steps, outages, incidents, boundsMs };
    return [[id, withEarlierPast(latest, known.get(id) ?? latest, atMs - HISTORY_WINDOW_MS)]];
  });
  return reported.length === 0 ? known : new Map([...known, ...reported]);
}

/** Keeps what a node reported before it restarted. The feed sends all pasts again whenever any watcher connects. */
function withEarlierPast(latest: NodeHistory, earlier: NodeHistory, sinceMs: number): NodeHistory {
  const isForgotten = (endMs: number) => endMs > sinceMs && endMs <= (latest.steps[0]?.startMs ?? 0);
  return {
    ...latest,
    steps: [...earlier.steps.filter(({ endMs }) => isForgotten(endMs)), ...latest.steps],
    outages: [...earlier.outages.filter(({ toMs }) => isForgotten(toMs)), ...latest.outages],
    incidents: [...earlier.incidents.filter(({ atMs }) => isForgotten(atMs)), ...latest.incidents],
  };
}

function toHistorySteps({ stepMs, newestMs, points }: ReportedHistory, reportedAtMs: number): HistoryStep[] {
  return points.map((point, i) => {
    const later = points.length - 1 - i;
    const startMs = reportedAtMs - newestMs - later * stepMs;
    return { point, startMs, endMs: later === 0 ? reportedAtMs : startMs + stepMs };
  });
}

/** If a node does not report the times of its outages, each covers the whole of its step. */
function toOutages({ outages }: ReportedHistory, steps: readonly HistoryStep[], reportedAtMs: number): Outage[] {
  if (outages === undefined)
    return steps.map(({ point, startMs, endMs }) => ({ fromMs: startMs, toMs: endMs, nodes: point?.away ?? [] }));
  return outages.map(({ id, ageMs, durationMs }) => ({
    fromMs: reportedAtMs - ageMs,
    toMs: reportedAtMs - (ageMs - durationMs),
    nodes: [id],
  }));
}

/** Adds points for the periods that the page did not observe live. */
export function backfillHistory(
  history: History,
  pasts: HistoriesByNode,
  voters: ClusterView['voters'],
  learners: ClusterView['learners'],
): History {
  if (pasts.size === 0) return history;
  const observed = history.points.filter(isObserved);
  const nowMs = history.points.at(-1)?.atMs ?? 0;
  const stepMs = Math.max(...[...pasts.values()].map((backfilled) => backfilled.stepMs));
  const backfilled: HistoryPoint[] = [];
  for (const atMs of listStepEnds(nowMs, stepMs)) {
    if (observed.some((point) => point.atMs > atMs - stepMs && point.atMs <= atMs)) continue;
    const point = buildPointEndingAt(atMs, stepMs, pasts);
    const members = membersAt(atMs - stepMs / 2, [...voters, ...learners], pasts);
    if (point !== null) backfilled.push(markUncounted(point, point.reporters, voters, members));
    else if (backfilled.length > 0) backfilled.push({ ...gapPoint(atMs), isBackfilled: true });
  }
  if (backfilled.length === 0) return history;
  const points = [...observed, ...backfilled]
    .sort((a, b) => a.atMs - b.atMs)
    .map((point, i, all) => {
      const previous = all[i - 1];
      if (!point.isBackfilled && !previous?.isBackfilled) return point;
      return { ...point, recordedOutages: outagesBetween(pasts, previous?.atMs ?? point.atMs - stepMs, point.atMs) };
    });
  return { ...history, points };
}

/** Steps end at multiples of `stepMs`, and lastly now, so that the past looks the same whenever the page is opened. */
function listStepEnds(nowMs: number, stepMs: number): number[] {
  const ends: number[] = [];
  const firstMs = (Math.floor((nowMs - HISTORY_WINDOW_MS) / stepMs) + 1) * stepMs;
  for (let atMs = firstMs; atMs < nowMs; atMs += stepMs) ends.push(atMs);
  return [...ends, nowMs];
}

/** Undoes the additions and removals since `momentMs`, as far as any node remembers them. */
function membersAt(momentMs: number, current: readonly number[], pasts: HistoriesByNode): number[] {
  const members = new Set(current);
  const later = [...pasts.values()].flatMap(({ incidents }) => incidents.filter(({ atMs }) => atMs > momentMs));
  for (const { node, change } of later.sort((a, b) => b.atMs - a.atMs)) {
    if (node !== undefined && change === 'added') members.delete(node);
    if (node !== undefined && change === 'removed') members.add(node);
  }
  return [...members];
}

interface MatchedPoint {
  readonly id: number;
  readonly point: NodePoint;
  readonly durationSeconds: number;
  readonly boundsMs: readonly number[];
}

/** Builds the point for the step that ends at `atMs`; null if no node has data for it. */
function buildPointEndingAt(
  atMs: number,
  stepMs: number,
  pasts: HistoriesByNode,
): Omit<HistoryPoint, 'uncounted'> | null {
  const middleMs = atMs - stepMs / 2;
  const atMiddle = [...pasts].flatMap(([id, past]) => matchPoints(id, past, findSteps(past, atMs - stepMs, atMs)));
  // Fall back to the end of the step, in case all nodes started after its midpoint.
  const found =
    atMiddle.length > 0
      ? atMiddle
      : [...pasts].flatMap(([id, past]) =>
          wasFrozen(past, middleMs, middleMs) ? [] : matchPoints(id, past, stepsAt(past, [atMs])),
        );
  const boundsMs = found[0]?.boundsMs;
  if (boundsMs === undefined) return null;
  const rate = (count: (point: NodePoint) => number) =>
    found.reduce((sum, { point, durationSeconds: seconds }) => sum + count(point) / seconds, 0);
  const reads = sumHistograms(found.map(({ point }) => point.readDurations));
  const writes = sumHistograms(found.map(({ point }) => point.writeDurations));
  const lags = found.flatMap(({ point }) => (point.lagEntries === null ? [] : [point.lagEntries]));
  const { items = null, storeBytes = null } = storeSizePoint(found.map(({ point }) => point)) ?? {};
  return {
    ...{ atMs, items, storeBytes, isBackfilled: true, durations: { boundsMs, reads, writes } },
    reporters: [...new Set(found.map(({ id }) => id))],
    readsPerSecond: rate((point) => point.reads),
    writesPerSecond: rate((point) => point.writes),
    ...{ readMs: quantilesOf(boundsMs, reads), writeMs: quantilesOf(boundsMs, writes) },
    lagEntries: lags.length === 0 ? null : Math.max(...lags),
    away: [],
  };
}

/** Chooses the point to take the store size from: that of a ready node, and preferably the leader's. */
function storeSizePoint(points: readonly NodePoint[]): NodePoint | undefined {
  const current = points.filter(({ ready }) => ready);
  return current.find(({ lagEntries }) => lagEntries !== null) ?? current[0];
}

/**
 * Returns the node's steps whose requests are drawn in the page's step. None are drawn where the node was frozen
 * throughout. A step that would be drawn there served its requests before or after, so the adjacent step takes it.
 */
function findSteps(past: NodeHistory, fromMs: number, toMs: number): HistoryStep[] {
  if (wasFrozen(past, fromMs, toMs)) return [];
  const stepMs = toMs - fromMs;
  const frozenStarts = [fromMs - stepMs, toMs].filter((startMs) => wasFrozen(past, startMs, startMs + stepMs));
  const midpoints = [fromMs, ...frozenStarts].map((startMs) => startMs + stepMs / 2);
  return stepsAt(past, midpoints).filter(({ startMs, endMs }) => startMs < toMs && endMs > fromMs);
}

/** Whether one freeze covered the whole interval. */
function wasFrozen({ incidents }: NodeHistory, fromMs: number, toMs: number): boolean {
  return incidents.filter(isFreeze).some(({ atMs, durationMs = 0 }) => atMs <= fromMs && atMs + durationMs >= toMs);
}

function stepsAt({ steps }: NodeHistory, momentsMs: readonly number[]): HistoryStep[] {
  return steps.filter(({ startMs, endMs }) => momentsMs.some((momentMs) => startMs < momentMs && momentMs <= endMs));
}

function matchPoints(id: number, { boundsMs }: NodeHistory, steps: readonly HistoryStep[]): MatchedPoint[] {
  return steps.flatMap(({ point, startMs, endMs }) =>
    point === null ? [] : { id, point, boundsMs, durationSeconds: (endMs - startMs) / 1000 },
  );
}

/** Splits the interval wherever a node lost or regained a connection, and returns the parts with unreachable nodes. */
function outagesBetween(pasts: HistoriesByNode, startMs: number, endMs: number): Outage[] {
  const changes = [...pasts.values()]
    .flatMap(({ outages }) => outages.flatMap(({ fromMs, toMs }) => [fromMs, toMs]))
    .filter((atMs) => startMs < atMs && atMs < endMs);
  const starts = [startMs, ...new Set(changes)].sort((a, b) => a - b);
  return starts.flatMap((fromMs, i) => {
    const toMs = starts[i + 1] ?? endMs;
    const nodes = unreachableBetween(pasts, fromMs, toMs);
    return nodes.length === 0 ? [] : [{ fromMs, toMs, nodes }];
  });
}

/**
 * Returns the nodes that every other node reported as disconnected at some point in the interval. A node that lost all
 * of its connections is thus reported itself, instead of its peers.
 */
function unreachableBetween(pasts: HistoriesByNode, fromMs: number, toMs: number): number[] {
  const missed = [...pasts].flatMap(([id, { steps, outages }]) => {
    const wasRunning = steps.some(({ point, startMs, endMs }) => point !== null && startMs < toMs && endMs > fromMs);
    const overlapping = outages.filter((outage) => outage.fromMs < toMs && outage.toMs > fromMs);
    return wasRunning ? [{ id, ids: new Set(overlapping.flatMap(({ nodes }) => nodes)) }] : [];
  });
  return [...new Set(missed.flatMap(({ ids }) => [...ids]))].filter((id) => {
    const others = missed.filter((other) => other.id !== id);
    return others.length > 0 && others.every(({ ids }) => ids.has(id));
  });
}
