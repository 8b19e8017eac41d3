import type { ClusterView, NodeSample, NodeView } from '../../server/feed/types.ts';

import type { HistoryPoint } from './history.ts';

/** Who led when, and who was away, as the node that answers has seen it. */

type Election = NodeSample['elections'][number];

export interface LeadershipPeriod {
  readonly fromMs: number;
  readonly toMs: number;
  /** Null while there was no leader. */
  readonly leader: number | null;
  readonly term: number;
}

/**
 * Adds what the view tells to the elections known before, oldest first. A node tells only its newest elections, and
 * none from before its last start; so a page that has just been opened asks the one that runs longest.
 */
export function recordElections(known: readonly Election[], view: ClusterView, sinceMs: number): readonly Election[] {
  const own = view.nodes.find(({ id }) => id === view.seenBy);
  const longestRunning = view.nodes
    .filter(({ reachable }) => reachable)
    .reduce((one, other) => (uptimeOf(other) > uptimeOf(one) + UPTIME_MARGIN_SECONDS ? other : one), own);
  const reported = (known.length === 0 ? longestRunning : own)?.sample?.elections ?? [];
  const last = known.at(-1)?.atMs ?? Number.NEGATIVE_INFINITY;
  const all = [...known, ...reported.filter(({ atMs }) => atMs > last)];
  // The last one before the time that is shown says who led when it began.
  const first = all.findLastIndex(({ atMs }) => atMs <= sinceMs);
  return first > 0 ? all.slice(first) : all;
}

/** Of nodes that were started together, the one that answers is taken. */
const UPTIME_MARGIN_SECONDS = 5;
const uptimeOf = (node: NodeView | undefined): number => node?.sample?.uptimeSeconds ?? 0;

export interface Outage {
  readonly fromMs: number;
  readonly toMs: number;
  /** Ascending. */
  readonly nodes: readonly number[];
}

/** When which nodes were out of reach. Each point stands for the time since the one before. */
export function findOutages(points: readonly HistoryPoint[]): Outage[] {
  const outages: Outage[] = [];
  points.forEach(({ atMs, away }, i) => {
    const nodes = away.toSorted((a, b) => a - b);
    const last = outages.at(-1);
    const fromMs = points[i - 1]?.atMs ?? atMs;
    if (nodes.length === 0) return;
    if (last?.toMs === fromMs && last.nodes.join() === nodes.join())
      outages[outages.length - 1] = { ...last, toMs: atMs };
    else outages.push({ fromMs, toMs: atMs, nodes });
  });
  return outages;
}

/**
 * The elections as stretches of time between `fromMs` and `toMs`. What
 * lies before the first election is unknown, and left out.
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
