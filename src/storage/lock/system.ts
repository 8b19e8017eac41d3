import { execFileSync } from 'node:child_process';
import * as fs from 'node:fs';
import { hostname } from 'node:os';
import { join } from 'node:path';
import { retryWhileBusy, retryWhileBusySync } from '../../base/busy-files.ts';
import { systemErrorCode } from '../../base/file-errors.ts';
import { type Platform, thisPlatform } from '../../base/platform.ts';
import { markThisProcess, stateOfMarker } from '../../base/process-markers.ts';
import type { LockFiles } from './held-lock.ts';
import type { LockOperation } from './protocol.ts';
import type { PidScope, ProcessLookup, ProcessState } from './record.ts';

/**
 * The operating system interface of the data directory lock: process lookup and file operations in the lock directory.
 * The file system does not need to support file locks or hard links.
 *
 * Linux and macOS identify the holder by its pid, and Windows by an open file in `%LOCALAPPDATA%\raftkv\processes`.
 */

/** The identity of the current process, and a way to look up other processes on the same machine. */
export interface SystemInfo {
  readonly pid: number;
  readonly host: string;
  readonly place: PidScope;
  /** This process's start time, or null if unavailable. */
  readonly started: string | null;
  readonly stateOf: ProcessLookup;
}

/** @param lockDirectory the lock that `stateOf` looks for among a process's open files */
export function systemInfo({ processInfoSource }: Platform = thisPlatform, lockDirectory?: string): SystemInfo {
  const { pid } = process;
  if (processInfoSource === 'markers') return markerSystemInfo();
  const place = PID_SCOPE_READERS[processInfoSource]();
  const detailsOf = processInfoSource === 'proc' ? readProcStat : () => null;
  const ownState = place === null ? null : detailsOf(pid);
  const started = ownState?.kind === 'alive' ? ownState.started : null;
  const stateOf = (otherPid: number): ProcessState => {
    if (!processExists(otherPid)) return { kind: 'dead' };
    return detailsOf(otherPid, lockDirectory) ?? { kind: 'alive', started: null };
  };
  return { pid, host: hostname(), place, started, stateOf };
}

/** All Windows processes report the same scope, because it is the marker that proves a process to be local. */
function markerSystemInfo(): SystemInfo {
  const started = markThisProcess();
  const place = started === null ? null : { boot: 'windows', pidNamespace: 'markers' };
  return {
    pid: process.pid,
    host: hostname(),
    place,
    started,
    stateOf: (_pid, marker) => stateOfMarker(marker ?? null),
  };
}

const PID_SCOPE_READERS = {
  proc: linuxPidScope,
  sysctl: macosPidScope,
  nothing: () => null,
};

function linuxPidScope(): PidScope {
  try {
    // A new pid namespace may still have its parent's /proc mounted, whose pids are not ours.
    if (fs.readlinkSync('/proc/self') !== String(process.pid)) return null;
    const boot = fs.readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim();
    return { boot, pidNamespace: fs.readlinkSync('/proc/self/ns/pid') };
  } catch {
    return null;
  }
}

/** macOS has one pid namespace. */
function macosPidScope(): PidScope {
  try {
    // sysctl normally returns immediately. The timeout keeps startup from hanging if it does not.
    const boot = execFileSync('/usr/sbin/sysctl', ['-n', 'kern.bootsessionuuid'], {
      encoding: 'utf8',
      timeout: 5_000,
      stdio: ['ignore', 'pipe', 'ignore'],
    }).trim();
    return boot === '' ? null : { boot, pidNamespace: 'darwin' };
  } catch {
    return null;
  }
}

export function processExists(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch (error) {
    // EPERM: the process exists, but belongs to another user.
    return systemErrorCode(error) !== 'ESRCH';
  }
}

/** Reads a process's state from /proc. Returns null if it is unavailable or the process has just exited. */
function readProcStat(pid: number, lockDirectory?: string): ProcessState | null {
  try {
    const stat = fs.readFileSync(`/proc/${pid}/stat`, 'utf8');
    // Field 2 is the executable name in parentheses and may contain any character. The state is field 3 and the start
    // time is field 22.
    const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
    const state = fields[0] ?? '';
    // The main thread of a killed process becomes a zombie while other threads may still be writing to the disk.
    const isDead = state === 'X' || (state === 'Z' && fs.readdirSync(`/proc/${pid}/task`).length <= 1);
    if (isDead) return { kind: 'dead' };
    const hasLockOpen = lockDirectory !== undefined && hasOpen(pid, lockDirectory);
    return { kind: 'alive', started: fields[19] ?? null, hasLockOpen, isSuspended: state === 'T' };
  } catch {
    return null;
  }
}

function hasOpen(pid: number, path: string): boolean {
  try {
    const { dev, ino } = fs.statSync(path, { bigint: true });
    return fs.readdirSync(`/proc/${pid}/fd`).some((descriptor) => {
      const file = fs.statSync(`/proc/${pid}/fd/${descriptor}`, { bigint: true, throwIfNoEntry: false });
      return file?.dev === dev && file.ino === ino;
    });
  } catch {
    // Another user's descriptors are private.
    return false;
  }
}

/**
 * Keeps a lock directory open, to show local processes that this one holds it. Node.js closes the descriptor if a
 * worker thread dies, and no process has a copy of the directory open. Returns a function that closes it.
 */
export function keepOpen(lockDirectory: string): () => void {
  if (!thisPlatform.hasDescriptorPaths) return () => {};
  const descriptor = fs.openSync(lockDirectory, 'r');
  return () => fs.closeSync(descriptor);
}

/** Returns the file operations for a lock directory, creating the directory if necessary. */
export function lockFiles(lockDirectory: string): LockFiles {
  try {
    fs.mkdirSync(lockDirectory, 0o700);
  } catch (error) {
    if (!fs.statSync(lockDirectory, { throwIfNoEntry: false })?.isDirectory()) throw error;
  }
  return {
    perform: (operation) =>
      retryWhileBusy(() => performAsync(lockDirectory, operation)).catch((error) =>
        resultForExpectedError(operation, error),
      ),
    performSync(operation) {
      try {
        return retryWhileBusySync(() => performSync(lockDirectory, operation));
      } catch (error) {
        return resultForExpectedError(operation, error);
      }
    },
  };
}

// Every read and write reopens the file, because network file systems only guarantee close-to-open consistency. Nothing
// is synced, because no process on this machine holds a lock after a power loss.

async function performAsync(lockDirectory: string, operation: LockOperation): Promise<unknown> {
  const { promises } = fs;
  switch (operation.kind) {
    case 'list':
      return promises.readdir(lockDirectory);
    case 'read':
      return promises.readFile(join(lockDirectory, operation.name), 'utf8');
    case 'create':
      await promises.writeFile(join(lockDirectory, operation.name), '', { flag: 'wx', mode: 0o600 });
      return true;
    case 'write':
      await promises.writeFile(join(lockDirectory, operation.name), operation.text, { flag: 'r+' });
      return true;
    case 'remove':
      return promises.rm(join(lockDirectory, operation.name), { force: true });
  }
}

function performSync(lockDirectory: string, operation: LockOperation): unknown {
  switch (operation.kind) {
    case 'list':
      return fs.readdirSync(lockDirectory);
    case 'read':
      return fs.readFileSync(join(lockDirectory, operation.name), 'utf8');
    case 'create':
      fs.writeFileSync(join(lockDirectory, operation.name), '', { flag: 'wx', mode: 0o600 });
      return true;
    case 'write':
      fs.writeFileSync(join(lockDirectory, operation.name), operation.text, { flag: 'r+' });
      return true;
    case 'remove':
      return fs.rmSync(join(lockDirectory, operation.name), { force: true });
  }
}

/** Maps an expected "not found" or "already exists" error to the operation's result. Rethrows any other error. */
function resultForExpectedError({ kind }: LockOperation, error: unknown): unknown {
  const code = systemErrorCode(error);
  // ESTALE: the file was removed by another client of a network file system.
  const isMissing = code === 'ENOENT' || code === 'ESTALE';
  if (kind === 'create' && code === 'EEXIST') return false;
  if (kind === 'write' && isMissing) return false;
  if (kind === 'read' && isMissing) return null;
  if (kind === 'list' && isMissing) return [];
  throw error;
}
