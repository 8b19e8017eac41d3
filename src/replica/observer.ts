// Read-only hooks through which the simulator and the tracers watch a replica.

import type { StateMachine } from '../kv/state-machine.ts';
import type { Core } from '../raft/state/core.ts';
import type { Effects, Entry, HardState, Input } from '../raft/state/types.ts';
import type { LogBase, Wal } from '../storage/wal/types.ts';

/** Observes every step of the Raft core without modifying anything. */
export interface StepObserver {
  /** Called before the core processes `input`. */
  beforeStep?(input: Input): void;
  /** Called after the core has processed `input` and before any of the effects are executed. */
  afterStep(input: Input, effects: Effects): void;
}

/**
 * Hooks through which the simulator checks a replica's invariants. Production nodes have no observer, so each hook
 * costs only a null check.
 *
 * An observer must not modify or call into the replica. Arguments belong to the replica and may be read only during the
 * call, except for the `ReplicaView`, which may be read at any time.
 */
export interface ReplicaObserver extends StepObserver {
  /** Called before any other hook, when the replica has been restored from disk but has not started running. */
  onOpened(view: ReplicaView): void;
  /**
   * Called when a write is submitted to the WAL, in write order. `reset` is the new start of the log, if it is being
   * reset.
   */
  onWalWrite(reset: LogBase | null, hardState: HardState | null, entries: readonly Entry[]): void;
  /** Called after the state machine has applied the write batch in `entry`. */
  onEntryApplied(entry: Entry): void;
  /** Called just before a snapshot is taken. `index` is the last applied entry. */
  beforeSnapshot(index: number): void;
  /** Called after the state has been replaced with a snapshot that ends at entry `index`. */
  onSnapshotInstalled(index: number): void;
}

/** The internals of a replica that an observer may read. */
export interface ReplicaView {
  readonly core: Readonly<Core>;
  readonly stateMachine: StateMachine;
  readonly wal: Pick<Wal, 'firstIndex'>;
  readonly incarnation: number;
  /** The write batches accepted from clients but not yet applied, oldest first. */
  readonly batches: {
    readonly length: number;
    readonly sessionId: number | null;
    at(position: number): object | undefined;
  };
}
