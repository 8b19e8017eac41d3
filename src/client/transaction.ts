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
import { buildReplacementWrite, TransactionAttempt } from './attempt.ts';
import { markApplicationError } from './calls.ts';
import type { Commands } from './commands.ts';
import { parseJson } from './items.ts';
import type { ClientSettings } from './nodes/connection.ts';
import { notDoneError } from './nodes/outcomes.ts';
import { TurnQueue } from './turn-queue.ts';

type Settings = Pick<ClientSettings, 'clock' | 'random' | 'timeoutMs'>;
type AttemptCallback<Result> = (attempt: TransactionAttempt) => Promise<Result>;

const BACKOFF_MS_MIN = 2;
/** Large enough for hundreds of clients to make progress on one item. */
const BACKOFF_MS_MAX = 256;

const TRANSACT_OPTION_RULES: OptionRules<TransactionOptions> = { signal: SIGNAL_RULE };

export class Transactions {
  readonly #commands: Commands;
  readonly #settings: Settings;
  readonly #closedSignal: AbortSignal;
  /** Has an entry for each key with a pending `update`. */
  readonly #updateQueues = new Map<string, TurnQueue>();

  constructor(commands: Commands, settings: Settings, closed: AbortSignal) {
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
    return this.#runSerializedByKey(key, async (attempt) => {
      const item = await attempt.transaction.getItem(key);
      const text = change(item?.value.toString() ?? null);
      attempt.write(key, () => (text === null ? null : buildReplacementWrite(item, toBytes(text), options)));
      return text;
    });
  }

  updateJson<Type, Result>(
    key: string,
    change: (value: Type | null) => Result,
    options: UpdateOptions = {},
  ): Promise<Result> {
    checkFunction('change', change);
    checkOptions(options, UPDATE_OPTION_RULES);
    return this.#runSerializedByKey(key, async (attempt) => {
      const item = await attempt.transaction.getItem(key);
      const value = change(parseJson(key, item?.value));
      attempt.write(key, () => (value === null ? null : buildReplacementWrite(item, toBytes(toJson(value)), options)));
      return value;
    });
  }

  /** Runs the updates of one key one at a time. Concurrent ones would all read the same version, and only one wins. */
  async #runSerializedByKey<Result>(key: string, work: AttemptCallback<Result>): Promise<Result> {
    const queue = this.#updateQueues.get(key) ?? new TurnQueue(() => this.#updateQueues.delete(key));
    this.#updateQueues.set(key, queue);
    if (!queue.tryEnter()) await this.#waitForTurn(queue);
    try {
      return await this.#retryOnConflict(work, undefined);
    } finally {
      queue.leave();
    }
  }

  /** Without a time limit, the queued updates would time out one after another during an outage. */
  async #waitForTurn(queue: TurnQueue): Promise<void> {
    const { clock, timeoutMs } = this.#settings;
    const timeout = new AbortController();
    const cancelTimeout = clock.after(timeoutMs, () =>
      timeout.abort(notDoneError(`earlier updates of the same key did not finish within ${timeoutMs} ms`)),
    );
    await queue.enter(timeout.signal).finally(cancelTimeout);
  }

  async #retryOnConflict<Result>(work: AttemptCallback<Result>, signal: AbortSignal | undefined): Promise<Result> {
    const { clock, random, timeoutMs } = this.#settings;
    let deadlineMs = Number.POSITIVE_INFINITY;
    for (let backoffMs = BACKOFF_MS_MIN; ; backoffMs = Math.min(2 * backoffMs, BACKOFF_MS_MAX)) {
      signal?.throwIfAborted();
      const outcome = await runAttempt(new TransactionAttempt(this.#commands, clock), work, signal);
      if (outcome !== 'conflict') return outcome.result;
      const nowMs = clock.monotonicMs();
      deadlineMs = Math.min(deadlineMs, nowMs + timeoutMs);
      if (nowMs >= deadlineMs) throw notDoneError(`the transaction conflicted with other writes for ${timeoutMs} ms`);
      await withAnySignal([signal, this.#closedSignal], (aborted) => pause(random() * backoffMs, aborted, clock));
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
