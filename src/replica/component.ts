import type { CoreView } from '../raft/state/core-view.ts';
import type { ClusterId, NodeId } from '../raft/state/types.ts';
import type { Failure } from './failure.ts';
import type { Loop } from './node-loop.ts';
import type { Parts } from './parts.ts';

/**
 * One job of a replica, such as applying entries or taking snapshots. A component looks at `core`, and changes it only
 * by `loop.enqueue`. If it changes the log file, the state, `meta`, snapshots or links, its type says so (`Changes`).
 *
 * It overrides the events that it needs. Each event goes to all components of `assembly/components.ts`, and nothing
 * depends on their order. All but `replicaEnded` come within an action, so they may enqueue inputs.
 *
 * - At each event, an entry may be applied in part. Who needs the state of one entry asks `stateMachine.isWhole` first.
 * - Work on files is an `async` function that is given to `loop.background`. It runs between actions, so after each
 *   `await` the core and the state may be others. Whatever follows from it is an action again.
 */
export abstract class Component<Own extends Parts = Parts> {
  protected readonly parts: Own;
  protected readonly loop: Loop;
  protected readonly core: CoreView;

  constructor(parts: Own, loop: Loop) {
    this.parts = parts;
    this.loop = loop;
    this.core = loop.core;
  }

  /**
   * For what may be late: 10 to 50 ms have passed on a busy node, up to an election timeout or two on an idle one. For
   * an exact time there is `loop.after`.
   */
  timePassed?(nowMs: number): void;

  /** A turn of the event loop is over: hand on what it has gathered, and try again what had to wait. */
  endTurn?(nowMs: number): void;

  /** Whether it waits for something that has a time limit. While no component does, the node is idle. */
  isWaiting?(): boolean;

  /** The term or the leader has changed. */
  leaderChanged?(): void;

  /** `stateMachine.appliedIndex` has risen. */
  entriesApplied?(): void;

  /** A snapshot from the leader has replaced the state machine's state. `entriesApplied` follows. */
  snapshotInstalled?(): void;

  /** There is a new link to `peer`. What was sent over the last one may be lost. */
  linkUp?(peer: NodeId, hello: PeerHello): void;

  linkLost?(peer: NodeId): void;

  /** The replica has ended: fail all requests. Called again if more requests come. */
  replicaEnded?(failure: Failure): void;
}

export type Events = Pick<Component, keyof Component>;

/** What a peer has said of itself when its link began. */
export interface PeerHello {
  /** `NO_CLUSTER` if its data directory belongs to none yet. */
  readonly clusterId: ClusterId;
  /** The newest version of the links that its program speaks. */
  readonly newestSpoken: number;
}
