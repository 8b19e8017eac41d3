import type { ClusterView, NodeSample, NodeView } from '../../server/feed/types.ts';

import type { HistoryPoint, Outage } from './history.ts';

/** Computes the leadership periods and node outages shown on the live page's timeline. */

type Election = NodeSample['elections'][number];

export interface LeadershipPeriod {
  readonly fromMs: number;
  readonly toMs: number;
  /** Null while there was no leader. */
  readonly leader: number | null;
  readonly term: number;
}

/**
 * Merges the leader changes in `view` into `known`, oldest first. A node only reports its latest leader changes, and
 * none from before its last restart, so a newly opened page uses those of the longest-running node.
 */
export function recordElections(known: readonly Election[], view: ClusterView, sinceMs: number): readonly Election[] {
  const own = view.nodes.find(({ id }) => id === view.seenBy);
  const longestRunning = view.nodes
    .filter(({ reachable }) => reachable)
    .reduce((one, other) => (uptimeSecondsOf(other) > uptimeSecondsOf(one) + UPTIME_MARGIN_SECONDS ? other : one), own);
  const reported = (known.length === 0 ? longestRunning : own)?.sample?.elections ?? [];
  const last = known.at(-1)?.atMs ?? Number.NEGATIVE_INFINITY;
  const all = [...known, ...reported.filter(({ atMs }) => atMs > last)];
  // Keep the last change before `sinceMs`, because it identifies the leader at the start of the visible range.
  const first = all.findLastIndex(({ atMs }) => atMs <= sinceMs);
  return first > 0 ? all.slice(first) : all;
}

/** The watched node is preferred unless another node has been up for at least this much longer. */
const UPTIME_MARGIN_SECONDS = 5;
const uptimeSecondsOf = (node: NodeView | undefined): number => node?.sample?.uptimeSeconds ?? 0;

/** Returns the periods during which nodes were unreachable. Each point covers the time since the previous point. */
export function findOutages(points: readonly HistoryPoint[]): Outage[] {
  const outages: Outage[] = [];
  const periods = points.flatMap(({ atMs, away, recordedOutages = [] }, i) => {
    const fromMs = recordedOutages.at(-1)?.toMs ?? points[i - 1]?.atMs ?? atMs;
    return [...recordedOutages, { fromMs, toMs: atMs, nodes: away }];
  });
  for (const { fromMs, toMs, nodes: away } of periods) {
    const nodes = away.toSorted((a, b) => a - b);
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
