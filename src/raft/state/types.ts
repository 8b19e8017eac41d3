/**
 * The Raft core's inputs, effects and messages. All are plain data in closed unions, so that a run can be recorded,
 * replayed and compared.
 */

/** A node's id within the cluster: a positive integer. */
export type NodeId = number;
/** The id that means no vote was cast, or no leader is known. */
export const NO_NODE: NodeId = 0;

/** The state that must be persisted before sending any message that depends on it (dissertation §3.8). */
export interface HardState {
  /** The paper's currentTerm. */
  readonly term: number;
  /** The paper's votedFor. */
  readonly vote: NodeId;
  /** A lower bound on the commit index, which lets a restarted node apply entries without waiting for a leader. */
  readonly commitIndex: number;
}

/** A node's host and ports. The core does not use them; it only replicates them as part of the configuration. */
export interface NodeAddress {
  readonly host: string;
  readonly clientPort: number;
  readonly peerPort: number;
  readonly adminPort: number;
}

/**
 * Identifies a cluster: 128 random bits as 32 hex digits, generated on bootstrap, restore or forced recovery. Empty if
 * not known yet. Nodes with different cluster ids do not exchange messages.
 */
export type ClusterId = string;

export const NO_CLUSTER: ClusterId = '';

/** The information that a configuration stores about a member, other than its role. */
export interface MemberDetail {
  readonly id: NodeId;
  /** The member's address; null if it is only in `cluster.json`. */
  readonly address: NodeAddress | null;
  /**
   * The id of the data directory that is eligible to vote for this member, as in Kafka's KRaft. A directory generates a
   * random id when it is created or found corrupt. A directory that may have lost votes or acknowledged entries
   * therefore has a different id, and starts as a learner.
   */
  readonly directoryId: number;
  /** Whether the leader automatically promotes this learner once it has caught up. */
  readonly joins: boolean;
  /** The voter to remove when this learner is promoted; 0 for none. */
  readonly replaces: NodeId;
}

/**
 * The cluster's membership. Decisions need a majority of `voters` and, during a change, also of `votersOutgoing` (joint
 * consensus, §4.3). Learners receive the log but do not count toward quorums. A configuration takes effect as soon as
 * its entry is in the log, committed or not (§4.1).
 */
export interface Configuration {
  /** The cluster's id, which membership changes never alter. */
  readonly clusterId: ClusterId;
  /** In a joint configuration, the voters after the change: the paper's C-new. */
  readonly voters: readonly NodeId[];
  /** In a joint configuration, the voters before the change (the paper's C-old); otherwise empty. */
  readonly votersOutgoing: readonly NodeId[];
  readonly learners: readonly NodeId[];
  /** Outgoing voters that become learners when the joint configuration ends. */
  readonly learnersNext: readonly NodeId[];
  /** Whether the leader automatically leaves this joint configuration once it is committed. */
  readonly autoLeave: boolean;
  /** One record per member, sorted by id. */
  readonly details: readonly MemberDetail[];
  /** The ids of removed members, oldest first, kept so that those nodes can be notified if they reconnect. */
  readonly removed: readonly NodeId[];
  /** In a cluster's first configuration, the highest cluster level that all its founding members support. */
  readonly foundingLevel?: number;
}

/** A membership change requested by an operator. */
export type MemberChange =
  /** Adds a learner. With `joins`, it is promoted once caught up, and replaces the voter `replaces` (0 for none). */
  | {
      readonly op: 'add';
      readonly id: NodeId;
      readonly address: NodeAddress;
      readonly joins: boolean;
      readonly replaces: NodeId;
    }
  | { readonly op: 'remove'; readonly id: NodeId }
  /** Promotes a learner that was added without `joins`. */
  | { readonly op: 'promote'; readonly id: NodeId }
  /** Changes a member's address, keeping its directory id and role. */
  | { readonly op: 'update'; readonly id: NodeId; readonly address: NodeAddress };

export type MemberRefusal =
  | 'NOT_LEADER'
  /**
   * The leader has not committed an entry in its term yet (copycat 23), or is transferring leadership. Retry shortly.
   */
  | 'LEADER_NOT_READY'
  | 'CHANGE_RUNNING'
  | 'MEMBER_UNKNOWN'
  | 'MEMBER_EXISTS'
  /** Another member has this host and one of these ports. */
  | 'ADDRESS_TAKEN'
  /** A quorum of the resulting configuration would not be reachable. */
  | 'WOULD_LOSE_QUORUM'
  /** The learner has not caught up. */
  | 'NOT_CAUGHT_UP'
  | 'TOO_MANY_MEMBERS';

/** The reason a `changeMembers` input was rejected. */
export interface ChangeRefusal {
  readonly code: MemberRefusal;
  /** A human-readable explanation. */
  readonly text: string;
}

/**
 * The status of a node's data directory.
 *
 * - `uninitialized`: it is empty, and the node does not know yet whether a cluster exists.
 * - `recovering`: it is new or may have lost data, and cannot vote until a committed configuration lists it.
 * - `normal`: it has every vote and entry that the node has acknowledged.
 */
export type LifecycleStatus = 'uninitialized' | 'recovering' | 'normal';

export type EntryKind = 'noop' | 'data' | 'configuration' | 'level';

/**
 * A log entry. `bytes` is its encoding (see `entry.ts`), created once by the leader and then written to every disk and
 * sent to every peer unchanged.
 */
export interface Entry {
  readonly term: number;
  readonly index: number;
  readonly kind: EntryKind;
  readonly bytes: Buffer;
}

/**
 * The fields common to all Raft messages. A new message needs an interface and a member of `Message` here, a rule in
 * `messages.ts`, a handler, an encoding in the replica's `wire.ts`, and a description in src/scenario/describe.ts. The
 * compiler reports every omission except the decoder, which the test of `wire.ts` catches.
 */
interface Envelope {
  /** The sender: the paper's candidateId or leaderId. */
  readonly from: NodeId;
  readonly to: NodeId;
  /** The sender's term. In a pre-vote request or grant, the proposed term instead (§9.6). */
  readonly term: number;
}

/**
 * Identifies the sender's data directory in every message that can count toward a quorum. The message counts only if
 * the receiver's configuration lists that directory, because the sender may not know yet that it has been superseded.
 */
export interface SenderStatus {
  readonly directoryId: number;
  /** Whether the sender knows that it is ineligible to vote: it is uninitialized, recovering or superseded. */
  readonly cannotVote: boolean;
}

/**
 * Sent when a follower's election timer expires, to ask whether the other voters would vote for it in `term`. Receivers
 * do not change their term or vote. This keeps a partitioned node from disrupting a healthy cluster (§9.6).
 */
export interface PreVote extends Envelope {
  readonly kind: 'preVote';
  /** As in `Vote`. */
  readonly lastIndex: number;
  readonly lastTerm: number;
}
/** The response to a pre-vote. With grants from a quorum, the receiver starts a real election. */
export interface PreVoteReply extends Envelope, SenderStatus {
  readonly kind: 'preVoteReply';
  readonly granted: boolean;
}
/**
 * The paper's RequestVote, sent once the candidate has persisted its term and vote. A node with an active leader
 * ignores it, except during a leadership transfer.
 */
export interface Vote extends Envelope {
  readonly kind: 'vote';
  /** The paper's lastLogIndex. */
  readonly lastIndex: number;
  /** The paper's lastLogTerm. */
  readonly lastTerm: number;
  /** Whether this election is a leadership transfer, which overrides leader stickiness (§4.2.3). */
  readonly transfer: boolean;
}
/**
 * The RequestVote response, sent once the vote is persisted. With grants from a quorum, the receiver becomes leader.
 */
export interface VoteReply extends Envelope, SenderStatus {
  readonly kind: 'voteReply';
  /** The paper's voteGranted. */
  readonly granted: boolean;
}
/**
 * The part of the paper's AppendEntries that replicates entries. Without entries, it only checks whether the logs match
 * at `prevIndex`.
 */
export interface Append extends Envelope {
  readonly kind: 'append';
  /** The paper's prevLogIndex. */
  readonly prevIndex: number;
  /** The paper's prevLogTerm. */
  readonly prevTerm: number;
  /** The paper's leaderCommit. */
  readonly commitIndex: number;
  readonly entries: readonly Entry[];
}
/** The response to an append: a rejection, or an acknowledgment sent once the entries are persisted. */
export interface AppendReply extends Envelope, SenderStatus {
  readonly kind: 'appendReply';
  readonly success: boolean;
  /** On success, the last index that the sender has verified and persisted. On rejection, the rejected `prevIndex`. */
  readonly index: number;
  /** On rejection, the last index at which the logs may match, and the sender's term at that index (§3.5). */
  readonly hintIndex: number;
  readonly hintTerm: number;
  /** Whether the sender's disk is full. */
  readonly diskFull: boolean;
}
/**
 * The part of the paper's AppendEntries that asserts leadership. Sent to every follower periodically, and whenever
 * reads need confirmation. The response does not wait for log writes.
 */
export interface Heartbeat extends Envelope {
  readonly kind: 'heartbeat';
  /**
   * The paper's leaderCommit, capped at the match index of the receiver's directory `directoryId`, so that stale
   * entries are never committed.
   */
  readonly commitIndex: number;
  readonly directoryId: number;
  /** The heartbeat round. A response proves that the receiver still followed this leader after it started (§6.4). */
  readonly round: number;
  /** Whether no quorum has free disk space, in which case every node should reject writes. */
  readonly clusterFull: boolean;
}
/** The response to a heartbeat. It counts toward CheckQuorum and confirms the reads waiting for its round. */
export interface HeartbeatReply extends Envelope, SenderStatus {
  readonly kind: 'heartbeatReply';
  readonly round: number;
  readonly diskFull: boolean;
}
/**
 * The part of the paper's AppendEntries that carries leaderCommit. Sent as soon as the commit index advances; has no
 * response. If the receiver's entry at `index` has `indexTerm`, the logs match up to there (§3.5), and it can commit up
 * to `min(index, commitIndex)`.
 */
export interface Commit extends Envelope {
  readonly kind: 'commit';
  readonly index: number;
  readonly indexTerm: number;
  /** The paper's leaderCommit. */
  readonly commitIndex: number;
}
/**
 * Tells the target of a leadership transfer to campaign immediately, without a pre-vote (§3.10). Normally the target
 * has the whole log. A leader whose disk has stalled, or that was removed, sends it to the most up-to-date voter.
 */
export interface TimeoutNow extends Envelope {
  readonly kind: 'timeoutNow';
}
/** A follower's request for the index that it must apply before serving a read (ReadIndex, §6.4). */
export interface ReadIndex extends Envelope, SenderStatus {
  readonly kind: 'readIndex';
  readonly id: number;
}
/** The response to a ReadIndex request, sent once the leader has confirmed its leadership. */
export interface ReadIndexReply extends Envelope {
  readonly kind: 'readIndexReply';
  readonly id: number;
  /** The index to apply before serving the read; -1 if the request was rejected and must be retried. */
  readonly index: number;
}
/**
 * The paper's InstallSnapshot without the data, sent when the receiver needs compacted entries (§5). The receiver
 * fetches the snapshot from the leader unless its log already covers it.
 */
export interface SnapshotOffer extends Envelope {
  readonly kind: 'snapshotOffer';
  /** The paper's lastIncludedIndex (Figure 13). */
  readonly snapshotIndex: number;
  /** The paper's lastIncludedTerm. */
  readonly snapshotTerm: number;
}
/** An ineligible node's request that the leader register its data directory as a learner, so that it can vote again. */
export interface RecoveryRequest extends Envelope {
  readonly kind: 'recovering';
  readonly directoryId: number;
}

export type Message =
  | PreVote
  | PreVoteReply
  | Vote
  | VoteReply
  | Append
  | AppendReply
  | Heartbeat
  | HeartbeatReply
  | Commit
  | TimeoutNow
  | ReadIndex
  | ReadIndexReply
  | SnapshotOffer
  | RecoveryRequest;

export type Input =
  /** Advances the logical clock by one tick, a fixed interval much shorter than the election timeout. */
  | { readonly kind: 'tick'; readonly graceTicks?: number }
  | { readonly kind: 'receive'; readonly message: Message }
  /** Appends all of these batches (see `entry.ts`), or none. With `isForReads`, later reads wait for them to commit. */
  | { readonly kind: 'propose'; readonly batches: readonly Buffer[]; readonly isForReads?: boolean }
  /** Proposes an entry that raises the cluster level (feature version). */
  | { readonly kind: 'raiseLevel'; readonly level: number }
  /** Starts a linearizable read. `id` must be unique within this incarnation of the node. */
  | { readonly kind: 'read'; readonly id: number }
  /** The log is persisted up to the entry with this `index` and `term`, along with every earlier hard state. */
  | { readonly kind: 'persisted'; readonly term: number; readonly index: number; readonly hardState: HardState | null }
  /** The state machine has applied up to `index`. */
  | { readonly kind: 'applied'; readonly index: number }
  /** The entries read from disk for a `readBacks` effect; empty if they are no longer in the log. */
  | { readonly kind: 'readBack'; readonly peer: NodeId; readonly entries: readonly Entry[] }
  /** The connection to a peer was lost, most likely because its process died. */
  | { readonly kind: 'linkLost'; readonly peer: NodeId }
  /** A connection to a peer was established. Messages sent earlier may have been lost. */
  | { readonly kind: 'linkUp'; readonly peer: NodeId }
  | TransferRequest
  /** Starts a membership change on the leader. A rejection is reported in `changeRefused`. */
  | { readonly kind: 'changeMembers'; readonly change: MemberChange }
  /** A snapshot of this node's own state up to `index` is durable. */
  | { readonly kind: 'snapshotStored'; readonly index: number; readonly term: number }
  /** Compacts the log up to `index`, but not past the latest snapshot or entries that a follower needs. */
  | { readonly kind: 'compact'; readonly index: number }
  /** The snapshot requested by `wantSnapshot` is durable, verified and ready to install. */
  | {
      readonly kind: 'snapshotReceived';
      readonly index: number;
      readonly term: number;
      readonly configuration: Configuration;
      /** The digest of the entry at `index` (see `entry.ts`). */
      readonly logDigest: number;
    }
  /** A follower has stopped requesting chunks of its snapshot, so the leader should probe it again. */
  | { readonly kind: 'snapshotStalled'; readonly peer: NodeId }
  /** Bootstraps a new cluster with the configuration `first`, which is already persisted. The log must be empty. */
  | { readonly kind: 'begin'; readonly first: Configuration }
  /** A lifecycle change was persisted: an uninitialized directory joined a cluster, or a recovering one is normal. */
  | { readonly kind: 'lifecycle'; readonly lifecycle: 'recovering' | 'normal'; readonly directoryId: number }
  | { readonly kind: 'diskFull'; readonly full: boolean };

/** Asks the leader to transfer leadership. Ignored during another transfer, or if the target cannot take over. */
export interface TransferRequest {
  readonly kind: 'transferLeadership';
  /** The target node, or NO_NODE for the most up-to-date voter. */
  readonly to: NodeId;
  readonly reason: TransferReason;
  /** Does not wait for the target to acknowledge the whole log, which a slow disk or network may prevent. */
  readonly force?: boolean;
}

/** Why leadership is being transferred, for logging. The core only passes it through to `transferStarted`. */
export type TransferReason = 'slowDisk' | 'fullDisk' | 'slowNode' | 'writes' | 'shutdown' | 'removed' | 'requested';

export interface StartedTransfer {
  readonly to: NodeId;
  readonly reason: TransferReason;
}

interface ReadState {
  readonly id: number;
  readonly index: number;
}
export interface LogReadRequest {
  readonly peer: NodeId;
  readonly fromIndex: number;
  readonly bytesMax: number;
}

/** The work that the caller must do after a step. See `Raft.step` for the ordering rules. */
export interface Effects {
  /** The hard state to persist: before or together with `append`, but after any log reset. */
  hardState: HardState | null;
  /** Entries to persist. If the log on disk already has the first entry's index, it is truncated there first. */
  append: Entry[];
  /** Messages that can be sent immediately. */
  sendNow: Message[];
  /** Messages to send only after all writes from this step and earlier steps are persisted. */
  sendAfterPersist: Message[];
  /** Requests to read evicted entries from disk for a lagging follower. */
  readBacks: LogReadRequest[];
  /** Whether a `propose` or `raiseLevel` input was rejected (see `acceptsProposals`). */
  proposalRefused: boolean;
  /** Reads that may be served once their index is applied. */
  reads: ReadState[];
  /** The ids of reads that could not be confirmed. The caller retries them with new ids. */
  readsRejected: number[];
  /** The current configuration, if this step changed it. */
  configuration: Configuration | null;
  changeRefused: ChangeRefusal | null;
  /** A snapshot to fetch from the leader, unless already in progress. Report completion with `snapshotReceived`. */
  wantSnapshot: SnapshotToFetch | null;
  /** A received snapshot to install in the state machine. With `resetLog`, the log restarts after it. */
  install: SnapshotToInstall | null;
  /** Set if this step found that the local log has diverged from the leader's. */
  difference: LogDivergence | null;
  /** Set if this step found that a follower has lost entries that it had acknowledged. */
  lostEntries: LostEntries | null;
  /** The leadership transfer that this step has started. */
  transferStarted: StartedTransfer | null;
  /**
   * Set once per incarnation, when a committed configuration lists this directory. The caller persists the `normal`
   * status and reports it with the `lifecycle` input.
   */
  recovered: boolean;
}

/** A Log Matching violation (§3.5): two logs have different entries with the same index and term. */
export interface LogDivergence {
  /** The leader of `term`, whose log differs from this node's. */
  readonly leader: NodeId;
  readonly term: number;
  /** The logs differ somewhere before this index. */
  readonly index: number;
}

/** A follower whose log no longer reaches `acknowledgedIndex`, which means that its disk was rolled back. */
export interface LostEntries {
  readonly peer: NodeId;
  readonly acknowledgedIndex: number;
}

/** The index and term of the last entry that a snapshot covers. */
export interface SnapshotPosition {
  readonly index: number;
  readonly term: number;
}
export interface SnapshotToFetch extends SnapshotPosition {
  readonly from: NodeId;
}
interface SnapshotToInstall extends SnapshotPosition {
  readonly resetLog: boolean;
}

export type Role = 'follower' | 'preCandidate' | 'candidate' | 'leader';
