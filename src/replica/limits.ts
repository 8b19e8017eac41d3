// The replica's size and time limits, with their defaults.

import type { CoreOptions } from '../raft/state/core.ts';

/** The limits that an operator can configure. Their defaults are in `config/schema.ts`. */
interface ConfiguredLimits {
  /** Maximum item size and store size. Every batch carries both values, so that all replicas reject the same writes. */
  readonly itemBytesMax: number;
  readonly storeBytesMax: number;
  /**
   * Maximum size of accepted but unapplied writes. Above it, the client ports stop reading, which bounds memory use on
   * this node and on the leader.
   */
  readonly pendingWriteBytesMax: number;
  /**
   * Log growth since the last snapshot that triggers a new snapshot. Bounds disk usage and replay time after a restart.
   */
  readonly snapshotLogBytes: number;
  /** Interval between checkpoints, at which the replicas compare digests of their state. */
  readonly checkpointIntervalMs: number;
}

/** All limits that operators or tests can override. Fixed limits are defined next to the code that uses them. */
export interface ReplicaLimits extends ConfiguredLimits, Pick<CoreOptions, 'appendBytesMax' | 'flow'> {
  /**
   * Size at which a write batch is closed and a new one started, which bounds frames and WAL writes. A full batch plus
   * the largest item still fits into one frame.
   */
  readonly batchBytesMax: number;
  /**
   * Time budget for all background work in one event loop iteration. It adds to the latency of small requests, each of
   * which spans a few iterations: a `set` pays for it three times. Applying entries may take ten times as long, because
   * replies are waiting.
   */
  readonly longWorkMs: number;
  /** How many bytes of an entry are applied between checks of the time slice: about 0.2 ms of work. */
  readonly applyStepBytes: number;
  /** Size of the in-memory entry cache for slightly lagging followers. Older entries are read from the WAL. */
  readonly logCacheBytesMax: number;
  /**
   * How much log to retain before the newest snapshot, so that lagging followers can catch up without a snapshot
   * transfer.
   */
  readonly logTailBytes: number;
  /** Maximum amount of snapshot data encoded in one step, which takes about a millisecond. */
  readonly snapshotChunkBytes: number;
  /** Size of the chunks in which a snapshot file is sent to a follower, one per frame. */
  readonly transferChunkBytes: number;
  /**
   * Maximum number of snapshot chunks requested but not yet written to disk. Keeps the connection busy while bounding
   * memory use.
   */
  readonly transferChunksMax: number;
  /**
   * How long all members must have supported a new cluster level before the leader raises it. This is the operator's
   * window for rolling back.
   */
  readonly levelDelayMs: number;
  /** Average time between measurements of the round trips to other voters, while all of them are short. */
  readonly probeIntervalMs: number;
}

const KIB = 1024;
const MIB = 1024 * KIB;

export const DEFAULT_LIMITS: Omit<ReplicaLimits, keyof ConfiguredLimits> = {
  batchBytesMax: MIB,
  // Larger appends are split so that they do not delay the heartbeats queued after them.
  appendBytesMax: MIB,
  // Appends are acknowledged only once synced. With a small window, a follower's clients would wait for its slow disk.
  flow: { inflightMessagesMax: 16_384, inflightBytesMax: 16 * MIB },
  longWorkMs: 0.5,
  applyStepBytes: 4 * KIB,
  logCacheBytesMax: 32 * MIB,
  logTailBytes: 16 * MIB,
  snapshotChunkBytes: 64 * KIB,
  transferChunkBytes: 256 * KIB,
  transferChunksMax: 4,
  levelDelayMs: 60 * 60 * 1000,
  probeIntervalMs: 1000,
};

/**
 * The limits that a caller passes: the configured limits, which are required, and optional overrides for the others.
 */
export type LimitOptions = ConfiguredLimits & Partial<ReplicaLimits>;
