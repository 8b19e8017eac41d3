import type { Input, NodeId } from '../../raft/state/types.ts';
import { Component } from '../component.ts';
import type { Loop } from '../node-loop.ts';
import type { Parts } from '../parts.ts';
import type { Expiry } from '../time/expiry.ts';

/**
 * Every request for a ReadIndex passes here on its way into the core, from this node's `ReadPath` or from a follower.
 * Raft needs no such stage, but items that expire do: an item is gone only once an entry says that its time has come.
 *
 * Nearly always the gate is open: if an item is due, the leader appends that entry, and the read follows it. A leader
 * that is new, or hands over, can't append the entry yet, and reads wait here until it can, or leads no more. Otherwise
 * the first read after an hour without a leader would show what has expired in that hour.
 */
export class ReadGate extends Component {
  readonly #expiry: Pick<Expiry, 'expireDue'>;
  /** By the node that asks: the input of its read. A node counts only the answer to its newest one. */
  readonly #heldReads = new Map<NodeId, Input>();

  constructor(parts: Parts, loop: Loop, expiry: Pick<Expiry, 'expireDue'>) {
    super(parts, loop);
    this.#expiry = expiry;
  }

  /** Has the leader append an entry for the items that are due, and lets the read into the core after it. */
  expireThenRead(reader: NodeId, input: Input): void {
    // Until a leader has applied its first entry, it may not know all items.
    const knowsAllItems = this.parts.stateMachine.appliedIndex >= (this.core.leading?.firstIndex ?? 0);
    if (knowsAllItems && this.#expiry.expireDue() === 'done') this.loop.step(input);
    else this.#heldReads.set(reader, input);
  }

  /** The reads that wait try again. */
  override onIterationEnd(): void {
    if (this.#heldReads.size === 0) return;
    const held = [...this.#heldReads];
    this.#heldReads.clear();
    for (const [reader, input] of held) this.expireThenRead(reader, input);
  }

  /** Another data directory may be at the end of the next link. */
  override peerDisconnected(peer: NodeId): void {
    this.#heldReads.delete(peer);
  }
}
