import { RaftkvError } from '../base/errors.ts';
import { SnapshotLoader } from '../kv/snapshot.ts';
import { StateMachine } from '../kv/state-machine.ts';
import { applyEntry } from '../replica/applying/apply-entry.ts';
import type { Disk } from '../storage/disk/disk.ts';
import { refuseForeign } from '../storage/meta.ts';
import { readSnapshotFile } from '../storage/snapshots/reader.ts';
import type { LogBase } from '../storage/wal/types.ts';
import type { Beginning, BeginningNode } from './beginning.ts';
import { readMetaFacts, readOfflineLog, snapshotPaths } from './examination.ts';

/**
 * Reads all that one node has, for a cluster of this node alone, taking every entry of its log for committed. That
 * breaks what Raft promises, and is for when a majority is gone for good.
 */

/**
 * Returns what a new history can begin with: the newest good snapshot and the good part of the log behind it. Damage in
 * the log is repaired first, as a start of the node would; nothing else is changed.
 * @param view the disk of the node, but it allows no change
 * @param damagedFolder to which damaged files of the log are moved
 * @throws RaftkvError BACKUP_INVALID if there is nothing; DATA_DIR_FOREIGN, FORMAT_UNSUPPORTED.
 */
export async function readAllOf(node: BeginningNode, view: Disk, damagedFolder: string): Promise<Beginning> {
  const { disk, directory, clusterName, nodeId, walSegmentBytes, random } = node;
  const meta = await readMetaFacts(view, directory).catch(asUnknown);
  if (meta !== null) refuseForeign(meta, directory, clusterName, nodeId, 'Check --config and --id.');
  const { state, begin } = await loadNewest(view, directory, clusterName);
  let last = begin;
  /** The log does not go on from the snapshot: it is of another history. */
  let isOther = false;
  const log = await readOfflineLog({
    disk,
    directory,
    clusterName,
    random,
    begin,
    mustExist: false,
    writer: meta?.writer,
    onDamage: async () => damagedFolder,
    segmentBytes: walSegmentBytes,
    onEntry(entry) {
      const { index, term } = entry;
      if (index === begin.index && term !== begin.term) isOther = true;
      if (isOther || index !== last.index + 1) return;
      applyEntry(state, entry);
      last = { index, term };
    },
  });
  const { index, term } = last;
  if (index === 0)
    throw new RaftkvError('BACKUP_INVALID', `${directory} has neither an intact snapshot nor an intact log`);
  // A vote may have been given in the highest term that the node has heard of.
  const currentTerm = Math.max(term, log?.hardState?.term ?? 0) + 1;
  return { state, index, term, currentTerm };
}

/** A damaged meta tells nothing, but the log and the snapshots may be enough. */
function asUnknown(error: unknown): null {
  if (error instanceof RaftkvError && error.code === 'META_DAMAGED') return null;
  throw error;
}

async function loadNewest(
  disk: Disk,
  directory: string,
  clusterName: string,
): Promise<{ readonly state: StateMachine; readonly begin: LogBase }> {
  for (const path of (await snapshotPaths(disk, directory)).reverse()) {
    const loader = new SnapshotLoader();
    try {
      const head = await readSnapshotFile(disk, path, (chunk) => loader.push(chunk));
      if (head.clusterName === clusterName)
        return { state: loader.finish(), begin: { index: head.index, term: head.term } };
    } catch (error) {
      if (!(error instanceof RaftkvError && error.code === 'SNAPSHOT_DAMAGED')) throw error;
    }
  }
  return { state: new StateMachine(), begin: { index: 0, term: 0 } };
}
