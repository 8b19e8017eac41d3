import type { Clock } from '../base/clock.ts';
import type { Logger } from '../base/logger.ts';
import type { LongWork } from '../base/long-work.ts';
import type { StateMachine } from '../kv/state-machine.ts';
import type { NodeAddress, NodeId } from '../raft/state/types.ts';
import type { Meta } from '../storage/meta.ts';
import type { Snapshots } from '../storage/snapshots/types.ts';
import type { Wal } from '../storage/wal/types.ts';
import type { Transport } from '../transport/types.ts';
import type { ReplicaLimits } from './limits.ts';
import type { ReplicaMetrics } from './metrics.ts';
import type { ReplicaObserver } from './observer.ts';

/**
 * What the classes of this folder work with: the files, links, clock and settings of this node.
 * `assembly/open-replica.ts` puts them together.
 */
export interface Parts {
  readonly nodeId: NodeId;
  /** Random, drawn when this process started; see `INCARNATIONS`. */
  readonly incarnation: number;
  readonly initial: InitialCluster;
  readonly timing: ReplicaTiming;
  readonly limits: ReplicaLimits;
  readonly clock: Clock;
  /**
   * False once another process may use the data directory. A process that was suspended for long finds out here before
   * it acts on what it knew: another one may have voted with its node id since.
   */
  readonly mayAct: () => boolean;
  readonly longWork: LongWork;
  /** Uniform in [0, 1). */
  readonly random: () => number;
  readonly logger: Logger;
  // The next five are read-only views. A component that changes one of them asks for it with `Mutating`.
  readonly snapshots: Pick<Snapshots, 'newest'>;
  readonly meta: Omit<Meta, 'persist'>;
  readonly stateMachine: StateView;
  readonly wal: Pick<Wal, 'firstIndex' | 'byteLength' | 'read' | 'indexBeforeTail'>;
  readonly transport: Pick<Transport, 'send' | 'sendBulk' | 'isUp' | 'problemOf'>;
  readonly metrics: ReplicaMetrics;
  /** Told what the replica does; for tests. */
  readonly observer?: ReplicaObserver;
  /** The node can't go on: its process must end. If it is called again, the first error is the cause. */
  readonly onFatal: (error: unknown) => void;
  readonly onLeaderChanged: (leader: NodeId, term: number) => void;
  /**
   * Whether a committed change is about to remove this node: its clients should go elsewhere while it can still answer
   * them. Called with each change. A node that was away may find in the log that it was removed, and then that it was
   * added again.
   */
  readonly onLeaving: (isLeaving: boolean) => void;
  /** The node is no longer a member: its process should say so and end. Called once. */
  readonly onRemoved: () => void;
}

/** For those who put a replica together, and close it. */
export interface MutableContext extends Parts {
  readonly snapshots: Snapshots;
  readonly meta: Meta;
  readonly stateMachine: StateMachine;
  readonly wal: Wal;
  readonly transport: Transport;
}

/** The parts for a component that changes some of them, such as `Mutating<'wal'>` for one that writes the log. */
export type ContextWithMutable<Name extends keyof MutableContext> = Omit<Parts, Name> & Pick<MutableContext, Name>;

/** What all components may know of the state. */
type StateView = Readonly<
  Pick<StateMachine, 'appliedIndex' | 'isWhole' | 'level' | 'timeMs' | 'nextEventMs' | 'session'> &
    Pick<StateMachine, 'items' | 'totalItems' | 'storeBytes'>
>;

export interface ReplicaTiming {
  readonly heartbeatIntervalMs: number;
  readonly electionTimeoutMs: number;
  readonly requestTimeoutMs: number;
  /** The core's unit of time. */
  readonly tickMs: number;
}

/**
 * What the configuration file says of the cluster. Its members are in `meta`, in the log and in snapshots as soon as
 * the cluster has begun; then this only tells where the nodes are that it lists.
 */
export interface InitialCluster {
  /** `join`: this node never begins a cluster, but waits to be added to the one of `nodes`. */
  readonly kind: 'bootstrap' | 'join';
  readonly nodes: readonly InitialMember[];
  /**
   * The addresses of the nodes were never those of another cluster. Otherwise a node with an empty directory first
   * listens for an election timeout: it may be a wiped member whose file is old, and then the other members ask for
   * links.
   */
  readonly isUnknown?: boolean;
}

export interface InitialMember {
  readonly id: NodeId;
  readonly address: NodeAddress;
}
