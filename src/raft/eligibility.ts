import { RaftkvError } from '../base/errors.ts';
import { findMemberDetail, isVoter, NO_DIRECTORY } from './state/configuration.ts';
import { type Core, send } from './state/core.ts';
import type { CoreView } from './state/core-view.ts';
import { type Configuration, NO_NODE, type NodeId, type SenderStatus } from './state/types.ts';

/**
 * Voting eligibility. A wiped or corrupt disk may have lost votes and acknowledged entries, so eligibility belongs to a
 * data directory rather than a node id. An ineligible directory counts toward no quorum: not for elections, commits,
 * reads or CheckQuorum.
 *
 *   uninitialized ──▶ recovering ── asks the leader ──▶ a committed configuration lists its directory ──▶ normal
 *         └── the first configuration of a new cluster lists its directory ──────────────────────────────────┘
 *
 * That configuration demotes a voter to learner (or is the joint configuration that starts the demotion). A later one
 * promotes it again.
 *
 * | Field                 | Set by                            | Read by                                  |
 * | --------------------- | --------------------------------- | ---------------------------------------- |
 * | lifecycle             | the node, from its disk           | the node, in `isIneligible`              |
 * | directoryId           | generated with the directory      | the receiver of each response            |
 * | isSuperseded          | `updateEligibility`, from the log | the node, in `isIneligible`              |
 * | cannotVote        | the sender of a response          | the candidate or leader that receives it |
 * | configuredDirectoryId | the leader, from its log          | `Progress.canVote`                       |
 *
 * Switching to a new directory is safe: once the configuration that lists it is committed, a majority of the voters,
 * not counting the old directory, has that configuration. A node that still counts the old directory cannot win an
 * election or commit without one of them, and so learns of the change.
 *
 * The new directory can vote immediately, because it votes only for candidates that also have that configuration. Such
 * a candidate has every entry that the old directory helped commit, and campaigns in a later term than any leader that
 * the old directory helped elect. In the joint configuration its vote counts among the old voters; it counts among the
 * new voters after it is promoted again.
 */

/** Whether this node knows that its votes, acknowledgments and read requests must not count toward a quorum. */
export function isIneligible({ eligibility }: Core): boolean {
  return eligibility.lifecycle !== 'normal' || eligibility.isSuperseded;
}

/** The directory id and eligibility that this node includes in every message that can count toward a quorum. */
export function senderStatusOf(core: Core): SenderStatus {
  return { directoryId: core.eligibility.directoryId, cannotVote: isIneligible(core) };
}

/** The directory id of node `id` in the latest configuration that includes it. */
export function configuredDirectoryIdOf({ configurations }: Pick<CoreView, 'configurations'>, id: NodeId): number {
  const named = configurations.entries.findLast(
    ({ configuration }) => findMemberDetail(configuration, id) !== undefined,
  );
  return (named && findMemberDetail(named.configuration, id)?.directoryId) ?? NO_DIRECTORY;
}

/** Recomputes `isSuperseded`. Call when the configurations, the commit index or the directory id change. */
export function updateEligibility(core: Core): void {
  const { configurations, id, eligibility } = core;
  eligibility.isSuperseded = false;
  for (const { index, configuration } of configurations.entries.toReversed()) {
    const detail = findMemberDetail(configuration, id);
    // After a restart the commit index can lag, so an entry that lists this directory may be committed without this
    // node knowing. Such an entry takes precedence over all older ones.
    if (detail?.directoryId === eligibility.directoryId) return;
    if (index > configurations.committed.index) continue;
    eligibility.isSuperseded = detail !== undefined;
    return;
  }
}

/**
 * Emits `recovered`, once, when a committed configuration lists this directory, so that its status can become normal.
 * Both that entry and the new status must be persisted locally before the node votes. Otherwise a crash could revert
 * the status and leave the cluster with a voter that considers itself ineligible.
 */
export function emitRecoveredIfDue(core: Core): void {
  const { configurations, id, eligibility, log } = core;
  const { committed } = configurations;
  if (eligibility.recoveryReported || committed.index > log.persistedIndex) return;
  if (findMemberDetail(committed.configuration, id)?.directoryId !== eligibility.directoryId) return;
  eligibility.recoveryReported = true;
  core.effects.recovered = true;
}

/**
 * Makes this node a founding member of a new cluster. It must have no term, vote or log: a directory that has already
 * voted or acknowledged entries could otherwise do so a second time.
 */
export function bootstrapCluster(core: Core, first: Configuration): void {
  const { configurations, log, eligibility } = core;
  if (eligibility.lifecycle !== 'uninitialized' || core.term > 0 || log.lastIndex > 0)
    throw new RaftkvError('INVARIANT_BROKEN', `node ${core.id} cannot bootstrap: it already belongs to a cluster`);
  configurations.install(0, first, 0);
  eligibility.lifecycle = 'normal';
  updateEligibility(core);
}

/**
 * Applies a persisted lifecycle change: an uninitialized node has found its cluster, or a recovering node is normal.
 */
export function setLifecycle(core: Core, lifecycle: 'recovering' | 'normal', directoryId: number): void {
  core.eligibility.lifecycle = lifecycle;
  core.eligibility.directoryId = directoryId;
  updateEligibility(core);
  requestRecovery(core);
}

/**
 * Asks the leader, if known, to register this directory as a learner. Sent on first contact with a leader and then once
 * per election timeout, because the request or the resulting configuration change can be lost.
 */
export function requestRecovery(core: Core): void {
  const { eligibility, leader } = core;
  if (eligibility.lifecycle === 'uninitialized' || !isIneligible(core)) return;
  if (leader === NO_NODE || leader === core.id) return;
  eligibility.nextRecoveryRequestAt = core.now + core.options.electionTimeoutTicks;
  const { id: from, term } = core;
  send(core, { kind: 'recovering', from, to: leader, term, directoryId: eligibility.directoryId });
}

/**
 * Whether this node is an eligible voter in the committed configuration or any later one. A node whose removal is not
 * yet committed can still campaign, because it may have the most up-to-date log (§4.2.2).
 */
export function canCampaign(core: Core): boolean {
  if (isIneligible(core)) return false;
  const { configurations, id, eligibility } = core;
  // If the current configuration lists another directory for this node, its own vote would not count. Either the others
  // form a quorum without it, or there is no quorum.
  const detail = findMemberDetail(configurations.current, id);
  if (detail !== undefined && detail.directoryId !== eligibility.directoryId) return false;
  return configurations.entries.some(
    ({ index, configuration }) => index >= configurations.committed.index && isVoter(configuration, id),
  );
}
