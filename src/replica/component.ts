import type { CoreView } from '../raft/state/core-view.ts';
import type { ClusterId, NodeId } from '../raft/state/types.ts';
import type { Loop } from './node-loop.ts';
import type { ChangeablePart, Parts } from './parts.ts';
import type { Failure } from './replica.ts';

/**
 * One job of a replica, such as applying entries or taking snapshots. A component looks at `core`, and changes it only
 * by `loop.put`. It overrides the events that it needs. Every component of `assembly/components.ts` gets every event,
 * from within the loop and in no particular order. `Changed` names the parts that it may change; see `Parts`.
 */
export abstract class Component<Changed extends ChangeablePart = never> {
  protected readonly parts: Parts<Changed>;
  protected readonly loop: Loop;
  protected readonly core: CoreView;

  constructor(parts: Parts<Changed>, loop: Loop) {
    this.parts = parts;
    this.loop = loop;
    this.core = loop.core;
  }

  /** Time has passed: 10 to 50 ms on a busy node, up to an election timeout or two on an idle one. */
  tick?(nowMs: number): void;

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

  /** The replica has ended: fail all requests and cancel all timers. Called again if more requests come. */
  replicaEnded?(failure: Failure): void;

  /** Called after `replicaEnded`. Resolves once this component touches no file any more. */
  whenIdle?(): Promise<void>;
}

/** What a peer has said of itself when its link began. */
export interface PeerHello {
  /** `NO_CLUSTER` if its data directory belongs to none yet. */
  readonly clusterId: ClusterId;
  /** The newest version of the links that its program speaks. */
  readonly newestSpoken: number;
}
