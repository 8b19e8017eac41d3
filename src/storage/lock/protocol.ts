import type { Clock } from '../../base/clock.ts';
import { RaftkvError } from '../../base/errors.ts';
import { checkFormatVersion } from '../../base/versions.ts';
import {
  assessHolder,
  describeHolder,
  formatRecord,
  type HolderStatus,
  LOCK_VERSIONS,
  type LockRecord,
  type ProcessIdentity,
  type ProcessLookup,
  parseRecord,
  versionOfRecord,
} from './record.ts';

/**
 * The lock protocol. A process acquires the lock by creating a file named after the next *generation* number; the
 * highest generation owns the lock.
 *
 * The protocol is written as generators that yield file operations and receive their results, so that it can run
 * synchronously or asynchronously and tests can interleave two processes at every operation.
 *
 * The lock is exclusive however slow disks and processes are, provided that clock rates agree within a few percent
 * (`test/storage/lock/interleavings.test.ts`):
 *
 * - The holder may act for `LEASE_MS` from the start of its last renewal. Renewal fails if a higher generation exists.
 * - A contender that sees no change for `TAKEOVER_WAIT_MS` creates the next generation, then rereads the record. If it
 *   is still unchanged, the last renewal predates the watch, so the holder has stopped. If it changed, a renewal may
 *   just have succeeded, and the contender waits as long again.
 * - An incomplete claim proves nothing about the previous holder, so finding one also requires watching.
 */

/** A file operation in the lock directory. Each lock file is named after its generation number. */
export type LockOperation =
  /** Lists the directory (string[]). A file that exists throughout the operation is always included. */
  | { readonly kind: 'list' }
  /** Returns the file's content, or null if it does not exist. */
  | { readonly kind: 'read'; readonly name: string }
  /** Creates an empty file and returns true, or returns false if the file already exists. */
  | { readonly kind: 'create'; readonly name: string }
  /** Overwrites the file in place and returns true, or returns false if the file does not exist. */
  | { readonly kind: 'write'; readonly name: string; readonly text: string }
  /** Removes the file if it exists. */
  | { readonly kind: 'remove'; readonly name: string };

export type LockStep = LockOperation | { readonly kind: 'wait'; readonly ms: number };

export type LockSteps<T> = Generator<LockStep, T, unknown>;

/** How often the holder renews the lock. */
export const HEARTBEAT_MS = 1_000;
/**
 * How long the holder may act after the start of its last successful renewal. Tolerates three late or failed renewals
 * in a row.
 */
export const LEASE_MS = 4_000;
/**
 * How long a lock record must stay unchanged before another process takes over. It exceeds `LEASE_MS` so that a write
 * that the holder started just before its lease expired has time to complete.
 */
export const TAKEOVER_WAIT_MS = 8_000;
/** How often a waiting process rereads the lock record. Short, so that it detects a live holder quickly. */
const POLL_INTERVAL_MS = 250;
/**
 * Limits attempts to acquire the lock. An attempt fails only if another process concurrently creates or removes a lock
 * file.
 */
const ACQUIRE_ATTEMPTS_MAX = 100;

/** A process that is trying to acquire the lock. */
export interface Contender {
  /** Used in error messages. */
  readonly lockDirectory: string;
  readonly identity: ProcessIdentity;
  readonly clock: Clock;
  /** Looks up whether a process is alive. `pid` must be in the same pid scope as `identity`. */
  readonly stateOf: ProcessLookup;
  /** Called when the contender cannot tell whether the holder is alive and starts watching for heartbeats. */
  onWatch(record: LockRecord | null): void;
}

export interface Acquisition {
  readonly generation: number;
  /** When the last renewal started, on the monotonic clock and on the wall clock. */
  readonly renewedAtMs: number;
  readonly renewedAtWallMs: number;
  readonly beat: number;
}

/**
 * Acquires the lock, first waiting to see whether the previous holder is alive if necessary.
 * @throws RaftkvError DATA_DIR_LOCKED if another process holds the lock; FORMAT_UNSUPPORTED, before changing anything
 */
export function* acquire(contender: Contender): LockSteps<Acquisition> {
  let watched: LockRecord | null = null;
  for (let attempt = 0; attempt < ACQUIRE_ATTEMPTS_MAX; attempt++) {
    const highest = yield* highestGeneration();
    let observedText: string | null = null;
    if (highest > 0) {
      observedText = yield* read(highest);
      // The holder of a higher generation removed the file after we listed it.
      if (observedText === null) continue;
      checkFormatVersion(contender.lockDirectory, 'lock format', versionOfRecord(observedText), LOCK_VERSIONS);
      const record = parseRecord(observedText);
      const verdict = assessHolder(record, contender.identity.place, contender.stateOf);
      // We already watched this holder in an earlier attempt, and its record has changed since.
      const hasHeartbeat = record !== null && record.holder.id === watched?.holder.id;
      const isHeld = verdict === 'alive' || verdict === 'suspended' || (verdict !== 'free' && hasHeartbeat);
      if (record !== null && isHeld)
        throw lockedError(contender.lockDirectory, record, verdict, contender.identity.pid);
      if (verdict !== 'free') {
        watched = record;
        contender.onWatch(record);
        if (!(yield* watchForStaleLock(contender.clock, highest, observedText))) continue;
      }
    }
    const acquired = yield* claim(contender, highest + 1, observedText);
    if (acquired !== null) return acquired;
  }
  throw new RaftkvError(
    'DATA_DIR_LOCKED',
    `${contender.lockDirectory} is contended by several processes`,
    'Start only one process per data directory.',
  );
}

/**
 * Polls a lock record. Returns true if it stays unchanged for `TAKEOVER_WAIT_MS`, and false if it changes or a higher
 * generation appears.
 */
function* watchForStaleLock(clock: Clock, generation: number, text: string): LockSteps<boolean> {
  // Measure from the end of the first read to the start of the last, so the elapsed time is never overestimated.
  const firstReadMs = clock.monotonicMs();
  for (;;) {
    yield { kind: 'wait', ms: POLL_INTERVAL_MS };
    const readMs = clock.monotonicMs();
    if ((yield* read(generation)) !== text) return false;
    if ((yield* highestGeneration()) !== generation) return false;
    if (readMs - firstReadMs >= TAKEOVER_WAIT_MS) return true;
  }
}

/**
 * Tries to acquire the lock as `generation`, one above the highest. Returns null if another process won the race.
 * @param observedText the previous generation's record, which was found to be free or stale; null if there was none
 */
function* claim(contender: Contender, generation: number, observedText: string | null): LockSteps<Acquisition | null> {
  const { clock, identity } = contender;
  let beat = 0;
  if (!(yield* create(generation))) return null;
  try {
    if (!(yield* renew(generation, { state: 'claiming', beat, holder: identity })))
      return yield* abandonClaim(generation);
  } catch (error) {
    // On a full disk, creating the empty file can succeed while writing the record fails. The empty file is already a
    // claim, so an unchanged record proves that its holder has stopped, and its space can be reused. The claim stays
    // even if that fails, because it may now be the only file that keeps generations from being reused. Acquiring the
    // lock on a full disk lets an archiver start and prune.
    if (observedText === null || (yield* read(generation - 1)) !== observedText) throw error;
    yield* removeOlderGenerations(generation);
    return yield* hold(contender, generation, beat + 1);
  }
  if (observedText !== null) {
    const currentText = yield* read(generation - 1);
    if (currentText === null) return yield* abandonClaim(generation);
    if (currentText !== observedText) {
      // The holder resumed between our last read and our claim, and may not have seen the claim. Its next renewal will
      // see the claim and fail, so it stops no later than when its current lease expires. Wait for that.
      const claimedMs = clock.monotonicMs();
      while (clock.monotonicMs() - claimedMs < TAKEOVER_WAIT_MS) {
        yield { kind: 'wait', ms: POLL_INTERVAL_MS };
        beat += 1;
        if (!(yield* renew(generation, { state: 'claiming', beat, holder: identity })))
          return yield* abandonClaim(generation);
      }
    }
  }
  return yield* hold(contender, generation, beat + 1);
}

/** Completes a claim once all previous holders have stopped. Returns null if another process has overtaken it. */
function* hold({ clock, identity }: Contender, generation: number, beat: number): LockSteps<Acquisition | null> {
  const renewedAtMs = clock.monotonicMs();
  const renewedAtWallMs = clock.wallMs();
  if (!(yield* renew(generation, { state: 'held', beat, holder: identity }))) return yield* abandonClaim(generation);
  yield* removeOlderGenerations(generation);
  return { generation, renewedAtMs, renewedAtWallMs, beat };
}

/**
 * Rewrites the lock record. Returns false if the file is gone or a higher generation exists. The order matters: the
 * holder writes and then lists, while a claimant creates its file and then reads the holder's record, so at least one
 * of them notices the other.
 */
export function* renew(generation: number, record: LockRecord): LockSteps<boolean> {
  if (!(yield* write(generation, formatRecord(record)))) return false;
  return (yield* highestGeneration()) === generation;
}

/** Marks the lock as free. The file must remain, so that no other process can reuse its generation. */
export function* release(generation: number, record: Omit<LockRecord, 'state'>): LockSteps<void> {
  yield* write(generation, formatRecord({ ...record, state: 'released' }));
}

/** Returns the lock record of the highest generation, for error messages. */
export function* currentRecord(): LockSteps<LockRecord | null> {
  const text = yield* read(yield* highestGeneration());
  return text === null ? null : parseRecord(text);
}

/** Removes the lock file of a failed claim, unless it has the highest generation, which must remain (see `release`). */
function* abandonClaim(generation: number): LockSteps<null> {
  if ((yield* highestGeneration()) !== generation) yield { kind: 'remove', name: lockFileName(generation) };
  return null;
}

/** Removes the lock files of previous holders. A holder that is still running will notice that its file is gone. */
function* removeOlderGenerations(generation: number): LockSteps<void> {
  for (const name of yield* list()) {
    const isHigher = LOCK_FILE_NAME_PATTERN.test(name) && Number(name) > generation;
    if (name !== lockFileName(generation) && !isHigher) yield { kind: 'remove', name };
  }
}

const LOCK_FILE_NAME_PATTERN = /^\d{10}$/;

function lockFileName(generation: number): string {
  return String(generation).padStart(10, '0');
}

/** Returns 0 if there are no lock files. */
function* highestGeneration(): LockSteps<number> {
  const generations = (yield* list()).filter((name) => LOCK_FILE_NAME_PATTERN.test(name)).map(Number);
  return Math.max(0, ...generations);
}

function* list(): LockSteps<readonly string[]> {
  return (yield { kind: 'list' }) as readonly string[];
}

function* read(generation: number): LockSteps<string | null> {
  return (yield { kind: 'read', name: lockFileName(generation) }) as string | null;
}

function* create(generation: number): LockSteps<boolean> {
  return (yield { kind: 'create', name: lockFileName(generation) }) as boolean;
}

function* write(generation: number, text: string): LockSteps<boolean> {
  return (yield { kind: 'write', name: lockFileName(generation), text }) as boolean;
}

/** Explains who holds a lock, and what to do about it. */
export function lockedError(
  lockDirectory: string,
  record: LockRecord,
  status: HolderStatus,
  ownPid: number,
): RaftkvError {
  const use = status === 'suspended' ? 'locked by a suspended process:' : 'in use by';
  const message = `the data directory is ${use} ${describeHolder(record)} (${lockDirectory})`;
  return new RaftkvError('DATA_DIR_LOCKED', message, remedyFor(record.holder, status, ownPid));
}

function remedyFor({ pid, role }: ProcessIdentity, status: HolderStatus, ownPid: number): string {
  if (status === 'suspended')
    return `Resume it with \`fg\` in its terminal, or its whole job with \`pkill -CONT -g $(ps -o pgid= -p ${pid})\`. Then use it or stop it.`;
  const isLocal = status !== 'unknown';
  if (isLocal && pid === ownPid) return 'That is this process. Close the node that it started earlier.';
  const holder = isLocal ? `process ${pid}` : `process ${pid} in its container or on its host`;
  if (role === 'archiver')
    return `Only one archiver can write to a directory. Stop ${holder}, or use another directory.`;
  if (role === 'offline command') return `Wait for that command to finish, or stop ${holder}.`;
  return `Stop ${holder} first. If it is a node of another cluster, correct dataDir in the configuration of one of them.`;
}
