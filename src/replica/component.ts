import type { CoreView } from '../raft/state/core-view.ts';
import type { ClusterId, NodeId } from '../raft/state/types.ts';
import type { Failure } from './failure.ts';
import type { Loop } from './node-loop.ts';
import type { Parts } from './parts.ts';

/** A deadline that never comes. */
export const NEVER = Number.POSITIVE_INFINITY;

/**
 * One job of a replica, such as applying entries or taking snapshots. A component reads `core`, and changes it only by
 * `loop.step`. If it changes the log file, the state, `meta`, snapshots or links, its type says so (`Mutating`).
 *
 * It overrides the events that it needs. Each event goes to all components of `assembly/components.ts`, and nothing
 * depends on their order. All but `replicaEnded` come within an action, so they may step the core.
 *
 * A component waits in one of three ways:
 *
 *   for a time              it names that in `deadlineMs`, and acts in `timePassed`
 *   for a change of state   it tries again in `endTurn`, which follows every other action
 *   for a file              it gives an `async` function to `loop.background`. That runs between actions, so the core
 *                           and the state may have changed after each `await`
 */
export abstract class Component<Context extends Parts = Parts> {
  protected readonly parts: Context;
  protected readonly loop: Loop;
  protected readonly core: CoreView;

  constructor(parts: Context, loop: Loop) {
    this.parts = parts;
    this.loop = loop;
    this.core = loop.core;
  }

  /**
   * When it needs `timePassed` at the latest, by the monotonic clock; or `NEVER`. Asked after each action. `timePassed`
   * must move a deadline that has come, otherwise the node wakes each millisecond.
   */
  deadlineMs?(): number;

  /**
   * The loop's timer has gone off. It does so at each deadline, and whenever the core needs a tick: at each heartbeat
   * of a leader, within two election timeouts on a follower. So periodic work that may be late needs no deadline.
   */
  onTimer?(nowMs: number): void;

  /**
   * A turn of the event loop is over: send what it has gathered, and try again what was blocked. No further one follows
   * by itself, so code that unblocks work from here calls `loop.scheduleTurn`.
   */
  onIterationEnd?(nowMs: number): void;

  /** The term or the leader has changed. */
  leaderChanged?(): void;

  /** `stateMachine.appliedIndex` has risen. The next entry may be applied in part: see `Applier`. */
  entriesApplied?(): void;

  /** A snapshot from the leader has replaced the state machine's state. `entriesApplied` follows. */
  snapshotInstalled?(): void;

  /** There is a new link to `peer`. What was sent over the last one may be lost. */
  linkUp?(peer: NodeId, hello: PeerHello): void;

  peerDisconnected?(peer: NodeId): void;

  /** The replica has ended: fail all requests. Called again if more requests come. */
  replicaStopped?(failure: Failure): void;
}

export type ComponentEvents = Pick<Component, keyof Component>;

/** What a peer has said of itself when its link began. */
export interface PeerHello {
  /** `NO_CLUSTER` if its data directory belongs to none yet. */
  readonly clusterId: ClusterId;
  /** The newest version of the links that its program speaks. */
  readonly newestSpoken: number;
}
