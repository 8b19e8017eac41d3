import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import type { Clock } from '../../base/clock.ts';
import { RaftkvError } from '../../base/errors.ts';
import type { Logger } from '../../base/logger.ts';
import { thisPlatform } from '../../base/platform.ts';
import type { Disk } from '../disk/disk.ts';
import { HeldLock, runSteps } from './held-lock.ts';
import { acquire, HEARTBEAT_MS, TAKEOVER_WAIT_MS } from './protocol.ts';
import { describeHolder, type HolderRole, type ProcessIdentity } from './record.ts';
import { keepOpen, lockFiles, type SystemInfo, systemInfo } from './system.ts';

/**
 * Ensures that only one process uses a data directory, even if its volume is shared across containers or hosts. Under
 * the assumptions in docs/internals/design/storage.md, "Limits of the lock", the guarantees are:
 *
 * - Two processes never act as the holder at the same time. A process that loses the lock is notified through `onLost`
 *   and must exit.
 * - If the holder dies, a process on the same kernel and in the same pid namespace can acquire the lock immediately.
 * - If the holder verifiably has the lock open, such a process is rejected immediately.
 * - Any other process watches the holder's lock record. It is rejected if the record changes, and takes over if the
 *   record stays unchanged for `TAKEOVER_WAIT_MS`.
 *
 * ```
 *   record.ts        the lock record, and how to infer from it whether the holder is alive
 *   protocol.ts      acquiring and renewing the lock, as a sequence of file operations
 *   held-lock.ts     the holder's heartbeat and lease
 *   system.ts        access to this machine's files and processes
 *   lock.ts          the entry point, and a disk wrapper that blocks writes once the lock is lost
 * ```
 */

export type { HeldLock as DataDirLock };

/** The subdirectory of a data directory that holds the lock files. */
export const LOCK_DIRECTORY = 'LOCK';

export interface LockOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  /** Called once if the lock is lost. The process must exit without writing or sending anything else. */
  readonly onLost: (error: RaftkvError) => void;
  /** Aborts the wait for a holder that may be dead. `lockDataDir` then rejects with the signal's reason. */
  readonly signal?: AbortSignal;
  /** What the holder is, unless it is a node. */
  readonly role?: HolderRole;
  /** Overrides the pid, host name and process lookup, for tests. Defaults to the real system. */
  readonly system?: SystemInfo;
}

/**
 * Acquires the lock on an existing data directory.
 * @throws RaftkvError DATA_DIR_LOCKED if another process holds the lock
 */
export async function lockDataDir(directory: string, options: LockOptions): Promise<HeldLock> {
  const lockDirectory = join(directory, LOCK_DIRECTORY);
  const { clock, logger, onLost, role, system = systemInfo(thisPlatform, lockDirectory) } = options;
  const files = lockFiles(lockDirectory);
  const { pid, host, place, started } = system;
  const since = new Date(clock.wallMs()).toISOString();
  const identity: ProcessIdentity = { pid, host, since, id: randomUUID(), place, started, ...(role && { role }) };
  const contender = {
    lockDirectory,
    identity,
    clock,
    stateOf: system.stateOf,
    onWatch(record: Parameters<typeof describeHolder>[0]) {
      logger.warn(
        { holder: record?.holder ?? null, heartbeatMs: HEARTBEAT_MS },
        `the data directory was last used by ${describeHolder(record)}; waiting up to ${TAKEOVER_WAIT_MS / 1000} s to see whether it is still in use`,
      );
    },
  };
  const wait = async (ms: number) => {
    await new Promise<void>((resolve) => void clock.after(ms, resolve));
    options.signal?.throwIfAborted();
  };
  const acquired = await runSteps(acquire(contender), files, wait);
  return new HeldLock({ directory, files, clock, logger, identity, onLost, onEnd: keepOpen(lockDirectory) }, acquired);
}

/**
 * Wraps a disk so that every modification fails with DATA_DIR_LOST once the data directory lock is lost. That includes
 * modifications that were already in flight, because another process may be writing to the same files.
 * @param check returns whether the lock is still held (`HeldLock.check`)
 * @param directory the locked directory, for error messages
 * @param onRead called with the byte count of each read, to track startup progress
 */
export function lockGuardedDisk(
  disk: Disk,
  check: () => boolean,
  directory: string,
  onRead: (bytes: number) => void = () => {},
): Disk {
  const lostError = () => new RaftkvError('DATA_DIR_LOST', `this process no longer holds the lock of ${directory}`);
  const guard = async <T>(change: () => Promise<T>): Promise<T> => {
    if (!check()) throw lostError();
    const result = await change();
    if (!check()) throw lostError();
    return result;
  };
  return {
    makeDirectory: (path) => guard(() => disk.makeDirectory(path)),
    list: (path) => disk.list(path),
    async open(path, options) {
      const file = await guard(() => disk.open(path, options));
      return {
        write(bytes, position, done) {
          if (!check()) return queueMicrotask(() => done(lostError()));
          file.write(bytes, position, (error) => done(check() ? error : lostError()));
        },
        async read(buffer, offset, length, position) {
          const bytes = await file.read(buffer, offset, length, position);
          onRead(bytes);
          return bytes;
        },
        sync: () => guard(() => file.sync()),
        size: () => file.size(),
        close: () => file.close(),
      };
    },
    rename: (from, to) => guard(() => disk.rename(from, to)),
    remove: (path) => guard(() => disk.remove(path)),
    syncDirectory: (path) => guard(() => disk.syncDirectory(path)),
  };
}
