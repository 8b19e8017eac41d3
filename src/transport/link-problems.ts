import { listed } from '../base/node-names.ts';
import type { ConnectionProblem } from './types.ts';

/** A node to which there is no link, and why. */
export type MissingPeer = ConnectionProblem & { readonly id: number };

/** Says that there is no link to these nodes, of which there is at least one. */
export function notConnected(peers: readonly MissingPeer[]): string {
  return `${listed(peers.map(({ id }) => id))} ${peers.length > 1 ? 'are' : 'is'} not connected${reasonOf(peers)}`;
}

/**
 * The end of a sentence about links that are missing; may be empty. One reason is enough: that of a refusal if there is
 * one, because waiting does not help against it.
 */
export function reasonOf(problems: readonly ConnectionProblem[]): string {
  const known = problems.filter(({ problem }) => problem !== '');
  const [first] = [...known.filter(({ refused }) => refused), ...known];
  return first === undefined ? '' : `: ${first.problem}`;
}
