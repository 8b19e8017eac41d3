import type { CoreOptions } from '../raft/state/core.ts';

/** The limits that an operator may set. Their defaults are in `config/schema.ts`. */
interface ConfiguredLimits {
  /** The largest item and store. Each batch carries both, so that all replicas refuse the same writes. */
  readonly itemBytesMax: number;
  readonly storeBytesMax: number;
  /** Accepted and not yet applied; beyond it the ports stop reading. Bounds this node's memory and the leader's. */
  readonly pendingWriteBytesMax: number;
  /** Log since the last snapshot that makes a node take one. Bounds the disk, and what a restart has to apply. */
  readonly snapshotLogBytes: number;
  /** The time between two checkpoints, at which the replicas compare their states. */
  readonly checkpointIntervalMs: number;
}

/** The limits that operators and tests set, each with its reason. Others stand where they apply. */
export interface ReplicaLimits extends ConfiguredLimits, Pick<CoreOptions, 'appendBytesMax' | 'flow'> {
  /**
   * A turn that gathers more than this is split into several batches, so that no frame or log write grows without
   * bound: with the largest item added to it, one still fits a frame.
   */
  readonly batchBytesMax: number;
  /**
   * Time that all long work of a node may take in one turn of the event loop. Each short request waits for a few turns
   * (docs/why/speed.md, "Long work has half a millisecond in a turn").
   */
  readonly longWorkMs: number;
  /** While an entry is applied, the clock is read after each such number of bytes: about 0.2 ms of work. */
  readonly applyStepBytes: number;
  /** Log entries kept in memory for followers that lag a little; older ones are read back from the log file. */
  readonly logCacheBytesMax: number;
  /** Log before the newest snapshot that is kept for followers that lag: cheaper for them than a snapshot. */
  readonly logTailBytes: number;
  /** The largest slice of a snapshot that is encoded at once: it takes about a millisecond. */
  readonly snapshotChunkBytes: number;
  /** A piece of a snapshot file that travels as one frame. */
  readonly transferPieceBytes: number;
  /** Pieces asked for ahead: enough to keep a link busy, few enough to be no burden. Bounds what waits for the disk. */
  readonly transferPiecesMax: number;
  /**
   * How long all members have to know a level before the leader raises the cluster to it: time to go back to the older
   * program.
   */
  readonly levelDelayMs: number;
}

const KIB = 1024;
const MIB = 1024 * KIB;

export const DEFAULT_LIMITS: Omit<ReplicaLimits, keyof ConfiguredLimits> = {
  batchBytesMax: MIB,
  // Larger appends are split, so that a heartbeat after one never waits long.
  appendBytesMax: MIB,
  flow: { inflightMessagesMax: 256, inflightBytesMax: 16 * MIB },
  longWorkMs: 0.5,
  applyStepBytes: 4 * KIB,
  logCacheBytesMax: 32 * MIB,
  logTailBytes: 16 * MIB,
  snapshotChunkBytes: 64 * KIB,
  transferPieceBytes: 256 * KIB,
  transferPiecesMax: 4,
  levelDelayMs: 60 * 60 * 1000,
};

/** Those that have no default, and any others. */
export type LimitOptions = ConfiguredLimits & Partial<ReplicaLimits>;
