import { nodesText } from '../../base/format.ts';
import { baseLevel } from '../../base/versions.ts';
import type { NextLevel } from '../../replica/replica.ts';

/** Describes an upgrade in progress, for `raftkv status` and the live view. */

interface UpgradeReport {
  readonly id: number;
  readonly build: string;
  readonly level?: number | undefined;
  /** The pending increase of the cluster level. Reported only by the leader. */
  readonly nextLevel?: NextLevel | null | undefined;
}

const MINUTE_MS = 60_000;

/**
 * Describes the state of the upgrade. Returns an empty string if all nodes run the same build and the cluster level is
 * up to date.
 */
export function describeUpgrade(nodes: readonly UpgradeReport[]): string {
  for (const { level, nextLevel } of nodes) {
    if (!nextLevel) continue;
    const { level: next, dueInMs, obstacle } = nextLevel;
    if (obstacle !== '') return `the cluster level stays at ${level}: ${obstacle}`;
    const minutes = Math.max(1, Math.ceil(dueInMs / MINUTE_MS));
    const rollback =
      (level ?? 0) < baseLevel()
        ? 'an upgraded node that becomes leader raises it at once, which cannot be undone'
        : 'until then, any node can be rolled back to the previous release';
    return `the cluster level will be raised from ${level} to ${next} in ${minutes} min, or with \`raftkv upgrade finish\`; ${rollback}`;
  }
  const builds = new Map<string, number[]>();
  for (const { id, build } of nodes) builds.set(build, [...(builds.get(build) ?? []), id]);
  if (builds.size < 2) return '';
  return `the nodes run different builds: ${[...builds].map(([build, ids]) => `${build} on ${nodesText(ids)}`).join(', ')}`;
}
