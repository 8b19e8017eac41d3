import type { ClusterView } from '../../server/feed/types.ts';
import { type Election, findLastElection } from './election.ts';

/**
 * Chooses the election that the live page shows. Only the winner's trace is enough to draw one, and a restart erases
 * it, so the latest trace in a view may be older than what the page has shown, or than the last election.
 */

export interface ShownElection {
  readonly election: Election | null;
  /** The latest term in which any node has known a leader. */
  readonly latestTerm: number;
}

export const NO_ELECTION: ShownElection = { election: null, latestTerm: 0 };

export function updateShownElection(shown: ShownElection, view: ClusterView): ShownElection {
  const terms = view.nodes
    .flatMap(({ sample }) => (sample === null ? [] : [sample, ...sample.elections]))
    .flatMap(({ leader, term }) => (leader === null ? [] : [term]));
  const found = findLastElection(view);
  return {
    election: found !== null && supersedes(found, shown.election) ? found : shown.election,
    latestTerm: Math.max(shown.latestTerm, ...terms),
  };
}

function supersedes(found: Election, shown: Election | null): boolean {
  if (shown === null) return true;
  return found.key === shown.key ? found.reporters > shown.reporters : found.term >= shown.term;
}

export const electionTitle = ({ term }: Election, latestTerm: number): string =>
  term < latestTerm ? 'An earlier election' : 'The last election';
