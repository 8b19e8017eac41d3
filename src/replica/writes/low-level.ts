import { baseLevel } from '../../base/versions.ts';
import type { CoreView } from '../../raft/state/core-view.ts';
import { NO_NODE } from '../../raft/state/types.ts';
import type { ReplicaContext } from '../context.ts';

/**
 * Whether another node leads and stays below the base level, so that this node cannot write. A leader of this version
 * appends the level entry before any proposal, so a node that has applied its own registration is not merely behind.
 */
export function isKeptAtLowLevel({ stateMachine, nodeId, incarnation }: ReplicaContext, { leader }: CoreView): boolean {
  if (stateMachine.level >= baseLevel() || leader === NO_NODE || leader === nodeId) return false;
  return stateMachine.session(nodeId)?.incarnation === incarnation;
}
