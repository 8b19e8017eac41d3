/** Helpers for waiting on abort signals, timers and promises. */
import { setMaxListeners } from 'node:events';
import type { Clock } from './clock.ts';

/** Lifts the signal's listener limit, since Node.js warns of a leak when more than ten calls share one signal. */
export function liftListenerLimit(signal: AbortSignal): AbortSignal {
  try {
    setMaxListeners(0, signal);
  } catch {
    // A test environment such as jsdom has its own `AbortSignal`, which Node.js rejects, and which has no limit.
  }
  return signal;
}

/** The callers of `onAbort` share one event listener per signal, because adding another takes linear time. */
const listenersBySignal = new WeakMap<EventTarget, Set<() => void>>();

function callListeners(this: EventTarget): void {
  for (const listener of listenersBySignal.get(this) ?? []) listener();
}

/** Calls `listener` when the signal is aborted, or at once if it already is. Returns a function that unsubscribes. */
export function onAbort(signal: AbortSignal | undefined, listener: () => void): () => void {
  if (signal?.aborted) listener();
  if (signal === undefined || signal.aborted) return () => {};
  const listeners = listenersBySignal.get(signal) ?? new Set();
  listenersBySignal.set(signal, listeners);
  if (listeners.size === 0) signal.addEventListener('abort', callListeners);
  listeners.add(listener);
  return () => {
    if (listeners.delete(listener) && listeners.size === 0) signal.removeEventListener('abort', callListeners);
  };
}

/**
 * Runs `work` with a signal that is aborted when any of `signals` is. Unlike `AbortSignal.any`, this retains no memory
 * in a long-lived signal once `work` has ended.
 */
export function withAnySignal<Result>(
  signals: readonly (AbortSignal | undefined)[],
  work: (signal: AbortSignal) => Promise<Result>,
): Promise<Result> {
  return withCombinedSignal(1, signals, work);
}

/** Runs `work` with a signal that is aborted once all of `signals` are. */
export function withEverySignal<Result>(
  signals: readonly (AbortSignal | undefined)[],
  work: (signal: AbortSignal) => Promise<Result>,
): Promise<Result> {
  return withCombinedSignal(signals.length, signals, work);
}

async function withCombinedSignal<Result>(
  abortsNeeded: number,
  signals: readonly (AbortSignal | undefined)[],
  work: (signal: AbortSignal) => Promise<Result>,
): Promise<Result> {
  const combined = new AbortController();
  let abortCount = 0;
  const subscriptions = signals.map((signal) =>
    onAbort(signal, () => {
      if (++abortCount === abortsNeeded) combined.abort(signal?.reason);
    }),
  );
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

/** Settles like `work`, or rejects with the reason of a signal that is aborted first. */
export function unlessAborted<Result>(work: Promise<Result>, ...signals: (AbortSignal | undefined)[]): Promise<Result> {
  return new Promise((resolve, reject) => {
    const settle =
      <Value>(outcome: (value: Value) => void) =>
      (value: Value) => {
        outcome(value);
        for (const unsubscribe of subscriptions) unsubscribe();
      };
    const subscriptions: (() => void)[] = [];
    for (const signal of signals) subscriptions.push(onAbort(signal, () => settle(reject)(signal?.reason)));
    work.then(settle(resolve), settle(reject));
  });
}

/** Waits for all tasks to settle, then throws the first failure, if any. */
export async function settleAll(tasks: readonly Promise<void>[]): Promise<void> {
  const results = await Promise.allSettled(tasks);
  const failure = results.find((result) => result.status === 'rejected');
  if (failure !== undefined) throw failure.reason;
}

/** Like `Promise.withResolvers`, which Node.js 20 lacks. */
export function createDeferred<Value = void>() {
  let resolve = (_: Value | Promise<Value>) => {};
  let reject = (_: unknown) => {};
  const promise = new Promise<Value>((succeed, fail) => {
    resolve = succeed;
    reject = fail;
  });
  // Callers may ignore the promise, which must not cause an unhandled rejection.
  promise.catch(() => {});
  return { promise, resolve, reject };
}
