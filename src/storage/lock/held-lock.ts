import type { Clock } from '../../base/clock.ts';
import { RaftkvError } from '../../base/errors.ts';
import type { Logger } from '../../base/logger.ts';
import {
  type Acquisition,
  currentRecord,
  HEARTBEAT_MS,
  LEASE_MS,
  type LockOperation,
  release,
  renew,
  type Steps,
} from './protocol.ts';
import { describeHolder, type Identity, type LockRecord } from './record.ts';

/** Performs operations on the files of a lock folder. */
export interface LockFiles {
  perform(operation: LockOperation): Promise<unknown>;
  /** Performs an operation synchronously. */
  performSync(operation: LockOperation): unknown;
}

export interface HeldLockOptions {
  /** The locked directory, for messages. */
  readonly directory: string;
  readonly files: LockFiles;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly identity: Identity;
  /** Called once, with DATA_DIR_LOST. The process must end without writing or sending anything more. */
  readonly onLost: (error: RaftkvError) => void;
}

/** A lock that this process has taken. It renews the lock until it is released or lost. */
export class HeldLock {
  readonly #options: HeldLockOptions;
  readonly #generation: number;
  #state: 'held' | 'released' | 'lost' = 'held';
  #beat: number;
  /** When the last renewal lapses, by the monotonic clock and by the wall clock. */
  #leaseEndMs = 0;
  #leaseEndWallMs = 0;
  /** The asynchronous renewal in progress; null if there is none. */
  #pendingRenewal: Promise<void> | null = null;
  #cancelTimer: () => void = () => {};

  constructor(options: HeldLockOptions, { generation: number, renewedMs, renewedWallMs, beat }: Acquisition) {
    this.#options = options;
    this.#generation = number;
    this.#beat = beat;
    this.#extendLease(renewedMs, renewedWallMs);
    this.#scheduleHeartbeat();
  }

  /**
   * Whether this process may still act as the holder. False once the lock is released or lost; `onLost` was then
   * called. To be called before and after each write, and before the node does anything else.
   *
   * If the last renewal has lapsed, the process must do nothing until the next one succeeds. So `check` then renews
   * synchronously.
   */
  check(): boolean {
    if (this.#state !== 'held') return false;
    return this.#isLeaseValid() || this.#renewSync();
  }

  #isLeaseValid(): boolean {
    const { clock } = this.#options;
    // The monotonic clock of some systems stands still while the machine is suspended. The wall clock does not.
    return clock.monotonicMs() < this.#leaseEndMs && clock.wallMs() < this.#leaseEndWallMs;
  }

  /**
   * Releases the lock, so that any process can take it at once. Without it, a process of another kernel or pid
   * namespace must first watch the record.
   */
  async release(): Promise<void> {
    this.#cancelTimer();
    // Otherwise the renewal in progress could overwrite the record of the release.
    await this.#pendingRenewal;
    if (this.#state !== 'held') return;
    this.#state = 'released';
    await runSteps(release(this.#generation, this.#nextRecord()), this.#options.files);
  }

  #scheduleHeartbeat(): void {
    this.#cancelTimer = this.#options.clock.after(HEARTBEAT_MS, () => {
      if (this.#state !== 'held') return;
      if (this.#pendingRenewal === null) this.#pendingRenewal = this.#renewAsync();
      // The last renewal hasn't completed yet. If the one before it has lapsed, `check` renews synchronously.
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
      // The next heartbeat tries again. If none succeeds until the last renewal lapses, `check` reports the error.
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
    logger.warn({ sinceRenewalMs }, 'the lock of the data directory was renewed late; the node did nothing until then');
    return true;
  }

  #renewalSteps(): Steps<boolean> {
    return renew(this.#generation, { ...this.#nextRecord(), state: 'held' });
  }

  #nextRecord(): Omit<LockRecord, 'state'> {
    this.#beat += 1;
    return { beat: this.#beat, holder: this.#options.identity };
  }

  #extendLease(startedMs: number, startedWallMs: number): void {
    // A synchronous renewal may have begun later than this one and completed before it.
    if (startedMs + LEASE_MS < this.#leaseEndMs) return;
    this.#leaseEndMs = startedMs + LEASE_MS;
    this.#leaseEndWallMs = startedWallMs + LEASE_MS;
  }

  #reportLost(): false {
    let successor: LockRecord | null = null;
    try {
      successor = runStepsSync(currentRecord(), this.#options.files);
    } catch {
      // The error is then without the process that took the lock.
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
    this.#options.onLost(error);
    return false;
  }

  #lostError(reason: string, cause: unknown): RaftkvError {
    return new RaftkvError(
      'DATA_DIR_LOST',
      `this process no longer holds the lock of ${this.#options.directory}: ${reason}`,
      'Start only one process per data directory, on a disk that answers within a few seconds.',
      cause,
    );
  }
}

/**
 * Runs steps asynchronously. An operation that fails throws at its `yield`.
 * @param wait waits for some ms; needed only if the steps contain a wait
 */
export async function runSteps<T>(steps: Steps<T>, files: LockFiles, wait?: (ms: number) => Promise<void>): Promise<T> {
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

/** Runs steps synchronously. They must not contain a wait. */
export function runStepsSync<T>(steps: Steps<T>, files: LockFiles): T {
  let next = steps.next();
  while (!next.done) {
    if (next.value.kind === 'wait')
      throw new RaftkvError('INVARIANT_BROKEN', 'steps that run synchronously contain a wait');
    next = steps.next(files.performSync(next.value));
  }
  return next.value;
}
