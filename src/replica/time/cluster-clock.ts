import { RaftkvError } from '../../base/errors.ts';
import { createRateLimitedLog } from '../../base/logger.ts';
import type { Heartbeat, NodeId } from '../../raft/state/types.ts';
import { Component } from '../component.ts';
import type { ClockedReply } from '../peers/messages.ts';

/**
 * The time that a leader writes into its entries: that of its own clock, unless a majority of the voters' clocks shows
 * another. So one clock that is wrong changes nothing (docs/why/time.md, "The time is that of a majority of the
 * clocks").
 *
 *   leader ─ heartbeat ─▶ voters ─ reply, with their time ─▶ leader: the latest time that a majority has reached
 *
 * A leader that does not know the clocks of a majority has no time, and its writes wait. That is so at the start of its
 * term, and when it wakes from a long pause: its own clock may be wrong by then, and what waits in its sockets may be
 * as old as the pause (docs/why/time.md, "A leader waits until it knows a majority of the clocks").
 */

/** How often the leader checks for wrong clocks. Samples come more often: see `heartbeatSent`. */
const SKEW_CHECK_INTERVAL_MS = 1_000;
/** An older reply no longer counts: clocks run at different speeds. */
const REPLY_AGE_MS_MAX = 10_000;
/**
 * A clock that differs by more from that of the majority is wrong. NTP
 * keeps clocks much closer, and a reply is seldom on its way for so long.
 */
const SKEW_MS_MAX = 1_000;
/**
 * While the time of the log is ahead of the clocks, it passes at half the speed: items then live up to twice as long.
 */
const CATCH_UP_SPEED = 0.5;

interface Reply {
  /** The peer's wall time minus this node's monotonic time when the reply arrived. */
  readonly offsetMs: number;
  /** When the heartbeat left, by the monotonic clock. */
  readonly askedAtMs: number;
}

/** The clocks of the voters. An *offset* is a wall time minus this node's monotonic time. */
interface Clocks {
  /** Those that are known. */
  readonly offsets: ReadonlyMap<NodeId, number>;
  /** The largest offset that a majority of the voters meets or exceeds; null if too few are known. */
  readonly majorityOffsetMs: number | null;
}

export class ClusterClock extends Component {
  readonly #rateLimitedLog = createRateLimitedLog(this.parts.clock, this.parts.logger);
  /** With a long election timeout, heartbeats are rare, and so are replies. */
  readonly #replyAgeMsMax = Math.max(REPLY_AGE_MS_MAX, 2 * this.parts.timing.electionTimeoutMs);
  /** A reply that takes longer does not count. It must be longer than the round trip of a slow link. */
  readonly #roundTripMsMax = Math.max(SKEW_MS_MAX, this.parts.timing.electionTimeoutMs);
  /** By peer: the heartbeat whose reply is the next sample of its clock, one at a time. */
  readonly #timed = new Map<NodeId, { readonly term: number; readonly round: number; readonly sentAtMs: number }>();
  readonly #replies = new Map<NodeId, Reply>();
  /** When this leader last checked for wrong clocks, by the monotonic clock. */
  #checkedAtMs = Number.NEGATIVE_INFINITY;
  #wrongClocks: readonly string[] = [];
  /** The offset of this node's wall clock when the clocks were last compared. */
  #ownOffsetMs = 0;
  /** The offset of the cluster's time. It holds until `#knownUntilMs`, when too many replies are too old. */
  #clusterOffsetMs = 0;
  #knownUntilMs = Number.NEGATIVE_INFINITY;
  /** When a jump of the own clock was noticed last. What was asked before that does not count. */
  #jumpedAtMs = 0;
  /** The last time that was given, and when. The time is 0 until the log has one. */
  #last = { timeMs: 0, atMs: 0 };

  /** Says of each clock that is wrong by how much. Empty if this node does not lead. */
  get wrongClocks(): readonly string[] {
    return this.core.leading === null ? [] : this.#wrongClocks;
  }

  heartbeatSent({ to, term, round }: Pick<Heartbeat, 'to' | 'term' | 'round'>): void {
    if (this.#timed.get(to)?.term === term) return;
    this.#timed.set(to, { term, round, sentAtMs: this.parts.clock.monotonicMs() });
  }

  heartbeatAnswered({ from, round, wallMs }: Pick<ClockedReply, 'from' | 'round' | 'wallMs'>): void {
    const timed = this.#timed.get(from);
    if (timed === undefined || round < timed.round) return;
    this.#timed.delete(from);
    // Replies come in order, so a reply to a later heartbeat shows that the timed one is lost.
    if (round === timed.round) this.#addSample(from, wallMs, timed.sentAtMs);
  }

  /** The clock of `peer` showed `wallMs` when it answered a heartbeat that had left at `askedAtMs`. */
  #addSample(peer: NodeId, wallMs: number, askedAtMs: number): void {
    const nowMs = this.parts.clock.monotonicMs();
    this.#noticeJump(nowMs);
    const roundTripMs = nowMs - askedAtMs;
    this.parts.metrics.roundTrip(peer, roundTripMs);
    // A late reply shows an old time. It may have waited in the socket while this process was paused.
    if (roundTripMs > this.#roundTripMsMax) return;
    if (askedAtMs < this.#jumpedAtMs) return;
    const known = this.#replies.get(peer);
    this.#replies.set(peer, { offsetMs: wallMs - nowMs, askedAtMs });
    // The first sample of a clock may reveal that this node's is slow. Items stored meanwhile would expire too early.
    if (known === undefined || nowMs > known.askedAtMs + this.#replyAgeMsMax) this.#computeTime(nowMs);
  }

  override timePassed(nowMs: number): void {
    // Also while it follows: a jump that is noticed only after an election would void the first replies.
    this.#noticeJump(nowMs);
    if (this.core.leading === null || !this.#refresh(nowMs)) return;
    if (nowMs < this.#checkedAtMs + SKEW_CHECK_INTERVAL_MS) return;
    this.#checkedAtMs = nowMs;
    this.#wrongClocks = this.#reportSkew(this.#computeTime(nowMs));
  }

  /** The time goes on from that of the state. */
  override leaderChanged(): void {
    const nowMs = this.parts.clock.monotonicMs();
    this.#wrongClocks = [];
    this.#last = { timeMs: this.parts.stateMachine.timeMs, atMs: nowMs };
    if (this.core.leading === null) return;
    this.#noticeJump(nowMs);
    this.#computeTime(nowMs);
  }

  /**
   * Returns the time for an entry of this leader, in milliseconds since the Unix epoch; null while it does not know the
   * clocks of a majority. Never goes back.
   */
  now(): number | null {
    const atMs = this.parts.clock.monotonicMs();
    if (!this.#refresh(atMs)) return null;
    const clockMs = atMs + this.#clusterOffsetMs;
    const nextMs = Math.max(clockMs, this.#last.timeMs + (atMs - this.#last.atMs) * CATCH_UP_SPEED);
    this.#last = { timeMs: nextMs, atMs };
    return Math.floor(nextMs);
  }

  /** Returns whether the time is known now. */
  #refresh(nowMs: number): boolean {
    this.#noticeJump(nowMs);
    if (nowMs > this.#knownUntilMs) this.#computeTime(nowMs);
    return nowMs <= this.#knownUntilMs;
  }

  /**
   * While a machine is suspended, its monotonic clock stands still and the other one goes on. So replies from before
   * look new, both those that were taken and those that are still in the sockets.
   */
  #noticeJump(nowMs: number): void {
    const ownOffsetMs = this.parts.clock.wallMs() - nowMs;
    if (Math.abs(ownOffsetMs - this.#ownOffsetMs) <= SKEW_MS_MAX) return;
    this.#ownOffsetMs = ownOffsetMs;
    this.#jumpedAtMs = nowMs;
    this.#replies.clear();
    this.#knownUntilMs = Number.NEGATIVE_INFINITY;
  }

  /** Computes the time anew, and the offset of the own clock from which a jump is noticed. */
  #computeTime(nowMs: number): Clocks {
    const { nodeId, clock } = this.parts;
    const { voters } = this.core.configurations.current;
    const ownOffsetMs = clock.wallMs() - nowMs;
    const offsets = new Map<NodeId, number>();
    const knownUntilMs: number[] = [];
    for (const id of voters) {
      const reply =
        id === nodeId ? { offsetMs: ownOffsetMs, askedAtMs: Number.POSITIVE_INFINITY } : this.#replies.get(id);
      if (reply === undefined || nowMs > reply.askedAtMs + this.#replyAgeMsMax) continue;
      offsets.set(id, reply.offsetMs);
      knownUntilMs.push(reply.askedAtMs + this.#replyAgeMsMax);
    }
    const latestOfMajority = (times: Iterable<number>) =>
      [...times].sort((one, other) => other - one)[Math.floor(voters.length / 2)] ?? null;
    const majorityOffsetMs = latestOfMajority(offsets.values());
    // The own clock is exact, and a reply is late by the time that it was on its way.
    const isRight = majorityOffsetMs === null || Math.abs(ownOffsetMs - majorityOffsetMs) <= SKEW_MS_MAX;
    this.#ownOffsetMs = ownOffsetMs;
    this.#clusterOffsetMs = isRight ? ownOffsetMs : majorityOffsetMs;
    this.#knownUntilMs = latestOfMajority(knownUntilMs) ?? Number.NEGATIVE_INFINITY;
    return { offsets, majorityOffsetMs };
  }

  #reportSkew({ offsets, majorityOffsetMs }: Clocks): readonly string[] {
    if (majorityOffsetMs === null) return [];
    const reported: string[] = [];
    for (const [id, offsetMs] of offsets) {
      const aheadMs = Math.round(offsetMs - majorityOffsetMs);
      if (Math.abs(aheadMs) <= SKEW_MS_MAX) continue;
      const error = skewed(id, aheadMs);
      this.#rateLimitedLog.warn(`clock ${id}`, error, { peer: id, aheadMs });
      reported.push(error.message);
    }
    return reported;
  }
}

function skewed(id: NodeId, aheadMs: number): RaftkvError {
  const seconds = (Math.abs(aheadMs) / 1000).toFixed(1);
  return new RaftkvError(
    'CLOCK_WRONG',
    `the clock of node ${id} is ${seconds} s ${aheadMs > 0 ? 'ahead of' : 'behind'} those of a majority`,
    'Synchronize the clocks, for example with NTP. The times at which items expire do not depend on this clock alone.',
  );
}
