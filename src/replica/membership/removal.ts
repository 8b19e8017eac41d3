import { isJoint, isMember, leaveJoint } from '../../raft/state/configuration.ts';
import type { Configuration, NodeId } from '../../raft/state/types.ts';
import { Component } from '../component.ts';

/**
 * How a member notices that it is being removed, and that it was.
 *
 *   a change without it is committed ─▶ `onLeaving`: its clients go elsewhere while it can still answer them
 *   a majority refuses its links     ─▶ `onRemoved`: its process ends
 */
export class Removal extends Component {
  /** The committed configuration that was looked at last. */
  #seen: Configuration | null = null;
  #isLeaving = false;
  /** Members that say that this node was removed. */
  readonly #saidBy = new Set<NodeId>();
  #isReported = false;

  override entriesApplied(): void {
    const { configurations, id } = this.core;
    const { configuration } = configurations.committed;
    if (configuration === this.#seen) return;
    this.#seen = configuration;
    // A committed joint configuration is left for its new half, whoever leads (§4.3).
    const next = isJoint(configuration) ? leaveJoint(configuration) : configuration;
    const isLeaving = !isMember(next, id) && (this.#isLeaving || isMember(configuration, id));
    if (isLeaving === this.#isLeaving) return;
    this.#isLeaving = isLeaving;
    this.parts.onLeaving(isLeaving);
  }

  /** A peer that accepts a link does not take this node for removed any more. */
  override linkUp(peer: NodeId): void {
    this.#saidBy.delete(peer);
  }

  /**
   * A peer refused a link because its committed configuration says that this node was removed. This is the only way in
   * which a node learns of its removal. It ends once a majority of the voters that it knows say so: a single one may
   * have an older configuration than this node, from before this node was added again.
   */
  saysRemoved(peer: NodeId): void {
    const { id: self, rights, configurations } = this.core;
    // A node without rights may be a new one under an id that was used before, and wait to be added. The addition may
    // be in its own log already while the nodes that refuse it still lack that entry.
    if (rights.lifecycle !== 'normal') return;
    this.#saidBy.add(peer);
    const others = configurations.current.voters.filter((id) => id !== self);
    const agreeing = others.filter((id) => this.#saidBy.has(id));
    if (agreeing.length * 2 <= others.length || this.#isReported) return;
    this.#isReported = true;
    this.parts.onRemoved();
  }
}
