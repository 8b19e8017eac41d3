/** Leader election among applications: the leader is whoever holds a lock, and candidates wait for that lock. */

import { pause, unlessAborted, withAnySignal } from '../base/abort.ts';
import type { Clock } from '../base/clock.ts';
import { type ErrorCode, RaftkvError } from '../base/errors.ts';
import { ClientClosed } from '../client/nodes/outcomes.ts';
import { createErrorReporter } from '../client/wrappers.ts';
import { attributeErrors } from './call-errors.ts';
import { RETRY_DELAY_MS } from './held-items.ts';
import { awaitRelease, type FencedLock, type WaitOptions } from './lock.ts';
import { type WaitContext, waitForLock } from './lock-waiter.ts';

export interface LeadOptions extends WaitOptions {
  /** Withdraws from the election. A leader's own signal is aborted, and its lock is released once `work` has ended. */
  readonly signal?: AbortSignal | undefined;
}

/** One term as the leader. `Leadership & Fenced` also has `transact`. */
export interface Leadership {
  /** Larger than that of every earlier leader. See `Lock.token`. */
  readonly token: bigint;
  /** Aborted when the leader must stop: the lock is lost, the `signal` option is aborted, or the client is closed. */
  readonly signal: AbortSignal;
}

type LeaderCallback = (leadership: Leadership & Pick<FencedLock, 'transact'>) => Promise<void>;

/** A full store or quota rejects writes only until items expire. */
const TRANSIENT_CODES: readonly ErrorCode[] = ['NOT_DONE', 'OUTCOME_UNKNOWN', 'REQUEST_REFUSED', 'QUOTA_EXCEEDED'];

/** Implements `lead`. */
export function runForLeadership(
  context: WaitContext,
  key: string,
  options: LeadOptions,
  work: LeaderCallback,
): Promise<void> {
  const { client, clock, closeSignal } = context;
  const report = createErrorReporter(client);
  return withAnySignal([options.signal, closeSignal], async (stopped) => {
    while (!stopped.aborted) {
      let lock: FencedLock;
      try {
        lock = await attributeErrors('lead', key, waitForLock(context, key, { ...options, signal: stopped }));
        report(null);
      } catch (error) {
        if (stopped.aborted || error instanceof ClientClosed) return;
        if (!(error instanceof RaftkvError && TRANSIENT_CODES.includes(error.code))) throw error;
        report(error);
        await pause(RETRY_DELAY_MS, stopped, clock);
        // The failed attempt may hold the lock until it is discarded, and another would only add to an overload.
        await unlessAborted(Promise.resolve(context.discards.get(key)), stopped).catch(() => {});
        continue;
      }
      if ((await runWhileLeader(lock, work, stopped, clock)) === 'finished') return;
    }
  });
}

async function runWhileLeader(
  lock: FencedLock,
  work: LeaderCallback,
  stopped: AbortSignal,
  clock: Clock,
): Promise<'finished' | 'lost'> {
  const lost = lock.signal;
  const signal = AbortSignal.any([lost, stopped]);
  try {
    await work({ token: lock.token, signal, transact: lock.transact });
    return lost.aborted ? 'lost' : 'finished';
  } catch (error) {
    // Work is expected to fail when its signal is aborted.
    if (!signal.aborted) throw error;
    return 'lost';
  } finally {
    await awaitRelease(lock.release(), stopped, clock);
  }
}
