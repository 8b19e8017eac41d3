import type { Heartbeat, NodeId } from '../../raft/state/types.ts';
import type { Parts } from '../parts.ts';
import type { ClockedReply } from '../peers/messages.ts';

/** An older sample no longer counts: clocks run at different speeds. */
const SAMPLE_AGE_MS_MAX = 10_000;
/**
 * A clock that differs by more from that of the majority is wrong. NTP keeps clocks much closer, and a reply is seldom
 * on its way for this long.
 */
export const SKEW_MS_MAX = 1_000;

/** What is known of one clock. */
export interface Sample {
  /** Its wall time minus this node's monotonic time. */
  readonly offsetMs: number;
  /** By the monotonic clock. */
  readonly countsUntilMs: number;
}

/**
 * What a leader knows of the clocks of its peers. Replies to heartbeats bring their time, so samples come as often as
 * heartbeats leave (`heartbeatIntervalMs`), but from each peer one at a time.
 */
export class PeerClocks {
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
