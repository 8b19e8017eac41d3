import { join } from 'node:path';
import { RaftkvError } from '../base/errors.ts';
import { silentLogger } from '../base/logger.ts';
import { readEntry } from '../raft/state/entry.ts';
import { type ClusterId, NO_CLUSTER } from '../raft/state/types.ts';
import { listDamagedFolders } from '../storage/damaged.ts';
import type { Disk } from '../storage/disk/disk.ts';
import { WAL_DIRECTORY } from '../storage/meta.ts';
import { closeSegment } from '../storage/segments/files.ts';
import { SECTOR_BYTES } from '../storage/segments/format.ts';
import { recoverLog } from '../storage/wal/recover-log.ts';
import { type DataEnd, DataEndTracker } from './data-end.ts';
import { type Examination, findClusterName } from './examination.ts';
import { loadNewestSnapshot } from './recovery.ts';

/**
 * Compares the copies of the data in a node's directory. A node that starts without an intact `meta` moves its log and
 * snapshots to `damaged/<time>/`, and waits for a leader to send new ones. If none does, they may be the last copy.
 * They also stay there when the node joins another cluster, such as a restored one.
 */

export interface DataCopy extends DataEnd {
  readonly directory: string;
}

export interface NodeCopies {
  /** The most recent data of the cluster that the node last belonged to, or null if it has none. */
  readonly latest: DataCopy | null;
  /** What the node set aside in earlier clusters, most recent last. */
  readonly ofOtherClusters: readonly DataCopy[];
}

/**
 * @param disk a read-only disk
 * @param examination that of `directory`
 * @throws RaftkvError FORMAT_UNSUPPORTED; I/O errors
 */
export async function surveyNode(disk: Disk, directory: string, { meta, end }: Examination): Promise<NodeCopies> {
  // A node regains its vote only after it has received all data.
  const isComplete = meta?.lifecycle === 'normal';
  const found: DataCopy[] = [];
  for (const folder of isComplete ? [] : await listDamagedFolders(disk, directory))
    found.push(await surveyCopy(disk, folder, meta?.clusterName));
  const current = end === null ? await surveyCopy(disk, directory, meta?.clusterName) : { ...end, directory };
  found.push({ ...current, clusterId: meta?.clusterId || current.clusterId });
  const clusterId = meta?.clusterId || (found.findLast(({ index }) => index > 0)?.clusterId ?? NO_CLUSTER);
  const copies = found.filter(({ index }) => index > 0).sort(compareCopies);
  const isOwn = (copy: DataCopy) => mayBelongTo(clusterId, copy, copies);
  return { latest: copies.findLast(isOwn) ?? null, ofOtherClusters: copies.filter((copy) => !isOwn(copy)) };
}

/** A copy without a cluster id is a log that starts at entry 1, which a restored cluster never has. */
function mayBelongTo(clusterId: ClusterId, copy: DataCopy, copies: readonly DataCopy[]): boolean {
  if (clusterId === NO_CLUSTER) return true;
  if (copy.clusterId !== NO_CLUSTER) return copy.clusterId === clusterId;
  return !copies.some((other) => other.clusterId === clusterId && other.isRestored);
}

/**
 * Time comes first, because a copy without a cluster id may still be from an earlier cluster, whose terms and indexes
 * say nothing about this one. Within one cluster, time never goes backward along the log.
 */
function compareCopies(a: DataCopy, b: DataCopy): number {
  return a.timeMs - b.timeMs || a.term - b.term || a.index - b.index;
}

/**
 * Finds where the intact data in `directory` ends, even if its log is corrupt.
 * @param knownName the cluster's name; by default, the one in the files
 */
async function surveyCopy(disk: Disk, directory: string, knownName?: string): Promise<DataCopy> {
  const clusterName = knownName ?? (await findClusterName(disk, directory)) ?? '';
  const tracker = new DataEndTracker((await loadNewestSnapshot(disk, directory, clusterName)).end);
  try {
    const { log } = await recoverLog({
      disk,
      directory: join(directory, WAL_DIRECTORY),
      clusterName,
      mustExist: false,
      onDamage: null,
      random: () => 0,
      segmentBytes: SECTOR_BYTES,
      logger: silentLogger,
      newSink: async () => ({
        snapshotBase: tracker.snapshot,
        onEntry: (_index, bytes) => void tracker.add(readEntry(bytes, 0)),
        onLogReset: () => tracker.reset(),
        onHardState() {},
      }),
    });
    for (const segment of log === null ? [] : [log.active, ...log.spares]) await closeSegment(segment);
  } catch (error) {
    // The tracker has received the entries that precede the corruption.
    if (!(error instanceof RaftkvError) || error.code === 'FORMAT_UNSUPPORTED') throw error;
  }
  return { ...tracker.end, directory };
}
