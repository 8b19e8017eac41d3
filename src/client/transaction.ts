/**
 * Optimistic transactions: `transact` and `update` run the application's function, and retry it until it commits.
 *
 * Of two conflicting transactions one always commits, because only a successful write can invalidate the other's reads.
 * Retries use exponential backoff with jitter.
 */

import { pause, unlessAborted, withAnySignal } from '../base/abort.ts';
import type { TransactionOptions, UpdateOptions } from './api.ts';
import {
  checkFunction,
  checkOptions,
  type OptionRules,
  SIGNAL_RULE,
  toBytes,
  toJson,
  UPDATE_OPTION_RULES,
} from './arguments.ts';
import { TransactionAttempt } from './attempt.ts';
import { backoffMs, conflictTimeoutError, type RetrySettings } from './backoff.ts';
import { markApplicationError } from './calls.ts';
import type { Commands } from './commands.ts';
import { parseJson } from './items.ts';
import { type Change, UpdateQueue } from './update-queue.ts';

type AttemptCallback<Result> = (attempt: TransactionAttempt) => Promise<Result>;

const TRANSACT_OPTION_RULES: OptionRules<TransactionOptions> = { signal: SIGNAL_RULE };

export class Transactions {
  readonly #commands: Commands;
  readonly #settings: RetrySettings;
  readonly #closedSignal: AbortSignal;
  /** Has an entry for each key with a pending `update`. */
  readonly #updateQueues = new Map<string, UpdateQueue>();

  constructor(commands: Commands, settings: RetrySettings, closed: AbortSignal) {
    this.#commands = commands;
    this.#settings = settings;
    this.#closedSignal = closed;
  }

  transact<Result>(
    work: (transaction: TransactionAttempt['transaction']) => Promise<Result>,
    options: TransactionOptions = {},
  ): Promise<Result> {
    checkFunction('work', work);
    checkOptions(options, TRANSACT_OPTION_RULES);
    return this.#retryOnConflict(async (attempt) => work(attempt.transaction), options.signal);
  }

  update<Text extends string | null>(
    key: string,
    change: (text: string | null) => Text,
    options: UpdateOptions = {},
  ): Promise<Text> {
    checkFunction('change', change);
    checkOptions(options, UPDATE_OPTION_RULES);
    return this.#enqueueUpdate(key, options, (text) => {
      const result = change(text);
      return { result, value: result === null ? null : toBytes(result) };
    });
  }

  updateJson<Type, Result>(
    key: string,
    change: (value: Type | null) => Result,
    options: UpdateOptions = {},
  ): Promise<Result> {
    checkFunction('change', change);
    checkOptions(options, UPDATE_OPTION_RULES);
    return this.#enqueueUpdate(key, options, (text) => {
      const result = change(parseJson(key, text));
      return { result, value: result === null ? null : toBytes(toJson(result)) };
    });
  }

  #enqueueUpdate<Result>(key: string, options: UpdateOptions, change: Change<Result>): Promise<Result> {
    // The read accepts more keys than the write.
    this.#commands.toPrefixedKey(key);
    const queue =
      this.#updateQueues.get(key) ??
      new UpdateQueue(key, this.#commands, this.#settings, this.#closedSignal, () => this.#updateQueues.delete(key));
    this.#updateQueues.set(key, queue);
    return queue.add(change, options);
  }

  async #retryOnConflict<Result>(work: AttemptCallback<Result>, signal: AbortSignal | undefined): Promise<Result> {
    const { clock, random, timeoutMs } = this.#settings;
    let deadlineMs = Number.POSITIVE_INFINITY;
    for (let conflicts = 1; ; conflicts++) {
      signal?.throwIfAborted();
      const outcome = await runAttempt(new TransactionAttempt(this.#commands, clock), work, signal);
      if (outcome !== 'conflict') return outcome.result;
      const nowMs = clock.monotonicMs();
      deadlineMs = Math.min(deadlineMs, nowMs + timeoutMs);
      if (nowMs >= deadlineMs) throw conflictTimeoutError(timeoutMs);
      await withAnySignal([signal, this.#closedSignal], (aborted) =>
        pause(backoffMs(conflicts, random), aborted, clock),
      );
    }
  }
}

async function runAttempt<Result>(
  attempt: TransactionAttempt,
  work: AttemptCallback<Result>,
  signal: AbortSignal | undefined,
): Promise<{ readonly result: Result } | 'conflict'> {
  let result: Result;
  try {
    result = await unlessAborted(work(attempt), signal);
    attempt.end();
    await unlessAborted(attempt.awaitPendingOperations(), signal);
    signal?.throwIfAborted();
  } catch (error) {
    attempt.end();
    if (error === attempt.readError) throw error;
    markApplicationError(error);
    // The function may have failed only because its reads were inconsistent. In that case it runs again.
    if (signal?.aborted || (await attempt.validateReads().catch(() => true))) throw error;
    return 'conflict';
  }
  return (await attempt.commit()) ? { result } : 'conflict';
}
