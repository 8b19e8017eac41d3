import type { BackgroundScheduler } from '../base/background-scheduler.ts';
import type { Clock } from '../base/clock.ts';
import type { Logger } from '../base/logger.ts';
import type { StateMachine } from '../kv/state-machine.ts';
import type { NodeAddress, NodeId } from '../raft/state/types.ts';
import type { Meta } from '../storage/meta.ts';
import type { Snapshots } from '../storage/snapshots/types.ts';
import type { Wal } from '../storage/wal/types.ts';
import type { Transport } from '../transport/types.ts';
import type { ReplicaLimits } from './limits.ts';
import type { ReplicaMetrics } from './metrics.ts';
import type { ReplicaObserver } from './observer.ts';
import type { Rights } from './rights.ts';

/**
 * The dependencies shared by all components of a replica: storage, transport, clock and settings. Assembled by
 * `assembly/open-replica.ts`.
 */
export interface ReplicaContext {
  readonly nodeId: NodeId;
  /** A random number that identifies this run of the process; see `INCARNATION_LIMIT`. */
  readonly incarnation: number;
  readonly initial: InitialCluster;
  readonly timing: ReplicaTiming;
  readonly limits: ReplicaLimits;
  readonly clock: Clock;
  /**
   * Returns false once another process may have taken over the data directory. This keeps a process that was suspended
   * for a long time from acting on stale state, since another process may have voted under the same node id.
   */
  readonly mayAct: () => boolean;
  /** Whether the node has had enough work since the previous call to delay its messages. */
  readonly wasBusy?: () => boolean;
  /** Whether this node has recently been short of CPU time. */
  readonly isLagging?: () => boolean;
  /** If absent, the node needs no login. */
  readonly access?: AccessSource | undefined;
  readonly scheduler: BackgroundScheduler;
  /** Returns a uniformly distributed random number in [0, 1). */
  readonly random: () => number;
  readonly logger: Logger;
  // The next five fields are restricted views. A component that needs to modify one declares it with
  // `ContextWithMutable`.
  readonly snapshots: Pick<Snapshots, 'newest'>;
  readonly meta: Omit<Meta, 'persist'>;
  readonly stateMachine: StateView;
  readonly wal: Pick<Wal, 'firstIndex' | 'byteLength' | 'read' | 'indexBeforeTail'>;
  readonly transport: Pick<Transport, 'send' | 'sendSnapshotFrame' | 'isUp' | 'problemOf'>;
  readonly metrics: ReplicaMetrics;
  /** Hooks for tests and the simulator. */
  readonly observer?: ReplicaObserver;
  /**
   * Called on a fatal error, after which the process must exit. If called repeatedly, the first error is the root
   * cause.
   */
  readonly onFatal: (error: unknown) => void;
  readonly onLeaderChanged: (leader: NodeId, term: number) => void;
  /**
   * Called with true when a committed change is about to remove this node, so that clients can move elsewhere while it
   * can still respond. It may later be called with false: a node that is catching up can find in the log that it was
   * removed and then added again.
   */
  readonly onLeaving: (isLeaving: boolean) => void;
  /** Called once when the node is no longer a member. The process should log that and exit. */
  readonly onRemoved: () => void;
}

/** The node's logins and grants, on which the nodes vote; see `access/`. */
export interface AccessSource {
  /** What the node's files allow when the replica starts. */
  readonly rights: Rights;
  /** Called when the rights that no majority has withdrawn have changed. At first, they are all rights. */
  onAgreed(rights: Rights): void;
}

/** The context with full access to every dependency, for the code that assembles and closes a replica. */
export interface MutableContext extends ReplicaContext {
  readonly snapshots: Snapshots;
  readonly meta: Meta;
  readonly stateMachine: StateMachine;
  readonly wal: Wal;
  readonly transport: Transport;
}

/** A context with write access to the named dependencies, such as `ContextWithMutable<'wal'>` for writing the log. */
export type ContextWithMutable<Name extends keyof MutableContext> = Omit<ReplicaContext, Name> &
  Pick<MutableContext, Name>;

/** The read-only subset of the state machine that is available to all components. */
type StateView = Readonly<
  Pick<StateMachine, 'appliedIndex' | 'isAtEntryBoundary' | 'level' | 'timeMs' | 'nextEventMs' | 'session'> &
    Pick<StateMachine, 'items' | 'totalItems' | 'clientSessionCount' | 'storeBytes'>
>;

export interface ReplicaTiming {
  readonly heartbeatIntervalMs: number;
  readonly electionTimeoutMs: number;
  readonly requestTimeoutMs: number;
  /** Duration of one Raft tick. */
  readonly tickMs: number;
}

/**
 * The cluster as described by the configuration file. After bootstrap, membership comes from the metadata, the log and
 * snapshots, and this only supplies addresses for the nodes it lists.
 */
export interface InitialCluster {
  /**
   * With `join`, this node never bootstraps a cluster and instead waits to be added to the cluster formed by `nodes`.
   */
  readonly kind: 'bootstrap' | 'join';
  /** The nodes whose data lies beside this node's empty directory, if that is the reason for `join`. */
  readonly overlookedNodes?: readonly NodeId[];
  readonly nodes: readonly InitialMember[];
  /**
   * Whether the nodes' addresses have never been used by another cluster. If not set, a node with an empty directory
   * first listens for an election timeout, since it may be a wiped member with an outdated configuration file that the
   * other members are trying to reach.
   */
  readonly hasFreshAddresses?: boolean;
}

export interface InitialMember {
  readonly id: NodeId;
  readonly address: NodeAddress;
}
