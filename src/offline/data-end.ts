import { readBatchHeader } from '../kv/operations/batch.ts';
import { decodeConfiguration } from '../raft/state/configuration.ts';
import { ENTRY_HEADER_BYTES, NO_DIGEST } from '../raft/state/entry.ts';
import { type ClusterId, type Entry, NO_CLUSTER } from '../raft/state/types.ts';
import type { SnapshotHead } from '../storage/snapshots/types.ts';
import type { LogBase } from '../storage/wal/types.ts';

/** Decides which log entries count on top of a snapshot. `log verify` must report exactly what `recover` applies. */

/** The last entry that a recovery applies. Its index is 0 if there is no data. */
export interface DataEnd extends LogBase {
  /** The cluster time of the latest write. */
  readonly timeMs: number;
  /** Empty until a cluster's first snapshot or membership change: before those, only `meta` has the id. */
  readonly clusterId: ClusterId;
  /** Whether the snapshot is the one with which a restore or a recovery began the cluster. */
  readonly isRestored: boolean;
}

export const NO_DATA: DataEnd = { index: 0, term: 0, timeMs: 0, clusterId: NO_CLUSTER, isRestored: false };

export function endOfSnapshot({ index, term, configuration, logDigest }: SnapshotHead, timeMs: number): DataEnd {
  const { clusterId } = decodeConfiguration(configuration, 0);
  return { index, term, timeMs, clusterId, isRestored: logDigest === NO_DIGEST };
}

/** Follows a log in the order in which it was written, so an entry replaces the one at its index and all later ones. */
export class DataEndTracker {
  readonly snapshot: DataEnd;
  end: DataEnd;
  /** The log has a different term at the snapshot's index, so none of its later entries may be applied. */
  #conflictsWithSnapshot = false;

  constructor(snapshot: DataEnd) {
    this.snapshot = snapshot;
    this.end = snapshot;
  }

  /** Returns whether the entry continues the snapshot without a gap. */
  add({ index, term, kind, bytes }: Entry): boolean {
    if (index <= this.snapshot.index) {
      this.reset();
      this.#conflictsWithSnapshot = index === this.snapshot.index && term !== this.snapshot.term;
      return false;
    }
    if (this.#conflictsWithSnapshot || index > this.end.index + 1) return false;
    let { timeMs, clusterId } = this.end;
    if (kind === 'data') timeMs = Math.max(timeMs, readBatchHeader(bytes, ENTRY_HEADER_BYTES).timeMs);
    if (kind === 'configuration') ({ clusterId } = decodeConfiguration(bytes, ENTRY_HEADER_BYTES));
    this.end = { index, term, timeMs, clusterId, isRestored: this.snapshot.isRestored };
    return true;
  }

  /** Discards all entries. */
  reset(): void {
    this.end = this.snapshot;
    this.#conflictsWithSnapshot = false;
  }
}
