import { accessSync, constants, createWriteStream, lstatSync, mkdtempSync, rmSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { removeTree } from '../../base/busy-files.ts';
import { RaftkvError } from '../../base/errors.ts';
import { explainFileError } from '../../base/file-errors.ts';
import { printable } from '../../base/printable.ts';
import { beforeInterruption } from '../terminal/signals.ts';
import { addName, syncParents } from './durable-files.ts';

/** Backups and exports get their name only once they are complete, and never replace another file. */

/** Owner-only, because the file contains the cluster's data. */
const FILE_MODE = 0o600;

/** Lets a command fail before it does any work. @throws RaftkvError FILE_EXISTS; I/O errors */
export function requireNewFile(file: string): void {
  if (lstatSync(file, { throwIfNoEntry: false }) !== undefined) {
    const remedy = 'Choose another file name, or use `-` for standard output.';
    throw new RaftkvError('FILE_EXISTS', `${printable(file)} already exists; nothing was written`, remedy);
  }
  try {
    accessSync(dirname(file), constants.W_OK);
  } catch (error) {
    // Explain it as a failure to create the file.
    throw explainFileError(Object.assign(error as Error, { path: file })) ?? error;
  }
}

/**
 * Has `write` create and sync a temporary file, and then gives that file the name `file`. A failure or a signal leaves
 * nothing behind.
 * @throws RaftkvError FILE_EXISTS, an explained I/O error, or whatever `write` throws
 */
export async function publishFile<Result>(file: string, write: (tempFile: string) => Promise<Result>): Promise<Result> {
  // In a private directory, no other user can plant a symlink, and `write` may create further files.
  const directory = mkdtempSync(`${file}.part-`);
  const tempFile = join(directory, basename(file));
  const removeDirectory = () => removeTree(directory);
  const unwatch = beforeInterruption(removeDirectory);
  try {
    const result = await write(tempFile);
    await addName(tempFile, file).catch((error) => {
      requireNewFile(file);
      throw error;
    });
    removeDirectory();
    await syncParents([file]);
    return result;
  } catch (error) {
    removeDirectory();
    throw explainFileError(error, file) ?? error;
  } finally {
    unwatch();
  }
}

/** Writes and syncs the temporary file of `publishFile`, discarding an earlier attempt. */
export function writeChunks(tempFile: string, chunks: Iterable<Buffer> | AsyncIterable<Buffer>): Promise<void> {
  rmSync(tempFile, { force: true });
  return pipeline(chunks, createWriteStream(tempFile, { flags: 'wx', mode: FILE_MODE, flush: true }));
}
