import type { DurationHistogram } from '../../base/metrics.ts';
import type { Segment } from '../segments/files.ts';
import type { SealedSegment } from '../segments/retention.ts';
import type { EntryLocations } from './entries.ts';

/** The interface of the write-ahead log (WAL) and the types that describe its recovery. */

/** One write to the log. Hard states and entries are opaque bytes to the WAL. */
export interface WalWrite {
  /**
   * A log reset, or null. It discards all existing entries, so that the next entry is `reset.index + 1`. It is written
   * before this write's hard state and entries, and in the same block as the hard state.
   */
  readonly reset: LogBase | null;
  /** The encoded hard state to record before the entries, or null for none. */
  readonly hardState: Buffer | null;
  /** The index of `entries[0]`. Existing entries from this index on are replaced. */
  readonly firstIndex: number;
  /** May be empty only if the write has a `reset` or a `hardState`; otherwise `done` would have nothing to wait for. */
  readonly entries: readonly Buffer[];
  /** Called in append order, once this write and all earlier ones are durable. Never called after a failure. */
  readonly done: () => void;
}

/** The position just before a log's first entry, which is the last entry included in a snapshot. */
export interface LogBase {
  readonly index: number;
  readonly term: number;
}

/** The write-ahead log. */
export interface Wal {
  /** The index of the oldest entry that can be read; `lastIndex + 1` if the log is empty. */
  readonly firstIndex: number;
  /** The index of the last appended entry, durable or not. For an empty log, the index of its `LogBase`. */
  readonly lastIndex: number;
  /** The total size of all segment files, including preallocated space. */
  readonly byteLength: number;
  /** The latency of block writes to disk. */
  readonly writeTimes: DurationHistogram;
  /**
   * Queues a write. Writes queued while a block is in flight are committed to disk together. The write's buffers must
   * not change until `done` is called.
   * @throws RaftkvError WAL_CLOSED; WAL_WRITE_FAILED after a failure; INVARIANT_BROKEN if the write is invalid
   */
  append(write: WalWrite): void;
  /**
   * Reads durable entries from `fromIndex` to `toIndex` inclusive. Returns as many as fit in `bytesMax`, but at least
   * one.
   * @throws RaftkvError WAL_DAMAGED if the entries are corrupt on disk
   */
  read(fromIndex: number, toIndex: number, bytesMax: number): Promise<Buffer[]>;
  /**
   * Removes the segments that are not needed for entries above `index`. Only whole segments are removed, so some
   * entries up to `index` may remain. `firstIndex` is updated immediately; files are removed once reads in flight have
   * finished. If a compaction is already running, this call only waits for it.
   * @param growthBytes the expected log growth until the next compaction. That many bytes of old segment files are kept
   * for reuse, because overwriting a file is cheaper than preallocating a new one.
   * @throws RaftkvError WAL_CLOSED, or WAL_WRITE_FAILED after `onFatal` was called
   */
  compact(index: number, growthBytes?: number): Promise<void>;
  /** Returns the smallest index such that the entries after it total at most `bytes`. Used to retain a log tail. */
  indexBeforeTail(bytes: number): number;
  /**
   * Whether the disk is full. Writes then consume the remaining preallocated space and stall when it runs out.
   * Preallocation is retried periodically, and the flag clears once it has caught up.
   */
  readonly full: boolean;
  /** Closes the files once all queued writes are durable. Writes stalled by a full disk are dropped. */
  close(): Promise<void>;
}

/** In the `closing` state, the log flushes queued writes but accepts no new ones. */
export type WalState = 'open' | 'closing' | 'closed' | 'failed';

/** Receives the log's records during replay at startup, in the order in which they were written. */
export interface RecoverySink {
  /**
   * The last entry included in the newest intact snapshot (index 0 without a snapshot). A new log starts here, and an
   * existing log that starts later is corrupt. If the log ends earlier or has a conflicting entry at this index, the
   * caller must reset it: the previous process received a snapshot and exited before resetting the log.
   */
  readonly snapshotBase: LogBase;
  /** Discards all entries received so far. The log continues after `index`. */
  onLogReset(index: number, term: number): void;
  /**
   * Replaces the entries from `index` on. The first entry may be at or below the snapshot's index, and a later call may
   * go back to an even lower index. Otherwise each entry directly follows one that was already received. `bytes` is
   * valid only during the call.
   */
  onEntry(index: number, bytes: Buffer): void;
  /**
   * The last hard state received is the current one. After a repair, a hard state may refer to lost entries, which
   * either reappear later in the log or are still missing. `bytes` is valid only during the call.
   */
  onHardState(bytes: Buffer): void;
}

/** Statistics and findings from WAL recovery. */
export interface RecoveryReport {
  readonly segments: number;
  readonly blocks: number;
  /** The number of entries that were read, including those that later entries replaced. */
  readonly entries: number;
  /** The number of bytes truncated from a torn final write, or 0 if there was none. */
  readonly tornBytes: number;
  /** Describes corruption that was repaired by discarding everything after it, or null if there was none. */
  readonly damage: string | null;
}

/** The result of recovery: everything that the write path needs to resume appending. */
export interface RecoveredLog {
  readonly active: Segment;
  readonly spares: readonly Segment[];
  /** The position of the next block in the active segment. */
  readonly nextBlockPosition: number;
  readonly nextSequence: number;
  /** The CRC of the last record, which seeds the next record's CRC. */
  readonly lastRecordCrc: number;
  /** A copy of the newest hard state; null if none was written. */
  readonly hardState: Buffer | null;
  /** The segments before the active one. */
  readonly sealedSegments: readonly SealedSegment[];
  readonly locations: EntryLocations;
  /** The number of the segment with the most recent log reset, or 0 if there is none. */
  readonly lastResetSegmentNumber: number;
  readonly report: RecoveryReport;
}

/** The intact prefix of a corrupt log: all segments before `number`, plus the first `bytes` of that segment. */
export interface IntactPrefix {
  /** The number of the corrupt or missing segment. If a spare segment is corrupt, that of the active segment. */
  readonly corruptSegmentNumber: number;
  /** The length of the segment's intact prefix, which ends at a block boundary. 0 if the segment header is corrupt. */
  readonly intactBytesInSegment: number;
  /** Whether the prefix starts at or before the end of the newest snapshot. If not, its entries are unusable. */
  readonly connectsToSnapshot: boolean;
  /** The latest hard state in the intact prefix, or null. */
  readonly hardState: Buffer | null;
}
