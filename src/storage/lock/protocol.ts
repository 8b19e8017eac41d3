import type { Clock } from '../../base/clock.ts';
import { RaftkvError } from '../../base/errors.ts';
import { faultOfVersion } from '../../base/versions.ts';
import {
  assessHolder,
  describeHolder,
  formatRecord,
  type Identity,
  LOCK_VERSIONS,
  type LockRecord,
  type ProcessState,
  parseRecord,
  versionOfRecord,
} from './record.ts';

/**
 * The protocol of the lock (docs/why/storage.md, "Two processes never act on one data directory"), one file operation
 * at a time. It is written as generators, which yield operations and receive their results. So it can run synchronously
 * or asynchronously, and tests can interleave two processes at every operation.
 */

/**
 * An operation on the lock folder, with its result. Each process that takes the lock has a file with its number as the
 * name.
 */
export type LockOperation =
  /** Returns the names in the folder: string[]. A name that exists during the whole operation is always among them. */
  | { readonly kind: 'list' }
  /** Returns the content, or null if there is no such file: string | null. */
  | { readonly kind: 'read'; readonly name: string }
  /** Creates an empty file. Returns false if the name exists: boolean. */
  | { readonly kind: 'create'; readonly name: string }
  /** Overwrites the file from its start. Returns false if there is no such file: boolean. */
  | { readonly kind: 'write'; readonly name: string; readonly text: string }
  /** Removes the file. Has no effect if there is no such file. */
  | { readonly kind: 'remove'; readonly name: string };

export type LockStep = LockOperation | { readonly kind: 'wait'; readonly ms: number };

export type Steps<T> = Generator<LockStep, T, unknown>;

/** The interval of the holder's renewals. */
export const HEARTBEAT_MS = 1_000;
/**
 * How long a holder may act after its last successful renewal began. So three renewals in a row may be late or fail.
 */
export const LEASE_MS = 4_000;
/**
 * A watcher takes the lock if the record has not changed for this long. It is longer than `HELD_MS`, so that a write
 * which the holder began just before its renewal lapsed has time to complete.
 */
export const PATIENCE_MS = 8_000;
/** The interval at which a watcher reads the record: short, so that it soon notices that the holder is alive. */
const POLL_MS = 250;
/**
 * The number of attempts to take the lock. One fails only if another process creates or removes a number at the same
 * time.
 */
const ATTEMPTS_MAX = 100;

/** A process that wants the lock. */
export interface Contender {
  /** The lock folder, for messages. */
  readonly lockDirectory: string;
  readonly identity: Identity;
  readonly clock: Clock;
  /** @param pid the pid of a process in the same place as `identity` */
  stateOf(pid: number): ProcessState;
  /**
   * Called when the contender begins to watch a record, because it can't tell otherwise whether the process is alive.
   */
  onWatch(record: LockRecord | null): void;
}

export interface Acquisition {
  readonly generation: number;
  /** When the last renewal began, by the monotonic and by the wall clock. */
  readonly renewedMs: number;
  readonly renewedWallMs: number;
  readonly beat: number;
}

/**
 * @throws RaftkvError DATA_DIR_LOCKED if another process holds the lock; FORMAT_UNSUPPORTED, before anything was
 * changed.
 */
export function* acquire(contender: Contender): Steps<Acquisition> {
  let watched: LockRecord | null = null;
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
    const highest = yield* highestGeneration();
    let observedText: string | null = null;
    if (highest > 0) {
      observedText = yield* read(highest);
      // The holder of a higher number has removed it.
      if (observedText === null) continue;
      const versionError = faultOfVersion(
        contender.lockDirectory,
        'lock format',
        versionOfRecord(observedText),
        LOCK_VERSIONS,
      );
      if (versionError !== null) throw versionError;
      const record = parseRecord(observedText);
      const verdict = assessHolder(record, contender.identity.place, contender.stateOf);
      // True if this process was watched before and its record has changed since.
      const hasHeartbeat = record !== null && record.holder.id === watched?.holder.id;
      if (verdict === 'alive' || (verdict === 'unknown' && hasHeartbeat))
        throw lockedError(contender.lockDirectory, record);
      if (verdict === 'unknown') {
        watched = record;
        contender.onWatch(record);
        if (!(yield* staysUnchanged(contender.clock, highest, observedText))) continue;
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
 * Watches a record. Returns true if it didn't change for `PATIENCE_MS`, false if it changed or a higher number
 * appeared.
 */
function* staysUnchanged(clock: Clock, generation: number, text: string): Steps<boolean> {
  // The time is measured from the end of the first read to the beginning of the last, which can't be too long.
  const firstReadMs = clock.monotonicMs();
  for (;;) {
    yield { kind: 'wait', ms: POLL_MS };
    const readMs = clock.monotonicMs();
    if ((yield* read(generation)) !== text) return false;
    if ((yield* highestGeneration()) !== generation) return false;
    if (readMs - firstReadMs >= PATIENCE_MS) return true;
  }
}

/**
 * Takes the lock with `number`, the next one after the highest. Returns null if another process was faster.
 * @param observedText the record of the highest number, which was found to be free or silent; null if there was none
 */
function* claim(contender: Contender, generation: number, observedText: string | null): Steps<Acquisition | null> {
  const { clock, identity } = contender;
  let beat = 0;
  if (!(yield* create(generation))) return null;
  try {
    if (!(yield* renew(generation, { state: 'claiming', beat, holder: identity })))
      return yield* abandonClaim(generation);
  } catch (error) {
    // A full disk takes an empty file, but not its record. If it stayed, the next start would have to watch it for
    // `PATIENCE_MS`. Another process may take the number again, because this one has never held the lock with it and
    // ends now.
    yield { kind: 'remove', name: fileNameOf(generation) };
    throw error;
  }
  if (observedText !== null) {
    const currentText = yield* read(generation - 1);
    if (currentText === null) return yield* abandonClaim(generation);
    if (currentText !== observedText) {
      // The holder woke up between our last look and our claim, and may not have seen the claim. Its next renewal shows
      // it the claim and fails. So it stops at the latest when its last renewal before the claim lapses.
      const claimedMs = clock.monotonicMs();
      while (clock.monotonicMs() - claimedMs < PATIENCE_MS) {
        yield { kind: 'wait', ms: POLL_MS };
        beat += 1;
        if (!(yield* renew(generation, { state: 'claiming', beat, holder: identity })))
          return yield* abandonClaim(generation);
      }
    }
  }
  beat += 1;
  const renewedMs = clock.monotonicMs();
  const renewedWallMs = clock.wallMs();
  if (!(yield* renew(generation, { state: 'held', beat, holder: identity }))) return yield* abandonClaim(generation);
  yield* removeOlderGenerations(generation);
  return { generation, renewedMs, renewedWallMs, beat };
}

/**
 * Renews a record. Returns false if the file is gone or a higher number exists. It must write first and list
 * afterwards: a claimant creates its number first and reads the record afterwards, so at least one of the two notices
 * the other.
 */
export function* renew(generation: number, record: LockRecord): Steps<boolean> {
  if (!(yield* write(generation, formatRecord(record)))) return false;
  return (yield* highestGeneration()) === generation;
}

/** Marks the lock as free. The file must stay, so that no other process can take the same number. */
export function* release(generation: number, record: Omit<LockRecord, 'state'>): Steps<void> {
  yield* write(generation, formatRecord({ ...record, state: 'released' }));
}

/** Returns the record of the highest number, for messages. */
export function* currentRecord(): Steps<LockRecord | null> {
  const text = yield* read(yield* highestGeneration());
  return text === null ? null : parseRecord(text);
}

/** Ends a failed attempt and removes its number, except if it is the highest: that one must stay (see `release`). */
function* abandonClaim(generation: number): Steps<null> {
  if ((yield* highestGeneration()) !== generation) yield { kind: 'remove', name: fileNameOf(generation) };
  return null;
}

/** Removes the files of earlier holders. If one of them is still running, it notices that its file is gone. */
function* removeOlderGenerations(generation: number): Steps<void> {
  for (const name of yield* list()) {
    const isHigher = GENERATION_NAME.test(name) && Number(name) > generation;
    if (name !== fileNameOf(generation) && !isHigher) yield { kind: 'remove', name };
  }
}

const GENERATION_NAME = /^\d{10}$/;

function fileNameOf(generation: number): string {
  return String(generation).padStart(10, '0');
}

/** Returns 0 if there is no number. */
function* highestGeneration(): Steps<number> {
  const generations = (yield* list()).filter((name) => GENERATION_NAME.test(name)).map(Number);
  return Math.max(0, ...generations);
}

function* list(): Steps<readonly string[]> {
  return (yield { kind: 'list' }) as readonly string[];
}

function* read(generation: number): Steps<string | null> {
  return (yield { kind: 'read', name: fileNameOf(generation) }) as string | null;
}

function* create(generation: number): Steps<boolean> {
  return (yield { kind: 'create', name: fileNameOf(generation) }) as boolean;
}

function* write(generation: number, text: string): Steps<boolean> {
  return (yield { kind: 'write', name: fileNameOf(generation), text }) as boolean;
}

function lockedError(lockDirectory: string, record: LockRecord | null): RaftkvError {
  return new RaftkvError(
    'DATA_DIR_LOCKED',
    `the data directory is in use by ${describeHolder(record)} (${lockDirectory})`,
    `Stop process ${record?.holder.pid} first. If it is a node of another cluster, correct dataDir in the configuration of one of them. ` +
      `If this is a copy of its directory, remove ${lockDirectory}.`,
  );
}
