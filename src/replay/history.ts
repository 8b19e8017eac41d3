import type { ClusterId, Entry } from '../raft/state/types.ts';

/** The recorded past of one cluster id: base snapshots, and the committed log entries that follow them. */
export interface History {
  readonly clusterName: string;
  readonly clusterId: ClusterId;
  /** The restorable ranges, oldest first. Entries are missing between one range and the next. */
  readonly ranges: readonly RestorableRange[];
  /**
   * Returns the newest base at or before `moment`, which must be inside one of the ranges. For a time, that is the
   * newest base whose cluster time is not later.
   */
  baseAt(moment: Moment): Promise<Base>;
}

/** A point in a history: just after the log entry `index`, or after every entry stamped `timeMs` or earlier. */
export type Moment = { readonly index: number } | { readonly timeMs: number };

/** An unbroken stretch of history. Every moment in it, including both ends, can be restored. */
export interface RestorableRange {
  /** The index and cluster time of the oldest base. Both are 0 if the range starts with the cluster's first entry. */
  readonly firstIndex: number;
  readonly firstTimeMs: number;
  /** The index of the last entry. */
  readonly lastIndex: number;
  /**
   * The time up to which the range is known to be complete. An idle cluster writes no entries, so this may be later
   * than the timestamp of the last entry.
   */
  readonly lastTimeMs: number;
}

/** A starting point for a replay. */
export interface Base {
  /** The path of a file in the backup format, or null for the empty state that precedes the cluster's first entry. */
  readonly snapshotFile: string | null;
  /**
   * Yields the entries after the snapshot in order, to the end of its range, continuing past any newer bases. An
   * entry's bytes need to stay valid only until the next entry is requested. The caller may stop early.
   */
  entries(): AsyncIterable<Entry>;
}

/** Returns the newest range that contains `moment`, or undefined if it cannot be restored. */
export function rangeAt({ ranges }: History, moment: Moment): RestorableRange | undefined {
  return ranges.findLast((range) =>
    'index' in moment
      ? range.firstIndex <= moment.index && moment.index <= range.lastIndex
      : range.firstTimeMs <= moment.timeMs && moment.timeMs <= range.lastTimeMs,
  );
}
