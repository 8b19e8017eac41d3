import { causeOf, distinctCauses, firstCause } from '../../base/cause.ts';
import { findMemberDetail } from '../../raft/state/configuration.ts';
import type { CoreView } from '../../raft/state/core-view.ts';
import { NO_NODE } from '../../raft/state/types.ts';
import type { ReplicaContext } from '../context.ts';
import { describeAddressMismatch, describePendingMemberChange } from '../health/health.ts';
import { ownInvitation } from '../membership/restored-node.ts';
import type { Loop } from '../node-loop.ts';
import type { ReplicaStatus } from '../replica.ts';
import type { Components } from './components.ts';

/** Builds the replica's status report from its components. */
export function describeStatus(
  { nodeId, initial, transport, meta, wal, snapshots, stateMachine }: ReplicaContext,
  { core, stopReason }: Loop,
  { writes, clusterClock, reads, levels, fetcher, snapshotter, health, stateCheck, transfers }: Components,
): ReplicaStatus {
  const { log, configurations } = core;
  const { voters, learners } = configurations.current;
  const problem = firstCause(
    causeOf('diverged', stopReason?.kind === 'outOfService' ? stopReason.reason : ''),
    health.problem,
    causeOf('diverged', stateCheck.problem),
  );
  const warnings = distinctCauses([
    causeOf('addressMismatch', describeAddressMismatch(core, initial)),
    ...clusterClock.skewWarnings.map((text) => causeOf('clockSkew', text)),
  ]);
  const peers = [...voters, ...learners].filter((id) => id !== nodeId);
  return {
    nodeId,
    role: core.role,
    term: core.term,
    // A stopped replica reports no leader.
    leader: stopReason === null ? core.leader : NO_NODE,
    commitIndex: log.commitIndex,
    appliedIndex: stateMachine.appliedIndex,
    firstLogIndex: log.snapshotIndex + 1,
    lastLogIndex: log.lastIndex,
    logBytes: wal.byteLength,
    items: stateMachine.items,
    storeBytes: stateMachine.storeBytes,
    totalItems: stateMachine.totalItems,
    clientSessions: stateMachine.clientSessionCount,
    level: stateMachine.level,
    nextLevel: levels.nextLevel(),
    clusterTimeMs: stateMachine.timeMs,
    pendingWrites: writes.pendingCommands,
    pendingReads: reads.pendingReadCount,
    peersConnected: peers.filter((id) => transport.isUp(id)),
    peersMissing: peers.filter((id) => !transport.isUp(id)).map((id) => ({ id, ...transport.problemOf(id) })),
    clusterId: meta.clusterId,
    lifecycle: core.eligibility.lifecycle,
    voters,
    learners,
    // A restored node that waits for its members sends them nothing yet.
    memberChange: ownInvitation(core) === null ? describePendingMemberChange(configurations.current) : '',
    catchingUp: fetcher.progress || (isAwaitingVotingEligibility(core) ? 'it has no vote yet' : ''),
    snapshotIndex: snapshots.newest?.index ?? 0,
    snapshotBytes: snapshots.newest?.byteLength ?? 0,
    snapshotting: snapshotter.isRunning,
    refusesWrites: core.clusterFull,
    healthProblem: problem.text,
    healthProblemCode: problem.code,
    warnings: warnings.map(({ text }) => text),
    warningCodes: warnings.map(({ code }) => code),
    slowness: transfers.slowNodes.describe(nodeId),
  };
}

/**
 * Whether this node is meant to vote but cannot yet: it is a voter whose data directory is not eligible, or a learner
 * awaiting promotion.
 */
function isAwaitingVotingEligibility({ id, eligibility, configurations }: CoreView): boolean {
  const { voters, learners } = configurations.current;
  if (voters.includes(id)) return eligibility.lifecycle !== 'normal';
  return learners.includes(id) && findMemberDetail(configurations.current, id)?.joins === true;
}
