// Tracks whether this node may have missed a withdrawal of access (docs/internals/design/access.md).

import { NO_NODE, type NodeId } from '../../raft/state/types.ts';
import { Component, NEVER } from '../component.ts';
import type { ReplicaContext } from '../context.ts';
import type { Loop } from '../node-loop.ts';
import type { ReadCompletion, Replica } from '../replica.ts';

/**
 * The leader sends each agreement ahead of later read indexes. A node that has completed a linearizable read is
 * therefore up to date, and stays so until it loses its leader or stops running.
 */
export class LeaderContact extends Component {
  readonly #reads: Pick<Replica, 'read'>;
  /** Identifies the current period of unbroken contact. */
  #period = 0;
  #confirmedPeriod = -1;
  #lastAwakeMs = this.context.clock.monotonicMs();

  constructor(context: ReplicaContext, loop: Loop, reads: Pick<Replica, 'read'>) {
    super(context, loop);
    this.#reads = reads;
  }

  /** Whether the node has the leader's agreement, except for one that is in flight. */
  isConfirmed(): boolean {
    // After a pause, the clients' sockets can be read before the peers' and before any timer fires.
    this.onTimer(this.context.clock.monotonicMs());
    return this.#confirmedPeriod === this.#period;
  }

  /** Calls back once the node has every agreement that was reached before this call. */
  confirm(completion: ReadCompletion): void {
    const period = this.#period;
    this.#reads.read({
      onReadReady: () => {
        if (this.core.leader !== NO_NODE) this.#confirmedPeriod = period;
        completion.onReadReady();
      },
      onReadFailed: (failure) => completion.onReadFailed(failure),
    });
  }

  override onLeaderChanged(): void {
    this.#period++;
  }

  /** A learner keeps its leader however long it is cut off. */
  override onPeerDisconnected(peer: NodeId): void {
    if (peer === this.core.leader) this.#period++;
  }

  /** Only a node that relies on the contact has to tell a pause from idleness. */
  override deadlineMs(): number {
    return this.#confirmedPeriod === this.#period
      ? this.#lastAwakeMs + this.context.timing.electionTimeoutMs / 2
      : NEVER;
  }

  override onTimer(nowMs: number): void {
    if (nowMs - this.#lastAwakeMs > this.context.timing.electionTimeoutMs) this.#period++;
    this.#lastAwakeMs = nowMs;
  }
}
