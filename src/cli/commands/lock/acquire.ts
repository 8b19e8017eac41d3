import { hostname } from 'node:os';
import { withAnySignal } from '../../../base/abort.ts';
import { systemClock } from '../../../base/clock.ts';
import { previewValue, RaftkvError } from '../../../base/errors.ts';
import type { Client } from '../../../client/api.ts';
import { findOutageOf } from '../../../client/wrappers.ts';
import { type Lock, lock, tryLock } from '../../../coordination/main.ts';
import { CommandError, EXIT_LOCK_HELD } from '../../terminal/exit-codes.ts';
import { LeaseGuard } from './lease-guard.ts';

/** Takes the lock of `raftkv lock`, and tells a held lock from an outage. */

export interface LockWait {
  readonly key: string;
  readonly ttlSeconds: number;
  /** Undefined waits without limit. */
  readonly waitSeconds: number | undefined;
  readonly interrupted: AbortSignal;
}

/** How far an outage may extend `--wait`. Long enough to fail over from a frozen node. */
const LAST_ATTEMPT_MS_MAX = 5_000;

/**
 * Returns a lock with enough time left to start a command.
 * @throws CommandError LOCK_HELD; RaftkvError NOT_DONE, or why the request was rejected; the reason of `interrupted`
 */
export async function acquire(client: Client, wait: LockWait): Promise<{ held: Lock; guard: LeaseGuard }> {
  const endMs = systemClock.monotonicMs() + (wait.waitSeconds ?? 0) * 1000;
  for (let { waitSeconds } = wait; ; ) {
    const held = await acquireOnce(client, { ...wait, waitSeconds });
    const guard = new LeaseGuard(held, wait.key, wait.ttlSeconds);
    await guard.awaitFreshLease(wait.interrupted);
    if (guard.loss === null) return { held, guard };
    // A request that has waited out an outage gets a lease that is almost over.
    await held[Symbol.asyncDispose]();
    if (waitSeconds === 0) throw unavailableError(guard.loss.message);
    waitSeconds &&= Math.max(0, endMs - systemClock.monotonicMs()) / 1000;
  }
}

async function acquireOnce(client: Client, { key, ttlSeconds, waitSeconds, interrupted }: LockWait): Promise<Lock> {
  const options = { ttlSeconds, value: `${hostname()} pid ${process.pid}` };
  const attempt = async (take: typeof tryLock, msMax: number | undefined): Promise<Lock | null | 'timeout'> => {
    const timeout = msMax === undefined ? undefined : AbortSignal.timeout(msMax);
    try {
      return await withAnySignal([interrupted, timeout], (signal) => take(client, key, { ...options, signal }));
    } catch (error) {
      interrupted.throwIfAborted();
      if (timeout?.aborted) return 'timeout';
      // A lock that was taken unknowingly only expires. What matters to the caller is that the command did not run.
      const isOutage = error instanceof RaftkvError && ['NOT_DONE', 'OUTCOME_UNKNOWN'].includes(error.code);
      throw isOutage ? unavailableError(error.message) : error;
    }
  };
  let held = await (waitSeconds === 0
    ? attempt(tryLock, undefined)
    : attempt(lock, waitSeconds && Math.ceil(waitSeconds * 1000)));
  // A waiter may not have noticed an outage yet, so only a response proves that the lock is held.
  if (held === 'timeout') held = await attempt(tryLock, LAST_ATTEMPT_MS_MAX);
  if (held === 'timeout') throw unavailableError(findOutageOf(client)?.message ?? 'no node responded in time');
  if (held !== null) return held;
  throw new CommandError(
    'LOCK_HELD',
    `the lock ${previewValue(key)} is held, so the command was not run`,
    'Try again later, or raise --wait. `raftkv cli get KEY` shows the holder.',
    EXIT_LOCK_HELD,
  );
}

function unavailableError(problem: string): RaftkvError {
  const remedy = 'Check the addresses and that a majority of the nodes is running, and try again.';
  return new RaftkvError('NOT_DONE', `the command was not run: ${problem}`, remedy);
}
