import { RaftkvError } from '../base/errors.ts';
import { NO_DIGEST } from '../raft/state/entry.ts';
import { timeOf } from '../replay/replay.ts';
import type { Disk } from '../storage/disk/disk.ts';
import { type Catalog, type Chain, chainsOf } from './catalog.ts';
import { ArchiveHistory } from './history.ts';

/**
 * Makes the history of a restored or recovered cluster start when that cluster did. Its first base has the time of the
 * backup, but until the restore, clients were using another cluster, whose later writes this history lacks.
 *
 * Such a base is recognized by having no log digest. The cluster's first timestamp follows as soon as it has a leader.
 * @param completeUntilMs see `ArchiveHistory`
 */
export async function startAtRestore(disk: Disk, catalog: Catalog, completeUntilMs = 0): Promise<Catalog> {
  const [chain, next] = chainsOf(catalog);
  if (chain === undefined || chain.bases[0].path === null || chain.bases[0].position.digest !== NO_DIGEST)
    return catalog;
  const startMs = (await firstTimestamp(disk, catalog, chain)) ?? (next === undefined ? completeUntilMs : 0);
  const bases = catalog.bases.map((base) => ({
    ...base,
    position: { ...base.position, timeMs: Math.max(base.position.timeMs, startMs) },
  }));
  return { ...catalog, bases };
}

async function firstTimestamp(disk: Disk, catalog: Catalog, { bases, logs, end }: Chain): Promise<number | null> {
  try {
    for await (const entry of new ArchiveHistory(disk, catalog).entriesAfter(bases[0], logs))
      if (timeOf(entry) > 0) return timeOf(entry);
    return null;
  } catch (error) {
    if (!(error instanceof RaftkvError && error.code === 'ARCHIVE_DAMAGED')) throw error;
    // Nothing before the next base can be replayed.
    return (bases[1]?.position ?? end).timeMs;
  }
}
