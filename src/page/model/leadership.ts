import type { ClusterView, NodeSample } from '../../server/feed/types.ts';
import type { HistoryPoint, Outage } from './history.ts';
import { includesMajority } from './majority.ts';

/**
 * Computes the leadership periods and node outages shown on the live page's timeline. No single node's record is
 * enough: a restarted node has forgotten the past, and a frozen node does not notice that the leader is gone.
 */

type Election = NodeSample['elections'][number];

interface Period {
  readonly fromMs: number;
  readonly toMs: number;
}

export interface LeadershipPeriod extends Period {
  /** Null while there was no leader. */
  readonly leader: number | null;
  readonly term: number;
}

/** The leaders that each node has known, oldest first. The watched node is the first entry. */
export type LeadershipsByNode = ReadonlyMap<number, readonly LeadershipPeriod[]>;

/** Adds the records in `view`, and keeps the earlier periods since `sinceMs` that a node no longer reports. */
export function recordLeaderships(known: LeadershipsByNode, view: ClusterView, sinceMs: number): LeadershipsByNode {
  const records = new Map([[view.seenBy, []], ...known]);
  for (const { id, sample, silentMs } of view.nodes) {
    const reported = leadershipsBetween(sample?.elections ?? [], Number.NEGATIVE_INFINITY, view.atMs - silentMs);
    const reportedFromMs = reported[0]?.fromMs ?? Number.POSITIVE_INFINITY;
    const earlier = (known.get(id) ?? []).filter(({ fromMs, toMs }) => fromMs < reportedFromMs && toMs > sinceMs);
    records.set(id, [...earlier, ...reported]);
  }
  return records;
}

/**
 * Returns the cluster's leader changes, oldest first. At each moment, the first node that was running decides, unless
 * it was cut off from a leader that a majority followed. If none was running, there was no leader.
 */
export function mergeLeaderships(
  records: LeadershipsByNode,
  freezes: readonly Outage[],
  voters: ClusterView['voters'],
): Election[] {
  const changes: Election[] = [];
  for (const { fromMs: atMs } of splitAtBoundaries([...records.values(), freezes].flat())) {
    const frozen = nodesOutAt(freezes, atMs);
    const seen = [...records].flatMap(([id, periods]) =>
      frozen.includes(id) ? [] : coveringAt(periods, atMs).map((period) => ({ ...period, id })),
    );
    const last = changes.at(-1) ?? { leader: null, term: 0 };
    // A node that has just resumed still believes in the leader of an earlier term.
    const current = seen.filter((each) => each.term >= last.term);
    const first = current[0] ?? seen[0] ?? { ...last, leader: null };
    const { leader, term } = first.leader === null ? (findMajorityLeadership(current, voters) ?? first) : first;
    if (leader !== last.leader || (leader !== null && term !== last.term)) changes.push({ atMs, term, leader });
  }
  return changes;
}

/** Returns the leadership that a majority of the voters reported, including the leader itself. */
function findMajorityLeadership(
  reports: readonly (LeadershipPeriod & { readonly id: number })[],
  voters: ClusterView['voters'],
): LeadershipPeriod | undefined {
  return reports.find(({ id, leader, term }) => {
    const supporters = reports.filter((each) => each.leader === leader && each.term === term).map((each) => each.id);
    return id === leader && includesMajority(supporters, voters);
  });
}

/**
 * Returns the periods during which nodes were unreachable. Each point covers the time since the previous point.
 * `unseen` are the outages that no view shows: a frozen node's connections stay open, and a restart may have no witness.
 */
export function findOutages(points: readonly HistoryPoint[], unseen: readonly Outage[] = []): Outage[] {
  const disconnections = points.flatMap(({ atMs, away, recordedOutages = [] }, i) => {
    const fromMs = recordedOutages.at(-1)?.toMs ?? points[i - 1]?.atMs ?? atMs;
    return away.length === 0 ? recordedOutages : [...recordedOutages, { fromMs, toMs: atMs, nodes: away }];
  });
  return mergeOutages([...disconnections, ...unseen]);
}

/** Returns the periods in which the request rates lack the share of some nodes. */
export function findUncounted(points: readonly HistoryPoint[]): Outage[] {
  return mergeOutages(
    points.flatMap(({ atMs, uncounted: nodes }, i) =>
      nodes.length === 0 ? [] : { fromMs: points[i - 1]?.atMs ?? atMs, toMs: atMs, nodes },
    ),
  );
}

/** Returns periods that do not overlap, each as long as the same nodes were affected. */
function mergeOutages(periods: readonly Outage[]): Outage[] {
  const outages: Outage[] = [];
  for (const { fromMs, toMs } of splitAtBoundaries(periods)) {
    const nodes = nodesOutAt(periods, fromMs);
    const last = outages.at(-1);
    if (nodes.length === 0) continue;
    if (last?.toMs === fromMs && last.nodes.join() === nodes.join()) outages[outages.length - 1] = { ...last, toMs };
    else outages.push({ fromMs, toMs, nodes });
  }
  return outages;
}

/**
 * Converts leader changes to periods, clipped to `fromMs` and `toMs`. The time before the first known change is
 * omitted.
 */
export function leadershipsBetween(elections: readonly Election[], fromMs: number, toMs: number): LeadershipPeriod[] {
  return elections
    .map(({ atMs, leader, term }, i) => ({
      fromMs: Math.max(atMs, fromMs),
      toMs: Math.min(elections[i + 1]?.atMs ?? toMs, toMs),
      ...{ leader, term },
    }))
    .filter((period) => period.toMs > period.fromMs);
}

/** Returns consecutive intervals within which none of `periods` starts or ends. */
function splitAtBoundaries(periods: readonly Period[]): Period[] {
  const times = [...new Set(periods.flatMap(({ fromMs, toMs }) => [fromMs, toMs]))].sort((a, b) => a - b);
  return times.slice(1).map((toMs, i) => ({ fromMs: times[i] ?? toMs, toMs }));
}

function coveringAt<Each extends Period>(periods: readonly Each[], atMs: number): Each[] {
  return periods.filter(({ fromMs, toMs }) => fromMs <= atMs && atMs < toMs);
}

function nodesOutAt(outages: readonly Outage[], atMs: number): number[] {
  return [...new Set(coveringAt(outages, atMs).flatMap(({ nodes }) => nodes))].sort((a, b) => a - b);
}
