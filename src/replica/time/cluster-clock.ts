import { RaftkvError } from '../../base/errors.ts';
import { createRateLimitedLog } from '../../base/logger.ts';
import type { Heartbeat, NodeId } from '../../raft/state/types.ts';
import { Component } from '../component.ts';
import type { Parts } from '../parts.ts';
import type { TimedHeartbeatReply } from '../peers/messages.ts';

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
  readonly samples: ReadonlyMap<NodeId, ClockSample>;
  readonly ownOffsetMs: number;
  /** The largest offset that a majority meets or exceeds, valid while a majority is known. Null if none is. */
  readonly majority: ClockSample | null;
}

export class ClusterClock extends Component {
  readonly #rateLimitedLog = createRateLimitedLog(this.parts.clock, this.parts.logger);
  readonly #peers = new PeerClocks(this.parts);
  /** The newest one. */
  #comparison: Comparison = { samples: new Map(), ownOffsetMs: 0, majority: null };
  /** When this leader last checked for wrong clocks, by the monotonic clock. */
  #checkedAtMs = Number.NEGATIVE_INFINITY;
  #skewWarnings: readonly string[] = [];
  /** The last time that was given, and when. The time is 0 until the log has one. */
  #last = { timeMs: 0, atMs: 0 };

  /** Says of each clock that is wrong by how much. Empty if this node does not lead. */
  get skewWarnings(): readonly string[] {
    return this.core.leading === null ? [] : this.#skewWarnings;
  }

  heartbeatSent(heartbeat: Pick<Heartbeat, 'to' | 'term' | 'round'>): void {
    this.#peers.heartbeatSent(heartbeat);
  }

  handleHeartbeatReply(reply: Pick<TimedHeartbeatReply, 'from' | 'round' | 'wallMs'>): void {
    const nowMs = this.parts.clock.monotonicMs();
    this.#detectClockJump(nowMs);
    // The first sample of a clock may reveal that this node's is slow. Items stored meanwhile would expire too early.
    if (this.#peers.handleHeartbeatReply(reply, nowMs)) this.#compare(nowMs);
  }

  override onTimer(nowMs: number): void {
    // Also while it follows: a jump that is noticed only after an election would void the first replies.
    this.#detectClockJump(nowMs);
    if (this.core.leading === null || nowMs < this.#checkedAtMs + SKEW_CHECK_INTERVAL_MS) return;
    const { samples, majority } = this.#compare(nowMs);
    if (majority === null) return;
    this.#checkedAtMs = nowMs;
    const skewed = findSkewedClocks(samples, majority, this.core.configurations.current.voters.length);
    for (const { error, ...fields } of skewed) this.#rateLimitedLog.warn(`clock ${fields.peer}`, error, fields);
    this.#skewWarnings = skewed.map(({ error }) => error.message);
  }

  /** The time goes on from that of the state. */
  override leaderChanged(): void {
    const nowMs = this.parts.clock.monotonicMs();
    this.#skewWarnings = [];
    this.#last = { timeMs: this.parts.stateMachine.timeMs, atMs: nowMs };
    this.#detectClockJump(nowMs);
    this.#compare(nowMs);
  }

  /**
   * Advances the time of this leader's entries to the present and returns it, in milliseconds since the Unix epoch.
   * Null while the leader does not know the clocks of a majority. The time never goes back.
   */
  advance(): number | null {
    const atMs = this.parts.clock.monotonicMs();
    this.#detectClockJump(atMs);
    const known = this.#comparison.majority;
    const { ownOffsetMs, majority } =
      known !== null && atMs <= known.validUntilMs ? this.#comparison : this.#compare(atMs);
    if (majority === null) return null;
    // The own clock is exact, and a reply is late by the time that it was on its way.
    const isOwnClockAccurate = Math.abs(ownOffsetMs - majority.offsetMs) <= SKEW_MS_MAX;
    const clockMs = atMs + (isOwnClockAccurate ? ownOffsetMs : majority.offsetMs);
    const timeMs = Math.max(clockMs, this.#last.timeMs + (atMs - this.#last.atMs) * CATCH_UP_SPEED);
    this.#last = { timeMs, atMs };
    return Math.floor(timeMs);
  }

  /**
   * While a machine is suspended, its monotonic clock stands still and the other one goes on. So replies from before
   * look new, both those that were taken and those that are still in the sockets.
   */
  #detectClockJump(nowMs: number): void {
    if (Math.abs(this.parts.clock.wallMs() - nowMs - this.#comparison.ownOffsetMs) <= SKEW_MS_MAX) return;
    this.#peers.reset(nowMs);
    this.#compare(nowMs);
  }

  #compare(nowMs: number): Comparison {
    const { voters } = this.core.configurations.current;
    const own = { offsetMs: this.parts.clock.wallMs() - nowMs, validUntilMs: Number.POSITIVE_INFINITY };
    const samples = new Map<NodeId, ClockSample>();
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

function majorityOf(samples: readonly ClockSample[], voters: number): ClockSample | null {
  const reachedByMajority = (field: keyof ClockSample) =>
    samples.map((sample) => sample[field]).sort((a, b) => b - a)[Math.floor(voters / 2)];
  const offsetMs = reachedByMajority('offsetMs');
  const validUntilMs = reachedByMajority('validUntilMs');
  return offsetMs === undefined || validUntilMs === undefined ? null : { offsetMs, validUntilMs };
}

/** An older sample no longer counts: clocks run at different speeds. */
const SAMPLE_AGE_MS_MAX = 10_000;
/**
 * A clock that differs by more from that of the majority is wrong. NTP keeps clocks much closer, and a reply is seldom
 * on its way for this long.
 */
const SKEW_MS_MAX = 1_000;

/** What is known of one clock. */
interface ClockSample {
  /** Its wall time minus this node's monotonic time. */
  readonly offsetMs: number;
  /** By the monotonic clock. */
  readonly validUntilMs: number;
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
  readonly #timedHeartbeats = new Map<
    NodeId,
    { readonly term: number; readonly round: number; readonly sentAtMs: number }
  >();
  readonly #samples = new Map<NodeId, ClockSample>();
  /** What was asked before does not count. */
  #resetAtMs = 0;

  constructor(parts: Parts) {
    this.#parts = parts;
    this.#sampleAgeMsMax = Math.max(SAMPLE_AGE_MS_MAX, 2 * parts.timing.electionTimeoutMs);
    this.#roundTripMsMax = Math.max(SKEW_MS_MAX, parts.timing.electionTimeoutMs);
  }

  /** Undefined if there is none that counts. */
  sampleOf(peer: NodeId, nowMs: number): ClockSample | undefined {
    const sample = this.#samples.get(peer);
    return sample !== undefined && nowMs <= sample.validUntilMs ? sample : undefined;
  }

  heartbeatSent({ to, term, round }: Pick<Heartbeat, 'to' | 'term' | 'round'>): void {
    if (this.#timedHeartbeats.get(to)?.term === term) return;
    this.#timedHeartbeats.set(to, { term, round, sentAtMs: this.#parts.clock.monotonicMs() });
  }

  /** Returns whether a clock is known now that was not. */
  handleHeartbeatReply(
    { from, round, wallMs }: Pick<TimedHeartbeatReply, 'from' | 'round' | 'wallMs'>,
    nowMs: number,
  ): boolean {
    const timed = this.#timedHeartbeats.get(from);
    if (timed === undefined || round < timed.round) return false;
    this.#timedHeartbeats.delete(from);
    // Replies come in order, so a reply to a later heartbeat shows that the timed one is lost.
    if (round > timed.round) return false;
    const roundTripMs = nowMs - timed.sentAtMs;
    this.#parts.metrics.recordRoundTrip(from, roundTripMs);
    // A late reply shows an old time. It may have waited in the socket while this process was paused.
    if (roundTripMs > this.#roundTripMsMax) return false;
    if (timed.sentAtMs < this.#resetAtMs) return false;
    const wasKnown = this.sampleOf(from, nowMs) !== undefined;
    this.#samples.set(from, { offsetMs: wallMs - nowMs, validUntilMs: timed.sentAtMs + this.#sampleAgeMsMax });
    return !wasKnown;
  }

  /** Forgets all samples, also those that are still on their way. */
  reset(nowMs: number): void {
    this.#resetAtMs = nowMs;
    this.#samples.clear();
  }
}

interface SkewedClock {
  readonly peer: NodeId;
  readonly aheadMs: number;
  readonly error: RaftkvError;
}

/**
 * The clocks that differ from the one that the cluster goes by, `used`. If no majority of the voters agrees with that
 * one, it may be the wrong one itself, so the message names both nodes.
 */
function findSkewedClocks(
  samples: ReadonlyMap<NodeId, ClockSample>,
  reference: ClockSample,
  voters: number,
): SkewedClock[] {
  const clocks = [...samples].map(([peer, { offsetMs }]) => ({
    peer,
    aheadMs: Math.round(offsetMs - reference.offsetMs),
  }));
  const skewed = clocks.filter(({ aheadMs }) => Math.abs(aheadMs) > SKEW_MS_MAX);
  const others =
    2 * (clocks.length - skewed.length) > voters
      ? 'those of a majority'
      : `that of node ${clocks.find(({ aheadMs }) => aheadMs === 0)?.peer}; either may be wrong`;
  return skewed.map(({ peer, aheadMs }) => {
    const seconds = (Math.abs(aheadMs) / 1000).toFixed(1);
    const error = new RaftkvError(
      'CLOCK_WRONG',
      `the clock of node ${peer} is ${seconds} s ${aheadMs > 0 ? 'ahead of' : 'behind'} ${others}`,
      'Synchronize the clocks, for example with NTP. The times at which items expire do not depend on this clock alone.',
    );
    return { peer, aheadMs, error };
  });
}
