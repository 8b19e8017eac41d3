import { lacksData } from '../../server/feed/phase.ts';
import type { ClusterView } from '../../server/feed/types.ts';
import { includesMajority } from './majority.ts';

/**
 * Notices when the cluster behind an open page is replaced. Its terms and indexes then begin again, so nothing that the
 * page has collected can be combined with the new views.
 */

export interface Incarnation {
  /** Empty until a view has had one. */
  readonly clusterId: string;
  /** The highest term that each node has reported. */
  readonly terms: ReadonlyMap<number, number>;
}

export const UNKNOWN_INCARNATION: Incarnation = { clusterId: '', terms: new Map() };

export function recordIncarnation(known: Incarnation, { clusterId, nodes }: ClusterView): Incarnation {
  const terms = new Map(known.terms);
  for (const { id, sample } of nodes) terms.set(id, Math.max(terms.get(id) ?? 0, sample?.term ?? 0));
  return { clusterId: clusterId || known.clusterId, terms };
}

/**
 * A cluster that was started over or restored has a new id. One whose disks were all rolled back keeps its id, but a
 * majority of its voters reports lower terms than before, which Raft never allows.
 */
export function isNewIncarnation(known: Incarnation, { clusterId, voters, nodes }: ClusterView): boolean {
  if (clusterId !== '' && known.clusterId !== '' && clusterId !== known.clusterId) return true;
  const rolledBack = nodes
    .filter(({ id, sample }) => sample !== null && !lacksData(sample.role) && sample.term < (known.terms.get(id) ?? 0))
    .map(({ id }) => id);
  return includesMajority(rolledBack, voters);
}
