import { listed } from '../../base/node-names.ts';
import type { NextLevel } from '../../replica/replica.ts';

/** What `raftkv status` and the live view say of an upgrade that is under way. */

interface UpgradeReport {
  readonly id: number;
  readonly version: string;
  /** Nodes of 0.1.0 report none of these. */
  readonly build?: string | undefined;
  readonly level?: number | undefined;
  /** Only the leader has one. */
  readonly nextLevel?: NextLevel | null | undefined;
}

const MINUTE_MS = 60_000;

/** In words; empty if all nodes run the same build, and the cluster uses all that this brings. */
export function upgradeOf(nodes: readonly UpgradeReport[]): string {
  for (const { level, nextLevel } of nodes) {
    if (!nextLevel) continue;
    const { level: next, dueInMs, obstacle } = nextLevel;
    if (obstacle !== '') return `the level of the cluster stays ${level}: ${obstacle}`;
    const minutes = Math.max(1, Math.ceil(dueInMs / MINUTE_MS));
    return (
      `the level of the cluster rises from ${level} to ${next} in ${minutes} min, or with \`raftkv upgrade finish\`; ` +
      'until then every node can go back to the older release'
    );
  }
  const builds = new Map<string, number[]>();
  for (const { id, version, build = version } of nodes) builds.set(build, [...(builds.get(build) ?? []), id]);
  if (builds.size < 2) return '';
  return `the nodes run different builds: ${[...builds].map(([build, ids]) => `${build} on ${listed(ids)}`).join(', ')}`;
}
