import type { Input, NodeId } from '../../raft/state/types.ts';
import { Component } from '../component.ts';
import type { ReplicaContext } from '../context.ts';
import type { Loop } from '../node-loop.ts';
import type { Expiry } from '../time/expiry.ts';

/**
 * Expires due items before a ReadIndex request, local or from a follower, reaches the core. An item expires only when a
 * log entry advances cluster time past its deadline, so that entry must precede the read.
 *
 * Normally the leader appends the clock entry if needed and the read proceeds at once. A leader that is new or is
 * transferring leadership cannot append yet, so reads are held until it can or until it steps down. Otherwise the first
 * read after an hour without a leader would return items that expired during that hour.
 */
export class ReadGate extends Component {
  readonly #expiry: Pick<Expiry, 'expireDueItems'>;
  /**
   * The held read request of each node. A node accepts only the response to its newest request, so older ones are
   * replaced.
   */
  readonly #heldReads = new Map<NodeId, Input>();

  constructor(context: ReplicaContext, loop: Loop, expiry: Pick<Expiry, 'expireDueItems'>) {
    super(context, loop);
    this.#expiry = expiry;
  }

  /**
   * Appends a clock entry if items are due to expire and then passes the read to the core, or holds the read if that is
   * not possible yet.
   */
  expireThenRead(reader: NodeId, input: Input): void {
    // Until a leader has applied the first entry of its term, its state machine may be missing items.
    const knowsAllItems = this.context.stateMachine.appliedIndex >= (this.core.leading?.firstIndex ?? 0);
    if (knowsAllItems && this.#expiry.expireDueItems() === 'done') this.loop.step(input);
    else this.#heldReads.set(reader, input);
  }

  /** Retries the held reads. */
  override onIterationEnd(): void {
    if (this.#heldReads.size === 0) return;
    const held = [...this.#heldReads];
    this.#heldReads.clear();
    for (const [reader, input] of held) this.expireThenRead(reader, input);
  }

  /** Drops the peer's held read, because the peer may reconnect with a different data directory. */
  override onPeerDisconnected(peer: NodeId): void {
    this.#heldReads.delete(peer);
  }
}
