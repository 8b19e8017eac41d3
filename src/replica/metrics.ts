// The replica's counters and latency histograms.

import type { Clock } from '../base/clock.ts';
import { DurationHistogram, Histogram } from '../base/metrics.ts';
import type { CoreView } from '../raft/state/core-view.ts';
import { NO_NODE, type NodeId } from '../raft/state/types.ts';

const BATCH_WRITES_BOUNDS = [1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1024, 4096];
const BATCH_BYTES_BOUNDS = [256, 1024, 4096, 16_384, 65_536, 262_144, 1_048_576, 4_194_304];
const SNAPSHOT_BOUNDS_SECONDS = [0.01, 0.05, 0.1, 0.5, 1, 5, 10, 30, 60, 300];

/** Reads that arrived in the same event loop iteration. */
interface ReadGroup {
  readonly completions: { readonly length: number };
  readonly arrivedAtMs: number;
}

/**
 * Counters and histograms since the replica started, exposed at `/metrics`. The clock is read once per applied entry
 * and once per read batch instead of per request, because reading it costs about as much as encoding a command.
 */
export class ReplicaMetrics {
  /** Number of elections in which this node was a candidate. */
  elections = 0;
  /** Number of times this node has seen a different node become leader. */
  leaderChanges = 0;
  /** Number of local client writes whose results were lost because a snapshot was installed. */
  writesOvertaken = 0;
  /** Heartbeat round-trip times per follower, measured while this node is leader. */
  readonly roundTrips = new Map<NodeId, DurationHistogram>();
  /** The most recent heartbeat round-trip time per follower. */
  readonly lastRoundTripMs = new Map<NodeId, number>();
  /** Latency of WAL writes. */
  readonly logWrites: DurationHistogram;
  /** Time from closing a local write batch until this node learns that it is committed. */
  readonly commits = new DurationHistogram();
  /** Time to apply one log entry, whichever node proposed it. */
  readonly applies = new DurationHistogram();
  /** Read and write latency, from accepting a client's request until its result is available. */
  readonly reads = new DurationHistogram();
  readonly writes = new DurationHistogram();
  readonly batchWrites = new Histogram(BATCH_WRITES_BOUNDS);
  readonly batchBytes = new Histogram(BATCH_BYTES_BOUNDS);
  /** Duration of the snapshots that this node has taken. */
  readonly snapshots = new DurationHistogram(SNAPSHOT_BOUNDS_SECONDS);
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  #lastLeader = NO_NODE;
  #hasServedReads = false;
  /** When applying the current entry started, which is also when the previous entry finished. */
  #applyStartedAtMs = 0;
  #lastApplyMs = 0;

  constructor(clock: Pick<Clock, 'monotonicMs'>, logWrites: DurationHistogram) {
    this.#clock = clock;
    this.logWrites = logWrites;
  }

  /** Call when the term or the leader has changed. */
  onLeaderChanged({ role, leader }: Pick<CoreView, 'role' | 'leader'>): void {
    if (role === 'candidate') this.elections++;
    if (leader === NO_NODE || leader === this.#lastLeader) return;
    this.#lastLeader = leader;
    this.leaderChanges++;
  }

  /** Records the round-trip time of a heartbeat to `peer`. */
  recordRoundTrip(peer: NodeId, roundTripMs: number): void {
    const roundTrips = this.roundTrips.get(peer) ?? new DurationHistogram();
    this.roundTrips.set(peer, roundTrips);
    roundTrips.recordMs(roundTripMs);
    this.lastRoundTripMs.set(peer, roundTripMs);
  }

  /** Call before applying a run of consecutive entries, to start the timer. */
  beginApplying(): void {
    this.#applyStartedAtMs = this.#clock.monotonicMs();
  }

  /** Call after applying a `data` entry, to record its duration. */
  recordEntryApplied(): void {
    const nowMs = this.#clock.monotonicMs();
    this.#lastApplyMs = nowMs - this.#applyStartedAtMs;
    this.applies.recordMs(this.#lastApplyMs);
    this.#applyStartedAtMs = nowMs;
  }

  /**
   * Call after `recordEntryApplied` if the entry was a local write batch. `writes` is the number of commands that got
   * results.
   */
  recordClientBatchApplied(acceptedAtMs: number, writes: number, bytes: number): void {
    const tookMs = this.#applyStartedAtMs - acceptedAtMs;
    this.commits.recordMs(tookMs - this.#lastApplyMs);
    this.writes.recordMs(tookMs, writes);
    this.batchWrites.record(writes);
    this.batchBytes.record(bytes);
  }

  /**
   * Records read latencies. The first batch after startup is skipped: it contains the node's own readiness check, which
   * would make an idle node report a latency of half a second.
   */
  recordReadsServed(batches: readonly { readonly groups: readonly ReadGroup[] }[]): void {
    if (!this.#hasServedReads) {
      this.#hasServedReads = true;
      return;
    }
    const nowMs = this.#clock.monotonicMs();
    for (const { groups } of batches) {
      for (const { completions, arrivedAtMs } of groups) this.reads.recordMs(nowMs - arrivedAtMs, completions.length);
    }
  }
}
