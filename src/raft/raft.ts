import { handleDiskFull, updateClusterFull } from './disk-full.ts';
import { handleLeaderDisconnect, handleOwnVotePersisted, tickElection } from './election.ts';
import { bootstrapCluster, emitRecoveredIfDue, setLifecycle, updateEligibility } from './eligibility.ts';
import { acceptsProposals, appendLeaderEntry } from './local-log.ts';
import { advanceMembershipChange, changeMembers, promoteCaughtUpLearner } from './membership.ts';
import { receive } from './messages.ts';
import { confirmReads, releaseHeldReads, startLocalRead } from './reads.ts';
import {
  advanceCommit,
  broadcastAppends,
  broadcastHeartbeat,
  minMatchIndex,
  probeLaggingFollowers,
  sendAppends,
  sendEntriesReadFromDisk,
} from './replication.ts';
import {
  compact,
  handleSnapshotReceived,
  handleSnapshotStalled,
  handleSnapshotStored,
  tickCatchUps,
} from './snapshot.ts';
import { ConfigurationTracker, type IndexedConfiguration } from './state/configuration-tracker.ts';
import {
  becomeFollower,
  type Core,
  type CoreOptions,
  emitHardState,
  emptyEffects,
  isQuorum,
  type Leadership,
  resetElectionTimer,
} from './state/core.ts';
import { encodeLevelPayload } from './state/entry.ts';
import type { RaftLog } from './state/log.ts';
import {
  type Effects,
  type HardState,
  type Input,
  type LifecycleStatus,
  NO_NODE,
  type SnapshotPosition,
} from './state/types.ts';
import { continueTransfer, startTransfer, tickTransfer } from './transfer.ts';

/**
 * The commit index is persisted each time it has advanced by this many entries. A restarted node may therefore have
 * about this many committed entries that it cannot apply until a leader sends it the current commit index.
 */
const COMMIT_INDEX_PERSIST_INTERVAL_ENTRIES = 64;

/** Initial state: recovered from disk, or empty. */
export interface RaftInitialState extends CoreOptions {
  readonly id: number;
  readonly log: RaftLog;
  /**
   * At least one, in ascending index order. The first is the latest snapshot's configuration; without a snapshot, it is
   * the bootstrap configuration (empty for a joining node) at index 0. The configurations in the log follow.
   */
  readonly configurations: readonly IndexedConfiguration[];
  /** The latest durable snapshot, if any. */
  readonly snapshot: SnapshotPosition | null;
  readonly hardState: HardState;
  readonly lifecycle: LifecycleStatus;
  /** See `MemberDetail.directoryId`. */
  readonly directoryId: number;
}

/**
 * The Raft algorithm as a deterministic state machine: the same initial state, inputs and random numbers always produce
 * the same effects. Nothing in this directory uses a clock, timer, socket or file.
 *
 *   tick, message, proposal, read, disk write completed ──▶ step ──▶ hard state and entries to persist,
 *                                                                   messages to send now or after persisting,
 *                                                                   reads that can be served
 *
 * The commit index is not an effect: the caller reads `RaftLog.commitIndex` after each step. The policy for which node
 * should lead is in src/placement.
 *
 * To learn Raft, start with docs/internals/raft-lessons.md. Section numbers (§) refer to Ongaro's dissertation,
 * "Consensus: Bridging Theory and Practice"; docs/internals/raft-reference.md maps them to the paper. A citation such
 * as "(etcd 8243)" is an issue in another implementation that had the bug in question. To see why a check exists, look
 * for it in test/sim/mutants, where each planted bug removes one.
 *
 * The files, each of which imports only from those above it:
 *
 *   state/types.ts                   messages (the paper's RPCs), inputs and effects
 *   state/quorum.ts                  majority calculations
 *   state/entry.ts                   log entry encoding
 *   state/configuration.ts           cluster configurations
 *   state/configuration-tracker.ts   the current and committed configurations
 *   state/queue.ts, state/log.ts     the in-memory log
 *   state/catch-up.ts                whether a follower has caught up
 *   state/progress.ts                the leader's view of one follower
 *   state/core.ts                    a node's state ("State" in Figure 2)
 *   state/core-view.ts               a read-only view of that state
 *   eligibility.ts                   whose votes and acknowledgments count
 *   progress-tracker.ts              the leader's set of followers
 *   local-log.ts                     appending, truncating, committing and compacting
 *   replication.ts, follower.ts      log replication on the leader and on followers
 *   election.ts                      leader election
 *   reads.ts                         linearizable reads
 *   snapshot.ts                      snapshots and compaction
 *   transfer.ts                      leadership transfer
 *   disk-full.ts                     whether a quorum has free disk space
 *   membership.ts                    membership changes
 *   messages.ts                      message dispatch by kind and term
 *   raft.ts                          the step function
 *   invariants.ts                    invariant checks
 */
export class Raft {
  /** The node's state, exposed for invariant checks, status reports and tests. Callers must not modify it. */
  readonly core: Core;

  constructor(options: RaftInitialState) {
    const { id, log, hardState, lifecycle, directoryId } = options;
    // Restore the persisted commit index so that entries can be applied before a leader is known. It may be past the
    // end of the log, because other nodes can commit an entry before this node persists it.
    log.commitIndex = Math.max(log.commitIndex, Math.min(hardState.commitIndex, log.lastIndex));
    this.core = {
      id,
      options,
      role: 'follower',
      term: hardState.term,
      vote: hardState.vote,
      leader: NO_NODE,
      log,
      configurations: new ConfigurationTracker(options.configurations, log.commitIndex, log.snapshotIndex),
      leading: null,
      snapshot: options.snapshot,
      now: 0,
      timerStartedAt: 0,
      electionTimeout: 0,
      fastFailoverCampaignsLeft: 0,
      votes: new Map(),
      emitted: hardState,
      persisted: hardState,
      round: 0,
      eligibility: { lifecycle, directoryId, isSuperseded: false, nextRecoveryRequestAt: 0, recoveryReported: false },
      diskFull: false,
      clusterFull: false,
      difference: null,
      graceTicks: 0,
      effects: emptyEffects(),
    };
    updateEligibility(this.core);
    resetElectionTimer(this.core);
  }

  /** How many ticks can pass before the next timer is due, if no other input arrives; at least 1. */
  get ticksUntilNextTimer(): number {
    const { leading, leader, eligibility, now, timerStartedAt, electionTimeout } = this.core;
    if (leader === NO_NODE || eligibility.lifecycle !== 'normal') return 1;
    if (leading !== null && (leading.transfer !== null || leading.reads.length > 0)) return 1;
    const dueAt =
      leading === null ? timerStartedAt + electionTimeout : Math.min(leading.heartbeatDueAt, leading.quorumCheckDueAt);
    return Math.max(1, dueAt - now);
  }

  /** Steps down at shutdown, after the last step. If another node is the leader, `leader` keeps its id. */
  stepDownForShutdown(): void {
    const { id, term, leader } = this.core;
    // Stepping down rejects pending reads; collect those effects in a new object that the caller never sees.
    this.core.effects = emptyEffects();
    becomeFollower(this.core, term, leader === id ? NO_NODE : leader);
  }

  /**
   * Processes one input, and returns the effects that the caller must carry out before the next step. Any order is
   * allowed, subject to two rules: messages in `sendAfterPersist` wait until `hardState`, `append` and all earlier
   * writes are persisted, and `install` happens before any entry is applied.
   */
  step(input: Input): Effects {
    const { core } = this;
    core.effects = emptyEffects();
    if (input.kind === 'applied') {
      // A snapshot may have been installed while entries were being applied, so never move the index backward.
      core.log.appliedIndex = Math.max(core.log.appliedIndex, input.index);
      return core.effects;
    }
    const committedBefore = core.log.commitIndex;
    const configurationBefore = core.configurations.current;
    dispatch(core, input);
    if (core.leading !== null) advanceMembershipChange(core, core.leading);
    if (core.eligibility.lifecycle === 'recovering') emitRecoveredIfDue(core);
    if (core.configurations.current !== configurationBefore) handleConfigurationChange(core);
    // Persist the commit index from before this step, not the new one. The node could crash after writing the hard
    // state but before writing this step's log changes. With the new commit index, it would then restart and apply
    // stale entries that this step was about to overwrite.
    if (isHardStateDue(core, committedBefore)) emitHardState(core, committedBefore);
    return core.effects;
  }
}

/** Whether to persist the hard state: always for a new term or vote, and periodically to record the commit index. */
function isHardStateDue({ term, vote, emitted, effects }: Core, committed: number): boolean {
  if (term !== emitted.term || vote !== emitted.vote) return true;
  return effects.append.length > 0 && committed - emitted.commitIndex >= COMMIT_INDEX_PERSIST_INTERVAL_ENTRIES;
}

/**
 * Rechecks the commit index and pending reads after a configuration change. The new quorum may be smaller and already
 * satisfied, in which case no further response would trigger the check.
 */
function handleConfigurationChange(core: Core): void {
  core.effects.configuration = core.configurations.current;
  if (core.leading === null) return;
  advanceCommit(core);
  releaseHeldReads(core);
  confirmReads(core);
}

function dispatch(core: Core, input: Exclude<Input, { kind: 'applied' }>): void {
  switch (input.kind) {
    case 'tick':
      core.now++;
      core.graceTicks = input.graceTicks ?? 0;
      if (core.leading === null) tickElection(core);
      else tickLeader(core, core.leading);
      return;
    case 'receive':
      receive(core, input.message);
      return;
    case 'propose':
      if (acceptsProposals(core)) propose(core, input.batches, input.isForReads === true);
      else core.effects.proposalRefused = true;
      return;
    case 'raiseLevel':
      if (acceptsProposals(core)) raiseLevel(core, input.level);
      else core.effects.proposalRefused = true;
      return;
    case 'read':
      startLocalRead(core, input.id);
      return;
    case 'persisted':
      handlePersisted(core, input.term, input.index, input.hardState);
      return;
    case 'readBack':
      sendEntriesReadFromDisk(core, input.peer, input.entries);
      return;
    case 'linkLost':
      if (core.leading !== null) handleFollowerDisconnect(core, core.leading, input.peer);
      else if (core.leader === input.peer) handleLeaderDisconnect(core);
      // The message may have been forged. If the logs really diverge, the next connection's first append will show it.
      if (core.difference?.leader === input.peer) core.difference = null;
      return;
    case 'linkUp':
      handlePeerConnect(core, input.peer);
      return;
    case 'transferLeadership':
      startTransfer(core, input.to, input.reason, input.force);
      return;
    case 'snapshotStored':
      handleSnapshotStored(core, input.index, input.term);
      return;
    case 'compact':
      compact(core, input.index);
      return;
    case 'snapshotReceived':
      handleSnapshotReceived(core, input);
      return;
    case 'snapshotStalled':
      handleSnapshotStalled(core, input.peer);
      return;
    case 'changeMembers':
      changeMembers(core, input.change);
      return;
    case 'begin':
      bootstrapCluster(core, input.first);
      return;
    case 'lifecycle':
      setLifecycle(core, input.lifecycle, input.directoryId);
      return;
    case 'diskFull':
      handleDiskFull(core, input.full);
      return;
  }
}

/**
 * Appends one entry per batch, and sends them in one message per follower as far as flow control allows. Followers may
 * persist and commit the entries before the leader has persisted them (§10.2.1).
 */
function propose(core: Core, batches: readonly Buffer[], isForReads: boolean): void {
  for (const bytes of batches) appendLeaderEntry(core, bytes, 'data');
  if (isForReads && core.leading !== null) core.leading.readBarrierIndex = core.log.lastIndex;
  broadcastAppends(core);
}

/** Reads wait for the entry, because a node does a read to learn whether the cluster supports a request. */
function raiseLevel(core: Core, level: number): void {
  appendLeaderEntry(core, encodeLevelPayload(level), 'level');
  if (core.leading !== null) core.leading.readBarrierIndex = core.log.lastIndex;
  broadcastAppends(core);
}

/**
 * Handles a completed disk write. The term is checked as well as the index, because the entry may have been replaced in
 * the meantime (ra 637): if a new leader replaces 7@3 with 7@4 while 7@3 is being written, that write's completion must
 * not mark 7@4 as persisted.
 */
function handlePersisted(core: Core, term: number, index: number, hardState: HardState | null): void {
  const { log } = core;
  if (hardState !== null && hardState.term >= core.persisted.term) {
    core.persisted = hardState;
    handleOwnVotePersisted(core);
  }
  if (index > log.persistedIndex && log.termAt(index) === term) {
    log.markPersistedTo(index);
    log.evictReplicated(minMatchIndex(core));
    advanceCommit(core);
    releaseHeldReads(core);
  }
}

/** Handles a lost follower connection. The follower has probably died, so a leadership transfer to it is canceled. */
function handleFollowerDisconnect(core: Core, leading: Leadership, peer: number): void {
  leading.progress.get(peer)?.recordDisconnect(core.log.snapshotIndex);
  if (leading.transfer?.to === peer) leading.transfer = null;
}

/** Probes a follower as soon as it connects, instead of waiting for the next heartbeat. */
function handlePeerConnect(core: Core, peer: number): void {
  const progress = core.leading?.progress.get(peer);
  if (progress === undefined) return;
  progress.recordConnect(core.log.snapshotIndex);
  sendAppends(core, peer, progress);
}

/** Handles a tick on the leader: runs CheckQuorum, then any periodic work that is due. */
function tickLeader(core: Core, leading: Leadership): void {
  const { now, options } = core;
  if (now >= leading.quorumCheckDueAt) {
    leading.quorumCheckDueAt = now + options.electionTimeoutTicks;
    // CheckQuorum (§6.2): a leader that gets no responses from a quorum steps down. Its clients then look for another
    // leader, and followers that can receive from it but not respond stop blocking elections on its behalf.
    if (!isQuorum(core, (id) => id === core.id || isFollowerActive(core, leading, id))) {
      becomeFollower(core, core.term, NO_NODE);
      return;
    }
  }
  tickTransfer(core, leading);
  // Heartbeats sent for reads do not postpone the periodic heartbeat, which also detects lost appends.
  if (now < leading.heartbeatDueAt) return;
  leading.heartbeatDueAt = now + options.heartbeatIntervalTicks;
  updateClusterFull(core, leading);
  broadcastHeartbeat(core);
  probeLaggingFollowers(core, leading);
  continueTransfer(core);
  tickCatchUps(core, leading);
  promoteCaughtUpLearner(core, leading);
}

/** Whether the follower is eligible to vote and has responded within an election timeout. */
function isFollowerActive({ now, options, graceTicks }: Core, leading: Leadership, id: number): boolean {
  const progress = leading.progress.get(id);
  return progress?.canVote === true && progress.hasRespondedWithin(options.electionTimeoutTicks + graceTicks, now);
}
