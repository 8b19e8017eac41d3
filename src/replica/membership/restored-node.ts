import { nodesText } from '../../base/format.ts';
import { findMemberDetail, isJoint, members } from '../../raft/state/configuration.ts';
import type { CoreView } from '../../raft/state/core-view.ts';
import type { Configuration, NodeId } from '../../raft/state/types.ts';
import { describeMissingPeers } from '../../transport/connection-problems.ts';
import type { ReplicaContext } from '../context.ts';
import type { LifecycleMessage } from '../peers/messages.ts';

/**
 * A restored node is the only voter of its cluster, but is not eligible to vote until a majority of the members has
 * joined it (docs/internals/design/membership.md, "A restore seeds one node"). A directory joins one cluster only, so
 * at most one of several restored nodes gets a majority.
 */

type Lifecycles = ReadonlyMap<NodeId, LifecycleMessage>;

export const RESTORE_WAIT_REMEDY =
  'Start the other nodes with empty data directories. If the backup was restored on several nodes, keep one: stop ' +
  'the others, move the data directories away, and start them again. To run with fewer nodes, list only those in ' +
  'cluster.json, and restore again.';

/**
 * Returns the configuration that this node invites the members to, or null unless it is a restored node without a vote.
 * No other ineligible directory is a sole voter, because a leader promotes only eligible ones.
 */
export function ownInvitation({ id, eligibility, configurations }: CoreView): Configuration | null {
  const { current } = configurations;
  if (eligibility.lifecycle !== 'recovering' || isJoint(current) || current.voters.length !== 1) return null;
  const isListed = findMemberDetail(current, id)?.directoryId === eligibility.directoryId;
  return isListed && current.voters.includes(id) ? current : null;
}

/** Returns the configuration that the sender invites the members to, or null unless it is a restored node. */
export function invitationIn({ lifecycle, first }: LifecycleMessage): Configuration | null {
  return lifecycle === 'recovering' ? first : null;
}

/** Whether this is a restored node that lacks its majority. */
export function isWaitingForMembers(core: CoreView, lifecycles: Lifecycles): boolean {
  const invitation = ownInvitation(core);
  return invitation !== null && countJoined(invitation, lifecycles) < majorityOf(invitation);
}

/**
 * Counts the restored node and the connected members that have persisted its cluster id. An eligible member does not
 * count: it shows that the cluster has had a leader, and so that this directory is an old copy, which must not lead.
 */
function countJoined({ learners }: Configuration, lifecycles: Lifecycles): number {
  return 1 + learners.filter((id) => lifecycles.get(id)?.lifecycle === 'recovering').length;
}

function majorityOf(configuration: Configuration): number {
  return Math.floor(members(configuration).length / 2) + 1;
}

/** Says that this node or a peer is a restored node that waits for members, or returns an empty string. */
export function describeRestoreWait(core: CoreView, lifecycles: Lifecycles): string {
  const own = ownInvitation(core);
  if (own !== null) {
    if (!isWaitingForMembers(core, lifecycles)) return '';
    return `${describeInvitation(own)}, but only ${countJoined(own, lifecycles)} did, counting itself`;
  }
  const invitation = [...lifecycles.values()].map(invitationIn).find((each) => each !== null);
  return invitation === undefined ? '' : describeInvitation(invitation);
}

function describeInvitation(invitation: Configuration): string {
  return (
    `${nodesText(invitation.voters)} was restored from a backup, and serves once ${majorityOf(invitation)} of its ` +
    `${members(invitation).length} members have joined`
  );
}

/** Says why a restored node is not connected to some members. Empty on any other node. */
export function describeAbsentMembers(core: CoreView, { transport }: ReplicaContext): string {
  const absent = (ownInvitation(core)?.learners ?? []).filter((id) => !transport.isUp(id));
  return absent.length === 0 ? '' : describeMissingPeers(absent.map((id) => ({ id, ...transport.problemOf(id) })));
}
