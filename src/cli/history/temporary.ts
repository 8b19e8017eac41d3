import { type Catalog, chainsOf, readCatalog } from '../../archive/catalog.ts';
import { copyLog } from '../../archive/log-copier.ts';
import { commitIndexOf, type Source, type Survey } from '../../archive/source.ts';
import { ArchiveWriter } from '../../archive/writer.ts';
import { removeTree } from '../../base/busy-files.ts';
import { systemClock } from '../../base/clock.ts';
import { RaftkvError } from '../../base/errors.ts';
import { silentLogger } from '../../base/logger.ts';
import { explainTemporaryError, makeTemporaryDirectory } from '../../base/temporary-files.ts';
import { fileDisk } from '../../storage/disk/disk.ts';
import { beforeInterruption } from '../terminal/signals.ts';

export interface TemporaryArchive {
  readonly catalog: Catalog;
  remove(): void;
}

/**
 * Builds a temporary archive that reaches the surveyed commit index. It continues `archived` if a node still has the
 * next entry, and otherwise starts from the node that reaches back furthest.
 * @throws RaftkvError PEER_UNREACHABLE, WRONG_CLUSTER, DISK_FULL and other file errors
 */
export async function downloadRecent(
  source: Source,
  survey: Survey,
  clusterName: string,
  archived: Catalog | null,
): Promise<TemporaryArchive> {
  const { clusterId } = survey;
  const { folder, remove } = createTemporaryDirectory('raftkv-history-');
  try {
    const resumeAt = archived === null ? undefined : chainsOf(archived).at(-1)?.end;
    const cluster = { clusterName, clusterId };
    const writer = await ArchiveWriter.open({ disk: fileDisk, folder, cluster, retention: null, resumeAt });
    await copyUntil(commitIndexOf(survey), source, writer).finally(() => writer.close());
    return { catalog: { ...(await readCatalog(fileDisk, folder, clusterId)), clusterName }, remove };
  } catch (error) {
    remove();
    throw explainTemporaryError(error);
  }
}

/** Waits for a frame even if the writer is already at `index`, which proves that a node has the archived entries. */
async function copyUntil(index: number, source: Source, writer: ArchiveWriter): Promise<void> {
  const done = new AbortController();
  const onFrame = () => {
    if ((writer.position?.index ?? 0) >= index) done.abort();
  };
  await copyLog({ source, writer, clock: systemClock, logger: silentLogger, signal: done.signal, onFrame });
  if (!done.signal.aborted) throw new RaftkvError('WRONG_CLUSTER', 'the cluster id has just changed', 'Try again.');
  await writer.finishLog();
}

export function createTemporaryDirectory(namePrefix: string) {
  const folder = makeTemporaryDirectory(namePrefix);
  const remove = () => {
    unwatch();
    process.off('exit', remove);
    removeTree(folder);
  };
  // It holds the cluster's data, so it must also go when the command is interrupted or its output is closed.
  const unwatch = beforeInterruption(remove);
  process.on('exit', remove);
  return { folder, remove };
}
