import { RaftkvError } from '../../base/errors.ts';
import { createRateLimitedLog } from '../../base/logger.ts';
import type { Heartbeat, NodeId } from '../../raft/state/types.ts';
import { Component } from '../component.ts';
import type { Parts } from '../parts.ts';
import type { ClockedReply } from '../peers/messages.ts';

/**
 * The time that a leader writes into its entries: that of its own clock, unless a majority of the voters' clocks shows
 * another. So one clock that is wrong changes nothing while the others are a majority (docs/why/time.md, "The time is
 * that of a majority of the clocks"). If they are not, a slow clock makes items live longer; none expires early.
 *
 *   heartbeat ─▶ reply, with the voter's time ─▶ `PeerClocks` ─▶ the latest time that a majority has reached
 *
 * A leader that does not know the clocks of a majority has no time, and its writes wait. That is so at the start of its
 * term, and when it wakes from a long pause: its own clock may be wrong by then, and what waits in its sockets may be
 * as old as the pause (docs/why/time.md, "A leader waits until it knows a majority of the clocks").
 */

/** How often the leader checks for wrong clocks. */
const SKEW_CHECK_INTERVAL_MS = 1_000;
/**
 * While the time of the log is ahead of the clocks, it passes at half the speed: items then live up to twice as long.
 */
const CATCH_UP_SPEED = 0.5;

/** A comparison of the voters' clocks. An *offset* is a wall time minus this node's monotonic time. */
interface Comparison {
  /** Those that are known, this node's included. */
  readonly samples: ReadonlyMap<NodeId, Sample>;
  readonly ownOffsetMs: number;
  /** The largest offset that a majority meets or exceeds, valid while a majority is known. Null if none is. */
  readonly majority: Sample | null;
}

export class ClusterClock extends Component {
  readonly #rateLimitedLog = createRateLimitedLog(this.parts.clock, this.parts.logger);
  readonly #peers = new PeerClocks(this.parts);
  /** The newest one. */
  #comparison: Comparison = { samples: new Map(), ownOffsetMs: 0, majority: null };
  /** When this leader last checked for wrong clocks, by the monotonic clock. */
  #checkedAtMs = Number.NEGATIVE_INFINITY;
  #wrongClocks: readonly string[] = [];
  /** The last time that was given, and when. The time is 0 until the log has one. */
  #last = { timeMs: 0, atMs: 0 };

  /** Says of each clock that is wrong by how much. Empty if this node does not lead. */
  get wrongClocks(): readonly string[] {
    return this.core.leading === null ? [] : this.#wrongClocks;
  }

  heartbeatSent(heartbeat: Pick<Heartbeat, 'to' | 'term' | 'round'>): void {
    this.#peers.heartbeatSent(heartbeat);
  }

  heartbeatAnswered(reply: Pick<ClockedReply, 'from' | 'round' | 'wallMs'>): void {
    const nowMs = this.parts.clock.monotonicMs();
    this.#noticeJump(nowMs);
    // The first sample of a clock may reveal that this node's is slow. Items stored meanwhile would expire too early.
    if (this.#peers.heartbeatAnswered(reply, nowMs)) this.#compare(nowMs);
  }

  override timePassed(nowMs: number): void {
    // Also while it follows: a jump that is noticed only after an election would void the first replies.
    this.#noticeJump(nowMs);
    if (this.core.leading === null || nowMs < this.#checkedAtMs + SKEW_CHECK_INTERVAL_MS) return;
    const { samples, majority } = this.#compare(nowMs);
    if (majority === null) return;
    this.#checkedAtMs = nowMs;
    const wrong = findWrongClocks(samples, majority, this.core.configurations.current.voters.length);
    for (const { error, ...fields } of wrong) this.#rateLimitedLog.warn(`clock ${fields.peer}`, error, fields);
    this.#wrongClocks = wrong.map(({ error }) => error.message);
  }

  /** The time goes on from that of the state. */
  override leaderChanged(): void {
    const nowMs = this.parts.clock.monotonicMs();
    this.#wrongClocks = [];
    this.#last = { timeMs: this.parts.stateMachine.timeMs, atMs: nowMs };
    this.#noticeJump(nowMs);
    this.#compare(nowMs);
  }

  /**
   * Advances the time of this leader's entries to the present and returns it, in milliseconds since the Unix epoch.
   * Null while the leader does not know the clocks of a majority. The time never goes back.
   */
  advance(): number | null {
    const atMs = this.parts.clock.monotonicMs();
    this.#noticeJump(atMs);
    const known = this.#comparison.majority;
    const { ownOffsetMs, majority } =
      known !== null && atMs <= known.countsUntilMs ? this.#comparison : this.#compare(atMs);
    if (majority === null) return null;
    // The own clock is exact, and a reply is late by the time that it was on its way.
    const isRight = Math.abs(ownOffsetMs - majority.offsetMs) <= SKEW_MS_MAX;
    const clockMs = atMs + (isRight ? ownOffsetMs : majority.offsetMs);
    const timeMs = Math.max(clockMs, this.#last.timeMs + (atMs - this.#last.atMs) * CATCH_UP_SPEED);
    this.#last = { timeMs, atMs };
    return Math.floor(timeMs);
  }

  /**
   * While a machine is suspended, its monotonic clock stands still and the other one goes on. So replies from before
   * look new, both those that were taken and those that are still in the sockets.
   */
  #noticeJump(nowMs: number): void {
    if (Math.abs(this.parts.clock.wallMs() - nowMs - this.#comparison.ownOffsetMs) <= SKEW_MS_MAX) return;
    this.#peers.forget(nowMs);
    this.#compare(nowMs);
  }

  #compare(nowMs: number): Comparison {
    const { voters } = this.core.configurations.current;
    const own = { offsetMs: this.parts.clock.wallMs() - nowMs, countsUntilMs: Number.POSITIVE_INFINITY };
    const samples = new Map<NodeId, Sample>();
    for (const id of voters) {
      const sample = id === this.parts.nodeId ? own : this.#peers.sampleOf(id, nowMs);
      if (sample !== undefined) samples.set(id, sample);
    }
    this.#comparison = {
      samples,
      ownOffsetMs: own.offsetMs,
      majority: majorityOf([...samples.values()], voters.length),
    };
    return this.#comparison;
  }
}

function majorityOf(samples: readonly Sample[], voters: number): Sample | null {
  const reachedByMajority = (field: keyof Sample) =>
    samples.map((sample) => sample[field]).sort((one, other) => other - one)[Math.floor(voters / 2)];
  const offsetMs = reachedByMajority('offsetMs');
  const countsUntilMs = reachedByMajority('countsUntilMs');
  return offsetMs === undefined || countsUntilMs === undefined ? null : { offsetMs, countsUntilMs };
}

/** An older sample no longer counts: clocks run at different speeds. */
const SAMPLE_AGE_MS_MAX = 10_000;
/**
 * A clock that differs by more from that of the majority is wrong. NTP keeps clocks much closer, and a reply is seldom
 * on its way for this long.
 */
const SKEW_MS_MAX = 1_000;

/** What is known of one clock. */
interface Sample {
  /** Its wall time minus this node's monotonic time. */
  readonly offsetMs: number;
  /** By the monotonic clock. */
  readonly countsUntilMs: number;
}

/**
 * What a leader knows of the clocks of its peers. Replies to heartbeats bring their time, so samples come as often as
 * heartbeats leave (`heartbeatIntervalMs`), but from each peer one at a time.
 */
class PeerClocks {
  readonly #parts: Parts;
  /** With a long election timeout, heartbeats are rare, and so are samples. */
  readonly #sampleAgeMsMax: number;
  /** A reply that takes longer does not count. It must be longer than the round trip of a slow link. */
  readonly #roundTripMsMax: number;
  /** By peer: the heartbeat whose reply is the next sample. */
  readonly #timed = new Map<NodeId, { readonly term: number; readonly round: number; readonly sentAtMs: number }>();
  readonly #samples = new Map<NodeId, Sample>();
  /** What was asked before does not count. */
  #forgottenAtMs = 0;

  constructor(parts: Parts) {
    this.#parts = parts;
    this.#sampleAgeMsMax = Math.max(SAMPLE_AGE_MS_MAX, 2 * parts.timing.electionTimeoutMs);
    this.#roundTripMsMax = Math.max(SKEW_MS_MAX, parts.timing.electionTimeoutMs);
  }

  /** Undefined if there is none that counts. */
  sampleOf(peer: NodeId, nowMs: number): Sample | undefined {
    const sample = this.#samples.get(peer);
    return sample !== undefined && nowMs <= sample.countsUntilMs ? sample : undefined;
  }

  heartbeatSent({ to, term, round }: Pick<Heartbeat, 'to' | 'term' | 'round'>): void {
    if (this.#timed.get(to)?.term === term) return;
    this.#timed.set(to, { term, round, sentAtMs: this.#parts.clock.monotonicMs() });
  }

  /** Returns whether a clock is known now that was not. */
  heartbeatAnswered({ from, round, wallMs }: Pick<ClockedReply, 'from' | 'round' | 'wallMs'>, nowMs: number): boolean {
    const timed = this.#timed.get(from);
    if (timed === undefined || round < timed.round) return false;
    this.#timed.delete(from);
    // Replies come in order, so a reply to a later heartbeat shows that the timed one is lost.
    if (round > timed.round) return false;
    const roundTripMs = nowMs - timed.sentAtMs;
    this.#parts.metrics.roundTrip(from, roundTripMs);
    // A late reply shows an old time. It may have waited in the socket while this process was paused.
    if (roundTripMs > this.#roundTripMsMax) return false;
    if (timed.sentAtMs < this.#forgottenAtMs) return false;
    const wasKnown = this.sampleOf(from, nowMs) !== undefined;
    this.#samples.set(from, { offsetMs: wallMs - nowMs, countsUntilMs: timed.sentAtMs + this.#sampleAgeMsMax });
    return !wasKnown;
  }

  /** Forgets all samples, also those that are still on their way. */
  forget(nowMs: number): void {
    this.#forgottenAtMs = nowMs;
    this.#samples.clear();
  }
}

interface WrongClock {
  readonly peer: NodeId;
  readonly aheadMs: number;
  readonly error: RaftkvError;
}

/**
 * The clocks that differ from the one that the cluster goes by, `used`. If no majority of the voters agrees with that
 * one, it may be the wrong one itself, so the message names both nodes.
 */
function findWrongClocks(samples: ReadonlyMap<NodeId, Sample>, used: Sample, voters: number): WrongClock[] {
  const clocks = [...samples].map(([peer, { offsetMs }]) => ({ peer, aheadMs: Math.round(offsetMs - used.offsetMs) }));
  const wrong = clocks.filter(({ aheadMs }) => Math.abs(aheadMs) > SKEW_MS_MAX);
  const others =
    2 * (clocks.length - wrong.length) > voters
      ? 'those of a majority'
      : `that of node ${clocks.find(({ aheadMs }) => aheadMs === 0)?.peer}; either may be wrong`;
  return wrong.map(({ peer, aheadMs }) => {
    const seconds = (Math.abs(aheadMs) / 1000).toFixed(1);
    const error = new RaftkvError(
      'CLOCK_WRONG',
      `the clock of node ${peer} is ${seconds} s ${aheadMs > 0 ? 'ahead of' : 'behind'} ${others}`,
      'Synchronize the clocks, for example with NTP. The times at which items expire do not depend on this clock alone.',
    );
    return { peer, aheadMs, error };
  });
}
