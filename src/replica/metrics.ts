import type { Clock } from '../base/clock.ts';
import { DurationHistogram, Histogram } from '../base/metrics.ts';
import type { CoreView } from '../raft/state/core-view.ts';
import { NO_NODE, type NodeId } from '../raft/state/types.ts';

const BATCH_WRITES_BOUNDS = [1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1024, 4096];
const BATCH_BYTES_BOUNDS = [256, 1024, 4096, 16_384, 65_536, 262_144, 1_048_576, 4_194_304];
const SNAPSHOT_BOUNDS_SECONDS = [0.01, 0.05, 0.1, 0.5, 1, 5, 10, 30, 60, 300];

/** Reads that arrived in one turn of the event loop. */
interface ReadGroup {
  readonly completions: { readonly length: number };
  readonly arrivedAtMs: number;
}

/**
 * What one replica has counted and measured since its start, for `/metrics`. The clock is read once per applied entry
 * and once per batch of reads, not per request: reading it costs about as much as encoding a command.
 */
export class ReplicaMetrics {
  /** Campaigns of this node for a new term. */
  elections = 0;
  /** How often this node has learned of a leader other than the last one. */
  leaderChanges = 0;
  /** Writes of this node's clients whose results were lost when a snapshot was installed. */
  writesOvertaken = 0;
  /** From a heartbeat of this node, while it leads, to the answer of each follower. */
  readonly roundTrips = new Map<NodeId, DurationHistogram>();
  /** The last of them. */
  readonly lastRoundTripMs = new Map<NodeId, number>();
  /** Writes to the log file. */
  readonly logWrites: DurationHistogram;
  /** From when a batch of this node's clients is complete until this node knows that it is committed. */
  readonly commits = new DurationHistogram();
  /** The execution of one log entry, from any node. */
  readonly applies = new DurationHistogram();
  /** From when this node accepts requests of its clients until it has their results. */
  readonly reads = new DurationHistogram();
  readonly writes = new DurationHistogram();
  readonly batchWrites = new Histogram(BATCH_WRITES_BOUNDS);
  readonly batchBytes = new Histogram(BATCH_BYTES_BOUNDS);
  /** Snapshots that this node has taken. */
  readonly snapshots = new DurationHistogram(SNAPSHOT_BOUNDS_SECONDS);
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  #lastLeader = NO_NODE;
  #hasServedReads = false;
  /** When the application of the next entry began, which is when that of the last one ended. */
  #applyStartedAtMs = 0;
  #lastApplyMs = 0;

  constructor(clock: Pick<Clock, 'monotonicMs'>, logWrites: DurationHistogram) {
    this.#clock = clock;
    this.logWrites = logWrites;
  }

  /** To be called when the term or the leader has changed. */
  leaderChanged({ role, leader }: Pick<CoreView, 'role' | 'leader'>): void {
    if (role === 'candidate') this.elections++;
    if (leader === NO_NODE || leader === this.#lastLeader) return;
    this.#lastLeader = leader;
    this.leaderChanges++;
  }

  /** `peer` has answered a heartbeat. */
  recordRoundTrip(peer: NodeId, roundTripMs: number): void {
    const roundTrips = this.roundTrips.get(peer) ?? new DurationHistogram();
    this.roundTrips.set(peer, roundTrips);
    roundTrips.recordMs(roundTripMs);
    this.lastRoundTripMs.set(peer, roundTripMs);
  }

  /** Entries are about to be applied, one after the other. */
  beginApplying(): void {
    this.#applyStartedAtMs = this.#clock.monotonicMs();
  }

  /** An entry with data was applied. */
  entryApplied(): void {
    const nowMs = this.#clock.monotonicMs();
    this.#lastApplyMs = nowMs - this.#applyStartedAtMs;
    this.applies.recordMs(this.#lastApplyMs);
    this.#applyStartedAtMs = nowMs;
  }

  /** That entry was a batch of this node's clients, and its `writes` commands have their results. */
  clientBatchApplied(acceptedAtMs: number, writes: number, bytes: number): void {
    const tookMs = this.#applyStartedAtMs - acceptedAtMs;
    this.commits.recordMs(tookMs - this.#lastApplyMs);
    this.writes.recordMs(tookMs, writes);
    this.batchWrites.record(writes);
    this.batchBytes.record(bytes);
  }

  /**
   * The first batch since the start is not measured. It has the read with which the node finds out that it can serve,
   * and would show an idle node with a latency of half a second.
   */
  readsServed(batches: readonly { readonly groups: readonly ReadGroup[] }[]): void {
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
