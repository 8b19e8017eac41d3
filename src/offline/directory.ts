import {
  closeSync,
  constants,
  existsSync,
  fchownSync,
  fstatSync,
  lstatSync,
  openSync,
  promises,
  readdirSync,
  statSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { systemClock } from '../base/clock.ts';
import { RaftkvError } from '../base/errors.ts';
import type { Logger } from '../base/logger.ts';
import { thisPlatform } from '../base/platform.ts';
import { type Disk, type DiskFile, fileDisk } from '../storage/disk/disk.ts';
import { runStepsSync } from '../storage/lock/held-lock.ts';
import { type DataDirLock, guardedDisk, LOCK_DIRECTORY, lockDataDir } from '../storage/lock/lock.ts';
import { currentRecord } from '../storage/lock/protocol.ts';
import { assessHolder, describeHolder } from '../storage/lock/record.ts';
import { lockFiles, systemFacts } from '../storage/lock/system.ts';
import { META_NAME, SNAPSHOTS_FOLDER, WAL_FOLDER } from '../storage/meta.ts';
import { refuseUnknownFormats } from './formats.ts';

/** Data directories that tools work on while no node does. */

/**
 * Runs `work` while no node uses the directory. A directory that was never locked, or that is not writable, cannot be
 * locked, so it is used as it is.
 * @throws RaftkvError DATA_DIR_LOCKED; FORMAT_UNSUPPORTED;
 * REPLACEMENT_UNFINISHED; an error of the system if there is no such folder
 */
export async function withNodeStopped<T>(directory: string, work: () => Promise<T>): Promise<T> {
  readdirSync(directory);
  await refuseUnknownFormats(readOnlyDisk, directory);
  const lock = existsSync(join(directory, LOCK_DIRECTORY)) ? await lockIfWritable(directory) : null;
  try {
    if (existsSync(join(directory, REPLACEMENT_DIRECTORY))) {
      throw new RaftkvError(
        'REPLACEMENT_UNFINISHED',
        `a restore or recovery of ${directory} was interrupted while it moved the files into place`,
        'Start the node, which completes it, or run `raftkv recover`.',
      );
    }
    return await work();
  } finally {
    await lock?.release();
  }
}

/** Describes the process that uses a directory; null unless one is certain to be alive. Changes nothing. */
export function holderOf(directory: string): string | null {
  const folder = join(directory, LOCK_DIRECTORY);
  if (!existsSync(folder)) return null;
  const record = runStepsSync(currentRecord(), lockFiles(folder));
  const { place, stateOf } = systemFacts();
  return assessHolder(record, place, stateOf) === 'alive' ? describeHolder(record) : null;
}

/**
 * Takes a directory for a tool, which ends with the error as soon as the lock is lost.
 * @throws RaftkvError DATA_DIR_LOCKED
 */
export async function lockForTool(directory: string): Promise<DataDirLock> {
  const lock = await lockDataDir(directory, {
    clock: systemClock,
    logger: toolLogger,
    onLost(error) {
      throw error;
    },
  });
  chownToOwnerOf(directory, join(directory, LOCK_DIRECTORY));
  return lock;
}

/**
 * Locks a directory for a tool that changes it, and creates it if it doesn't exist.
 * @param work gets a disk that writes nothing any more once the lock is lost
 * @throws RaftkvError DATA_DIR_LOCKED; FORMAT_UNSUPPORTED
 */
export async function changeDirectory<T>(directory: string, work: (disk: Disk) => Promise<T>): Promise<T> {
  await refuseUnknownFormats(readOnlyDisk, directory);
  if (!existsSync(directory)) {
    await fileDisk.makeDirectory(directory);
    chownToOwnerOf(dirname(directory), directory);
  }
  const lock = await lockForTool(directory);
  try {
    return await work(guardedDisk(fileDisk, () => lock.check(), directory));
  } finally {
    chownToOwnerOf(directory, directory);
    await lock.release();
  }
}

/**
 * Gives what root has created in `path` to the owner of `model`. Often root runs a tool on the data of a service, whose
 * user could not start the node again if the new files belonged to root. Only Linux can do it safely; elsewhere the
 * next start says what to do.
 */
function chownToOwnerOf(referencePath: string, path: string): void {
  if (!thisPlatform.hasDescriptorPaths || process.getuid?.() !== 0) return;
  const { uid, gid } = statSync(referencePath);
  if (uid !== 0) chownRootFiles(path, uid, gid);
}

/**
 * The new owner may change the folder meanwhile, and must not get a file from elsewhere. So no link is followed, each
 * file is opened by way of its open folder, and a file with a second name stays as it is.
 */
function chownRootFiles(path: string, uid: number, gid: number): void {
  if (lstatSync(path).isSymbolicLink()) return;
  const descriptor = openSync(path, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK);
  try {
    const stats = fstatSync(descriptor);
    const opened = `/proc/self/fd/${descriptor}`;
    if (stats.isDirectory()) for (const name of readdirSync(opened)) chownRootFiles(join(opened, name), uid, gid);
    if (stats.uid === 0 && (stats.isDirectory() || stats.nlink === 1)) fchownSync(descriptor, uid, gid);
  } finally {
    closeSync(descriptor);
  }
}

/** A tool's output is its result; what it waits for goes to the terminal beside it. */
const printToStderr = (_fields: object, message: string) => void process.stderr.write(`${message}\n`);
const toolLogger: Logger = { debug() {}, info() {}, warn: printToStderr, error: printToStderr };

async function lockIfWritable(directory: string): Promise<DataDirLock | null> {
  try {
    return await lockForTool(directory);
  } catch (error) {
    const code = error instanceof Error && 'code' in error ? error.code : undefined;
    if (code === 'EROFS' || code === 'EACCES' || code === 'EPERM') return null;
    throw error;
  }
}

/**
 * What an empty directory may contain: the files of a lock, and what ext4 creates in the top folder of a file system.
 */
const IGNORED_NAMES = [LOCK_DIRECTORY, 'lost+found'];

/** @throws RaftkvError DATA_DIR_NOT_EMPTY if it contains any data */
export function refuseNonEmpty(directory: string): void {
  if (!existsSync(directory)) return;
  const names = readdirSync(directory).filter((name) => !IGNORED_NAMES.includes(name) && name !== UNFINISHED_DIRECTORY);
  if (names.length === 0) return;
  throw new RaftkvError(
    'DATA_DIR_NOT_EMPTY',
    `${directory} is not empty: it contains ${names.slice(0, 3).join(', ')}${names.length > 3 ? ', …' : ''}; nothing was written`,
    'Restore into a new cluster, or move the old data away first. Nothing is overwritten.',
  );
}

/**
 * Replacing all data of a directory. The directory itself stays,
 * because it may be a mount point, which cannot be renamed:
 *
 *   node-N/unfinished/   the new data is built; without effect, and removed by the next start
 *        │ renamed: from this moment on the directory has the new data
 *        ▼
 *   node-N/replacement/  each part changes places with the old one; the next start continues if this was interrupted
 *        │
 *        ▼
 *   node-N/              the new data, and the old data in before-recovery-<time>/
 */
const UNFINISHED_DIRECTORY = 'unfinished';
const REPLACEMENT_DIRECTORY = 'replacement';
/** In `REPLACEMENT`, the parts that were replaced so far. */
const REPLACED_DIRECTORY = 'replaced';

export interface Replaced<T> {
  readonly result: T;
  /** The folder that now contains the old data; null if there was none. */
  readonly aside: string | null;
}

/**
 * The caller must hold the lock of the directory. If `build` fails, the directory is as before.
 * @param build creates all of a data directory in the folder that it gets
 */
export async function replaceData<T>(
  disk: Disk,
  directory: string,
  build: (folder: string) => Promise<T>,
): Promise<Replaced<T>> {
  checkNoMountPoints(directory);
  const folder = join(directory, UNFINISHED_DIRECTORY);
  await removeDirectory(folder);
  try {
    const result = await build(folder);
    await move(disk, folder, join(directory, REPLACEMENT_DIRECTORY));
    return { result, aside: await completeReplacement(disk, directory) };
  } catch (error) {
    await removeDirectory(folder);
    throw error;
  }
}

/**
 * Completes a replacement that was interrupted, and removes one that never took
 * effect. To be called before anything else is read from a directory, by the
 * holder of its lock. Returns the folder with the old data; null if there is none.
 */
export async function completeReplacement(disk: Disk, directory: string): Promise<string | null> {
  const names = await disk.list(directory);
  if (names.includes(UNFINISHED_DIRECTORY)) await removeDirectory(join(directory, UNFINISHED_DIRECTORY));
  if (!names.includes(REPLACEMENT_DIRECTORY)) return null;
  const replacement = join(directory, REPLACEMENT_DIRECTORY);
  const replaced = join(replacement, REPLACED_DIRECTORY);
  for (const name of [SNAPSHOTS_FOLDER, WAL_FOLDER, META_NAME]) {
    // A part that is not there any more was moved before the interruption.
    if (!(await disk.list(replacement)).includes(name)) continue;
    if ((await disk.list(directory)).includes(name)) {
      await disk.makeDirectory(replaced);
      await move(disk, join(directory, name), join(replaced, name));
    }
    await move(disk, join(replacement, name), join(directory, name));
  }
  const time = new Date(systemClock.wallMs()).toISOString().replaceAll(':', '-');
  const aside = join(directory, `before-recovery-${time}`);
  const hadData = (await disk.list(replacement)).includes(REPLACED_DIRECTORY);
  if (hadData) await move(disk, replaced, aside);
  await removeDirectory(replacement);
  return hadData ? aside : null;
}

/** A part that is a file system of its own could not be moved, and the replacement would never be complete. */
function checkNoMountPoints(directory: string): void {
  const { dev } = lstatSync(directory);
  for (const name of [SNAPSHOTS_FOLDER, WAL_FOLDER]) {
    const path = join(directory, name);
    if ((lstatSync(path, { throwIfNoEntry: false })?.dev ?? dev) === dev) continue;
    throw new RaftkvError(
      'FILE_SYSTEM_FAILED',
      `${path} is a mount point, so it cannot be replaced; nothing was changed`,
      'Copy the whole data directory to one file system, and run the command there.',
    );
  }
}

/** Moves a file or folder, durably. */
async function move(disk: Disk, from: string, to: string): Promise<void> {
  await disk.rename(from, to);
  await disk.syncDirectory(dirname(to));
  await disk.syncDirectory(dirname(from));
}

function removeDirectory(path: string): Promise<void> {
  return promises.rm(path, { recursive: true, force: true });
}

/**
 * A disk on which nothing can be changed: for looking at data that must stay as it is, also where this process may not
 * write. Whatever is written, renamed or removed seems to be done, and is not.
 */
export const readOnlyDisk = createReadOnlyDisk(() => {});

/** @param onRead gets the number of bytes that were read */
export function createReadOnlyDisk(onRead: (bytes: number) => void): Disk {
  return {
    async makeDirectory() {},
    list: (path) => fileDisk.list(path),
    async open(path, { create }) {
      return create ? EMPTY_FILE : readOnlyFile(await promises.open(path, 'r'), onRead);
    },
    async rename() {},
    async remove() {},
    async syncDirectory() {},
  };
}

const ignoredWrites: Pick<DiskFile, 'write' | 'sync'> = {
  write: (_bytes, _position, done) => void setImmediate(done, null),
  async sync() {},
};

const EMPTY_FILE: DiskFile = {
  ...ignoredWrites,
  read: async () => 0,
  size: async () => 0,
  async close() {},
};

function readOnlyFile(handle: promises.FileHandle, onRead: (bytes: number) => void): DiskFile {
  return {
    ...ignoredWrites,
    async read(buffer, offset, length, position) {
      let total = 0;
      while (total < length) {
        const { bytesRead } = await handle.read(buffer, offset + total, length - total, position + total);
        if (bytesRead === 0) break;
        total += bytesRead;
      }
      onRead(total);
      return total;
    },
    size: async () => (await handle.stat()).size,
    close: () => handle.close(),
  };
}
