// Exchanges the nodes' rights, so that none honors what a majority has withdrawn (docs/internals/design/access.md).

import { NO_NODE, type NodeId } from '../../raft/state/types.ts';
import type { ReferenceNodes } from '../../storage/meta.ts';
import { Component } from '../component.ts';
import type { ReplicaContext } from '../context.ts';
import type { MetaWriter } from '../membership/membership.ts';
import type { Loop } from '../node-loop.ts';
import type { AccessMessage } from '../peers/messages.ts';
import { sendMessage } from '../peers/wire.ts';
import { ALL_RIGHTS, agreeOnRights, areSameRights, type Rights } from '../rights.ts';

const NO_REFERENCE: ReferenceNodes = { term: 0, sequence: 0, ids: [] };

/** Every node reports its rights to all peers, and the leader sends back those that a majority has. */
export class AccessAgreement extends Component {
  readonly #metaWriter: Pick<MetaWriter, 'write'>;
  #own: Rights;
  #agreed = ALL_RIGHTS;
  /** What the node enforces: the agreement, unless the node has had no leader since it reloaded its files. */
  #enforced = ALL_RIGHTS;
  #reference = this.context.meta.referenceNodes ?? NO_REFERENCE;
  /** The reference nodes that were named with `#agreed`. A report can bring newer ones. */
  #referenceOfAgreed = NO_REFERENCE;
  /** The term in which this node last reported its rights. */
  #reportedTerm = this.core.term;
  /** The latest report of each connected peer that has sent one. */
  readonly #reports = new Map<NodeId, AccessMessage>();
  /** The connected peers. */
  readonly #peers = new Set<NodeId>();
  /** The peers that do not have the current version of each message. A full send buffer drops messages. */
  readonly #unsent = { accessReport: new Set<NodeId>(), accessAgreement: new Set<NodeId>() };
  /** The term and the voters for which this node, as the leader, last counted the votes. */
  #counted: { readonly term: number; readonly voters: readonly NodeId[] } | null = null;

  constructor(context: ReplicaContext, loop: Loop, metaWriter: Pick<MetaWriter, 'write'>) {
    super(context, loop);
    this.#metaWriter = metaWriter;
    this.#own = context.access?.rights ?? ALL_RIGHTS;
  }

  /** Called when the node has reloaded its files. */
  setRights(rights: Rights): void {
    this.#own = rights;
    // Nobody can agree to new files without a majority, and they may be how an operator logs in to repair it.
    const { leader, id } = this.core;
    if (leader !== id && !this.#peers.has(leader)) this.#enforce(ALL_RIGHTS);
    this.#broadcast('accessReport');
    this.#countVotes();
  }

  receive(peer: NodeId, message: AccessMessage): void {
    this.#keepIfNewer(message.reference);
    if (message.kind === 'accessReport') {
      this.#reports.set(peer, message);
      this.#countVotes();
    } else if (message.term >= this.core.term) this.#adopt(message.rights, message.reference);
  }

  override onPeerConnected(peer: NodeId): void {
    this.#peers.add(peer);
    this.#reports.delete(peer);
    // A learner keeps its leader while it is cut off.
    if (peer === this.core.leader) this.#enforce(this.#agreed);
    for (const peers of Object.values(this.#unsent)) peers.add(peer);
    this.#countVotes();
    this.#sendUnsent();
  }

  override onPeerDisconnected(peer: NodeId): void {
    for (const peers of [this.#peers, this.#reports, ...Object.values(this.#unsent)]) peers.delete(peer);
  }

  /** The report precedes this node's vote, which waits for the disk. A new leader thus has a majority of them. */
  override onLeaderChanged(): void {
    if (this.#reportedTerm !== this.core.term) this.#broadcast('accessReport');
    this.#reportedTerm = this.core.term;
    this.#countVotes();
    if (this.core.leader !== NO_NODE) this.#enforce(this.#agreed);
  }

  override onTimer(): void {
    if (this.#counted?.voters !== this.core.configurations.current.voters) this.#countVotes();
    this.#sendUnsent();
  }

  #countVotes(): void {
    if (this.core.leading === null) return;
    const { term, configurations } = this.core;
    const { voters } = configurations.current;
    const votes = new Map<NodeId, Rights>();
    for (const id of voters) {
      const vote = this.#voteOf(id);
      if (vote !== null) votes.set(id, vote);
    }
    if (2 * votes.size <= voters.length) return;
    const { sequence, ids } = this.#reference;
    const agreed = agreeOnRights(votes, voters.length, ids);
    const matching = this.#findMatchingNodes(voters, votes, agreed);
    const isNewReference = matching.join() !== ids.join();
    if (isNewReference) this.#keepIfNewer({ term, sequence: sequence + 1, ids: matching });
    const isNew = isNewReference || this.#counted?.term !== term || !areSameRights(agreed, this.#agreed);
    this.#counted = { term, voters };
    this.#adopt(agreed, this.#reference);
    if (isNew) this.#broadcast('accessAgreement');
  }

  /**
   * An absent reference node remains one while the agreement is the same. It could otherwise return just as the last
   * other one fails, and the users whom only those two know would be locked out.
   */
  #findMatchingNodes(voters: readonly NodeId[], votes: ReadonlyMap<NodeId, Rights>, agreed: Rights): NodeId[] {
    // A cluster without logins has nothing to decide, and so nothing to write to disk.
    if ([...votes.values()].every((vote) => areSameRights(vote, ALL_RIGHTS))) return [];
    const { term, sequence, ids } = this.#referenceOfAgreed;
    const isNewest = term === this.#reference.term && sequence === this.#reference.sequence;
    const isUnchanged = isNewest && areSameRights(agreed, this.#agreed);
    return voters.filter((id) => {
      const vote = votes.get(id);
      return vote === undefined ? isUnchanged && ids.includes(id) : areSameRights(vote, agreed);
    });
  }

  /** Returns null for an absent voter. A report of an earlier term may be from before this node was cut off. */
  #voteOf(id: NodeId): Rights | null {
    if (id === this.core.id) return this.#own;
    const report = this.#reports.get(id);
    return report?.term === this.core.term ? report.rights : null;
  }

  #adopt(agreed: Rights, reference: ReferenceNodes): void {
    this.#agreed = agreed;
    this.#referenceOfAgreed = reference;
    this.#enforce(agreed);
  }

  #enforce(rights: Rights): void {
    if (areSameRights(rights, this.#enforced)) return;
    this.#enforced = rights;
    this.context.access?.onAgreed(rights);
  }

  #keepIfNewer(reference: ReferenceNodes): void {
    if ((reference.term - this.#reference.term || reference.sequence - this.#reference.sequence) <= 0) return;
    this.#reference = reference;
    this.#metaWriter.write({ referenceNodes: reference });
  }

  #broadcast(kind: AccessMessage['kind']): void {
    for (const peer of this.#peers) this.#unsent[kind].add(peer);
    this.#sendUnsent();
  }

  #sendUnsent(): void {
    const { term, leading } = this.core;
    const send = (kind: AccessMessage['kind'], rights: Rights) => {
      for (const peer of this.#unsent[kind])
        if (sendMessage(this.context, peer, { kind, term, rights, reference: this.#reference }))
          this.#unsent[kind].delete(peer);
    };
    send('accessReport', this.#own);
    if (leading !== null && this.#counted?.term === term) send('accessAgreement', this.#agreed);
  }
}
