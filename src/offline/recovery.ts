import { RaftkvError } from '../base/errors.ts';
import { SnapshotLoader } from '../kv/snapshot.ts';
import { StateMachine } from '../kv/state-machine.ts';
import { applyEntry } from '../replica/applying/apply-entry.ts';
import type { Disk } from '../storage/disk/disk.ts';
import type { MetaContent } from '../storage/meta.ts';
import { readSnapshotFile } from '../storage/snapshots/reader.ts';
import type { BootstrapTarget, InitialState } from './bootstrap.ts';
import { type DataEnd, DataEndTracker, endOfSnapshot, NO_DATA } from './data-end.ts';
import { readOfflineLog, readRequiredMeta, snapshotPaths } from './examination.ts';

/**
 * Disaster recovery: rebuilds the state from a single node's data, treating every entry in its log as committed. This
 * breaks Raft's guarantees, and is only for when a majority is permanently lost.
 */

/**
 * Returns the initial state for a new cluster: the newest intact snapshot with the intact part of the log applied. A
 * corrupt log is repaired first, as at node startup; nothing else is modified.
 * @param node its `directory` is the node's data directory, or a copy that the node set aside
 * @param readOnlyView a read-only view of the node's disk
 * @param quarantineDirectory where corrupt log files are moved
 * @throws RaftkvError BACKUP_INVALID if there is no usable data; DATA_DIR_FOREIGN, FORMAT_UNSUPPORTED
 */
export async function recoverState(
  node: BootstrapTarget,
  readOnlyView: Disk,
  quarantineDirectory: string,
): Promise<InitialState> {
  const { disk, directory, clusterName, walSegmentBytes, random } = node;
  const meta = await readMetaIfIntact(readOnlyView, directory);
  const { state, end: snapshotBase } = await loadNewestSnapshot(readOnlyView, directory, clusterName);
  const tracker = new DataEndTracker(snapshotBase);
  const log = await readOfflineLog({
    disk,
    directory,
    clusterName,
    random,
    snapshotBase,
    mustExist: false,
    writer: meta?.writer,
    onDamage: async () => quarantineDirectory,
    segmentBytes: walSegmentBytes,
    onEntry(entry) {
      if (tracker.add(entry)) applyEntry(state, entry);
    },
  });
  const { index, term } = tracker.end;
  if (index === 0) throw noUsableDataError(directory);
  // The node may already have voted in the highest term that it has seen.
  const currentTerm = Math.max(term, log?.hardState?.term ?? 0) + 1;
  return { state, index, term, currentTerm };
}

export function noUsableDataError(directory: string): RaftkvError {
  return new RaftkvError(
    'BACKUP_INVALID',
    `${directory} has neither an intact snapshot nor an intact log`,
    'Keep this directory. Look for data on the other nodes with `raftkv log verify`, or use a backup with `raftkv snapshot restore`.',
  );
}

/** Recovery can proceed without `meta`, because the log and the snapshots may be enough. */
export async function readMetaIfIntact(disk: Disk, directory: string): Promise<MetaContent | null> {
  try {
    return await readRequiredMeta(disk, directory);
  } catch (error) {
    if (error instanceof RaftkvError && error.code === 'META_DAMAGED') return null;
    throw error;
  }
}

export async function loadNewestSnapshot(
  disk: Disk,
  directory: string,
  clusterName: string,
): Promise<{ readonly state: StateMachine; readonly end: DataEnd }> {
  for (const path of (await snapshotPaths(disk, directory)).reverse()) {
    const loader = new SnapshotLoader();
    try {
      const head = await readSnapshotFile(disk, path, (chunk) => loader.push(chunk));
      if (head.clusterName !== clusterName) continue;
      const state = loader.finish();
      return { state, end: endOfSnapshot(head, state.timeMs) };
    } catch (error) {
      if (!(error instanceof RaftkvError && error.code === 'SNAPSHOT_DAMAGED')) throw error;
    }
  }
  return { state: new StateMachine(), end: NO_DATA };
}
