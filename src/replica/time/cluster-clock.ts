import { RaftkvError } from '../../base/errors.ts';
import { createRateLimitedLog } from '../../base/logger.ts';
import type { Heartbeat, NodeId } from '../../raft/state/types.ts';
import { Component } from '../component.ts';
import type { ReplicaContext } from '../context.ts';
import type { TimedHeartbeatReply } from '../peers/messages.ts';

/**
 * Computes the cluster time that a leader stamps on its entries. It is the leader's own clock unless a majority of the
 * voters' clocks disagree, so one wrong clock has no effect while the others form a majority
 * (docs/internals/design/time.md, "Cluster time follows the majority of clocks"). Without such a majority, a slow clock
 * makes items live longer, but none expires early.
 *
 *   heartbeat ─▶ response with the voter's time ─▶ `PeerClocks` ─▶ latest time that a majority has reached
 *
 * Writes wait until the leader has clock samples from a majority. This happens at the start of a term and after a long
 * process pause, when the leader's own clock may be wrong and the responses in its sockets may be as old as the pause
 * (docs/internals/design/time.md, "A leader waits for a majority of clocks").
 *
 * Stepping down after a pause would not help, because the successor may have been suspended too. Freezing the time
 * would make it jump later.
 */

/** How often the leader checks for clock skew. */
const SKEW_CHECK_INTERVAL_MS = 1_000;
/**
 * The rate at which cluster time advances while it is ahead of the clocks. Items live up to twice as long in the
 * meantime.
 */
const CLUSTER_TIME_RATE_WHILE_AHEAD = 0.5;

/** A comparison of the voters' clocks. An *offset* is a wall time minus this node's monotonic time. */
interface ClockComparison {
  /** The valid clock samples by voter, including this node's own. */
  readonly samples: ReadonlyMap<NodeId, ClockSample>;
  readonly ownOffsetMs: number;
  /**
   * The largest offset that a majority meets or exceeds, valid until too few samples remain. Null without samples from
   * a majority.
   */
  readonly majority: ClockSample | null;
}

export class ClusterClock extends Component {
  readonly #rateLimitedLog = createRateLimitedLog(this.context.clock, this.context.logger);
  readonly #peerClocks = new PeerClocks(this.context);
  /** The most recent comparison of the voters' clocks. */
  #comparison: ClockComparison = { samples: new Map(), ownOffsetMs: 0, majority: null };
  /** The monotonic time of this leader's last clock skew check. */
  #skewCheckedAtMs = Number.NEGATIVE_INFINITY;
  #skewWarnings: readonly string[] = [];
  /**
   * The cluster time last returned by `advance`, and the monotonic time of that call. `timeMs` is 0 until the log has a
   * timestamp.
   */
  #lastClusterTime = { timeMs: 0, atMs: 0 };

  /** One message per skewed clock, stating how far off it is. Empty unless this node is the leader. */
  get skewWarnings(): readonly string[] {
    return this.core.leading === null ? [] : this.#skewWarnings;
  }

  onHeartbeatSent(heartbeat: Pick<Heartbeat, 'to' | 'term' | 'round'>): void {
    this.#peerClocks.onHeartbeatSent(heartbeat);
  }

  handleHeartbeatReply(reply: Pick<TimedHeartbeatReply, 'from' | 'round' | 'wallMs'>): void {
    const nowMs = this.context.clock.monotonicMs();
    this.#detectClockJump(nowMs);
    // A peer's first sample may reveal that this node's clock is slow. Compare now, or items stored until the next
    // comparison would expire early.
    if (this.#peerClocks.handleHeartbeatReply(reply, nowMs)) this.#compareClocks(nowMs);
  }

  override onTimer(nowMs: number): void {
    // Followers check too: detecting a jump only after winning an election would invalidate the first heartbeat
    // responses.
    this.#detectClockJump(nowMs);
    if (this.core.leading === null || nowMs < this.#skewCheckedAtMs + SKEW_CHECK_INTERVAL_MS) return;
    const { samples, majority } = this.#compareClocks(nowMs);
    if (majority === null) return;
    this.#skewCheckedAtMs = nowMs;
    const skewed = findSkewedClocks(samples, majority, this.core.configurations.current.voters.length);
    for (const { error, ...fields } of skewed) this.#rateLimitedLog.warn(`clock ${fields.peer}`, error, fields);
    this.#skewWarnings = skewed.map(({ error }) => error.message);
  }

  /** Resumes cluster time from the state machine's time. */
  override onLeaderChanged(): void {
    const nowMs = this.context.clock.monotonicMs();
    this.#skewWarnings = [];
    this.#lastClusterTime = { timeMs: this.context.stateMachine.timeMs, atMs: nowMs };
    this.#detectClockJump(nowMs);
    this.#compareClocks(nowMs);
  }

  /**
   * Advances the cluster time for new entries and returns it, in milliseconds since the Unix epoch. The time never
   * decreases. Returns null while the leader lacks clock samples from a majority.
   */
  advance(): number | null {
    const atMs = this.context.clock.monotonicMs();
    this.#detectClockJump(atMs);
    const known = this.#comparison.majority;
    const { ownOffsetMs, majority } =
      known !== null && atMs <= known.validUntilMs ? this.#comparison : this.#compareClocks(atMs);
    if (majority === null) return null;
    // Prefer the local clock if it is close to the majority's, because peer samples lag by the network delay.
    const isOwnClockAccurate = Math.abs(ownOffsetMs - majority.offsetMs) <= SKEW_MS_MAX;
    const clockMs = atMs + (isOwnClockAccurate ? ownOffsetMs : majority.offsetMs);
    const timeMs = Math.max(
      clockMs,
      this.#lastClusterTime.timeMs + (atMs - this.#lastClusterTime.atMs) * CLUSTER_TIME_RATE_WHILE_AHEAD,
    );
    this.#lastClusterTime = { timeMs, atMs };
    return Math.floor(timeMs);
  }

  /**
   * Discards all samples if the wall clock has jumped relative to the monotonic clock. While a machine is suspended,
   * only its wall clock advances, so old responses (already processed or still in the sockets) would look fresh.
   *
   * Reconnecting would also flush them, but followers would take the closed connections for a leader failure.
   */
  #detectClockJump(nowMs: number): void {
    if (Math.abs(this.context.clock.wallMs() - nowMs - this.#comparison.ownOffsetMs) <= SKEW_MS_MAX) return;
    this.#peerClocks.reset(nowMs);
    this.#compareClocks(nowMs);
  }

  #compareClocks(nowMs: number): ClockComparison {
    const { voters } = this.core.configurations.current;
    const own = { offsetMs: this.context.clock.wallMs() - nowMs, validUntilMs: Number.POSITIVE_INFINITY };
    const samples = new Map<NodeId, ClockSample>();
    for (const id of voters) {
      const sample = id === this.context.nodeId ? own : this.#peerClocks.sampleOf(id, nowMs);
      if (sample !== undefined) samples.set(id, sample);
    }
    this.#comparison = {
      samples,
      ownOffsetMs: own.offsetMs,
      majority: majorityClockSample([...samples.values()], voters.length),
    };
    return this.#comparison;
  }
}

function majorityClockSample(samples: readonly ClockSample[], voters: number): ClockSample | null {
  const reachedByMajority = (field: keyof ClockSample) =>
    samples.map((sample) => sample[field]).sort((a, b) => b - a)[Math.floor(voters / 2)];
  const offsetMs = reachedByMajority('offsetMs');
  const validUntilMs = reachedByMajority('validUntilMs');
  return offsetMs === undefined || validUntilMs === undefined ? null : { offsetMs, validUntilMs };
}

/** Maximum age of a clock sample. Older samples are ignored because clocks drift. */
const SAMPLE_AGE_MS_MAX = 10_000;
/**
 * A clock that differs from the majority's by more than this is considered wrong. NTP keeps clocks much closer, and
 * responses rarely take this long.
 */
const SKEW_MS_MAX = 1_000;

/** One measurement of a node's clock. */
interface ClockSample {
  /** The node's wall time minus this node's monotonic time. */
  readonly offsetMs: number;
  /** The monotonic time at which the sample expires. */
  readonly validUntilMs: number;
}

/**
 * The leader's samples of its peers' clocks, taken from heartbeat responses. Samples arrive at most once per
 * `heartbeatIntervalMs`, and only one heartbeat per peer is timed at once.
 *
 * The leader knows when it sent the heartbeat, so it can bound a sample's age. Unsolicited samples would have no known
 * age. If all nodes were suspended together, as with `docker pause`, old samples would wait in the sockets and look
 * fresh, and newly stored items would expire immediately.
 */
class PeerClocks {
  readonly #context: ReplicaContext;
  /**
   * Maximum sample age. It grows with the election timeout, because heartbeats and thus samples are then less frequent.
   */
  readonly #sampleAgeMsMax: number;
  /** Responses slower than this are not used as samples. Must exceed the round-trip time of a slow network. */
  readonly #roundTripMsMax: number;
  /** For each peer, the heartbeat whose response will provide the next sample. */
  readonly #timedHeartbeats = new Map<
    NodeId,
    { readonly term: number; readonly round: number; readonly sentAtMs: number }
  >();
  readonly #samples = new Map<NodeId, ClockSample>();
  /** When `reset` was last called. Responses to heartbeats sent before then are ignored. */
  #resetAtMs = 0;

  constructor(context: ReplicaContext) {
    this.#context = context;
    this.#sampleAgeMsMax = Math.max(SAMPLE_AGE_MS_MAX, 2 * context.timing.electionTimeoutMs);
    this.#roundTripMsMax = Math.max(SKEW_MS_MAX, context.timing.electionTimeoutMs);
  }

  /** Returns the peer's clock sample, or undefined if it is missing or has expired. */
  sampleOf(peer: NodeId, nowMs: number): ClockSample | undefined {
    const sample = this.#samples.get(peer);
    return sample !== undefined && nowMs <= sample.validUntilMs ? sample : undefined;
  }

  onHeartbeatSent({ to, term, round }: Pick<Heartbeat, 'to' | 'term' | 'round'>): void {
    if (this.#timedHeartbeats.get(to)?.term === term) return;
    this.#timedHeartbeats.set(to, { term, round, sentAtMs: this.#context.clock.monotonicMs() });
  }

  /**
   * Records a clock sample from a heartbeat response. Returns true if the peer had no valid sample before and has one
   * now.
   */
  handleHeartbeatReply(
    { from, round, wallMs }: Pick<TimedHeartbeatReply, 'from' | 'round' | 'wallMs'>,
    nowMs: number,
  ): boolean {
    const timed = this.#timedHeartbeats.get(from);
    if (timed === undefined || round < timed.round) return false;
    this.#timedHeartbeats.delete(from);
    // Responses arrive in order, so a response to a later heartbeat means that the timed heartbeat was lost.
    if (round > timed.round) return false;
    const roundTripMs = nowMs - timed.sentAtMs;
    this.#context.metrics.recordRoundTrip(from, roundTripMs);
    // A late response carries a stale time. It may have been waiting in the socket while this process was paused.
    if (roundTripMs > this.#roundTripMsMax) return false;
    if (timed.sentAtMs < this.#resetAtMs) return false;
    const wasKnown = this.sampleOf(from, nowMs) !== undefined;
    this.#samples.set(from, { offsetMs: wallMs - nowMs, validUntilMs: timed.sentAtMs + this.#sampleAgeMsMax });
    return !wasKnown;
  }

  /** Discards all samples, including those of heartbeats still in flight. */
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
 * Returns the clocks that deviate from `reference`, the clock that determines cluster time. If no majority of voters
 * agrees with the reference, it may itself be wrong, so the message names both nodes.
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
      'Synchronize the clocks, for example with NTP. Item expiration does not depend on this clock alone.',
    );
    return { peer, aheadMs, error };
  });
}
