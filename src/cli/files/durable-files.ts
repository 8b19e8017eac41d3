import { existsSync, lstatSync, readlinkSync, type Stats, statSync } from 'node:fs';
import { link, open, rm } from 'node:fs/promises';
import { dirname, resolve } from 'node:path';
import { retryWhileBusy } from '../../base/busy-files.ts';
import { systemErrorCode } from '../../base/file-errors.ts';
import { thisPlatform } from '../../base/platform.ts';
import { printable } from '../../base/printable.ts';
import { fileDisk, syncHandle } from '../../storage/disk/disk.ts';
import { printError } from '../terminal/output.ts';

/**
 * How commands change files. Every completed change survives a power cut. A file is staged (written and synced under
 * another name) before it gets its own name, so it is never partial.
 */

export const STAGED_SUFFIX = '.raftkv-tmp';

export interface FileToWrite {
  readonly path: string;
  readonly content: string | Buffer;
  /** For a new file. A replaced file keeps its mode and owner, because the node may run as a different user. */
  readonly mode?: number;
}

/** Stages all files before it replaces the first, so that a full disk changes nothing. */
export async function replaceFiles(files: readonly FileToWrite[]): Promise<void> {
  const paths = files.map(({ path }) => path);
  try {
    for (const file of files) await stage(file, statSync(file.path, { throwIfNoEntry: false }));
    // `finishCreating` relies on the staged names.
    await syncParents(paths);
  } catch (error) {
    for (const path of paths) await discard(path + STAGED_SUFFIX);
    throw error;
  }
  for (const path of paths) warnIfLink(path);
  await renameStaged(paths);
}

/** Writing through the link instead could destroy a file that others share, such as the key of a company's CA. */
function warnIfLink(path: string): void {
  if (!lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink()) return;
  const target = printable(resolve(dirname(path), readlinkSync(path)));
  printError(
    `Warning: ${printable(path)} was a symbolic link, and is now a regular file. ${target} was not updated. ` +
      'To keep the file there, move it over the old one and restore the link.',
  );
}

/** Completes a `replaceFiles` of new files that was interrupted between its renames. Returns whether there was one. */
export async function finishCreating(paths: readonly string[]): Promise<boolean> {
  const missing = paths.filter((path) => !existsSync(path));
  if (missing.length === 0 || missing.length === paths.length) return false;
  if (paths.some((path) => existsSync(path + STAGED_SUFFIX) !== missing.includes(path))) return false;
  await renameStaged(missing);
  return true;
}

/** @throws EEXIST instead of replacing a file */
export async function createFile(path: string, content: string): Promise<void> {
  try {
    await stage({ path, content });
    await addName(path + STAGED_SUFFIX, path);
  } catch (error) {
    throw Object.assign(error as Error, { path });
  } finally {
    await discard(path + STAGED_SUFFIX);
  }
  await syncParents([path]);
}

/** Creates a private directory, which appears only once `fill` has completed it. */
export async function createDirectory(path: string, fill: (staged: string) => Promise<void>): Promise<void> {
  const staged = resolve(path) + STAGED_SUFFIX;
  await discard(staged);
  try {
    await ensureDirectory(staged);
    await fill(staged);
    await renameStaged([resolve(path)]);
  } finally {
    await discard(staged);
  }
}

export function ensureDirectory(path: string): Promise<void> {
  return { ...fileDisk, syncDirectory }.makeDirectory(resolve(path));
}

export async function remove(path: string): Promise<void> {
  await discard(path);
  await syncParents([path]);
}

/** Names a synced file. The caller removes `staged`, and syncs the directory. @throws EEXIST */
export async function addName(staged: string, path: string): Promise<void> {
  try {
    // Unlike a rename, this fails if the name is taken.
    await link(staged, path);
  } catch (error) {
    if (lstatSync(path, { throwIfNoEntry: false }) !== undefined) throw error;
    // Some file systems, such as FAT and object store mounts, have no hard links.
    await fileDisk.rename(staged, path);
  }
}

async function stage({ path, content, mode }: FileToWrite, before?: Stats): Promise<void> {
  await discard(path + STAGED_SUFFIX);
  const file = await open(path + STAGED_SUFFIX, 'wx', mode);
  try {
    if (before !== undefined && thisPlatform.hasFileModes) {
      await file.chown(before.uid, before.gid);
      await file.chmod(before.mode);
    }
    await file.writeFile(content);
    await syncHandle(file);
  } finally {
    await file.close();
  }
}

const discard = (path: string) => retryWhileBusy(() => rm(path, { recursive: true, force: true }));

async function renameStaged(paths: readonly string[]): Promise<void> {
  for (const path of paths) await fileDisk.rename(path + STAGED_SUFFIX, path);
  await syncParents(paths);
}

export async function syncParents(paths: readonly string[]): Promise<void> {
  for (const parent of new Set(paths.map((path) => dirname(resolve(path))))) await syncDirectory(parent);
}

const syncDirectory = (path: string) => fileDisk.syncDirectory(path).catch(warnIfUnsyncable);

let hasWarned = false;

/** Some shared folders cannot sync a directory, and an unreadable directory cannot be opened to sync it. */
function warnIfUnsyncable(error: NodeJS.ErrnoException): void {
  if (!['EINVAL', 'ENOTSUP', 'EACCES'].includes(systemErrorCode(error))) throw error;
  if (!hasWarned) printError(`Warning: cannot sync a directory (${error.code}); a power cut may undo this command.`);
  hasWarned = true;
}
