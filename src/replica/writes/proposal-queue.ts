import { REGISTRATION_SEQUENCE, readBatchHeader, stampBatchTime } from '../../kv/operations/batch.ts';
import type { LeaderPlacement } from '../../placement/leader-placement.ts';
import { acceptsProposals, proposalRoomBytes } from '../../raft/own-log.ts';
import { ENTRY_HEADER_BYTES } from '../../raft/state/entry.ts';
import { entryCost } from '../../raft/state/log.ts';
import type { NodeId } from '../../raft/state/types.ts';
import { Component } from '../component.ts';
import type { Loop } from '../node-loop.ts';
import type { Parts } from '../parts.ts';
import type { Proposal } from '../peers/messages.ts';
import type { ClusterClock } from '../time/cluster-clock.ts';

/**
 * The batches that a leader has received, from its own proposer and those of the others, until it appends them to its
 * log at the end of the turn. It writes the cluster's time into each, so they also wait while a new leader does not
 * know the clocks of a majority yet (`ClusterClock`).
 *
 * Proposers send batches again to a new leader and over a new link (`Proposer`), so a batch may be in the log
 * already. The session table of the state machine skips each copy, but copies must not fill the log. Suppose that the
 * disks of both followers hang, so that nothing is committed, and the link of node 2 breaks again and again. With each
 * new link the leader would append all that waits at node 2 once more.
 *
 * So when its term begins, and when batches come over a new link, a leader first applies what its log had at that
 * moment. Then the session table shows which of the batches that wait are copies, and these are dropped.
 */
export class ProposalQueue extends Component {
  readonly #clusterClock: Pick<ClusterClock, 'advance'>;
  readonly #placement: Pick<LeaderPlacement, 'countBatch'>;
  /** Oldest first. */
  #batches: Buffer[] = [];
  /** Entries of this leader's log up to here may hold copies of what is sent again. */
  #duplicatesUpTo = 0;
  /** By peer that has proposed nothing over its new link yet: the end of the log when that link began. */
  readonly #lastIndexAtConnect = new Map<NodeId, number>();

  constructor(
    parts: Parts,
    loop: Loop,
    clusterClock: Pick<ClusterClock, 'advance'>,
    placement: Pick<LeaderPlacement, 'countBatch'>,
  ) {
    super(parts, loop);
    this.#clusterClock = clusterClock;
    this.#placement = placement;
  }

  override leaderChanged(): void {
    const { leading, log } = this.core;
    if (leading === null) {
      this.#batches = [];
      return;
    }
    this.#duplicatesUpTo = log.lastIndex;
    // These indexes are of the log as it was. It may have been truncated since.
    this.#lastIndexAtConnect.clear();
  }

  /** `peer` sends again, over its new link, what it had sent over the last one. */
  override linkUp(peer: NodeId): void {
    this.#batches = this.#batches.filter((bytes) => readBatchHeader(bytes, ENTRY_HEADER_BYTES).proposer !== peer);
    this.#lastIndexAtConnect.set(peer, this.core.log.lastIndex);
  }

  /**
   * Adds a batch that node `from` has proposed. It is dropped if this node does not lead in its term: the proposer will
   * hear of another term, and send the batch to the leader of that. The time and the header of the entry are written
   * into the bytes of the proposal, so nothing else may use them.
   */
  add(from: NodeId, { term, bytes }: Proposal): void {
    if (this.core.leading === null || this.core.term !== term) return;
    // This is not done in `linkUp`, because a link that comes and goes would then hold up the writes of all nodes.
    this.#duplicatesUpTo = Math.max(this.#duplicatesUpTo, this.#lastIndexAtConnect.get(from) ?? 0);
    this.#lastIndexAtConnect.delete(from);
    this.#batches.push(bytes);
    this.#placement.countBatch(from);
  }

  /**
   * Appends batches to the log, as many as it has room for. Those that are left take up room at their
   * proposers, which push back on their clients.
   */
  appendToLog(): void {
    const { core } = this;
    // While leadership is being handed over, all batches wait.
    if (this.#batches.length === 0 || !acceptsProposals(core)) return;
    if (this.parts.stateMachine.appliedIndex < this.#duplicatesUpTo) return;
    const capacityBytes = proposalRoomBytes(core);
    if (capacityBytes <= 0) return;
    const timeMs = this.#clusterClock.advance();
    if (timeMs === null) return;
    const batches = this.#dequeue(timeMs, capacityBytes);
    if (batches.length > 0) this.loop.step({ kind: 'propose', batches });
  }

  /** Removes the oldest batches until they fill `roomBytes`; the last one may exceed it. */
  #dequeue(timeMs: number, capacityBytes: number): Buffer[] {
    const batches: Buffer[] = [];
    let count = 0;
    let remainingBytes = capacityBytes;
    for (const bytes of this.#batches) {
      if (remainingBytes <= 0) break;
      count++;
      if (this.#isObsolete(bytes)) continue;
      stampBatchTime(bytes, ENTRY_HEADER_BYTES, timeMs);
      remainingBytes -= entryCost(bytes);
      batches.push(bytes);
    }
    this.#batches.splice(0, count);
    return batches;
  }

  /** Whether the batch was applied, or never will be because its session has ended. */
  #isObsolete(bytes: Buffer): boolean {
    const { proposer, sessionId, sequence } = readBatchHeader(bytes, ENTRY_HEADER_BYTES);
    const session = this.parts.stateMachine.session(proposer);
    if (session === undefined || sequence === REGISTRATION_SEQUENCE) return false;
    return sessionId < session.sessionId || (sessionId === session.sessionId && sequence <= session.lastSequence);
  }
}
