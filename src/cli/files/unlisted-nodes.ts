import { join } from 'node:path';
import { RaftkvError } from '../../base/errors.ts';
import { nodeDirectory } from '../../config/load.ts';
import type { Config } from '../../config/schema.ts';
import type { Disk } from '../../storage/disk/disk.ts';
import { readMeta, SNAPSHOTS_DIRECTORY, WAL_DIRECTORY } from '../../storage/meta.ts';

/**
 * Returns the nodes whose data in `dataDir` a new cluster would overlook: those that the configuration does not list,
 * provided that no listed node has data there. Read-only.
 */
export async function findOverlookedNodes(disk: Disk, config: Config): Promise<number[]> {
  // A service may have access to its own directory only.
  const names = await disk.list(config.dataDir).catch(() => []);
  const ids = names.flatMap((name) => /^node-([1-9]\d*)$/.exec(name)?.[1] ?? []).map(Number);
  const isListed = (id: number) => config.nodes.some((node) => node.id === id);
  if (ids.every(isListed)) return [];
  const withData: number[] = [];
  for (const id of ids) if (await hasData(disk, nodeDirectory(config, id))) withData.push(id);
  return withData.some(isListed) ? [] : withData.sort((a, b) => a - b);
}

async function hasData(disk: Disk, directory: string): Promise<boolean> {
  try {
    const meta = await readMeta(disk, directory);
    if (meta !== null) return meta.lifecycle !== 'uninitialized';
    const files = [WAL_DIRECTORY, SNAPSHOTS_DIRECTORY].map((name) => disk.list(join(directory, name)));
    return (await Promise.all(files)).flat().length > 0;
  } catch (error) {
    // A `meta` file that is corrupt or too new still shows that a node has run here.
    return error instanceof RaftkvError;
  }
}
