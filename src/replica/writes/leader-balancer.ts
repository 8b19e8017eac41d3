import { acceptsProposals } from '../../raft/own-log.ts';
import { NO_NODE, type NodeId } from '../../raft/state/types.ts';
import { Component } from '../component.ts';

/**
 * Proposes a transfer of leadership to the follower that proposes nearly all writes (docs/why/raft.md, "Leadership goes
 * to the node that nearly all writes use"), because a write at the leader is answered two messages sooner than one at a
 * follower. A transfer pauses writes for a few milliseconds, so it takes several windows that agree, and is not
 * repeated for a while.
 */

/** The length of one window in which batches are counted per proposer. */
const WINDOW_MS = 500;
/** The number of windows in a row that must agree on the proposer. */
const WINDOWS_AGREEING = 2;
/** A window with fewer batches is not decisive. */
const BATCHES_PER_WINDOW_MIN = 50;
/** The share of all batches that one proposer must reach. */
const SHARE_MIN = 0.9;
/**
 * The pause after a transfer, successful or not.
 * Otherwise two busy clients could move leadership back and forth.
 */
const PAUSE_MS = 10_000;

export class LeaderBalancer extends Component {
  readonly #batches = new Map<NodeId, number>();
  #windowEndsMs = 0;
  #dominant: NodeId = NO_NODE;
  #windowsWon = 0;
  #quietUntilMs = 0;

  /** The leader took a batch of `proposer`. */
  count(proposer: NodeId): void {
    this.#batches.set(proposer, (this.#batches.get(proposer) ?? 0) + 1);
  }

  override leaderChanged(): void {
    this.#dominant = NO_NODE;
    this.#startWindow(this.parts.clock.monotonicMs());
  }

  override timePassed(nowMs: number): void {
    const to = acceptsProposals(this.core) ? this.#successor(nowMs) : NO_NODE;
    if (to !== NO_NODE) this.loop.step({ kind: 'transferLeadership', to });
  }

  /** The node that should lead instead of this one, or `NO_NODE`. */
  #successor(nowMs: number): NodeId {
    if (nowMs < this.#windowEndsMs) return NO_NODE;
    const winner = this.#winner();
    this.#windowsWon = winner === this.#dominant ? this.#windowsWon + 1 : 1;
    this.#dominant = winner;
    this.#startWindow(nowMs);
    if (winner === NO_NODE || winner === this.parts.nodeId) return NO_NODE;
    if (this.#windowsWon < WINDOWS_AGREEING || nowMs < this.#quietUntilMs) return NO_NODE;
    this.#quietUntilMs = nowMs + PAUSE_MS;
    return winner;
  }

  #startWindow(nowMs: number): void {
    this.#batches.clear();
    this.#windowEndsMs = nowMs + WINDOW_MS;
  }

  #winner(): NodeId {
    let all = 0;
    let most = 0;
    let winner: NodeId = NO_NODE;
    for (const [proposer, batches] of this.#batches) {
      all += batches;
      if (batches <= most) continue;
      most = batches;
      winner = proposer;
    }
    return all >= BATCHES_PER_WINDOW_MIN && most >= all * SHARE_MIN ? winner : NO_NODE;
  }
}
