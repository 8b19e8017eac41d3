// The base class of the replica's components, and the events that the loop delivers to them.

import type { CoreView } from '../raft/state/core-view.ts';
import type { ClusterId, NodeId } from '../raft/state/types.ts';
import type { ReplicaContext } from './context.ts';
import type { Failure } from './failure.ts';
import type { Loop } from './node-loop.ts';

/** The deadline value that means "no deadline". */
export const NEVER = Number.POSITIVE_INFINITY;

/**
 * A part of the replica with one responsibility, such as applying entries or taking snapshots. A component may read
 * `core` but modifies it only through `loop.step`. If it modifies the WAL, state machine, metadata, snapshots or
 * transport, it declares that with `ContextWithMutable`.
 *
 * Subclasses override the event methods they need. Every event is delivered to all components in
 * `assembly/components.ts`, and nothing may depend on the delivery order. All events except `onReplicaStopped` are
 * delivered inside a loop action, so handlers may step the core.
 *
 * A component can wait in three ways:
 *
 * - For a point in time: return it from `deadlineMs` and act in `onTimer`.
 * - For a state change: retry in `onIterationEnd`, which follows every other action.
 * - For file I/O: pass a promise to `loop.runInBackground`. Background work runs between actions, so the core and the
 *   state machine may have changed after each `await`.
 */
export abstract class Component<Context extends ReplicaContext = ReplicaContext> {
  protected readonly context: Context;
  protected readonly loop: Loop;
  protected readonly core: CoreView;

  constructor(context: Context, loop: Loop) {
    this.context = context;
    this.loop = loop;
    this.core = loop.core;
  }

  /**
   * Returns the latest monotonic time at which `onTimer` must be called, or `NEVER`. Polled after every action.
   * `onTimer` must advance an expired deadline, or the node will wake up every millisecond.
   */
  deadlineMs?(): number;

  /**
   * Called when the loop's timer fires: at every component deadline and whenever the core needs a tick, which is every
   * heartbeat interval on a leader and at least every two election timeouts on a follower. Periodic work that tolerates
   * this delay needs no deadline of its own.
   */
  onTimer?(nowMs: number): void;

  /**
   * Called at the end of an event loop iteration, to flush batched work and retry blocked work. It is not called again
   * automatically, so a handler that unblocks more work must call `loop.scheduleIterationEnd`.
   */
  onIterationEnd?(nowMs: number): void;

  /** Called when the term or the leader has changed. */
  onLeaderChanged?(): void;

  /** Called when `stateMachine.appliedIndex` has advanced. The next entry may be partially applied; see `Applier`. */
  onEntriesApplied?(): void;

  /**
   * Called when a snapshot from the leader has replaced the state machine's contents, just before `onEntriesApplied`.
   */
  onSnapshotInstalled?(): void;

  /** Called when a connection to `peer` is established. Messages sent on the previous connection may have been lost. */
  onPeerConnected?(peer: NodeId, hello: PeerHello): void;

  onPeerDisconnected?(peer: NodeId): void;

  /** Called when the replica has stopped, to fail all pending requests. Called again if more requests arrive later. */
  onReplicaStopped?(failure: Failure): void;
}

export type ComponentEvents = Pick<Component, keyof Component>;

/** What a peer reported about itself in the connection handshake. */
export interface PeerHello {
  /** The cluster id of the peer's data directory, or `NO_CLUSTER` if it has not joined a cluster yet. */
  readonly clusterId: ClusterId;
  /** The newest peer protocol version that the peer supports. */
  readonly protocolMax: number;
}
