// The interface that the replica layer offers to the client and admin servers, and its result and status types. The
// implementation is `assembly/node-replica.ts`.

import type { BackgroundScheduler } from '../base/background-scheduler.ts';
import type { Cause } from '../base/cause.ts';
import type { Item, Op, ResultCode, ResultDetail, WriteCommand } from '../kv/operations/operations.ts';
import type {
  ClusterId,
  Configuration,
  LifecycleStatus,
  MemberChange,
  NodeAddress,
  NodeId,
  Role,
} from '../raft/state/types.ts';
import type { SnapshotInfo } from '../storage/snapshots/types.ts';
import type { MissingPeer } from '../transport/connection-problems.ts';
import type { Failure } from './failure.ts';
import type { LockWaiters } from './lock-waiters.ts';
import type { Rights } from './rights.ts';
import type { StoreView } from './store-view.ts';

/**
 * Receives the outcome of each command proposed with it: exactly one call to `onWriteResult` or `onWriteFailed` per
 * command, in proposal order. Only the failures `diskFull`, `lowLevel` and `timeout` may arrive out of order.
 */
export interface WriteCompletion {
  /** Identifies the client. When a single client is writing, its batches are not delayed to wait for other clients. */
  readonly owner?: unknown;
  /** The user who sent the commands, which the log records. Null without logins. */
  readonly author?: string | null;
  onWriteResult(code: ResultCode, item: Item | null, text: string, detail: ResultDetail | null): void;
  onWriteFailed(failure: Failure): void;
}

/** Receives the outcome of one linearizable read: exactly one call to `onReadReady` or `onReadFailed`. */
export interface ReadCompletion {
  /** Called when the read may be served. Any `Replica.get` from this point on is linearizable for this read. */
  onReadReady(): void;
  onReadFailed(failure: Failure): void;
}

/**
 * The replicated store as seen by the client and admin servers. Commands proposed in the same event loop iteration
 * share one batch and log entry (or several if they are large), and reads in the same iteration share one ReadIndex
 * request. `propose` and `read` may be called at any time. They never call back synchronously: results arrive at the
 * end of the iteration or later.
 */
export interface Replica {
  /**
   * Proposes a write. The command is copied, so the caller may reuse the object. Consecutive commands with the same
   * completion form one request and share a batch, so no other command is applied between them.
   */
  propose(command: WriteCommand, completion: WriteCompletion): void;
  read(completion: ReadCompletion): void;
  /** Returns the item in the locally applied state, or undefined if it does not exist or has expired. */
  get(key: string): Item | undefined;
  /** As in `status`, which is too expensive to build for every request. */
  clusterTimeMs(): number;
  /** Whether `op` can be proposed now. False if the cluster level is too low for it or the cluster's disks are full. */
  mayPropose(op: Op): boolean;
  /**
   * Backpressure: false while too many writes are pending. Stop reading from sockets until `whenAcceptingWrites` calls
   * back.
   */
  canAcceptWrites(): boolean;
  whenAcceptingWrites(callback: () => void): void;
  /** Call for each accepted client connection. This is only a hint that improves batching and scheduling. */
  onClientConnected(): void;
  /** The scheduler that runs this node's background work in time slices. */
  readonly scheduler: BackgroundScheduler;
  status(): ReplicaStatus;
  readonly view: StoreView;
  readonly lockWaiters: LockWaiters;
  /**
   * Changes the cluster's membership; leader only. Resolves once the change is committed. The leader performs the
   * remaining steps (catch-up, promotion, leaving the joint configuration) automatically, and `members` shows their
   * progress.
   *
   * @throws RaftkvError NOT_LEADER (a `NotLeaderError`, which names the leader), MEMBER_CHANGE_REFUSED
   */
  changeMembers(change: MemberChange): Promise<void>;
  /**
   * Raises the cluster level (docs/internals/formats.md) to the highest level that all members support.
   *
   * @throws RaftkvError NOT_LEADER (`NotLeaderError`), UPGRADE_REFUSED
   */
  raiseLevel(): Promise<void>;
  /** Returns the members as seen by the leader. @throws NotLeaderError if this node is not the leader */
  members(): MembersView;
  /**
   * Compares the state of all replicas at a new checkpoint; leader only. A replica that differs from a majority of
   * voters takes itself out of service.
   *
   * @throws RaftkvError NOT_LEADER (a `NotLeaderError`), CHECK_REFUSED
   */
  check(): Promise<CheckOutcome>;
  /**
   * Returns a snapshot that includes every write acknowledged before the call or, with `isStale`, whatever this node
   * has applied.
   *
   * @throws RaftkvError BACKUP_INVALID if no snapshot can be taken
   */
  backup(options?: BackupOptions): Promise<Backup>;
}

/** The replica's part in withdrawing access (docs/internals/design/access.md). */
export interface ReplicaAccess {
  /** Reports what the node's files allow, after they were reloaded. */
  setRights(rights: Rights): void;
  /** False if the node may have missed a withdrawal. */
  isConfirmed(): boolean;
  /** Calls back once the node knows of every withdrawal before this call. It never calls back synchronously. */
  confirm(completion: ReadCompletion): void;
}

export interface BackupOptions {
  /** The backup is canceled once this returns false. */
  readonly isWanted?: () => boolean;
  /** Skips the quorum check, so that a node cut off from the others can be backed up. The file is marked as stale. */
  readonly isStale?: boolean;
}

/** The result of comparing the replicas' state digests at one log index. */
export interface CheckOutcome {
  readonly index: number;
  /** The digest shared by a majority of voters (16 hexadecimal digits), or empty if there is no majority. */
  readonly digest: string;
  /** One element per member. `digest` is null if the node did not report one in time. */
  readonly nodes: readonly { readonly id: NodeId; readonly digest: string | null; readonly differs: boolean }[];
}

/** A snapshot file that is protected from deletion until `release` is called. */
export interface Backup {
  readonly info: SnapshotInfo;
  read(offset: number, length: number): Promise<Buffer>;
  release(): void;
}

export interface MembersView {
  readonly leader: NodeId;
  readonly term: number;
  readonly lastIndex: number;
  readonly configuration: Configuration;
  /** Whether a membership change is uncommitted or still in its joint configuration. */
  readonly changing: boolean;
  readonly members: readonly MemberView[];
}

export interface MemberView {
  readonly id: NodeId;
  /** A `leaving` member votes only until the current membership change completes. */
  readonly role: 'voter' | 'learner' | 'leaving';
  readonly address: NodeAddress | null;
  /** Whether the leader will promote this learner automatically. `replaces` is the voter that it will replace, or 0. */
  readonly joins: boolean;
  readonly replaces: NodeId;
  /** The highest index that the member has acknowledged to this leader. */
  readonly matchIndex: number;
  readonly state: 'leader' | 'probe' | 'replicate' | 'snapshot' | 'unreachable';
  /** Whether the member's data directory is eligible to vote. False while it is recovering, regardless of its role. */
  readonly hasRights: boolean;
  /** Why the last connection attempt between this member and the leader failed. Empty while they are connected. */
  readonly problem: string;
}

/** The leader's plan for raising the cluster level (docs/internals/formats.md). */
export interface NextLevel {
  /** The highest level that all members support. Equal to the current level while any member runs an older release. */
  readonly level: number;
  /** Time until the leader raises the level automatically, provided that nothing blocks it. */
  readonly dueInMs: number;
  /** Describes the members that block the upgrade. Empty if there are none. */
  readonly obstacle: string;
}

/** The `replica` object in the response to `GET /status`. */
export interface ReplicaStatus {
  readonly nodeId: NodeId;
  readonly role: Role;
  readonly term: number;
  /** The leader's node id, or 0 if unknown. */
  readonly leader: NodeId;
  readonly commitIndex: number;
  readonly appliedIndex: number;
  readonly lastLogIndex: number;
  readonly logBytes: number;
  readonly items: number;
  readonly storeBytes: number;
  /** Number of items ever stored, like memcached's `total_items`. */
  readonly totalItems: number;
  /** Number of client sessions that are open in the cluster. */
  readonly clientSessions: number;
  /** The cluster level (feature version) as of the last applied entry (docs/internals/formats.md). */
  readonly level: number;
  /** The upcoming cluster level. Null if this node is not the leader or no member supports a higher level. */
  readonly nextLevel: NextLevel | null;
  /** Cluster time of the last applied entry. */
  readonly clusterTimeMs: number;
  readonly pendingWrites: number;
  readonly pendingReads: number;
  /** The other members that this node is connected to. */
  readonly peersConnected: readonly NodeId[];
  /** The other members that this node is not connected to, each with the reason. */
  readonly peersMissing: readonly MissingPeer[];
  /** The id of this node's cluster, or empty if it has not joined one. */
  readonly clusterId: ClusterId;
  readonly lifecycle: LifecycleStatus;
  /** The voting members, excluding those being removed. */
  readonly voters: readonly NodeId[];
  readonly learners: readonly NodeId[];
  /** A description of the membership change in progress, or empty if there is none. */
  readonly memberChange: string;
  /**
   * A description of what this node needs before it can fully participate (a snapshot or voting eligibility), or empty.
   */
  readonly catchingUp: string;
  /** Index of the newest snapshot; 0 if there is none. */
  readonly snapshotIndex: number;
  readonly snapshotBytes: number;
  /** Whether a snapshot is being written. */
  readonly snapshotting: boolean;
  /** Index of the oldest entry still in the log. */
  readonly firstLogIndex: number;
  /** Whether all writes are being rejected because too many nodes have full disks. */
  readonly refusesWrites: boolean;
  /**
   * Why this node is out of service, or why it believes the cluster cannot serve requests or accept writes. Empty if
   * healthy.
   */
  readonly healthProblem: string;
  readonly healthProblemCode: Cause['code'];
  /** Problems that an operator should fix even though the cluster is serving. Only the leader reports clock skew. */
  readonly warnings: readonly string[];
  /** The code of each of `warnings`. */
  readonly warningCodes: readonly Cause['code'][];
  /** How much more slowly than another voter this node reaches a majority. Empty unless it is a slow node. */
  readonly slowness: string;
}
