/** Helpers for waiting on abort signals, timers and promises. */
import { setMaxListeners } from 'node:events';
import type { Clock } from './clock.ts';

/** Lifts the signal's listener limit, since Node.js warns of a leak when more than ten calls share one signal. */
export function liftListenerLimit<Signal extends AbortSignal | undefined>(signal: Signal): Signal {
  if (signal !== undefined) setMaxListeners(0, signal);
  return signal;
}

/** Calls `listener` when the signal is aborted, or at once if it already is. Returns a function that unsubscribes. */
export function onAbort(signal: AbortSignal | undefined, listener: () => void): () => void {
  if (signal?.aborted) listener();
  else liftListenerLimit(signal)?.addEventListener('abort', listener);
  return () => signal?.removeEventListener('abort', listener);
}

/**
 * Runs `work` with a signal that is aborted when any of `signals` is. Unlike `AbortSignal.any`, this retains no memory
 * in a long-lived signal once `work` has ended.
 */
export async function withAnySignal<Result>(
  signals: readonly (AbortSignal | undefined)[],
  work: (signal: AbortSignal) => Promise<Result>,
): Promise<Result> {
  const combined = new AbortController();
  const subscriptions = signals.map((signal) => onAbort(signal, () => combined.abort(signal?.reason)));
  try {
    return await work(combined.signal);
  } finally {
    for (const unsubscribe of subscriptions) unsubscribe();
  }
}

/** Resolves after `ms`, or when `signal` is aborted. */
export function pause(ms: number, signal: AbortSignal | undefined, clock: Clock): Promise<void> {
  if (signal?.aborted) return Promise.resolve();
  return new Promise((resolve) => {
    const finish = () => {
      cancelTimer();
      unsubscribe();
      resolve();
    };
    const cancelTimer = clock.after(ms, finish);
    const unsubscribe = onAbort(signal, finish);
  });
}

/** Settles like `work`, or rejects with the signal's reason if that is aborted first. */
export function unlessAborted<Result>(work: Promise<Result>, signal: AbortSignal | undefined): Promise<Result> {
  if (signal === undefined) return work;
  return new Promise((resolve, reject) => {
    const unsubscribe = onAbort(signal, () => reject(signal.reason));
    work.then(resolve, reject).finally(unsubscribe);
  });
}

/** Waits for all tasks to settle, then throws the first failure, if any. */
export async function settleAll(tasks: readonly Promise<void>[]): Promise<void> {
  const results = await Promise.allSettled(tasks);
  const failure = results.find((result) => result.status === 'rejected');
  if (failure !== undefined) throw failure.reason;
}
