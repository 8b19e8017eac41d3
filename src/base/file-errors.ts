import { accessSync, constants, lstatSync, type Stats, statSync } from 'node:fs';
import { constants as osConstants } from 'node:os';
import { dirname } from 'node:path';
import { isError, RaftkvError } from './errors.ts';
import { shellQuote } from './shell.ts';

/**
 * Translates file system errors into errors that an operator can act on. A Node.js error names only the system call and
 * its path; the translation names the path at fault (often a parent directory), its owner, and a remedy.
 */

/** How to raise the open file limit in the most common environments. */
export const OPEN_FILE_LIMIT_REMEDY =
  'Raise the limit: `ulimit -n 65536` in a shell, LimitNOFILE=65536 in a systemd unit, --ulimit nofile=65536 for Docker.';

/** How to raise the file size limit in the most common environments. */
export const FILE_SIZE_REMEDY =
  'Raise the limit: `ulimit -f unlimited` in a shell, LimitFSIZE=infinity in a systemd unit, --ulimit fsize=-1 for Docker.';

/** Returns an error's code, or an empty string. Also names those that Node.js only numbers, such as EDQUOT. */
export function systemErrorCode(error: unknown): string {
  const { code = '', errno }: Partial<NodeJS.ErrnoException> = isError(error) ? error : {};
  if (code !== `Unknown system error ${errno}`) return code;
  return Object.entries(osConstants.errno).find(([, number]) => -number === errno)?.[0] ?? code;
}

interface FileErrorDetails {
  readonly code: string;
  readonly path: string;
  /** The system call, for example `mkdir`. */
  readonly syscall: string;
  readonly cause: Error;
  /** Returns what the message calls a path. */
  readonly nameOf: (path: string) => string;
}

/**
 * Returns an actionable error for `cause`, or null if `cause` is not a file system error.
 * @param directory a directory that one user should own entirely, such as a data directory; remedies then cover it all
 * @param subject a path that the caller's own message names, so that this one can call it "it"
 */
export function explainFileError(cause: unknown, directory = '', subject?: string): RaftkvError | null {
  if (!isError(cause) || cause instanceof RaftkvError || !('code' in cause)) return null;
  const code = systemErrorCode(cause);
  const path = 'path' in cause ? String(cause.path) : '';
  const syscall = 'syscall' in cause ? String(cause.syscall) : 'use';
  const nameOf = (each: string) => (each === subject ? 'it' : each);
  switch (code) {
    case 'EMFILE':
      return new RaftkvError(
        'TOO_MANY_OPEN_FILES',
        'this process has reached its limit of open files and connections (EMFILE)',
        OPEN_FILE_LIMIT_REMEDY,
        cause,
      );
    case 'ENFILE':
      return new RaftkvError(
        'TOO_MANY_OPEN_FILES',
        'the system-wide limit of open files has been reached (ENFILE)',
        'Raise fs.file-max with sysctl, or stop other processes.',
        cause,
      );
    case 'ENOSPC':
    case 'EDQUOT': {
      const target = nameOf(path) || directory || 'a file';
      const problem =
        code === 'ENOSPC' ? `the disk of ${target} is full` : `${target} exceeds the disk quota of this user`;
      return new RaftkvError('DISK_FULL', problem, 'Free disk space.', cause);
    }
    case 'EFBIG': {
      const problem = `${nameOf(path) || directory || 'a file'} would exceed the file size limit of this process (EFBIG)`;
      return new RaftkvError('FILE_SYSTEM_FAILED', problem, FILE_SIZE_REMEDY, cause);
    }
    case 'EIO':
      return operationFailedError(
        { code, path: path || directory || 'a file', syscall, cause, nameOf },
        'Check the disk: see `dmesg` for details.',
      );
    default:
      return path === ''
        ? explainOpenFileError(code, cause, directory)
        : explainErrorByCode({ code, path, syscall, cause, nameOf }, directory);
  }
}

/** Returns a message for an error about `path`. File system errors refer to the path as "it": "it does not exist". */
export function describeFileError(error: unknown, path: string): string {
  return explainFileError(error, '', path)?.message ?? (isError(error) ? error.message : String(error));
}

/**
 * Returns the remedy for a failed read of a hand-edited file, or null if the file is missing or its content is at fault.
 */
export function unreadableFileRemedy(error: unknown, path: string): string | null {
  const explained = explainFileError(error);
  if (explained === null || explained.code === 'FILE_MISSING' || explained.code === 'FILE_IN_THE_WAY') return null;
  const [owner, user] = [tryStat(statSync, path)?.uid, process.getuid?.()];
  if (explained.code !== 'FILE_ACCESS_DENIED' || owner === undefined || user === undefined || owner === user)
    return explained.remedy;
  return `Run raftkv as the file's owner, or change the owner as root: chown ${user} ${shellQuote(path)}`;
}

function canEnter(directory: string): boolean {
  try {
    accessSync(directory, constants.X_OK);
    return true;
  } catch {
    return false;
  }
}

/**
 * Explains a failed operation on an open file, for which Node.js reports no path. Only the message tells it from a
 * socket error, and still names the system call if closing failed too: "EPERM: operation not permitted, write".
 */
function explainOpenFileError(code: string, cause: Error, directory: string): RaftkvError | null {
  const syscall = /^(?:E[A-Z]+|Unknown system error -\d+): [^,]+, (\w+)$/.exec(cause.message)?.[1];
  if (syscall === undefined || directory === '') return null;
  return operationFailedError(
    { code, path: directory, syscall, cause, nameOf: String },
    'Check that its file system is mounted and writable. If it is a mounted object store, use a disk instead.',
  );
}

function explainErrorByCode(failure: FileErrorDetails, directory: string): RaftkvError {
  const { code, path, syscall, cause, nameOf } = failure;
  switch (code) {
    case 'EACCES':
    case 'EPERM':
      return accessDeniedError(failure, directory);
    case 'EROFS':
      return new RaftkvError(
        'FILE_SYSTEM_READ_ONLY',
        `${nameOf(path)} cannot be changed: its file system is read-only`,
        'Mount it read-write. Linux also makes a file system read-only when its disk fails: see `dmesg`.',
        cause,
      );
    case 'ENOENT':
    case 'ENOTDIR':
    case 'EEXIST':
    case 'EISDIR':
    case 'ERR_FS_EISDIR':
    case 'ENOTEMPTY':
      return pathConflictError(failure);
    case 'EBUSY':
      return operationFailedError(failure, 'It is a mount point, or another process is using it.');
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

function operationFailedError({ code, path, syscall, cause, nameOf }: FileErrorDetails, remedy: string): RaftkvError {
  return new RaftkvError('FILE_SYSTEM_FAILED', `${syscall} of ${nameOf(path)} failed with ${code}`, remedy, cause);
}

function accessDeniedError({ code, path, cause, nameOf }: FileErrorDetails, directory: string): RaftkvError {
  const { path: blocked, stats } = nearestExistingPath(path);
  const user = process.getuid?.();
  const message = `${nameOf(path)} cannot be accessed (${code})`;
  if (stats === null || user === undefined)
    return new RaftkvError('FILE_ACCESS_DENIED', message, 'Check the permissions of the file.', cause);
  const mode = (stats.mode & 0o7777).toString(8);
  const ownership = `${blocked === path ? 'it' : blocked} belongs to user ${stats.uid} and has mode ${mode}`;
  const remedy =
    stats.uid === user
      ? `Check the mode and the attributes of ${blocked} (ls -ld, lsattr), and the rules of SELinux or AppArmor.`
      : `Run raftkv as user ${stats.uid} (with sudo), or ${suggestRootCommand(blocked, directory, user)}`;
  return new RaftkvError(
    'FILE_ACCESS_DENIED',
    `${message}; ${ownership}; this process runs as user ${user}`,
    remedy,
    cause,
  );
}

/**
 * Suggests how root can grant access. A command has no trailing period, which would be copied with it. Never suggests
 * changing the owner of a directory that may hold unrelated files, such as `/`.
 */
function suggestRootCommand(blocked: string, directory: string, user: number): string {
  const command = `chown -R ${user} ${shellQuote(directory)}`;
  if (directory !== '' && `${blocked}/`.startsWith(`${directory}/`)) return `as root: ${command}`;
  if (directory !== '' && canEnter(blocked)) return `as root: mkdir -p ${shellQuote(directory)} && ${command}`;
  return `give user ${user} access to ${blocked}, or choose another path.`;
}

/** Explains a path that is missing, already exists, or has the wrong type (file versus directory). */
function pathConflictError(failure: FileErrorDetails): RaftkvError {
  const { code, path, syscall, cause, nameOf } = failure;
  const { path: found, stats } = nearestExistingPath(path);
  const missing = (problem: string, remedy: string) => new RaftkvError('FILE_MISSING', problem, remedy, cause);
  if (stats?.isSymbolicLink())
    return missing(`${nameOf(found)} is a link to a path that does not exist`, 'Create it, or remove the link.');
  if (code === 'ENOENT') {
    const first = childLeadingTo(found, path);
    return missing(`${first === path ? nameOf(path) : `the directory ${first}`} does not exist`, 'Check the path.');
  }
  // The conflicting file is gone by now, and the directory above it is not at fault.
  if (found !== path && stats?.isDirectory())
    return operationFailedError(failure, 'The path changed while it was in use. Try again.');
  let problem = code === 'ENOTDIR' || syscall === 'mkdir' ? 'is a file, not a directory' : 'already exists';
  if (stats?.isDirectory()) problem = code === 'ENOTEMPTY' ? 'is not empty' : 'is a directory, not a file';
  return new RaftkvError(
    'FILE_IN_THE_WAY',
    `${nameOf(found)} ${problem}`,
    'Move it elsewhere, or choose another path.',
    cause,
  );
}

/** Returns the path itself if this process can stat it, otherwise its nearest ancestor that it can. */
function nearestExistingPath(path: string): { readonly path: string; readonly stats: Stats | null } {
  for (let found = path; ; found = dirname(found)) {
    // Fall back to lstat, so that a dangling symbolic link is reported as such.
    const stats = tryStat(statSync, found) ?? tryStat(lstatSync, found);
    if (stats !== null || found === dirname(found)) return { path: found, stats };
  }
}

/** Returns the direct child of `directory` that leads to `path`. `directory` must be an ancestor of `path`. */
function childLeadingTo(directory: string, path: string): string {
  let part = path;
  while (part !== directory && dirname(part) !== directory && dirname(part) !== part) part = dirname(part);
  return part;
}

function tryStat(read: (path: string) => Stats, path: string): Stats | null {
  try {
    return read(path);
  } catch {
    return null;
  }
}
