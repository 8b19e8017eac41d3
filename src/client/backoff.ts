/**
 * How `transact` and `update` share a contended key with other clients.
 *
 * If only the losers of a conflict waited, and ever longer, the winner would keep the key and starve them. So backoff
 * stays short, and a commit is followed by a cooldown in proportion to the time recently lost to conflicts. That
 * keeps the number of competing clients low, and favors those that have not had their turn.
 */
import { previewValue, type RaftkvError } from '../base/errors.ts';
import type { ClientSettings } from './nodes/connection.ts';
import { notDoneError } from './nodes/outcomes.ts';

export type RetrySettings = Pick<ClientSettings, 'clock' | 'random' | 'timeoutMs'>;

/** In durations of the failed attempt, so that clients retry less often when their retries slow the cluster down. */
const BACKOFF_ATTEMPTS_MAX = 8;
/** Large enough for hundreds of clients to make progress on one item. */
const BACKOFF_MS_MAX = 1000;
/** Limits the cost of one slow attempt, such as during an election. */
const COOLDOWN_MS_MAX = 256;
/** Leaves the calls that are queued during a delay most of their `timeoutMs`. */
const DELAY_SHARE_OF_TIMEOUT_MAX = 1 / 8;
/** The share of the lost time that still counts after a commit. A higher one leaves the key idle more often. */
const LOST_TIME_DECAY = 0.7;
/** Timers cannot wait for less. */
const COOLDOWN_MS_MIN = 1;

/** Shared by the calls of one client that queue for the same key. */
export class ConflictBackoff {
  readonly #random: () => number;
  readonly #delayMsMax: number;
  #consecutiveConflicts = 0;
  #lostMs = 0;

  constructor({ random, timeoutMs }: RetrySettings) {
    this.#random = random;
    this.#delayMsMax = Math.min(BACKOFF_MS_MAX, DELAY_SHARE_OF_TIMEOUT_MAX * timeoutMs);
  }

  get hasRecentConflicts(): boolean {
    return this.#lostMs >= COOLDOWN_MS_MIN;
  }

  /** Returns the delay before the retry. */
  recordConflict(attemptMs: number): number {
    this.#lostMs = Math.min(this.#lostMs + attemptMs, COOLDOWN_MS_MAX, this.#delayMsMax);
    // Every other retry is immediate: against a client that writes nonstop, the best chance is right after its commit.
    if (++this.#consecutiveConflicts % 2 === 1) return 0;
    const attempts = Math.min(this.#consecutiveConflicts, BACKOFF_ATTEMPTS_MAX);
    return this.#random() * Math.min(attempts * attemptMs, this.#delayMsMax);
  }

  /** Returns the cooldown before the next call may use the key; 0 without recent conflicts. */
  recordCommit(): number {
    const cooldownMs = this.hasRecentConflicts ? this.#random() * this.#lostMs : 0;
    this.#consecutiveConflicts = 0;
    this.#lostMs *= LOST_TIME_DECAY;
    return cooldownMs;
  }
}

/** `key` is undefined for an update, whose errors start with its key. */
export function conflictTimeoutError(timeoutMs: number, key?: string): RaftkvError {
  const call = key === undefined ? 'this or an earlier update' : 'the transaction';
  const target = key === undefined ? 'its key' : previewValue(key);
  return notDoneError(`${call} conflicted with other writes to ${target} for ${timeoutMs} ms`, 'CONTENTION');
}
