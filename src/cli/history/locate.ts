import { existsSync, statSync } from 'node:fs';
import { basename, join, resolve } from 'node:path';
import { type Catalog, readCatalog } from '../../archive/catalog.ts';
import { type Depth, readClusterId } from '../../archive/files.ts';
import { ArchiveHistory, describeRange } from '../../archive/history.ts';
import { isClusterId, parseFileName } from '../../archive/names.ts';
import { startAtRestore } from '../../archive/restored-start.ts';
import { isError, RaftkvError } from '../../base/errors.ts';
import { shellQuote } from '../../base/shell.ts';
import type { Config } from '../../config/schema.ts';
import type { History } from '../../replay/history.ts';
import { fileDisk } from '../../storage/disk/disk.ts';
import { loadClientConfig, loadLocalConfig } from '../admin/client-config.ts';
import type { Command } from '../terminal/command.ts';
import { printError, UsageError } from '../terminal/output.ts';

/** Finds the archive that a command's options refer to. */

export interface ArchiveFolder {
  readonly path: string;
  readonly catalog: Catalog;
  /** What this folder can restore on its own. */
  readonly history: History;
}

export interface ArchiveOptions {
  readonly config: string;
  readonly archive?: string;
  readonly offline?: boolean;
}

const MISSING_ARCHIVE_REMEDY =
  "Run this command on the archiver's machine, and check that `raftkv archive run` is running. If its log names " +
  'another directory, such as /var/lib/raftkv-archive under systemd, set archive.dir to that or pass --archive. ' +
  'Only subdirectories that are named after a cluster id are read; pass a renamed one to --archive itself.';

/** The archiver prunes once per base, so a reader that is overtaken this often is too slow ever to finish. */
export const PRUNED_ATTEMPTS_MAX = 3;

/** Turns a command's options into those of `openHistory`. */
export async function historyOptionsOf(options: ArchiveOptions, command: Command) {
  return { config: await loadOptionalConfig(options, command), archive: options.archive, offline: options.offline };
}

/**
 * Loads the configuration. With `--archive`, the default file may be missing, so that an archive can be examined on a
 * machine that has nothing else.
 */
export async function loadOptionalConfig(options: ArchiveOptions, command: Command): Promise<Config | null> {
  const { config, archive, offline } = options;
  const isDefault = command.getOptionValueSource('config') === 'default';
  if (archive !== undefined && isDefault && !existsSync(config)) return null;
  return archive !== undefined && offline ? loadLocalConfig(config) : loadClientConfig(options);
}

/** Returns the directory from `--archive` or the configuration. @throws UsageError if neither names one */
export function requireArchiveDirectory(config: Config | null, option: string | undefined): string {
  const directory = option ?? config?.archive?.dir;
  if (directory !== undefined) return resolve(directory);
  throw new UsageError('no archive is configured: pass --archive DIRECTORY, or set archive.dir in the configuration');
}

/** A folder is named after its cluster id. One that was set aside after a rollback has a suffix, such as `.old`. */
function clusterIdInName(path: string): string | undefined {
  return basename(path).split('.', 1).find(isClusterId);
}

/** A copy of a folder may have any name, so only its files tell its cluster id. */
async function clusterIdInFiles(path: string): Promise<string | undefined> {
  for (const file of (await fileDisk.list(path)).flatMap((name) => parseFileName(name) ?? [])) {
    const clusterId = await readClusterId(fileDisk, join(path, file.name), file);
    if (clusterId !== undefined) return clusterId;
  }
  return undefined;
}

/** Whether this is the folder that the archiver of that cluster id writes to, or a copy of it. */
export function isFolderOf({ path, catalog }: ArchiveFolder, clusterId: string): boolean {
  return catalog.clusterId === clusterId && !basename(path).startsWith(`${clusterId}.`);
}

/** Lists the folders of an archive directory. `directory` may also be a single folder, under any name. */
export async function listFolders(directory: string): Promise<string[]> {
  const isFolder = (path: string) =>
    clusterIdInName(path) !== undefined && statSync(path, { throwIfNoEntry: false })?.isDirectory() === true;
  if (isFolder(directory)) return [directory];
  const folders = (await fileDisk.list(directory)).map((name) => join(directory, name)).filter(isFolder);
  return folders.length === 0 && (await clusterIdInFiles(directory)) !== undefined ? [directory] : folders;
}

/** @throws RaftkvError FORMAT_UNSUPPORTED; I/O errors */
export async function readFolder(path: string, depth: Depth): Promise<ArchiveFolder> {
  const clusterId = clusterIdInName(path) ?? (await clusterIdInFiles(path)) ?? 'unknown';
  const catalog = await readCatalog(fileDisk, path, clusterId, depth === 'full' ? 0 : undefined);
  return { path, catalog, history: new ArchiveHistory(fileDisk, await startAtRestore(fileDisk, catalog)) };
}

export function endTimeOf({ history }: Pick<ArchiveFolder, 'history'>): number {
  return history.ranges.at(-1)?.lastTimeMs ?? -1;
}

/** Reads the folders of the named cluster, in the order in which they ended. `foreign` has those of other names. */
export async function readFolders(directory: string, clusterName: string | undefined, runningId: string) {
  const paths = await listFolders(directory);
  const runningPath = paths.find((path) => basename(path) === runningId);
  const all: ArchiveFolder[] = [];
  for (const path of paths) {
    try {
      all.push(await readFolder(path, 'quick'));
    } catch (error) {
      // An unreadable earlier folder must not block access to the running cluster's.
      if (runningPath === undefined || path === runningPath || !isError(error)) throw error;
      printError(`Warning: ${path} cannot be read: ${error.message}.`);
    }
  }
  const folders = all
    .filter(({ catalog }) => clusterName === undefined || [clusterName, ''].includes(catalog.clusterName))
    .sort((a, b) => endTimeOf(a) - endTimeOf(b));
  return { folders, foreign: all.filter((each) => !folders.includes(each)) };
}

/**
 * Picks the folder of the running cluster or, if there is none, the one with the most recent entry.
 * @throws RaftkvError FILE_MISSING if there is no folder; WRONG_CLUSTER if all belong to clusters with other names
 */
export async function chooseFolder(
  directory: string,
  clusterName: string | undefined,
  runningId: string,
): Promise<{ readonly current: ArchiveFolder; readonly folders: readonly ArchiveFolder[] }> {
  const { folders, foreign } = await readFolders(directory, clusterName, runningId);
  const current = folders.find((each) => isFolderOf(each, runningId)) ?? folders.at(-1);
  if (current !== undefined) return { current, folders };
  if (foreign[0] === undefined)
    throw new RaftkvError('FILE_MISSING', `${directory} contains no archive`, MISSING_ARCHIVE_REMEDY);
  throw new RaftkvError(
    'WRONG_CLUSTER',
    `${directory} is the archive of cluster "${foreign[0].catalog.clusterName}", not of "${clusterName}"`,
    'Check --archive and --config.',
  );
}

export function describeOtherFolder({ path, history: { ranges } }: ArchiveFolder): string {
  if (ranges.length === 0) return `Not included: ${path}, in which nothing is restorable.`;
  const reach = ranges.map(describeRange).join(', and ');
  return `Not included: another history, ${reach}. To read it, use --archive ${shellQuote(path)}`;
}

export function prunedError(path: string): RaftkvError {
  return new RaftkvError(
    'HISTORY_UNAVAILABLE',
    `the archiver pruned the oldest files of ${path} while they were being read`,
    'Run the command again. To keep more history, raise archive.bytesMax or archive.keepDays.',
  );
}
