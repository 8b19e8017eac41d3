/**
 * The pending `update` calls of one key. They run in batches that share one read and one conditional write, with the
 * same outcomes as if they had run one by one. Consecutive calls share a reservation of the key, and any other call for
 * the key ends it, and so the batch.
 */
import { AsyncResource } from 'node:async_hooks';
import { pause } from '../base/abort.ts';
import { RaftkvError } from '../base/errors.ts';
import type { Item, UpdateOptions } from './api.ts';
import { buildReplacementWrite } from './attempt.ts';
import { ConflictBackoff, conflictTimeoutError, type RetrySettings } from './backoff.ts';
import { markApplicationError } from './calls.ts';
import type { Commands } from './commands.ts';
import type { Write } from './items.ts';
import type { Reservation } from './nodes/failover.ts';
import { notDoneError } from './nodes/outcomes.ts';

/** Returns the caller's result, and the value to store, unless the call only reads. Null stands for no item. */
export type Change<Result> = (text: string | null) => {
  readonly result: Result;
  readonly value?: Uint8Array | null | undefined;
};

interface SharedReservation {
  readonly reservation: Reservation;
  callCount: number;
}

interface Call {
  /** Runs the application's function. The result is a function that resolves the call. */
  readonly change: Change<() => void>;
  readonly options: UpdateOptions;
  readonly shared: SharedReservation;
  readonly reject: (error: unknown) => void;
  cancelTimeout?: () => void;
  hasTimedOut: boolean;
  hasConflicted: boolean;
  /** Set after a shared write was refused, to find out whose value was the cause. */
  mustRunAlone: boolean;
}

/** What a call's function did. It holds only if the write of its batch succeeds. */
interface Outcome {
  readonly call: Call;
  /** False for a read, and for a function that threw. */
  readonly hasWritten: boolean;
  readonly settle: () => void;
}

/** Null deletes the item, and undefined leaves it as it is. */
type PendingWrite = Write | null | undefined;

/** The functions of a batch run without yielding to the event loop. */
const BATCH_CALLS_MAX = 256;
/** Fits the lowest `limits.itemBytesMax` with any key. The client does not know the actual limit. */
const ALWAYS_VALID_BYTES = 512;
/** A much longer TTL may end after the last time that the protocol can express. */
const ALWAYS_VALID_TTL_SECONDS = 366 * 24 * 3600;

export class UpdateQueue {
  readonly #key: string;
  readonly #commands: Commands;
  readonly #reservedCommands: Commands;
  readonly #settings: RetrySettings;
  readonly #closedSignal: AbortSignal;
  readonly #onIdle: () => void;
  /** All unsettled calls, in order. */
  readonly #calls = new Set<Call>();
  /** The calls in flight, which cannot time out because their write may succeed. */
  #batch: readonly Call[] = [];
  #lastShared: SharedReservation | undefined;
  #isDraining = false;

  constructor(key: string, commands: Commands, settings: RetrySettings, closed: AbortSignal, onIdle: () => void) {
    this.#key = key;
    this.#commands = commands;
    this.#reservedCommands = commands.forReservedKeys();
    this.#settings = settings;
    this.#closedSignal = closed;
    this.#onIdle = onIdle;
  }

  /** Whether the last call for the key is in this queue. */
  get isLastOnKey(): boolean {
    return this.#lastShared?.reservation.isLast() === true;
  }

  add<Result>(change: Change<Result>, options: UpdateOptions): Promise<Result> {
    if (this.#lastShared === undefined || !this.isLastOnKey)
      this.#lastShared = { reservation: this.#commands.reserve(new Map([[this.#key, 'write']])), callCount: 0 };
    const shared = this.#lastShared;
    shared.callCount++;
    const callerContext = new AsyncResource('raftkv.update');
    return new Promise((resolve, reject) => {
      const call: Call = {
        change(text) {
          const { result, value } = callerContext.runInAsyncScope(change, undefined, text);
          return { result: () => resolve(result), value };
        },
        options,
        shared,
        reject,
        hasTimedOut: false,
        hasConflicted: false,
        mustRunAlone: false,
      };
      this.#calls.add(call);
      if (this.#isDraining) this.#restartTimeout(call);
      else void this.#drain();
    });
  }

  async #drain(): Promise<void> {
    const { clock } = this.#settings;
    const backoff = new ConflictBackoff(this.#settings);
    this.#isDraining = true;
    while (this.#calls.size > 0) {
      // A batch is chosen before its read is sent. Otherwise a call could see a value from before it was made.
      this.#batch = this.#nextBatch();
      let startMs = clock.monotonicMs();
      const run = () => {
        startMs = clock.monotonicMs();
        return this.#runBatch();
      };
      const outcome = await this.#batch[0]?.shared.reservation.ready.then(run).catch((error) => {
        for (const call of this.#batch) this.#reject(call, error);
      });
      for (const call of this.#batch) if (call.hasTimedOut) this.#rejectAsTimedOut(call);
      this.#batch = [];
      const attemptMs = clock.monotonicMs() - startMs;
      const delayMs = outcome === 'conflict' ? backoff.recordConflict(attemptMs) : backoff.recordCommit();
      if (delayMs > 0) await pause(delayMs, this.#closedSignal, clock);
    }
    this.#isDraining = false;
    this.#onIdle();
  }

  #nextBatch(): Call[] {
    const batch: Call[] = [];
    for (const call of this.#calls) {
      if (call.shared !== (batch[0] ?? call).shared) break;
      batch.push(call);
      if (call.mustRunAlone || batch.length === BATCH_CALLS_MAX) break;
    }
    return batch;
  }

  /** Calls that this does not settle stay at the front of the queue. Rejects if the read fails. */
  async #runBatch(): Promise<'conflict' | 'done'> {
    const item = await this.#reservedCommands.getItem(this.#key);
    const { outcomes, write } = applyChanges(this.#batch, item);
    try {
      if (!(await this.#commit(item, write))) {
        for (const { call } of outcomes) this.#onConflict(call);
        return 'conflict';
      }
      for (const { call, settle } of outcomes) {
        this.#remove(call);
        settle();
      }
    } catch (error) {
      this.#onWriteFailed(outcomes, error);
    }
    return 'done';
  }

  async #commit(item: Item | null, write: PendingWrite): Promise<boolean> {
    if (write) return this.#reservedCommands.store(this.#key, write, item?.unique ?? null);
    return write === undefined || item === null || this.#reservedCommands.delete(this.#key, item.unique);
  }

  #onConflict(call: Call): void {
    if (!call.hasConflicted) this.#restartTimeout(call);
    call.hasConflicted = true;
  }

  #onWriteFailed(outcomes: readonly Outcome[], error: unknown): void {
    const isRefusal =
      error instanceof RaftkvError && ['REQUEST_REFUSED', 'QUOTA_EXCEEDED', 'ACCESS_REFUSED'].includes(error.code);
    for (const { call, hasWritten } of outcomes) {
      if (isRefusal && outcomes.length > 1) call.mustRunAlone = true;
      // A call that wrote nothing runs again, because it may have seen a value that was never stored.
      else if (hasWritten) this.#reject(call, error);
    }
  }

  /** A call has `timeoutMs` to leave the queue, and `timeoutMs` again from its first conflict. */
  #restartTimeout(call: Call): void {
    call.cancelTimeout?.();
    call.hasTimedOut = false;
    call.cancelTimeout = this.#settings.clock.after(this.#settings.timeoutMs, () => {
      call.hasTimedOut = true;
      if (!this.#batch.includes(call)) this.#rejectAsTimedOut(call);
    });
  }

  #rejectAsTimedOut(call: Call): void {
    const { timeoutMs } = this.#settings;
    if (call.hasConflicted) this.#reject(call, conflictTimeoutError(timeoutMs));
    else this.#reject(call, notDoneError(`earlier updates of the same key did not finish within ${timeoutMs} ms`));
  }

  #reject(call: Call, error: unknown): void {
    this.#remove(call);
    call.reject(error);
  }

  #remove(call: Call): void {
    call.cancelTimeout?.();
    if (this.#calls.delete(call) && --call.shared.callCount === 0) call.shared.reservation.release();
  }
}

/** Runs each function on its predecessor's value, for as many of the calls as one write can stand for. */
function applyChanges(calls: readonly Call[], item: Item | null): { outcomes: Outcome[]; write: PendingWrite } {
  const outcomes: Outcome[] = [];
  let write: PendingWrite;
  for (const call of calls) {
    try {
      const current = write === undefined ? item : write;
      const { result, value } = call.change(current && Buffer.from(current.value).toString());
      const next = value && buildNextWrite(item, write, value, call.options);
      if (write && next !== undefined && !canSupersede(next, write)) break;
      if (next !== undefined) write = next;
      outcomes.push({ call, hasWritten: next !== undefined, settle: result });
    } catch (error) {
      markApplicationError(error);
      outcomes.push({ call, hasWritten: false, settle: () => call.reject(error) });
    }
  }
  return { outcomes, write };
}

function buildNextWrite(item: Item | null, earlier: PendingWrite, value: Uint8Array, options: UpdateOptions): Write {
  if (!earlier) return buildReplacementWrite(earlier === null ? null : item, value, options);
  const { flags = earlier.flags, ttlSeconds } = options;
  return ttlSeconds === undefined ? { ...earlier, value, flags } : { value, flags, ttlSeconds, keepTtl: 'no' };
}

/** Whether a node that accepts `next` would have accepted `earlier`, which is then acknowledged without being sent. */
function canSupersede(next: Write | null, earlier: Write): boolean {
  return (
    next !== null &&
    earlier.value.length <= Math.max(next.value.length, ALWAYS_VALID_BYTES) &&
    earlier.ttlSeconds <= Math.max(next.ttlSeconds, ALWAYS_VALID_TTL_SECONDS)
  );
}
