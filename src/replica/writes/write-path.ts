import type { WriteCommand } from '../../kv/operations/operations.ts';
import { NO_NODE, type NodeId } from '../../raft/state/types.ts';
import { Component } from '../component.ts';
import type { Loop } from '../node-loop.ts';
import type { Parts } from '../parts.ts';
import { sendMessage } from '../peers/wire.ts';
import type { WriteCompletion } from '../types.ts';
import { NO_SESSION } from './own-session.ts';
import type { ProposalQueue } from './proposal-queue.ts';
import type { Proposer } from './proposer.ts';

/**
 * Takes the writes of this node's clients to the leader.
 *
 *   client ─▶ write-path.ts ─▶ leader: proposal-queue.ts ─▶ log ─ ─ committed ─ ─▶ each node: applier.ts
 *                  │ keeps each batch until it is applied                                    │ results
 *                  └────────────────────────▶ proposer.ts ◀──────────────────────────────────┘
 *
 * Batches are sent in order, each once. All that are not applied are sent again to the leader of a new term, over a new
 * link to the leader, and in a new session. Nothing else can lose one: a link delivers everything in order or breaks,
 * and a leader that drops what it has received never leads in the same term again.
 */
export class WritePath extends Component {
  readonly #proposer: Proposer;
  /** Gets the batches while this node leads. */
  readonly #proposals: Pick<ProposalQueue, 'add'>;
  /** To whom batches were sent last, and in which term. */
  #leader: NodeId = NO_NODE;
  #term = 0;
  /** Writes that were refused in this turn. They are told at its end, because `propose` must not call back. */
  readonly #refused: WriteCompletion[] = [];

  constructor(parts: Parts, loop: Loop, proposer: Proposer, proposals: Pick<ProposalQueue, 'add'>) {
    super(parts, loop);
    this.#proposer = proposer;
    this.#proposals = proposals;
  }

  /** Nothing waits to be proposed or applied, neither writes nor the registration of this node's session. */
  get isIdle(): boolean {
    const needsSession = this.#hasRights && this.#proposer.session.id === NO_SESSION;
    return !needsSession && this.#proposer.unapplied === 0;
  }

  /** Only a member with rights registers a session, and proposes in it. */
  get #hasRights(): boolean {
    return this.core.rights.lifecycle === 'normal';
  }

  propose(command: WriteCommand, completion: WriteCompletion): void {
    this.loop.scheduleTurn();
    if (this.core.clusterFull) this.#refused.push(completion);
    else this.#proposer.add(command, completion);
  }

  /** Makes a batch of the writes of this turn, and sends the leader what it lacks, as far as the link takes it. */
  endTurn(nowMs: number): void {
    const { leader, term } = this.core;
    const proposer = this.#proposer;
    this.#tellRefused();
    proposer.closeBatch(nowMs);
    if (leader === NO_NODE || !this.#hasRights) return;
    // The same leader may be lost and found again within a term. It still has what it was sent.
    if (leader !== this.#leader || term !== this.#term) proposer.sendAgain();
    this.#leader = leader;
    this.#term = term;
    if (proposer.session.id === NO_SESSION) proposer.session.register(nowMs, this.#send);
    else proposer.sendNew(this.#send);
  }

  /** Returns false if the link takes no more now. */
  readonly #send = (bytes: Buffer): boolean => {
    const { id, leader, term } = this.core;
    const proposal = { kind: 'proposal', term, bytes } as const;
    if (leader !== id) return sendMessage(this.parts, leader, proposal);
    this.#proposals.add(id, proposal);
    return true;
  };

  #tellRefused(): void {
    if (this.#refused.length === 0) return;
    for (const completion of this.#refused.splice(0)) completion.writeFailed('diskFull');
  }

  override linkUp(peer: NodeId): void {
    if (peer === this.#leader) this.#leader = NO_NODE;
  }

  override replicaEnded(): void {
    this.#tellRefused();
  }
}
