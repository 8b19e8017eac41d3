import type { ClusterView } from '../../server/feed/types.ts';

/** Whether `ids` include a majority of the voters. Fewer nodes cannot speak for the cluster. */
export function includesMajority(ids: readonly number[], voters: ClusterView['voters']): boolean {
  return voters.filter((id) => ids.includes(id)).length * 2 > voters.length;
}
