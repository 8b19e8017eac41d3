import type { Clock } from '../../base/clock.ts';
import { RaftkvError } from '../../base/errors.ts';
import type { Logger } from '../../base/logger.ts';
import {
  type Acquisition,
  currentRecord,
  HEARTBEAT_MS,
  LEASE_MS,
  type LockOperation,
  type LockSteps,
  release,
  renew,
} from './protocol.ts';
import { describeHolder, type LockRecord, type ProcessIdentity } from './record.ts';

/**
 * The holder's side of the data directory lock. The lock is a lease: the holder renews it with a heartbeat and may act
 * only while the lease is valid. This file also has the drivers that execute the steps of `protocol.ts`.
 */

/** Executes the lock protocol's file operations in a lock directory. */
export interface LockFiles {
  perform(operation: LockOperation): Promise<unknown>;
  performSync(operation: LockOperation): unknown;
}

export interface HeldLockOptions {
  /** The locked directory, for messages. */
  readonly directory: string;
  readonly files: LockFiles;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly identity: ProcessIdentity;
  /** Called once, with DATA_DIR_LOST. The process must exit without writing or sending anything else. */
  readonly onLost: (error: RaftkvError) => void;
  /** Called once, when the lock has been released or lost. */
  readonly onEnd?: () => void;
}

/** A data directory lock that this process has acquired. It renews itself until it is released or lost. */
export class HeldLock {
  readonly #options: HeldLockOptions;
  readonly #generation: number;
  #state: 'held' | 'released' | 'lost' = 'held';
  #heartbeatCount: number;
  /** When the lease expires, on the monotonic clock and on the wall clock. */
  #leaseEndMs = 0;
  #leaseEndWallMs = 0;
  /** The asynchronous renewal in flight, or null. */
  #pendingRenewal: Promise<void> | null = null;
  #cancelTimer: () => void = () => {};

  constructor(options: HeldLockOptions, { generation, renewedAtMs, renewedAtWallMs, beat }: Acquisition) {
    this.#options = options;
    this.#generation = generation;
    this.#heartbeatCount = beat;
    this.#extendLease(renewedAtMs, renewedAtWallMs);
    this.#scheduleHeartbeat();
  }

  /**
   * Returns whether this process may still act as the lock holder: false once the lock is released, or lost (which
   * calls `onLost`). Call it before and after each write, and before the node does any other work.
   *
   * If the lease has expired, the process must do nothing until a renewal succeeds, so `check` renews synchronously.
   */
  check(): boolean {
    if (this.#state !== 'held') return false;
    return this.#isLeaseValid() || this.#renewSync();
  }

  #isLeaseValid(): boolean {
    const { clock } = this.#options;
    // On some systems the monotonic clock stops while the machine is suspended, so the wall clock is checked too.
    return clock.monotonicMs() < this.#leaseEndMs && clock.wallMs() < this.#leaseEndWallMs;
  }

  /**
   * Releases the lock so that any process can acquire it immediately. Without a release, a process on another kernel or
   * in another pid namespace first has to watch the lock record for heartbeats.
   */
  async release(): Promise<void> {
    this.#cancelTimer();
    // Otherwise the renewal in flight could overwrite the `released` record.
    await this.#pendingRenewal;
    if (this.#state !== 'held') return;
    this.#state = 'released';
    await runSteps(release(this.#generation, this.#nextRecord()), this.#options.files).finally(this.#options.onEnd);
  }

  #scheduleHeartbeat(): void {
    this.#cancelTimer = this.#options.clock.after(HEARTBEAT_MS, () => {
      if (this.#state !== 'held') return;
      if (this.#pendingRenewal === null) this.#pendingRenewal = this.#renewAsync();
      // The previous renewal is still in flight. If the lease has expired, `check` renews synchronously.
      else if (!this.check()) return;
      this.#scheduleHeartbeat();
    });
  }

  async #renewAsync(): Promise<void> {
    const { clock, files } = this.#options;
    const startedMs = clock.monotonicMs();
    const startedWallMs = clock.wallMs();
    let isStillHeld = true;
    try {
      isStillHeld = await runSteps(this.#renewalSteps(), files);
      if (isStillHeld) this.#extendLease(startedMs, startedWallMs);
    } catch {
      // The next heartbeat retries. If no renewal succeeds before the lease expires, `check` reports the error.
    } finally {
      this.#pendingRenewal = null;
    }
    if (!isStillHeld && this.#state === 'held') this.#reportLost();
  }

  #renewSync(): boolean {
    const { clock, files, logger } = this.#options;
    let startedMs = clock.monotonicMs();
    const sinceRenewalMs = Math.round(startedMs - this.#leaseEndMs + LEASE_MS);
    try {
      do {
        startedMs = clock.monotonicMs();
        const startedWallMs = clock.wallMs();
        if (!runStepsSync(this.#renewalSteps(), files)) return this.#reportLost();
        this.#extendLease(startedMs, startedWallMs);
      } while (!this.#isLeaseValid());
    } catch (error) {
      return this.#fail(this.#lostError('it could not be renewed', error));
    }
    logger.warn({ sinceRenewalMs }, 'the data directory lock was renewed late; the node was paused until the renewal');
    return true;
  }

  #renewalSteps(): LockSteps<boolean> {
    return renew(this.#generation, { ...this.#nextRecord(), state: 'held' });
  }

  #nextRecord(): Omit<LockRecord, 'state'> {
    this.#heartbeatCount += 1;
    return { beat: this.#heartbeatCount, holder: this.#options.identity };
  }

  #extendLease(startedMs: number, startedWallMs: number): void {
    // A synchronous renewal may have started after this renewal and finished first. Never shorten the lease.
    if (startedMs + LEASE_MS < this.#leaseEndMs) return;
    this.#leaseEndMs = startedMs + LEASE_MS;
    this.#leaseEndWallMs = startedWallMs + LEASE_MS;
  }

  #reportLost(): false {
    let successor: LockRecord | null = null;
    try {
      successor = runStepsSync(currentRecord(), this.#options.files);
    } catch {
      // Best effort: the error message just won't name the new holder.
    }
    const isTakenOver = successor !== null && successor.holder.id !== this.#options.identity.id;
    return this.#fail(
      this.#lostError(isTakenOver ? `it was taken by ${describeHolder(successor)}` : 'its file is gone', undefined),
    );
  }

  #fail(error: RaftkvError): false {
    if (this.#state === 'lost') return false;
    this.#state = 'lost';
    this.#cancelTimer();
    this.#options.onEnd?.();
    this.#options.onLost(error);
    return false;
  }

  #lostError(reason: string, cause: unknown): RaftkvError {
    return new RaftkvError(
      'DATA_DIR_LOST',
      `this process no longer holds the lock of ${this.#options.directory}: ${reason}`,
      'Start only one process per data directory, on a disk that responds within a few seconds.',
      cause,
    );
  }
}

/**
 * Runs lock protocol steps asynchronously. A failed operation is thrown into the generator at its `yield`.
 * @param wait sleeps for the given number of milliseconds; required only if the steps include a wait
 */
export async function runSteps<T>(
  steps: LockSteps<T>,
  files: LockFiles,
  wait?: (ms: number) => Promise<void>,
): Promise<T> {
  let next = steps.next();
  while (!next.done) {
    const step = next.value;
    let result: unknown;
    try {
      result = step.kind === 'wait' ? await wait?.(step.ms) : await files.perform(step);
    } catch (error) {
      next = steps.throw(error);
      continue;
    }
    next = steps.next(result);
  }
  return next.value;
}

/** Runs lock protocol steps synchronously. The steps must not include a wait. */
export function runStepsSync<T>(steps: LockSteps<T>, files: LockFiles): T {
  let next = steps.next();
  while (!next.done) {
    if (next.value.kind === 'wait')
      throw new RaftkvError('INVARIANT_BROKEN', 'synchronous lock steps must not include a wait');
    next = steps.next(files.performSync(next.value));
  }
  return next.value;
}
