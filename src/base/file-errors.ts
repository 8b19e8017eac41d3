import { accessSync, constants, lstatSync, type Stats, statSync } from 'node:fs';
import { dirname } from 'node:path';
import { isError, RaftkvError, shellWord } from './errors.ts';

/**
 * Turns an error of the file system into one that an operator can act on. Node's own error names a system call; this
 * one names the path that is wrong, which is often a folder above it, whose it is, and what to do.
 */

/** Raises the limits where most people set them. */
export const DESCRIPTORS_REMEDY =
  'Raise the limit: `ulimit -n 65536` in a shell, LimitNOFILE=65536 in a systemd unit, --ulimit nofile=65536 for Docker.';

/** The same for the largest file that a process may write. */
export const FILE_SIZE_REMEDY =
  'Raise the limit: `ulimit -f unlimited` in a shell, LimitFSIZE=infinity in a systemd unit, --ulimit fsize=-1 for Docker.';

interface Failure {
  readonly code: string;
  readonly path: string;
  /** The system call, for example `mkdir`. */
  readonly syscall: string;
  readonly cause: Error;
}

/**
 * Returns null if `cause` is no error of the file system.
 * @param directory a folder whose files all belong to one user, such as a data directory: the remedy is then for all of it
 */
export function explainFileError(cause: unknown, directory = ''): RaftkvError | null {
  if (!isError(cause) || cause instanceof RaftkvError || !('code' in cause)) return null;
  const code = String(cause.code);
  const path = 'path' in cause ? String(cause.path) : '';
  const syscall = 'syscall' in cause ? String(cause.syscall) : 'use';
  switch (code) {
    case 'EMFILE':
      return new RaftkvError(
        'TOO_MANY_OPEN_FILES',
        'this process has as many files and connections open as it may (EMFILE)',
        DESCRIPTORS_REMEDY,
        cause,
      );
    case 'ENFILE':
      return new RaftkvError(
        'TOO_MANY_OPEN_FILES',
        'all processes together have as many files open as the system allows (ENFILE)',
        'Raise fs.file-max with sysctl, or stop other programs.',
        cause,
      );
    case 'ENOSPC':
    case 'EDQUOT': {
      const target = path || directory || 'a file';
      const problem =
        code === 'ENOSPC' ? `the disk of ${target} is full` : `${target} exceeds the disk quota of this user`;
      return new RaftkvError('DISK_FULL', problem, 'Free disk space.', cause);
    }
    case 'EFBIG': {
      const problem = `${path || directory || 'a file'} would exceed the size that this process may write (EFBIG)`;
      return new RaftkvError('FILE_SYSTEM_FAILED', problem, FILE_SIZE_REMEDY, cause);
    }
    case 'EIO':
      return operationFailedError(
        { code, path: path || directory || 'a file', syscall, cause },
        'Check the disk: `dmesg` tells more.',
      );
    default:
      return path === ''
        ? null
        : explainPath({ code: underlyingCode(code, syscall, path), path, syscall, cause }, directory);
  }
}

/**
 * Returns the message of an error that concerns `path`, explained if it is one of the file system: "it does not exist".
 */
export function messageOf(error: unknown, path: string): string {
  const explained = explainFileError(error);
  if (explained !== null) return explained.message.replaceAll(path, 'it');
  return isError(error) ? error.message : String(error);
}

/**
 * `mkdir` of Node.js reports ENOENT if it may not create a folder: for
 * example, on a file system that is mounted read-only.
 */
function underlyingCode(code: string, syscall: string, path: string): string {
  if (code === 'ERR_FS_EISDIR') return 'EISDIR';
  if (code !== 'ENOENT' || syscall !== 'mkdir') return code;
  return accessErrorCode(nearestExisting(path).path, constants.W_OK) ?? code;
}

/** Returns the code of the error if this process may not use `path` in this way. */
function accessErrorCode(path: string, mode: number): string | undefined {
  try {
    accessSync(path, mode);
    return undefined;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code;
  }
}

function explainPath(failure: Failure, directory: string): RaftkvError {
  const { code, path, syscall, cause } = failure;
  switch (code) {
    case 'EACCES':
    case 'EPERM':
      return accessDeniedError(failure, directory);
    case 'EROFS':
      return new RaftkvError(
        'FILE_SYSTEM_READ_ONLY',
        `${path} cannot be changed: its file system is read-only`,
        'Mount it writable. Linux also makes a file system read-only when its disk fails: see `dmesg`.',
        cause,
      );
    case 'ENOENT':
    case 'ENOTDIR':
    case 'EEXIST':
    case 'EISDIR':
    case 'ENOTEMPTY':
      return pathConflictError(failure);
    case 'EBUSY':
      return operationFailedError(failure, 'It is a mount point, or another program uses it.');
    case 'EXDEV':
      return operationFailedError(failure, 'Keep all files of one node on one file system.');
    case 'ENOTSUP':
    case 'EOPNOTSUPP':
    case 'ENOSYS':
    case 'EINVAL':
      return operationFailedError(
        failure,
        `Its file system does not support ${syscall}. Use another one, such as ext4 or XFS.`,
      );
    default:
      return operationFailedError(failure, 'Check the path and its file system.');
  }
}

function operationFailedError({ code, path, syscall, cause }: Failure, remedy: string): RaftkvError {
  return new RaftkvError('FILE_SYSTEM_FAILED', `${syscall} of ${path} failed with ${code}`, remedy, cause);
}

function accessDeniedError({ code, path, cause }: Failure, directory: string): RaftkvError {
  const { path: blocked, stats } = nearestExisting(path);
  const user = process.getuid?.();
  const message = `${path} cannot be accessed (${code})`;
  if (stats === null || user === undefined)
    return new RaftkvError('FILE_ACCESS_DENIED', message, 'Check the permissions of the file.', cause);
  const mode = (stats.mode & 0o7777).toString(8);
  const ownership = `${blocked === path ? 'it' : blocked} belongs to user ${stats.uid} and has mode ${mode}`;
  const remedy =
    stats.uid === user
      ? `Check the mode and the attributes of ${blocked} (ls -ld, lsattr), and the rules of SELinux or AppArmor.`
      : `Run raftkv as user ${stats.uid}, or ${remedyAsRoot(blocked, directory, user)}`;
  return new RaftkvError(
    'FILE_ACCESS_DENIED',
    `${message}; ${ownership}; this process runs as user ${user}`,
    remedy,
    cause,
  );
}

/**
 * What root can do. No full stop follows a command, since it would be copied. It never suggests to give away a folder
 * that may contain other things, such as `/`.
 */
function remedyAsRoot(blocked: string, directory: string, user: number): string {
  const command = `chown -R ${user} ${shellWord(directory)}`;
  if (directory !== '' && `${blocked}/`.startsWith(`${directory}/`)) return `as root: ${command}`;
  if (directory !== '' && accessErrorCode(blocked, constants.X_OK) === undefined)
    return `as root: mkdir -p ${shellWord(directory)} && ${command}`;
  return `give user ${user} access to ${blocked}, or choose another path.`;
}

/** Something else is where a file or a folder should be, or nothing is. */
function pathConflictError({ code, path, syscall, cause }: Failure): RaftkvError {
  const { path: found, stats } = nearestExisting(path);
  const missing = (problem: string, remedy: string) => new RaftkvError('FILE_MISSING', problem, remedy, cause);
  if (stats?.isSymbolicLink())
    return missing(`${found} is a link to a path that does not exist`, 'Create it, or remove the link.');
  if (code === 'ENOENT') {
    const first = childOnPath(found, path);
    return missing(`${first === path ? path : `the folder ${first}`} does not exist`, 'Check the path.');
  }
  let problem = code === 'ENOTDIR' || syscall === 'mkdir' ? 'is a file, not a folder' : 'already exists';
  if (stats?.isDirectory()) problem = code === 'ENOTEMPTY' ? 'is not empty' : 'is a folder, not a file';
  return new RaftkvError('FILE_IN_THE_WAY', `${found} ${problem}`, 'Move it away, or choose another path.', cause);
}

/** The path itself, or the nearest folder above it that this process can see. */
function nearestExisting(path: string): { readonly path: string; readonly stats: Stats | null } {
  for (let found = path; ; found = dirname(found)) {
    // A link that leads nowhere is told by itself.
    const stats = statOf(statSync, found) ?? statOf(lstatSync, found);
    if (stats !== null || found === dirname(found)) return { path: found, stats };
  }
}

/** The part of `path` that is directly in `folder`, which is above it. */
function childOnPath(directory: string, path: string): string {
  let part = path;
  while (part !== directory && dirname(part) !== directory && dirname(part) !== part) part = dirname(part);
  return part;
}

function statOf(read: (path: string) => Stats, path: string): Stats | null {
  try {
    return read(path);
  } catch {
    return null;
  }
}
