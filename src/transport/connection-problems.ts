// Formats messages that explain which peers are not connected and why.

import { nodesText } from '../base/format.ts';
import type { ConnectionProblem } from './types.ts';

/** A peer that is not connected, with the reason. */
export type MissingPeer = ConnectionProblem & { readonly id: number };

/** Whether the peer refuses this node because it does not know it as a member. */
export const isRefusedAsUnknown = ({ refusal }: ConnectionProblem): boolean => refusal === 'unknownPeer';

/** Whether the peer refuses this node because their data directories have different cluster ids. */
export const isRefusedAsForeign = ({ refusal }: ConnectionProblem): boolean => refusal === 'history';

/** Returns a message stating that `peers` are not connected. The list must not be empty. */
export function describeMissingPeers(peers: readonly MissingPeer[]): string {
  const ids = peers.map(({ id }) => id);
  return `${nodesText(ids)} ${ids.length > 1 ? 'are' : 'is'} not connected${formatReasonSuffix(peers)}`;
}

/**
 * Returns ": <reason>" for appending to a message about missing connections, or an empty string if no reason is known.
 * A refusal takes priority over other reasons, because waiting will not resolve it.
 */
export function formatReasonSuffix(problems: readonly ConnectionProblem[]): string {
  const known = problems.filter(({ problem }) => problem !== '');
  const [first] = [...known.filter(({ refused }) => refused), ...known];
  return first === undefined ? '' : `: ${first.problem}`;
}
