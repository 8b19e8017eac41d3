import type { LongWork } from '../base/long-work.ts';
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
import type { MissingPeer } from '../transport/link-problems.ts';
import type { Failure } from './failure.ts';
import type { StoreView } from './store-view.ts';

/**
 * Receives the outcome of each command that was proposed with it: exactly one of the two calls, once, in the order of
 * proposing. Only `diskFull` and `timeout` may come earlier.
 */
export interface WriteCompletion {
  /** The same for all writes of a client. Its writes wait for nobody while it writes alone. */
  readonly owner?: unknown;
  written(code: ResultCode, item: Item | null, text: string, detail: ResultDetail | null): void;
  writeFailed(failure: Failure): void;
}

/** Told when one linearizable read may be served, or that it failed: exactly one of the two calls, once. */
export interface ReadCompletion {
  /** From this call on, `Replica.get` is linearizable for this read: the state can only be newer. */
  readable(): void;
  readFailed(failure: Failure): void;
}

/**
 * The replicated store, as the ports for clients and operators see it. Commands proposed in one turn of the event loop
 * are in one batch and one log entry, or a few if they are long; reads asked for in one turn share one ReadIndex
 * request. Both may be called at any time; results come in a later turn, or in this one's end, but never from inside
 * the call.
 */
export interface Replica {
  /**
   * Copies what it needs before it returns, so that the caller may fill `command` again. Successive commands with the
   * same completion belong to one request: they share a batch, so nothing comes between them.
   */
  propose(command: WriteCommand, completion: WriteCompletion): void;
  read(completion: ReadCompletion): void;
  /** The item as of the last applied command; undefined if there is none or it has expired. */
  get(key: string): Item | undefined;
  /** False while this operation has no place in the log: the level of the cluster is too low, or the disks are full. */
  mayPropose(op: Op): boolean;
  /** False while too much waits to be applied: stop reading sockets until `onceAccepting` calls back. */
  accepting(): boolean;
  onceAccepting(callback: () => void): void;
  /** To be called for each accepted connection. It only saves time. */
  clientConnected(): void;
  /** For all that takes long on this node. */
  readonly longWork: LongWork;
  status(): ReplicaStatus;
  readonly view: StoreView;
  /**
   * Changes the members, if this node leads. Resolves once the change is committed. `members` shows the steps that the
   * leader then takes by itself: catching up, promotion, leaving the joint configuration.
   * @throws RaftkvError NOT_LEADER (a `NotLeaderError`, which names the leader), MEMBER_CHANGE_REFUSED
   */
  changeMembers(change: MemberChange): Promise<void>;
  /**
   * Raises the level of the cluster (docs/versions.md) to what all members know.
   * @throws RaftkvError NOT_LEADER (`NotLeaderError`), UPGRADE_REFUSED
   */
  raiseLevel(): Promise<void>;
  /** The members as the leader sees them. @throws NotLeaderError if this node does not lead. */
  members(): MembersView;
  /**
   * Compares the states of all replicas as of a new entry, if this node leads. A replica that differs from a majority
   * of the voters takes itself out of service.
   * @throws RaftkvError NOT_LEADER (a `NotLeaderError`), CHECK_REFUSED
   */
  check(): Promise<CheckOutcome>;
  /**
   * A snapshot that holds everything acknowledged before the call, or if it may be stale, what this node has applied.
   * @throws RaftkvError BACKUP_INVALID if no snapshot can be taken
   */
  backup(options?: BackupOptions): Promise<Backup>;
}

export interface BackupOptions {
  /** The backup is abandoned once this returns false. */
  readonly isWanted?: () => boolean;
  /** Asks no quorum, so that a node can be backed up that has lost the others. The file says so. */
  readonly isStale?: boolean;
}

/** What the states of the replicas look like as of one entry. */
export interface CheckOutcome {
  readonly index: number;
  /** The digest that a majority of the voters has, 16 hexadecimal digits; empty if there is none. */
  readonly digest: string;
  /** All members. `digest` is null if a node has not told one in time. */
  readonly nodes: readonly { readonly id: NodeId; readonly digest: string | null; readonly differs: boolean }[];
}

/** A snapshot file, kept until it is released. */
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
  /** A change is not committed yet, or its joint configuration not left. */
  readonly changing: boolean;
  readonly members: readonly MemberView[];
}

export interface MemberView {
  readonly id: NodeId;
  /** `leaving`: votes only until the change that runs is through. */
  readonly role: 'voter' | 'learner' | 'leaving';
  readonly address: NodeAddress | null;
  /** The leader promotes the learner by itself, in the place of `replaces` (0: of no node). */
  readonly joins: boolean;
  readonly replaces: NodeId;
  /** Its log is known to equal the leader's up to this index. */
  readonly matchIndex: number;
  readonly state: 'leader' | 'probe' | 'replicate' | 'snapshot' | 'unreachable';
  /** False while it is recovering: it has no vote then, whatever its role. */
  readonly hasRights: boolean;
  /** Why the last attempt to link it with the leader failed; empty while the link is up. */
  readonly problem: string;
}

/** How the leader is to raise the level of the cluster (docs/versions.md). */
export interface NextLevel {
  /** The one that all members know. While a member runs an older program, that is the present one. */
  readonly level: number;
  /** Until the leader does so by itself, if nothing is in the way. */
  readonly dueInMs: number;
  /** Which members are in the way; empty if none is. */
  readonly obstacle: string;
}

/** What `GET /status` shows as `replica`. */
export interface ReplicaStatus {
  readonly nodeId: NodeId;
  readonly role: Role;
  readonly term: number;
  /** 0 if unknown. */
  readonly leader: NodeId;
  readonly commitIndex: number;
  readonly appliedIndex: number;
  readonly lastLogIndex: number;
  readonly logBytes: number;
  readonly items: number;
  readonly storeBytes: number;
  /** Items ever stored, as memcached's total_items. */
  readonly totalItems: number;
  /** The level of the cluster as of the last applied entry (docs/versions.md). */
  readonly level: number;
  /** Null if this node does not lead, or no member knows a higher level. */
  readonly nextLevel: NextLevel | null;
  /** Cluster time of the last applied entry. */
  readonly clusterTimeMs: number;
  readonly pendingWrites: number;
  readonly pendingReads: number;
  /** Members other than this node whose links stand. */
  readonly peersConnected: readonly NodeId[];
  /** The other members whose links do not, with the reason. */
  readonly peersMissing: readonly MissingPeer[];
  /** The history that this node belongs to; empty while it belongs to none. */
  readonly clusterId: ClusterId;
  readonly lifecycle: LifecycleStatus;
  /** Without those that are leaving. */
  readonly voters: readonly NodeId[];
  readonly learners: readonly NodeId[];
  /** The change of members that is under way, in words; empty if there is none. */
  readonly memberChange: string;
  /** What this node still has to get before it does its part, in words: a snapshot, or its vote. Empty if nothing. */
  readonly catchingUp: string;
  /** Index of the newest snapshot; 0 if there is none. */
  readonly snapshotIndex: number;
  readonly snapshotBytes: number;
  /** Whether a snapshot is being written. */
  readonly snapshotting: boolean;
  /** The oldest entry that the log still has. */
  readonly firstLogIndex: number;
  /** The disks of too many nodes are full: every write is refused until there is space. */
  readonly refusesWrites: boolean;
  /** Why this node is out of service, or the cluster can't serve or take writes, as this node sees it; else empty. */
  readonly healthProblem: string;
  /** What an operator should correct although the cluster serves. Only the leader names clocks that are wrong. */
  readonly warnings: readonly string[];
}
