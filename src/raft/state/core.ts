import type { ConfigurationTracker } from './configuration-tracker.ts';
import type { RaftLog } from './log.ts';
import type { FlowLimits, Progress } from './progress.ts';
import { jointVoteResult } from './quorum.ts';
import {
  type Configuration,
  type Effects,
  type HardState,
  type LifecycleStatus,
  type LogDivergence,
  type Message,
  NO_NODE,
  type NodeId,
  type Role,
  type SnapshotPosition,
} from './types.ts';

/**
 * The complete state of one Raft node ("State" in Figure 2). Only functions in src/raft modify it. The figure's
 * `commitIndex` and `lastApplied` are in `log`; `nextIndex` and `matchIndex` are in `leading.progress`.
 */
export interface Core {
  readonly id: NodeId;
  readonly options: CoreOptions;
  role: Role;
  /** The paper's currentTerm. Never decreases (§3.3). */
  term: number;
  /** The paper's votedFor. Within a term, it can only change from NO_NODE to a node id. */
  vote: NodeId;
  /** The leader of `term`, if known. */
  leader: NodeId;
  /** The paper's log[]. */
  readonly log: RaftLog;
  /** The current and committed cluster configurations (§4.1). */
  readonly configurations: ConfigurationTracker;
  /** Leader-only state, with the paper's nextIndex[] and matchIndex[]; null in any other role. */
  leading: Leadership | null;
  /** This node's latest durable snapshot. The log contains every entry after it. */
  snapshot: SnapshotPosition | null;
  /** The logical clock: ticks since startup. All deadlines in the core use this clock. */
  now: number;
  /**
   * The tick at which the election timer was last reset: by a leader's message, a granted vote, or the start or end of
   * a campaign. Unlike in Figure 2, adopting a higher term resets it too; see `becomeFollower`.
   */
  timerStartedAt: number;
  /** Ticks after `timerStartedAt` at which this node campaigns. Randomized for each wait (§3.4). */
  electionTimeout: number;
  /** How much longer than usual the leader or a quorum may be silent, as of the last tick. Safety needs no timing. */
  graceTicks: number;
  /** How many more pre-votes can use the shortened timeout after the connection to the leader was lost. */
  fastFailoverCampaignsLeft: number;
  /** Responses to this campaign, by node: the directory id that granted the vote, or `NO_DIRECTORY` for a rejection. */
  votes: Map<NodeId, number>;
  /** The hard state last emitted for persistence. If `term` or `vote` differs from it, a new one must be emitted. */
  emitted: HardState;
  /** The latest hard state that is known to be on disk. */
  persisted: HardState;
  /**
   * The number of the latest heartbeat round. It keeps increasing across terms until the process restarts, so that an
   * old response never confirms a new read.
   */
  round: number;
  /** This node's voting eligibility (see `eligibility.ts`). On a first reading, assume that the node is eligible. */
  readonly eligibility: Eligibility;
  /** Whether this node's disk is full. */
  diskFull: boolean;
  /** Whether no quorum has free disk space, as computed by this leader or announced by the most recent one. */
  clusterFull: boolean;
  /** A detected divergence from a leader's log. Cleared when this node follows a leader again, or commits as leader. */
  difference: LogDivergence | null;
  /** The effects collected during the current step. */
  effects: Effects;
}

/** The state that determines whether this node's votes, acknowledgments and read requests count toward a quorum. */
interface Eligibility {
  lifecycle: LifecycleStatus;
  /** The id of this node's data directory; see `MemberDetail.directoryId`. */
  directoryId: number;
  /** Whether the committed configuration lists a different directory for this node, and no later one lists this one. */
  isSuperseded: boolean;
  /** The earliest tick at which to send the leader another recovery request. */
  nextRecoveryRequestAt: number;
  /** Whether the `recovered` effect has already been emitted. */
  recoveryReported: boolean;
}

/** Volatile leader state, discarded when the leader steps down. */
export interface Leadership {
  /** Replication progress by follower id, for the members of the committed configuration and all later ones. */
  readonly progress: Map<NodeId, Progress>;
  /** The index of the no-op entry that started this term. */
  readonly firstIndex: number;
  /** Reads are held until this index is committed: the no-op (§6.4), or a later entry that reads must observe. */
  readBarrierIndex: number;
  /**
   * Pending reads: first those waiting for a quorum to confirm a heartbeat round, then those held for
   * `readBarrierIndex`.
   */
  readonly reads: PendingRead[];
  /** The leadership transfer in progress, if any. Proposals are rejected during a transfer. */
  transfer: LeadershipTransfer | null;
  heartbeatDueAt: number;
  quorumCheckDueAt: number;
  /** The tick at which this leader first saw the current joint configuration committed; otherwise null. */
  jointCommittedTick: number | null;
}

interface LeadershipTransfer {
  readonly to: NodeId;
  /** See `TransferRequest`. */
  readonly force: boolean;
  readonly deadline: number;
}

export interface PendingRead {
  readonly id: number;
  readonly from: NodeId;
  /** The requester's directory id, or `NO_DIRECTORY` if the request must not count toward a quorum. */
  readonly directoryId: number;
  /** The heartbeat round that confirms this read, started after it arrived; 0 while held for `readBarrierIndex`. */
  round: number;
  index: number;
}

export interface CoreOptions {
  /** The minimum election timeout. The randomized timeout is at least this long, and less than twice as long. */
  readonly electionTimeoutTicks: number;
  readonly heartbeatIntervalTicks: number;
  /** The maximum entry bytes per append: large enough for good throughput, small enough not to delay heartbeats. */
  readonly appendBytesMax: number;
  readonly flow: FlowLimits;
  /** Returns a uniformly distributed random number in [0, 1). */
  readonly random: () => number;
}

export function emptyEffects(): Effects {
  return {
    hardState: null,
    append: [],
    sendNow: [],
    sendAfterPersist: [],
    readBacks: [],
    proposalRefused: false,
    reads: [],
    readsRejected: [],
    configuration: null,
    changeRefused: null,
    wantSnapshot: null,
    install: null,
    difference: null,
    lostEntries: null,
    transferStarted: null,
    recovered: false,
  };
}

/** Whether the nodes that satisfy `agrees` form a quorum of the current configuration (of both halves, if joint). */
export function isQuorum(core: Core, agrees: (id: NodeId) => boolean): boolean {
  return isQuorumOf(core.configurations.current, agrees);
}

export function isQuorumOf({ voters, votersOutgoing }: Configuration, agrees: (id: NodeId) => boolean): boolean {
  const votes = new Map<NodeId, boolean>();
  for (const id of voters) if (agrees(id)) votes.set(id, true);
  for (const id of votersOutgoing) if (agrees(id)) votes.set(id, true);
  return jointVoteResult(voters, votersOutgoing, votes) === 'won';
}

/** Emits the term and vote for persistence, with the `commitIndex` up to which a restart can safely apply the log. */
export function emitHardState(core: Core, commitIndex: number): void {
  core.emitted = { term: core.term, vote: core.vote, commitIndex };
  core.effects.hardState = core.emitted;
}

/** Whether the term or vote has changed in memory but is not yet persisted. Outgoing messages wait until it is. */
export function hardStateIsPending({ persisted, term, vote }: Pick<Core, 'persisted' | 'term' | 'vote'>): boolean {
  return persisted.term !== term || persisted.vote !== vote;
}

/**
 * Sends a message that makes no claim about this node's log, so it waits only for the term and vote to be persisted. A
 * node that responded in term 5, crashed and restarted in term 4 could otherwise vote in term 5 again.
 */
export function send(core: Core, message: Message): void {
  if (hardStateIsPending(core)) core.effects.sendAfterPersist.push(message);
  else core.effects.sendNow.push(message);
}

/** Sends a vote or acknowledgment after all pending writes are persisted, because it must still hold after a crash. */
export function sendAfterPersist(core: Core, message: Message): void {
  core.effects.sendAfterPersist.push(message);
}

/** Restarts the election timer with a randomized timeout, which makes split votes rare (§3.4). */
export function resetElectionTimer(core: Core): void {
  const { electionTimeoutTicks, random } = core.options;
  core.timerStartedAt = core.now;
  core.electionTimeout = electionTimeoutTicks + Math.floor(random() * electionTimeoutTicks);
}

/**
 * Becomes a follower of `leader` (NO_NODE if unknown) in `term`. The vote is cleared only when the term changes.
 * Clearing it on every step-down would allow two leaders (CCF 5891): node 3 votes for node 1 in term 5, loses its
 * connection to node 1, abandons its own pre-vote, and votes for node 2 in term 5.
 *
 * The election timer restarts even if the new term comes from a vote request that this node then rejects. In Figure 2
 * it would keep running, or a node that cannot win could postpone the campaigns of those that can. Here PreVote keeps
 * such a node from requesting votes (docs/internals/raft-reference.md, "Election timer resets").
 */
export function becomeFollower(core: Core, term: number, leader: NodeId): void {
  const wasLeading = core.leading;
  if (term > core.term) {
    core.term = term;
    core.vote = NO_NODE;
  }
  core.role = 'follower';
  core.leader = leader;
  // If this node is ineligible, it sends the next leader a recovery request immediately.
  core.eligibility.nextRecoveryRequestAt = core.now;
  core.leading = null;
  core.votes.clear();
  core.fastFailoverCampaignsLeft = 0;
  resetElectionTimer(core);
  if (wasLeading !== null) for (const read of wasLeading.reads) respondToRead(core, read, -1);
}

/** Tells the requester that its read can be served once `index` is applied, or, with -1, that the read is rejected. */
export function respondToRead(core: Core, read: PendingRead, index: number): void {
  if (read.from !== core.id) {
    send(core, { kind: 'readIndexReply', from: core.id, to: read.from, term: core.term, id: read.id, index });
    return;
  }
  if (index < 0) core.effects.readsRejected.push(read.id);
  else core.effects.reads.push({ id: read.id, index });
}
