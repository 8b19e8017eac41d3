import {
  closeSync,
  constants,
  existsSync,
  fchownSync,
  fstatSync,
  fsyncSync,
  lstatSync,
  openSync,
  promises,
  readdirSync,
  statSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { systemClock } from '../base/clock.ts';
import { RaftkvError } from '../base/errors.ts';
import { explainFileError, systemErrorCode } from '../base/file-errors.ts';
import type { Logger } from '../base/logger.ts';
import { thisPlatform } from '../base/platform.ts';
import { type Disk, type DiskFile, fileDisk } from '../storage/disk/disk.ts';
import { runStepsSync } from '../storage/lock/held-lock.ts';
import { type DataDirLock, LOCK_DIRECTORY, lockDataDir, lockGuardedDisk } from '../storage/lock/lock.ts';
import { currentRecord, lockedError } from '../storage/lock/protocol.ts';
import { assessHolder, type HolderStatus, type LockRecord } from '../storage/lock/record.ts';
import { lockFiles, type SystemInfo, systemInfo } from '../storage/lock/system.ts';
import { META_FILE_NAME, SNAPSHOTS_DIRECTORY, WAL_DIRECTORY } from '../storage/meta.ts';
import { checkFormatsSupported } from './formats.ts';

/**
 * Support for offline tools that work on a stopped node's data directory: locking, file ownership, crash-safe
 * replacement of all data, and a read-only disk.
 */

/**
 * Runs `work` while holding the directory's lock, so that no node can use it. A directory that has never been locked,
 * or that is not writable, is used without a lock.
 * @throws RaftkvError DATA_DIR_LOCKED, FORMAT_UNSUPPORTED, REPLACEMENT_UNFINISHED; ENOENT if the directory is missing
 */
export async function withNodeStopped<T>(directory: string, work: () => Promise<T>): Promise<T> {
  readdirSync(directory);
  await checkFormatsSupported(readOnlyDisk, directory);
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

export interface LocalLockHolder {
  readonly record: LockRecord;
  readonly status: Exclude<HolderStatus, 'free' | 'unknown'>;
  /** The error that an attempt to acquire the lock would report. */
  readonly error: RaftkvError;
}

/** Returns the process on this machine that may hold a directory's lock, or null. Read-only. */
export function findLocalLockHolder(directory: string, system?: SystemInfo): LocalLockHolder | null {
  const lockDirectory = join(directory, LOCK_DIRECTORY);
  if (!existsSync(lockDirectory)) return null;
  const { pid, place, stateOf } = system ?? systemInfo(thisPlatform, lockDirectory);
  const record = runStepsSync(currentRecord(), lockFiles(lockDirectory));
  const status = assessHolder(record, place, stateOf);
  if (record === null || status === 'free' || status === 'unknown') return null;
  return { record, status, error: lockedError(lockDirectory, record, status, pid) };
}

/**
 * Explains why a node has failed. A node opens its admin port before it takes the lock, so a port conflict may mean
 * that the node is already running, or suspended.
 */
export function explainNodeError(thrown: unknown, directory: string): unknown {
  try {
    if (!(thrown instanceof RaftkvError) || thrown.code !== 'PORT_UNAVAILABLE')
      return explainFileError(thrown, directory) ?? thrown;
    const holder = findLocalLockHolder(directory);
    if (holder === null || holder.status === 'likely') return thrown;
    return new RaftkvError(
      thrown.code,
      `${thrown.message}; ${holder.error.message}`,
      holder.error.remedy,
      thrown.cause,
    );
  } catch {
    // The lock is unreadable.
    return thrown;
  }
}

/**
 * Locks a directory for an offline tool. If the lock is later lost, the error is thrown and terminates the tool.
 * @throws RaftkvError DATA_DIR_LOCKED
 */
export async function lockForTool(directory: string): Promise<DataDirLock> {
  const lock = await lockDataDir(directory, {
    clock: systemClock,
    logger: toolLogger,
    role: 'offline command',
    onLost(error) {
      throw error;
    },
  });
  chownToOwnerOf(directory, join(directory, LOCK_DIRECTORY));
  return lock;
}

/**
 * Runs `work` to modify a directory while holding its lock. Creates the directory if it doesn't exist.
 * @param work receives a disk that blocks all writes once the lock is lost
 * @throws RaftkvError DATA_DIR_LOCKED, FORMAT_UNSUPPORTED
 */
export async function withLockedDirectory<T>(directory: string, work: (disk: Disk) => Promise<T>): Promise<T> {
  await checkFormatsSupported(readOnlyDisk, directory);
  if (!existsSync(directory)) {
    await fileDisk.makeDirectory(directory);
    chownToOwnerOf(dirname(directory), directory);
  }
  const lock = await lockForTool(directory);
  try {
    return await work(lockGuardedDisk(fileDisk, () => lock.check(), directory));
  } finally {
    chownToOwnerOf(directory, directory);
    await lock.release();
  }
}

/**
 * Transfers root-owned files under `path` to the owner of `referencePath`. Tools are often run as root on a service's
 * data, and the service user could not restart the node if the new files belonged to root. This is only safe on Linux;
 * elsewhere the next startup tells the operator what to do.
 */
function chownToOwnerOf(referencePath: string, path: string): void {
  if (!thisPlatform.hasDescriptorPaths || process.getuid?.() !== 0) return;
  const { uid, gid } = statSync(referencePath);
  if (uid !== 0) chownRootFiles(path, uid, gid);
}

/**
 * Recursively chowns root-owned files. The new owner could modify the directory concurrently to gain an unrelated file,
 * so symlinks are not followed, each file is opened through its parent's descriptor, and hard-linked files are skipped.
 */
function chownRootFiles(path: string, uid: number, gid: number): void {
  if (lstatSync(path).isSymbolicLink()) return;
  const descriptor = openSync(path, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK);
  try {
    const stats = fstatSync(descriptor);
    const opened = `/proc/self/fd/${descriptor}`;
    if (stats.isDirectory()) for (const name of readdirSync(opened)) chownRootFiles(join(opened, name), uid, gid);
    if (stats.uid !== 0 || !(stats.isDirectory() || stats.nlink === 1)) return;
    fchownSync(descriptor, uid, gid);
    if (stats.isDirectory() || stats.isFile()) fsyncSync(descriptor);
  } finally {
    closeSync(descriptor);
  }
}

/** Progress messages go to stderr, because stdout is reserved for the tool's result. */
const printToStderr = (_fields: object, message: string) => void process.stderr.write(`${message}\n`);
const toolLogger: Logger = { debug() {}, info() {}, warn: printToStderr, error: printToStderr };

async function lockIfWritable(directory: string): Promise<DataDirLock | null> {
  try {
    return await lockForTool(directory);
  } catch (error) {
    if (['EROFS', 'EACCES', 'EPERM'].includes(systemErrorCode(error))) return null;
    throw error;
  }
}

/** Entries that a directory may contain and still count as empty: the lock, and ext4's `lost+found`. */
const NAMES_ALLOWED_IN_EMPTY_DIRECTORY = [LOCK_DIRECTORY, 'lost+found'];

/** @throws RaftkvError DATA_DIR_NOT_EMPTY if the directory contains any data */
export function checkEmpty(directory: string): void {
  if (!existsSync(directory)) return;
  const names = readdirSync(directory).filter(
    (name) => !NAMES_ALLOWED_IN_EMPTY_DIRECTORY.includes(name) && name !== STAGING_DIRECTORY,
  );
  if (names.length === 0) return;
  throw new RaftkvError(
    'DATA_DIR_NOT_EMPTY',
    `${directory} is not empty: it contains ${names.slice(0, 3).join(', ')}${names.length > 3 ? ', …' : ''}; nothing was written`,
    'Restore into a new cluster, or move the old data away first. Nothing is overwritten.',
  );
}

/**
 * The stages of replacing all data in a directory. The directory itself is never renamed, because it may be a mount
 * point.
 *
 *   node-N/unfinished/   the new data is built here; if interrupted, the next startup removes it
 *        │ rename: the commit point
 *        ▼
 *   node-N/replacement/  each entry is swapped with the old one; if interrupted, the next startup resumes
 *        │
 *        ▼
 *   node-N/              the new data, with the old data in before-recovery-<time>/
 *
 * Renaming the whole directory with a copy as fallback would leave a rarely tested path. Building in place could lose
 * both versions.
 */
const STAGING_DIRECTORY = 'unfinished';
export const REPLACEMENT_DIRECTORY = 'replacement';
/** The subdirectory of `REPLACEMENT_DIRECTORY` that collects the old files as they are swapped out. */
const REPLACED_DIRECTORY = 'replaced';

export interface ReplacementResult<T> {
  readonly result: T;
  /** The directory that now holds the old data, or null if there was none. */
  readonly aside: string | null;
}

/**
 * Crash-safely replaces all data in a directory, whose lock the caller must hold. If `build` fails, nothing changes.
 * @param build creates a complete data directory at the given path
 */
export async function replaceData<T>(
  disk: Disk,
  directory: string,
  build: (buildDirectory: string) => Promise<T>,
): Promise<ReplacementResult<T>> {
  checkNoMountPoints(directory);
  const buildDirectory = join(directory, STAGING_DIRECTORY);
  await removeDirectory(buildDirectory);
  try {
    const result = await build(buildDirectory);
    await moveDurably(disk, buildDirectory, join(directory, REPLACEMENT_DIRECTORY));
    return { result, aside: await completeReplacement(disk, directory) };
  } catch (error) {
    await removeDirectory(buildDirectory);
    throw error;
  }
}

/**
 * Completes an interrupted replacement, or removes one that never reached its commit point. The lock holder must call
 * this before reading anything else. Returns the directory with the old data, or null if there is none.
 */
export async function completeReplacement(disk: Disk, directory: string): Promise<string | null> {
  const names = await disk.list(directory);
  if (names.includes(STAGING_DIRECTORY)) await removeDirectory(join(directory, STAGING_DIRECTORY));
  if (!names.includes(REPLACEMENT_DIRECTORY)) return null;
  const replacement = join(directory, REPLACEMENT_DIRECTORY);
  const replaced = join(replacement, REPLACED_DIRECTORY);
  for (const name of [SNAPSHOTS_DIRECTORY, WAL_DIRECTORY, META_FILE_NAME]) {
    // A missing entry was already moved before the interruption.
    if (!(await disk.list(replacement)).includes(name)) continue;
    if ((await disk.list(directory)).includes(name)) {
      await disk.makeDirectory(replaced);
      await moveDurably(disk, join(directory, name), join(replaced, name));
    }
    await moveDurably(disk, join(replacement, name), join(directory, name));
  }
  const time = new Date(systemClock.wallMs()).toISOString().replaceAll(':', '-');
  const aside = join(directory, `before-recovery-${time}`);
  const hadData = (await disk.list(replacement)).includes(REPLACED_DIRECTORY);
  if (hadData) await moveDurably(disk, replaced, aside);
  await removeDirectory(replacement);
  await disk.syncDirectory(directory);
  return hadData ? aside : null;
}

/** A subdirectory that is a mount point cannot be renamed, so the replacement could never complete. */
function checkNoMountPoints(directory: string): void {
  const { dev } = lstatSync(directory);
  for (const name of [SNAPSHOTS_DIRECTORY, WAL_DIRECTORY]) {
    const path = join(directory, name);
    if ((lstatSync(path, { throwIfNoEntry: false })?.dev ?? dev) === dev) continue;
    throw new RaftkvError(
      'FILE_SYSTEM_FAILED',
      `${path} is a mount point, so it cannot be replaced; nothing was changed`,
      'Copy the whole data directory to one file system, and run the command there.',
    );
  }
}

/** Durably moves a file or directory. */
async function moveDurably(disk: Disk, from: string, to: string): Promise<void> {
  await disk.rename(from, to);
  await disk.syncDirectory(dirname(to));
  await disk.syncDirectory(dirname(from));
}

function removeDirectory(path: string): Promise<void> {
  return promises.rm(path, { recursive: true, force: true });
}

/**
 * A disk for inspecting data without modifying it, even without write permission. Writes, renames and removals report
 * success but do nothing.
 */
export const readOnlyDisk = createReadOnlyDisk(() => {});

/** @param onRead called with the byte count of each read */
export function createReadOnlyDisk(onRead: (bytes: number) => void): Disk {
  return {
    async makeDirectory() {},
    list: (path) => fileDisk.list(path),
    async open(path, { create }) {
      return create
        ? EMPTY_FILE
        : readOnlyFile(await fileDisk.open(path, { create, dataSync: false, readOnly: true }), onRead);
    },
    async rename() {},
    async remove() {},
    async syncDirectory() {},
  };
}

const noOpWriteMethods: Pick<DiskFile, 'write' | 'sync'> = {
  write: (_bytes, _position, done) => void setImmediate(done, null),
  async sync() {},
};

const EMPTY_FILE: DiskFile = {
  ...noOpWriteMethods,
  read: async () => 0,
  size: async () => 0,
  async close() {},
};

function readOnlyFile(file: DiskFile, onRead: (bytes: number) => void): DiskFile {
  return {
    ...noOpWriteMethods,
    async read(buffer, offset, length, position) {
      const total = await file.read(buffer, offset, length, position);
      onRead(total);
      return total;
    },
    size: () => file.size(),
    close: () => file.close(),
  };
}
