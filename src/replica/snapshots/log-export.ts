import { RaftkvError } from '../../base/errors.ts';
import { readBatchHeader } from '../../kv/operations/batch.ts';
import { ENTRY_HEADER_BYTES, readEntry } from '../../raft/state/entry.ts';
import type { ClusterId, Entry } from '../../raft/state/types.ts';
import type { ContextWithMutable } from '../context.ts';
import type { Loop } from '../node-loop.ts';
import type { Backup } from '../replica.ts';
import { pinSnapshot } from './backup.ts';

/**
 * Read-only access to a node's log and snapshot, for archiving. It runs outside of the replica's loop, so a failed read
 * fails only its caller, and it never delays log compaction.
 */
export interface LogExport {
  /**
   * The entries that can be read now.
   * @throws RaftkvError BACKUP_INVALID if the node has no cluster yet, is stopping, or is out of service
   */
  bounds(): LogBounds;
  /** Reads at least one entry, and up to `bytesMax`. `fromIndex` must be within the current `bounds`. */
  read(fromIndex: number, bytesMax: number): Promise<EntryRun>;
  /** Pins the snapshot that is on disk, without taking a new one. Returns null if the node has none. */
  storedSnapshot(): Backup | null;
}

interface LogBounds {
  readonly clusterId: ClusterId;
  readonly firstIndex: number;
  /** The last entry that is both applied and durable on this node. */
  readonly lastIndex: number;
}

/** Consecutive log entries in their encoded form. */
export interface EntryRun {
  readonly entries: readonly Buffer[];
  /** The latest cluster time in these entries; 0 if none of them has a timestamp. */
  readonly timeMs: number;
}

export function createLogExport(context: ContextWithMutable<'snapshots'>, loop: Loop): LogExport {
  const { meta, wal, snapshots, stateMachine } = context;
  const bounds = (): LogBounds => {
    if (loop.stopReason !== null || meta.clusterId === '') throw unavailableError();
    const { log } = loop.core;
    // The WAL may reach further back than the Raft log, but only the Raft log is known to match the applied state.
    const lastIndex = Math.min(stateMachine.appliedIndex, log.persistedIndex);
    return { clusterId: meta.clusterId, firstIndex: log.snapshotIndex + 1, lastIndex };
  };
  return {
    bounds,
    async read(fromIndex, bytesMax) {
      const { lastIndex } = bounds();
      const cached = loop.core.log.slice(fromIndex, bytesMax).filter(({ index }) => index <= lastIndex);
      const entries =
        cached.length > 0 ? cached : (await wal.read(fromIndex, lastIndex, bytesMax)).map((each) => readEntry(each, 0));
      return { entries: entries.map(({ bytes }) => bytes), timeMs: entries.reduce(laterTime, 0) };
    },
    storedSnapshot: () => (snapshots.newest === null ? null : pinSnapshot(snapshots, snapshots.newest)),
  };
}

function laterTime(timeMs: number, { kind, bytes }: Entry): number {
  return kind === 'data' ? Math.max(timeMs, readBatchHeader(bytes, ENTRY_HEADER_BYTES).timeMs) : timeMs;
}

function unavailableError(): RaftkvError {
  return new RaftkvError(
    'BACKUP_INVALID',
    'this node cannot serve its log: it is empty, stopping or out of service',
    'Use another node.',
  );
}
