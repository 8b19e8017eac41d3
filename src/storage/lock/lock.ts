import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import type { Clock } from '../../base/clock.ts';
import { RaftkvError } from '../../base/errors.ts';
import type { Logger } from '../../base/logger.ts';
import type { Disk } from '../disk/disk.ts';
import { HeldLock, runSteps } from './held-lock.ts';
import { acquire, HEARTBEAT_MS, PATIENCE_MS } from './protocol.ts';
import { describeHolder, type Identity } from './record.ts';
import { lockFiles, type SystemFacts, systemFacts } from './system.ts';

/**
 * Makes sure that only one process uses a data directory, also among processes of other containers and hosts that share
 * its volume. What this folder promises, under the assumptions of docs/why/storage.md, "What the lock of a data
 * directory can't prevent":
 *
 * - Two processes never act as the holder at the same time. A process that has lost the lock learns it by `onLost` and
 *   must end.
 * - When the holder has died, processes of the same kernel and pid namespace can take the lock at once.
 * - Any other process watches the holder's record. It is refused if the record changes, and takes the lock if the
 *   record doesn't change for `PATIENCE_MS`.
 *
 * ```
 *   record.ts        what a process writes about itself, and what others conclude from it
 *   protocol.ts      taking and renewing the lock, as single file operations
 *   held-lock.ts     the heartbeat of the holder, and whether it may still act
 *   system.ts        the files and processes of this machine
 *   lock.ts          takes the lock of a directory, and makes a disk that changes nothing once the lock is lost
 * ```
 */

export type { HeldLock as DataDirLock };

/** The folder in a data directory that holds its lock. */
export const LOCK_DIRECTORY = 'LOCK';

export interface LockOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  /** See `HolderOptions`. */
  readonly onLost: (error: RaftkvError) => void;
  /** Ends the wait for a holder that may be dead: the promise is rejected with the signal's reason. */
  readonly signal?: AbortSignal;
  /** The facts of this system by default. Tests pass others. */
  readonly facts?: SystemFacts;
}

/**
 * Takes the lock of a directory, which must exist.
 * @throws RaftkvError DATA_DIR_LOCKED if another process holds it
 */
export async function lockDataDir(directory: string, options: LockOptions): Promise<HeldLock> {
  const { clock, logger, onLost, facts = systemFacts() } = options;
  const lockDirectory = join(directory, LOCK_DIRECTORY);
  const files = lockFiles(lockDirectory);
  const { pid, host, place, started } = facts;
  const since = new Date(clock.wallMs()).toISOString();
  const identity: Identity = { pid, host, since, id: randomUUID(), place, started };
  const contender = {
    lockDirectory,
    identity,
    clock,
    stateOf: facts.stateOf,
    onWatch(record: Parameters<typeof describeHolder>[0]) {
      logger.warn(
        { holder: record?.holder ?? null, heartbeatMs: HEARTBEAT_MS },
        `the data directory was last used by ${describeHolder(record)}; waiting up to ${PATIENCE_MS / 1000} s to see whether that process is alive`,
      );
    },
  };
  const wait = async (ms: number) => {
    await new Promise<void>((resolve) => void clock.after(ms, resolve));
    options.signal?.throwIfAborted();
  };
  const acquired = await runSteps(acquire(contender), files, wait);
  return new HeldLock({ directory, files, clock, logger, identity, onLost }, acquired);
}

/**
 * Returns a disk for the holder of a lock. Once the lock is lost, it begins no change, and doesn't report as done a
 * change that completed after that, because another process may be writing to the same files. Then every change fails
 * with DATA_DIR_LOST.
 * @param check whether the lock is still held (`HeldLock.check`)
 * @param directory the locked directory, for messages
 * @param onRead told how many bytes each read has returned, which shows how far a start is
 */
export function guardedDisk(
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
