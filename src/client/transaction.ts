/**
 * Optimistic transactions: `transact` and `update` run the application's function, and retry it until it commits.
 *
 * Of two conflicting transactions one always commits, because only a successful write can invalidate the other's reads.
 * The retries of one client take turns, and those of different clients are spread out by backoff.
 */

import { AsyncResource } from 'node:async_hooks';
import { onAbort, pause, unlessAborted, withAnySignal } from '../base/abort.ts';
import type { TransactionContext, TransactionOptions, UpdateOptions } from './api.ts';
import {
  CALL_OPTION_RULES,
  checkChangeResult,
  checkFunction,
  checkOptions,
  toBytes,
  UPDATE_OPTION_RULES,
} from './arguments.ts';
import { TransactionAttempt } from './attempt.ts';
import { conflictTimeoutError, type RetrySettings } from './backoff.ts';
import { type CallScope, markApplicationError } from './calls.ts';
import type { Commands } from './commands.ts';
import { DecodedValues } from './decoded-values.ts';
import type { KeyQueue, Place } from './key-queue.ts';
import { KeyTurns, type Turn } from './key-turns.ts';
import type { Change } from './queued-call.ts';

type Work<Result> = (transaction: TransactionContext) => Result | Promise<Result>;

/** A turn may last this long plus twice its transaction's previous run. Covers a slow commit. */
const TURN_SLACK_MS = 500;
/** Leaves the transactions that wait for a hung one most of their `timeoutMs`. */
const TURN_SHARE_OF_TIMEOUT_MAX = 1 / 4;
/** If a turn starts with less of `timeoutMs` left, its queue hurries, or the calls behind it would time out. */
const LATE_SHARE_OF_TIMEOUT = 1 / 2;

export class Transactions {
  readonly #commands: Commands;
  readonly #settings: RetrySettings;
  readonly #closedSignal: AbortSignal;
  readonly #turns: KeyTurns;
  readonly #queue: KeyQueue;

  constructor(commands: Commands, queue: KeyQueue, settings: RetrySettings, closed: AbortSignal) {
    this.#queue = queue;
    this.#commands = commands;
    this.#settings = settings;
    this.#closedSignal = closed;
    this.#turns = new KeyTurns(settings);
  }

  transact<Result>(work: Work<Result>, options: TransactionOptions = {}, scope?: CallScope): Promise<Result> {
    checkFunction('work', work);
    checkOptions(options, CALL_OPTION_RULES);
    return this.#retryOnConflict(work, options.signal, scope);
  }

  update<Text extends string | null>(
    key: string,
    change: (text: string | null) => Text,
    options: UpdateOptions = {},
    scope?: CallScope,
  ): Promise<Text> {
    checkFunction('change', change);
    checkOptions(options, UPDATE_OPTION_RULES);
    return this.#enqueueUpdate(key, options, scope, (stored) => {
      const decoded = new DecodedValues();
      const result = checkChangeResult(change(decoded.text(key, stored)));
      return { result, value: result === null ? null : decoded.checkWrite(toBytes(result)) };
    });
  }

  updateJson<Type, Result>(
    key: string,
    change: (value: Type | null) => Result,
    options: UpdateOptions = {},
    scope?: CallScope,
  ): Promise<Result> {
    checkFunction('change', change);
    checkOptions(options, UPDATE_OPTION_RULES);
    return this.#enqueueUpdate(key, options, scope, (stored) => {
      const decoded = new DecodedValues();
      const result = checkChangeResult(change(decoded.json(key, stored)));
      return { result, value: result === null ? null : decoded.encodeJson(key, result) };
    });
  }

  /** See `ClientInternals.incrIfValid`. */
  async incrIfValid(
    key: string,
    by: bigint,
    validate: (text: string | null) => void,
    scope?: CallScope,
  ): Promise<bigint> {
    const place = this.#queue.reserve([this.#commands.toPrefixedKey(key)], scope?.signal);
    try {
      validate(await this.#commands.unordered().withOptions(scope).get(key));
      scope?.signal?.throwIfAborted();
      return await this.#commands.via(place.send).withOptions(scope).incr(key, by);
    } finally {
      place.release();
    }
  }

  /** Copies the options, because the application may change the object before the update runs. */
  #enqueueUpdate<Result>(
    key: string,
    { ttlSeconds, flags }: UpdateOptions,
    scope: CallScope | undefined,
    change: Change<Result>,
  ): Promise<Result> {
    const callerContext = new AsyncResource('raftkv.update');
    const changeInContext: Change<Result> = (stored) => callerContext.runInAsyncScope(change, undefined, stored);
    return this.#queue.update(this.#commands.toPrefixedKey(key), changeInContext, { ttlSeconds, flags }, scope);
  }

  async #retryOnConflict<Result>(work: Work<Result>, signal?: AbortSignal, scope?: CallScope): Promise<Result> {
    const { clock, timeoutMs } = this.#settings;
    let deadlineMs = Number.POSITIVE_INFINITY;
    let turn: Turn | undefined;
    let earlyRunCount = 0;
    let conflictKey: string | undefined;
    const commands = this.#commands.withOptions(signal === undefined ? scope : { ...scope, signal });
    try {
      for (let runCount = 1; ; runCount++) {
        signal?.throwIfAborted();
        this.#closedSignal.throwIfAborted();
        const startMs = clock.monotonicMs();
        if (startMs >= deadlineMs) throw conflictTimeoutError(timeoutMs, conflictKey);
        scope?.onAttempt(runCount, false);
        const attempt = new TransactionAttempt(commands, clock);
        const isLate = turn?.isQueueLate || deadlineMs - startMs < LATE_SHARE_OF_TIMEOUT * timeoutMs;
        const outcome = await this.#runAttempt(attempt, work, signal, turn, isLate);
        if (outcome !== 'conflict') {
          turn?.finish(attempt.readSet, turn.backoff.recordCommit());
          return outcome.result;
        }
        conflictKey =
          attempt.conflictKey ?? this.#turns.contestedKeyOf(attempt.readSet) ?? [...attempt.readSet.keys()][0];
        if (scope) scope.trace.contendedKey = conflictKey;
        const endMs = clock.monotonicMs();
        deadlineMs = Math.min(deadlineMs, endMs + timeoutMs);
        if (turn?.isStillQueuedFor(attempt.readSet)) {
          // Doubling limits the early runs if outcomes keep changing, as they do for withdrawals from a low balance.
          for (let left = 2 ** ++earlyRunCount; left > 0 && !turn.hasStarted; left--)
            await this.#waitForTurn(turn, deadlineMs, signal);
          continue;
        }
        const attemptMs = endMs - startMs;
        // Without a turn, the conflict may have been with this client's own transactions, which needs no backoff.
        const delayMs = turn?.hasStarted ? turn.backoff.recordConflict(attemptMs) : 0;
        // A new turn puts the oldest transaction last, but after overrunning this one it would race the next.
        if (!turn?.blocksOthersFor(delayMs + 2 * attemptMs)) {
          const limitMs = Math.min(TURN_SLACK_MS + 2 * attemptMs, TURN_SHARE_OF_TIMEOUT_MAX * timeoutMs);
          // A transaction that has lost during its turn could keep losing if it stayed eager.
          const isEager = !turn?.isRunning;
          turn?.endAfter(delayMs, 'used');
          turn = this.#turns.take({ keys: attempt.readSet, limitMs, isEager });
        }
        await Promise.all([this.#waitForTurn(turn, deadlineMs, signal), delayMs > 0 && this.#pause(delayMs, signal)]);
      }
    } catch (error) {
      turn?.end(signal?.aborted || clock.monotonicMs() >= deadlineMs ? 'expired' : 'unused');
      throw error;
    }
  }

  async #runAttempt<Result>(
    attempt: TransactionAttempt,
    work: Work<Result>,
    signal: AbortSignal | undefined,
    turn: Turn | undefined,
    isLate: boolean,
  ): Promise<{ readonly result: Result } | 'conflict'> {
    let result: Result;
    let place: Place | undefined;
    const stopListening = onAbort(signal, () => attempt.cancel(signal?.reason));
    try {
      result = await unlessAborted(Promise.resolve(work(attempt.transaction)), signal, this.#closedSignal);
      attempt.end();
      if (!attempt.isReady) {
        place = this.#queue.reserve(attempt.storedKeys, attempt.canceled);
        await unlessAborted(attempt.becomeReady(), attempt.canceled);
      }
      attempt.canceled.throwIfAborted();
      attempt.checkBounds();
    } catch (error) {
      attempt.end();
      stopListening();
      place?.release();
      if (error === attempt.readError || error === this.#closedSignal.reason) throw error;
      markApplicationError(error);
      // The function may have failed only because its reads were inconsistent. In that case it runs again.
      if (signal?.aborted || (await attempt.validateReads().catch(() => true))) throw error;
      return 'conflict';
    }
    try {
      // Without this, a steady stream of new transactions could starve those that wait.
      if (!turn?.hasStarted && this.#turns.wouldOvertake(attempt.readSet)) return 'conflict';
      const isCommitted = attempt.commit(place);
      // Waiting for the response gives other clients their chance, but halves the queue's throughput. The next
      // transaction can start without it, because its reads follow this commit.
      if (isLate && turn?.blocksOthersFor(0) && !turn.backoff.hasRecentConflicts) turn.finish(attempt.readSet, 0);
      return (await isCommitted) ? { result } : 'conflict';
    } finally {
      stopListening();
      place?.release();
    }
  }

  /** Ends early if the turn's queue wakes the transaction. */
  #waitForTurn(turn: Turn, deadlineMs: number, signal: AbortSignal | undefined): Promise<void> {
    const leftMs = Math.max(0, deadlineMs - this.#settings.clock.monotonicMs());
    return turn.wait((woken) => this.#pause(leftMs, signal, woken));
  }

  /** Ends early if one of the signals is aborted, or the client is closed. */
  #pause(ms: number, ...signals: (AbortSignal | undefined)[]): Promise<void> {
    return withAnySignal([...signals, this.#closedSignal], (aborted) => pause(ms, aborted, this.#settings.clock));
  }
}
