/**
 * Periodic jobs. The leader of an election runs the job, in a transaction that also advances the time up to which all
 * runs are complete. That transaction makes each run commit once, and the election only saves work. The keys are a
 * stored format (docs/internals/formats.md, Markers and periodic jobs).
 */
import { inspect } from 'node:util';
import { pause, unlessAborted } from '../base/abort.ts';
import { previewValue } from '../base/errors.ts';
import type { Transaction, TransactionContext } from '../client/api.ts';
import { runInScope } from '../client/calls.ts';
import { keyPart } from '../client/key-part.ts';
import { failureError } from '../client/nodes/outcomes.ts';
import { checkWholeTransaction, clientPrefixOf } from '../client/wrappers.ts';
import { runForLeadership } from './election.ts';
import type { WaitContext } from './lock-waiter.ts';

export interface PeriodOptions {
  /** The job is due at each multiple of this since the Unix epoch, so 86,400,000 means midnight UTC. */
  readonly periodMs: number;
  /** How long the other servers wait if the one that runs the job dies. Defaults to 10. */
  readonly ttlSeconds?: number | undefined;
  /** Stops the job on this server. A run whose commit has not been sent is left to another server. */
  readonly signal?: AbortSignal | undefined;
  /**
   * Called when a run fails, which is then retried. It is awaited, and if it throws, `runEveryPeriod` rejects with that
   * error. By default, the failure is emitted as a process warning.
   */
  readonly onError?: ((error: unknown) => unknown) | undefined;
}

interface Schedule {
  readonly key: string;
  readonly periodMs: number;
  readonly job: (transaction: TransactionContext, date: Date) => unknown;
}

/** As for any lock, this outlasts a failover with time to spare. */
const DEFAULT_TTL_SECONDS = 10;
/** Bounds the delay of a retry, and how late a run is if the clock jumps or the machine is suspended. */
const WAIT_MS_MAX = 60_000;

/** Implements `runEveryPeriod`. */
export function runPeriodically(
  context: WaitContext,
  name: string | number | bigint,
  { periodMs, ttlSeconds = DEFAULT_TTL_SECONDS, signal, onError = (error) => warn(name, error) }: PeriodOptions,
  job: Schedule['job'],
): Promise<void> {
  const { client, clock } = context;
  const schedule = { key: `cron:${keyPart(name)}`, periodMs, job };
  return runForLeadership(context, `${schedule.key}:lock`, { ttlSeconds, signal }, async ({ signal: ended }) => {
    const electedMs = clock.wallMs();
    const runNext = () =>
      client.transact((transaction) => runIfDue(transaction, schedule, electedMs, clock.wallMs()), { signal: ended });
    while (!ended.aborted) {
      let nextMs: number;
      try {
        nextMs = await runInScope('runEveryPeriod', schedule.key, clientPrefixOf(client), runNext);
      } catch (error) {
        if (ended.aborted) return;
        await unlessAborted(Promise.resolve(onError(error)), ended);
        nextMs = clock.wallMs() + periodMs;
      }
      await pause(Math.min(Math.max(0, nextMs - clock.wallMs()), WAIT_MS_MAX), ended, clock);
    }
  });
}

/**
 * Takes one step of the schedule, and returns the time for the next.
 *
 * After a change of the period, the runs that were missed by the time of the election are made up at the longer of the
 * two periods. With the new one, a change from daily to each minute would make up every minute since midnight. With the
 * old one, a job that is tried each second, and returns a day later as a daily job, would run 86,400 times.
 */
async function runIfDue(
  transaction: Transaction,
  { key, periodMs, job }: Schedule,
  electedMs: number,
  nowMs: number,
): Promise<number> {
  checkWholeTransaction(transaction);
  const periodKey = `${key}:period`;
  const [completeMs, storedPeriodMs] = await Promise.all([readMs(transaction, key), readMs(transaction, periodKey)]);
  const currentPeriodMs = Math.max(storedPeriodMs ?? 0, periodMs);
  const dueMs = (Math.floor((completeMs ?? nowMs) / currentPeriodMs) + 1) * currentPeriodMs;
  if (completeMs === null || (currentPeriodMs !== periodMs && dueMs > electedMs)) {
    transaction.set(key, `${Math.max(completeMs ?? nowMs, electedMs)}`);
    transaction.set(periodKey, `${periodMs}`);
    return nowMs;
  }
  if (storedPeriodMs !== currentPeriodMs) transaction.set(periodKey, `${periodMs}`);
  if (dueMs > nowMs) return dueMs;
  await job(transaction, new Date(dueMs));
  transaction.set(key, `${dueMs}`);
  return nowMs;
}

/** Returns null for a missing item. @throws RaftkvError REQUEST_REFUSED */
async function readMs(transaction: Transaction, key: string): Promise<number | null> {
  const text = await transaction.get(key);
  if (text === null) return null;
  if (/^\s*\d+\s*$/.test(text) && Number.isSafeInteger(Number(text))) return Number(text);
  throw failureError('REQUEST_REFUSED', {
    message: `the value of ${previewValue(key)} is not a number of milliseconds: ${previewValue(text)}`,
    reason: 'NOT_A_NUMBER',
    remedy: 'Correct the item, or delete it to start the schedule from now.',
  });
}

function warn(name: string | number | bigint, error: unknown): void {
  const message = `the periodic job ${previewValue(`${name}`)} has failed, and will be retried`;
  process.emitWarning(message, { code: 'RAFTKV_JOB_FAILED', detail: inspect(error) });
}
