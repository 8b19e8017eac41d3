/** The parameter `cluster`, with which a request names the only cluster that may serve it. */
import { previewValue } from '../base/errors.ts';
import { badRequestReply, errorReply, notDoneReply } from './replies.ts';

export interface OwnCluster {
  readonly name: string;
  /** Empty until the node has created or joined its cluster. */
  readonly id: string;
}

export const NO_CLUSTER_ID = notDoneReply('this node has not joined its cluster yet');
/** A variable that was not set must not turn the check off. */
const EMPTY_CLUSTER = badRequestReply(
  'cluster must not be empty; nothing was changed',
  'Send the name or the id that GET /whoami returns, or omit the parameter.',
);

/** Returns the response that rejects the request, or null if this cluster may serve it. */
export function rejectionOfCluster(expected: string | undefined, own: OwnCluster): Buffer | null {
  if (expected === '') return EMPTY_CLUSTER;
  if (expected === undefined || expected === own.name || expected === own.id) return null;
  // A node that has replaced a lost disk is about to get the expected id.
  if (own.id === '') return NO_CLUSTER_ID;
  return errorReply({
    status: 421,
    error: `this is cluster "${own.name}" with the id ${own.id}, not ${previewValue(expected)}; nothing was changed here`,
    remedy: 'Check the address, and any tunnel or proxy. A restored cluster keeps its name, but has a new id.',
    reason: 'WRONG_CLUSTER',
  });
}

/** Whether a request that names a cluster in the wrong place has reached the right one anyway. */
export function coversCluster(misplaced: string, query: ReadonlyMap<string, string>, own: OwnCluster): boolean {
  return query.has('cluster') || misplaced === own.name || misplaced === own.id;
}
