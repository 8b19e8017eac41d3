import { canonicalHost } from '../base/node-names.ts';
import { appendLeaderEntry } from './local-log.ts';
import { broadcastAppends, mostAdvancedVoter } from './replication.ts';
import {
  type ConfigurationStep,
  DIRECTORY_UNKNOWN,
  encodeConfiguration,
  enterJoint,
  findMemberDetail,
  isJoint,
  isMember,
  isVoter,
  leaveJoint,
  MEMBERS_MAX,
  members,
  simpleChange,
  withMemberDetail,
} from './state/configuration.ts';
import { becomeFollower, type Core, isQuorumOf, type Leadership, send } from './state/core.ts';
import { ENTRY_HEADER_BYTES } from './state/entry.ts';
import type { Progress } from './state/progress.ts';
import {
  type ChangeRefusal,
  type Configuration,
  type MemberChange,
  NO_NODE,
  type NodeAddress,
  type NodeId,
  type RecoveryRequest,
} from './state/types.ts';
import { startTransfer } from './transfer.ts';

/**
 * Membership changes (§4): how the leader moves the cluster from one configuration to the next.
 *
 *   add ──▶ learner ── caught up ──▶ joint: old and new voters ── committed, left automatically ──▶ voter
 *   recovering node ──▶ (joint, if it was a voter) ──▶ learner ── caught up ──▶ as above
 *   remove ──▶ (joint, if it was a voter; it drains its clients) ──▶ committed ──▶ connections refused, it exits
 *   update ──▶ the same members, one with a new address
 *
 * Only one change runs at a time, and none starts before the leader has committed an entry in its own term. Otherwise
 * two leaders could each commit a change to the same configuration, using quorums that do not overlap.
 *
 * A node learns of its removal only when the members refuse its connections. This works the same for a running node and
 * for one that was offline, and relies on the members' committed configuration rather than on the removed node's own
 * log, which may be incomplete.
 */

/** How many election timeouts a leader that is being removed spends trying to transfer leadership. */
const TRANSFER_WAIT_ELECTION_TIMEOUTS = 2;
/**
 * How many election timeouts a voter that is being removed remains a member, to drain its clients. Draining starts when
 * it learns that the joint configuration is committed. Once the leader leaves that configuration, the node no longer
 * learns the outcome of its clients' writes.
 */
const CLIENT_DRAIN_ELECTION_TIMEOUTS = 1;

/**
 * Handles an operator's membership change: either appends a configuration entry, or sets `changeRefused` to the reason
 * for rejecting it. The caller watches the commit index to learn when the change is committed.
 */
export function changeMembers(core: Core, change: MemberChange): void {
  core.effects.changeRefused = checkCanChange(core) ?? startChange(core, change);
}

/**
 * Returns the reason why no membership change can start now, or null if one can.
 *
 * The third check was missing from the original description of single-server changes. Leader 1 appends a change and is
 * partitioned. Leader 2 commits a different change with voters that leader 1 does not count. Leader 1 is reelected and
 * commits its old change with voters that leader 2 does not count. Committing an entry in the current term first
 * prevents this, because a quorum of the latest configuration has then accepted this leader (copycat 23).
 */
function checkCanChange(core: Core): ChangeRefusal | null {
  const { leading, log } = core;
  const configuration = core.configurations.current;
  if (leading === null) {
    const leader = core.leader === NO_NODE ? 'no leader is known' : `node ${core.leader} is`;
    return { code: 'NOT_LEADER', text: `node ${core.id} is not the leader; ${leader}` };
  }
  // The next leader would have to finish a change that it may not have in its log yet.
  if (leading.transfer !== null) {
    return {
      code: 'LEADER_NOT_READY',
      text: `node ${core.id} is transferring leadership to node ${leading.transfer.to}`,
    };
  }
  if (log.commitIndex < leading.firstIndex) {
    return {
      code: 'LEADER_NOT_READY',
      text: `node ${core.id} has just become leader and has not committed an entry in its term yet`,
    };
  }
  if (isJoint(configuration)) {
    const [from, to] = [configuration.votersOutgoing, configuration.voters].map(formatIds);
    return { code: 'CHANGE_RUNNING', text: `a change of voters from ${from} to ${to} is still in progress` };
  }
  if (!core.configurations.isCommitted) {
    return {
      code: 'CHANGE_RUNNING',
      text: `the last change, entry ${core.configurations.newest.index}, is not committed yet`,
    };
  }
  return null;
}

function startChange(core: Core, change: MemberChange): ChangeRefusal | null {
  switch (change.op) {
    case 'add':
      return addMember(core, change);
    case 'remove':
      return removeMember(core, change.id);
    case 'promote':
      return promoteManually(core, change.id);
    case 'update':
      return updateAddress(core, change.id, change.address);
  }
}

/**
 * Adds a member as a learner whose directory id is not known yet (§4.2.1). If it became a fourth voter immediately,
 * each entry would need three voters. With one existing voter down, nothing could commit until the new node had copied
 * the whole log.
 */
function addMember(core: Core, change: Extract<MemberChange, { op: 'add' }>): ChangeRefusal | null {
  const configuration = core.configurations.current;
  const { id, address, joins, replaces } = change;
  if (isMember(configuration, id)) {
    return {
      code: 'MEMBER_EXISTS',
      text: `node ${id} is already a ${isVoter(configuration, id) ? 'voter' : 'learner'}`,
    };
  }
  if (replaces !== 0 && !isMember(configuration, replaces)) return unknownMemberRejection(core, replaces);
  if (members(configuration).length >= MEMBERS_MAX) {
    return { code: 'TOO_MANY_MEMBERS', text: `the cluster already has the maximum of ${MEMBERS_MAX} members` };
  }
  const taken = checkAddressIsFree(configuration, id, address);
  if (taken !== null) return taken;
  const next = simpleChange(configuration, [{ op: 'learner', id }]);
  // The node reports its own directory id later. It may be new, or a former member that kept its data.
  appendConfiguration(core, withMemberDetail(next, { id, address, directoryId: DIRECTORY_UNKNOWN, joins, replaces }));
  return null;
}

/** Changes a member's address. Quorums are unaffected, so no joint configuration is needed. */
function updateAddress(core: Core, id: NodeId, address: NodeAddress): ChangeRefusal | null {
  const configuration = core.configurations.current;
  const detail = findMemberDetail(configuration, id);
  if (detail === undefined) return unknownMemberRejection(core, id);
  const taken = checkAddressIsFree(configuration, id, address);
  if (taken !== null) return taken;
  appendConfiguration(core, withMemberDetail(configuration, { ...detail, address }));
  return null;
}

/** Rejects an address whose host and port another member uses: peers would reach the wrong node and be refused. */
function checkAddressIsFree({ details }: Configuration, id: NodeId, address: NodeAddress): ChangeRefusal | null {
  const ports = [address.clientPort, address.peerPort, address.adminPort];
  const host = canonicalHost(address.host);
  const other = details.find((detail) => {
    const theirs = detail.address;
    if (detail.id === id || theirs === null || canonicalHost(theirs.host) !== host) return false;
    return [theirs.clientPort, theirs.peerPort, theirs.adminPort].some((port) => ports.includes(port));
  });
  if (other === undefined) return null;
  return { code: 'ADDRESS_TAKEN', text: `node ${other.id} already uses one of these ports on ${address.host}` };
}

/** Removes a learner in one step, or a voter through a joint configuration. */
function removeMember(core: Core, id: NodeId): ChangeRefusal | null {
  const configuration = core.configurations.current;
  if (!isMember(configuration, id)) return unknownMemberRejection(core, id);
  const steps: ConfigurationStep[] = [{ op: 'remove', id }];
  if (!isVoter(configuration, id)) {
    appendConfiguration(core, simpleChange(configuration, steps));
    return null;
  }
  if (configuration.voters.length === 1) {
    return { code: 'WOULD_LOSE_QUORUM', text: `node ${id} is the only voter` };
  }
  return appendUnlessQuorumIsLost(core, enterJoint(configuration, steps));
}

/**
 * Promotes a learner that was added without `joins`. If it has not caught up, fails with the reason instead of waiting.
 */
function promoteManually(core: Core, id: NodeId): ChangeRefusal | null {
  const configuration = core.configurations.current;
  if (!isMember(configuration, id)) return unknownMemberRejection(core, id);
  if (isVoter(configuration, id)) return { code: 'MEMBER_EXISTS', text: `node ${id} is already a voter` };
  const progress = core.leading?.progress.get(id);
  if (progress === undefined || !progress.isCaughtUp || !hasReportedDirectoryId(core, id)) {
    return { code: 'NOT_CAUGHT_UP', text: `node ${id} ${describeLag(core, progress)}` };
  }
  return promoteLearner(core, id);
}

/** Says why a learner can't be promoted yet, for the operator. */
function describeLag(core: Core, progress: Progress | undefined): string {
  if (progress === undefined || !progress.isConnected) return 'cannot be reached';
  if (!progress.canVote) return 'is recovering: its data directory is not in the configuration yet';
  if (progress.state === 'snapshot') return `is fetching the snapshot up to entry ${progress.pendingSnapshot}`;
  return `has ${progress.matchIndex} of ${core.log.lastIndex} log entries, and must keep up a little longer`;
}

/**
 * Whether the member has reported its directory id. Until it has, its votes do not count, so promoting it would enlarge
 * the quorum without adding a usable vote.
 */
function hasReportedDirectoryId(core: Core, id: NodeId): boolean {
  return findMemberDetail(core.configurations.current, id)?.directoryId !== DIRECTORY_UNKNOWN;
}

/**
 * Promotes a learner to voter and, in the same change, removes the member that it replaces. Two separate changes would
 * pass through a four-voter configuration, in which every entry needs all three others if the old member is dead.
 */
function promoteLearner(core: Core, id: NodeId): ChangeRefusal | null {
  const configuration = core.configurations.current;
  const detail = findMemberDetail(configuration, id);
  if (detail === undefined) return unknownMemberRejection(core, id);
  const steps: ConfigurationStep[] = [{ op: 'voter', id }];
  if (detail.replaces !== 0 && detail.replaces !== id) steps.push({ op: 'remove', id: detail.replaces });
  const next = enterJoint(configuration, steps);
  return appendUnlessQuorumIsLost(core, withMemberDetail(next, { ...detail, joins: false, replaces: 0 }));
}

/**
 * Appends the configuration unless its quorum is currently unreachable. A configuration takes effect immediately, so
 * nothing could commit afterward, not even an entry that reverts it. For example, with voters 1, 2 and 3 and node 3
 * down, removing node 2 would make every entry depend on node 3.
 *
 * @param recoveringId The member whose directory id is changing, if any. Its old directory may still be responding,
 *   because anyone who can reach the peer port can send the request in its name, but those responses no longer count.
 */
function appendUnlessQuorumIsLost(
  core: Core,
  next: Configuration,
  recoveringId: NodeId = NO_NODE,
): ChangeRefusal | null {
  const agrees = (id: NodeId) => id !== recoveringId && isRecentlyActive(core, id);
  if (!isQuorumOf(next, agrees)) {
    const absent = members(next).filter((id) => isVoter(next, id) && !agrees(id));
    const text = `the voters would be ${formatIds(next.voters)}, but ${formatIds(absent)} cannot be reached or has no vote`;
    return { code: 'WOULD_LOSE_QUORUM', text };
  }
  appendConfiguration(core, next);
  return null;
}

/** Whether `id` is connected, eligible to vote, and has responded to this leader within an election timeout. */
function isRecentlyActive(core: Core, id: NodeId): boolean {
  if (id === core.id) return true;
  const { leading } = core;
  const progress = leading?.progress.get(id);
  if (leading === null || progress === undefined || !progress.isConnected || !progress.canVote) return false;
  return progress.hasRespondedWithin(core.options.electionTimeoutTicks, core.now);
}

function unknownMemberRejection(core: Core, id: NodeId): ChangeRefusal {
  return {
    code: 'MEMBER_UNKNOWN',
    text: `node ${id} is not a member; the members are ${formatIds(members(core.configurations.current))}`,
  };
}

function formatIds(ids: readonly NodeId[]): string {
  return ids.length === 0 ? 'none' : ids.join(', ');
}

/**
 * Appends and replicates a configuration entry. It takes effect on each node as soon as that node appends it (§4.1).
 */
function appendConfiguration(core: Core, configuration: Configuration): void {
  appendLeaderEntry(core, encodeConfiguration(configuration, ENTRY_HEADER_BYTES), 'configuration', configuration);
  broadcastAppends(core);
}

/**
 * Handles a recovery request from an ineligible node: records its new directory id and demotes it to learner until it
 * catches up. The node retries until the change commits, so a request that cannot be handled now is simply dropped.
 *
 * The node cannot just remain a voter. Suppose entry 9 was committed on nodes 1 and 3. Node 3 loses its disk and votes
 * for node 2, which never had entry 9. They form a majority, and the entry is lost.
 */
export function handleRecoveryRequest(core: Core, { from, directoryId }: RecoveryRequest): void {
  const configuration = core.configurations.current;
  const detail = findMemberDetail(configuration, from);
  if (detail === undefined || detail.directoryId === directoryId || from === core.id || checkCanChange(core) !== null)
    return;
  const named = { ...detail, directoryId };
  if (!isVoter(configuration, from)) {
    appendConfiguration(core, withMemberDetail(configuration, named));
    return;
  }
  if (configuration.voters.length === 1) return;
  const next = enterJoint(configuration, [{ op: 'learner', id: from }]);
  appendUnlessQuorumIsLost(core, withMemberDetail(next, { ...named, joins: true, replaces: 0 }), from);
}

/** Promotes a caught-up learner that was added with `joins`. Call on each periodic heartbeat, after `tickCatchUps`. */
export function promoteCaughtUpLearner(core: Core, leading: Leadership): void {
  const configuration = core.configurations.current;
  for (const id of configuration.learners) {
    const joins = findMemberDetail(configuration, id)?.joins === true && hasReportedDirectoryId(core, id);
    if (!joins || leading.progress.get(id)?.isCaughtUp !== true || checkCanChange(core) !== null) continue;
    if (promoteLearner(core, id) === null) return;
  }
}

/**
 * Advances a membership change whose latest entry is committed. Call after every step on the leader.
 *
 * A leader that is not among the new voters transfers leadership before leaving the joint configuration. If no node
 * takes over in time, it leaves the joint configuration anyway, and steps down once that is committed (§4.2.2).
 */
export function advanceMembershipChange(core: Core, leading: Leadership): void {
  // A new leader may inherit a joint configuration. It cannot know whether that entry is committed until an entry from
  // its own term is (§3.6.2), so it waits until then.
  if (!core.configurations.isCommitted || core.log.commitIndex < leading.firstIndex) return;
  const configuration = core.configurations.current;
  const hasVote = configuration.voters.includes(core.id);
  if (!isJoint(configuration)) {
    if (!hasVote) stepDown(core, leading);
    return;
  }
  if (!configuration.autoLeave) return;
  leading.jointCommittedTick ??= core.now;
  const isWaitOver =
    core.now - leading.jointCommittedTick >=
    electionTimeoutsBeforeLeavingJoint(core, leading, hasVote) * core.options.electionTimeoutTicks;
  if (isWaitOver) {
    leading.jointCommittedTick = null;
    leading.transfer = null;
    appendConfiguration(core, leaveJoint(configuration));
  } else if (!hasVote) {
    // Leaving the joint configuration first would force this leader to step down, pausing writes for an election.
    startTransfer(core, NO_NODE, 'removed');
  }
}

/** How many election timeouts the leader waits before leaving a committed joint configuration. */
function electionTimeoutsBeforeLeavingJoint(core: Core, leading: Leadership, hasVote: boolean): number {
  if (!hasVote) return TRANSFER_WAIT_ELECTION_TIMEOUTS;
  const next = leaveJoint(core.configurations.current);
  const isLeaving = ([id, { isConnected }]: [NodeId, Progress]) => isConnected && !isMember(next, id);
  return [...leading.progress].some(isLeaving) ? CLIENT_DRAIN_ELECTION_TIMEOUTS : 0;
}

/** Steps down after this leader's removal has committed (§4.2.2), and tells the most up-to-date voter to campaign. */
function stepDown(core: Core, leading: Leadership): void {
  const to = mostAdvancedVoter(core, leading);
  if (to !== NO_NODE) {
    send(core, { kind: 'timeoutNow', from: core.id, to, term: core.term });
    core.effects.transferStarted = { to, reason: 'removed' };
  }
  becomeFollower(core, core.term, NO_NODE);
}
