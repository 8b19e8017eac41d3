import { existsSync, statSync } from 'node:fs';
import { basename, join, resolve } from 'node:path';
import { type Catalog, chainsOf, readCatalog } from '../../archive/catalog.ts';
import { isClusterId } from '../../archive/names.ts';
import { RaftkvError } from '../../base/errors.ts';
import type { Config } from '../../config/schema.ts';
import { fileDisk } from '../../storage/disk/disk.ts';
import { loadClientConfig } from '../admin/client-config.ts';
import type { Command } from '../terminal/command.ts';
import { UsageError } from '../terminal/output.ts';

/** Finds the archive that a command's options refer to. */

export interface ArchiveFolder {
  readonly clusterId: string;
  readonly path: string;
}

export interface ArchiveOptions {
  readonly config: string;
  readonly archive?: string;
}

/**
 * Loads the configuration. With `--archive`, the default file may be missing, so that an archive can be examined on a
 * machine that has nothing else.
 */
export function loadOptionalConfig({ config, archive }: ArchiveOptions, command: Command): Config | null {
  const isDefault = command.getOptionValueSource('config') === 'default';
  return archive !== undefined && isDefault && !existsSync(config) ? null : loadClientConfig(config);
}

/** Returns the directory from `--archive` or the configuration. @throws UsageError if neither names one */
export function requireArchiveDirectory(config: Config | null, option: string | undefined): string {
  const directory = option ?? config?.archive?.dir;
  if (directory !== undefined) return resolve(directory);
  throw new UsageError('no archive is configured: pass --archive DIRECTORY, or set archive.dir in the configuration');
}

/** Lists the folders of an archive directory. `directory` may also be the folder of a single cluster id. */
export async function listFolders(directory: string): Promise<ArchiveFolder[]> {
  const name = basename(directory);
  if (isClusterId(name) && statSync(directory, { throwIfNoEntry: false }))
    return [{ clusterId: name, path: directory }];
  const names = await fileDisk.list(directory);
  return names.filter(isClusterId).map((clusterId) => ({ clusterId, path: join(directory, clusterId) }));
}

/**
 * Picks the folder of the running cluster or, if there is none, the one with the most recent entry.
 * @throws RaftkvError FILE_MISSING if there is no folder; WRONG_CLUSTER if all belong to clusters with other names
 */
export async function chooseFolder(
  directory: string,
  clusterName: string | undefined,
  runningId: string,
): Promise<{ readonly folder: ArchiveFolder; readonly catalog: Catalog }> {
  const folders = await listFolders(directory);
  const running = folders.find(({ clusterId }) => clusterId === runningId);
  const found = [];
  for (const folder of running ? [running] : folders)
    found.push({ folder, catalog: await readCatalog(fileDisk, folder.path, folder.clusterId) });
  const lastTimeMs = ({ catalog }: { readonly catalog: Catalog }) => chainsOf(catalog).at(-1)?.end.timeMs ?? -1;
  const [best] = found
    .filter(({ catalog }) => clusterName === undefined || [clusterName, ''].includes(catalog.clusterName))
    .sort((a, b) => lastTimeMs(b) - lastTimeMs(a));
  if (best !== undefined) return best;
  if (found[0] === undefined)
    throw new RaftkvError(
      'FILE_MISSING',
      `${directory} contains no archive`,
      'Check the path, or start `raftkv archive run`.',
    );
  throw new RaftkvError(
    'WRONG_CLUSTER',
    `${directory} is the archive of cluster "${found[0].catalog.clusterName}", not of "${clusterName}"`,
    'Check --archive and --config.',
  );
}
