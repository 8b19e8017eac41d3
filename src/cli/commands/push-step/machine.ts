import { chownSync, cpSync, mkdtempSync, renameSync, statSync } from 'node:fs';
import { basename, join } from 'node:path';
import { systemRandom } from '../../../base/clock.ts';
import { surveyNode } from '../../../offline/copies.ts';
import { findLocalLockHolder, readOnlyDisk } from '../../../offline/directory.ts';
import { examineNode, readRequiredMeta } from '../../../offline/examination.ts';
import { noUsableDataError, recoverState } from '../../../offline/recovery.ts';
import { EMPTY_CONFIGURATION } from '../../../raft/state/configuration.ts';
import { NO_DIGEST } from '../../../raft/state/entry.ts';
import { writeBackup } from '../../../replay/backup.ts';
import type { Replayed } from '../../../replay/replay.ts';
import { fileDisk } from '../../../storage/disk/disk.ts';
import { replaceFiles, syncParents } from '../../files/durable-files.ts';
import { readStateAt } from '../../history/state-at.ts';
import { type Backup, type Copy, RECORD_FILE, type Request } from './messages.ts';
import { listNodeDirectories, SET_ASIDE_PREFIX } from './survey.ts';

/** The steps that change a machine's files, or read its data. */

/**
 * Moves every node's directory into a new one, which it returns. `dataDir` itself may be a mount point, so it stays.
 * @throws RaftkvError DATA_DIR_LOCKED if a node runs outside systemd
 */
export async function setAside(dataDir: string): Promise<string | null> {
  const directories = listNodeDirectories(dataDir);
  if (directories.length === 0) return null;
  for (const directory of directories) {
    const holder = findLocalLockHolder(directory);
    if (holder !== null) throw holder.error;
  }
  const aside = mkdtempSync(join(dataDir, SET_ASIDE_PREFIX));
  // This step runs as root, but the service's user must still be able to read its old data.
  const { uid, gid } = statSync(dataDir);
  chownSync(aside, uid, gid);
  for (const directory of directories) renameSync(directory, join(aside, basename(directory)));
  await syncParents([join(aside, 'node'), aside]);
  return aside;
}

/**
 * Records which cluster id was restored from the backup, and returns it.
 * @param knownId undefined on the restored node's machine, which is the first to know it
 */
export async function recordRestore(dataDir: string, backup: Backup, knownId?: string): Promise<string> {
  const [restored = dataDir] = listNodeDirectories(dataDir);
  const clusterId = knownId ?? (await readRequiredMeta(readOnlyDisk, restored)).clusterId;
  await replaceFiles([{ path: join(dataDir, RECORD_FILE), content: JSON.stringify({ backup, clusterId }) }]);
  return clusterId;
}

/** Writes the copy's last state as a backup into the empty directory `scratch`, and returns the file's path. */
export async function saveCopy(request: Request, copy: Copy, scratch: string): Promise<string> {
  const file = join(scratch, 'backup');
  const state = await (copy.kind === 'archive'
    ? readStateAt({ config: null, archive: copy.path, offline: true, onNote() {} }, 'latest')
    : replayNode(request, copy, scratch));
  await writeBackup(file, { clusterName: request.cluster, clusterId: copy.clusterId }, state, request.nodeIds);
  return file;
}

/**
 * Applies the whole log, as `raftkv recover` does. A follower learns of a commit only after the client has, so its
 * applied state, which `snapshot save --stale` saves, can lack acknowledged writes that its log has.
 */
async function replayNode({ cluster, walSegmentBytes }: Request, copy: Copy, scratch: string): Promise<Replayed> {
  const examination = await examineNode({ disk: readOnlyDisk, directory: copy.path });
  const { latest } = await surveyNode(readOnlyDisk, copy.path, examination);
  if (latest === null) throw noUsableDataError(copy.path);
  // Reading a damaged log repairs it, which must not change the original.
  const isIntact = copy.problem === '';
  const directory = isIntact ? latest.directory : join(scratch, 'node');
  if (!isIntact) cpSync(latest.directory, directory, { recursive: true });
  const disk = isIntact ? readOnlyDisk : fileDisk;
  const node = { disk, directory, clusterName: cluster, walSegmentBytes, random: systemRandom };
  const { state, term } = await recoverState(node, readOnlyDisk, join(scratch, 'damaged'));
  return { stateMachine: state, term, logDigest: NO_DIGEST, configuration: EMPTY_CONFIGURATION };
}
