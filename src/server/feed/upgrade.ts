import { nodesText } from '../../base/format.ts';
import { AUTHOR_LEVEL } from '../../kv/operations/operations.ts';
import type { NextLevel } from '../../replica/replica.ts';

/** Describes an upgrade in progress, for `raftkv status` and the live view. */

interface UpgradeReport {
  readonly id: number;
  readonly version: string;
  readonly lifecycle?: string;
  /** Version 0.1.0 reports neither this field nor the following ones. */
  readonly build?: string | undefined;
  readonly level?: number | undefined;
  /** The pending increase of the cluster level. Reported only by the leader. */
  readonly nextLevel?: NextLevel | null | undefined;
  /** `users` is null if the node has no `authFile`. Not reported before version 0.3.0, nor to the live view. */
  readonly access?: { readonly users: string | null } | undefined;
}

const MINUTE_MS = 60_000;

/**
 * Describes the state of the upgrade. Returns an empty string if all nodes run the same build and the cluster level is
 * up to date.
 */
export function describeUpgrade(nodes: readonly UpgradeReport[]): string {
  return [describeProgress(nodes), describeUnprotectedSessions(nodes)].filter((text) => text !== '').join('; ');
}

/** This is not a health problem, because `raftkv status --strict` must succeed between the steps of an upgrade. */
function describeUnprotectedSessions(nodes: readonly UpgradeReport[]): string {
  // A node without data does not know the cluster level yet.
  const levels = nodes.filter(({ lifecycle }) => lifecycle !== 'uninitialized').flatMap(({ level }) => level ?? []);
  const hasLogins = nodes.some(({ access }) => typeof access?.users === 'string');
  if (!hasLogins || levels.length === 0 || Math.max(...levels) >= AUTHOR_LEVEL) return '';
  return `below cluster level ${AUTHOR_LEVEL}, client sessions are unprotected (any user can take over another's) and writes have no author`;
}

function describeProgress(nodes: readonly UpgradeReport[]): string {
  for (const { level, nextLevel } of nodes) {
    if (!nextLevel) continue;
    const { level: next, dueInMs, obstacle } = nextLevel;
    if (obstacle !== '') return `the cluster level stays at ${level}: ${obstacle}`;
    const minutes = Math.max(1, Math.ceil(dueInMs / MINUTE_MS));
    return (
      `the cluster level will be raised from ${level} to ${next} in ${minutes} min, or with \`raftkv upgrade finish\`; ` +
      'until then, any node can be rolled back to the previous release'
    );
  }
  const builds = new Map<string, number[]>();
  for (const { id, version, build = version } of nodes) builds.set(build, [...(builds.get(build) ?? []), id]);
  if (builds.size < 2) return '';
  return `the nodes run different builds: ${[...builds].map(([build, ids]) => `${build} on ${nodesText(ids)}`).join(', ')}`;
}
