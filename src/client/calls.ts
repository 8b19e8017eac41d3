/** What all calls of a client have in common: draining, tracing, aborting, and errors that identify the call. */
import { AsyncResource } from 'node:async_hooks';
import { tracingChannel } from 'node:diagnostics_channel';
import { unlessAborted } from '../base/abort.ts';
import { type ErrorCode, type ErrorReason, previewValue, RaftkvError, reasonOf } from '../base/errors.ts';
import type { CallOptions, CallTrace } from './api.ts';
import type { Lifecycle } from './lifecycle.ts';
import type { SendOptions } from './nodes/call.ts';
import type { GracefulSender } from './nodes/failover.ts';
import { ClientClosed, type Failure, notDoneError, outcomeUnknownError } from './nodes/outcomes.ts';

export type Trace = { -readonly [Field in keyof CallTrace]: CallTrace[Field] };

/** Accompanies the requests of a call that is traced or has a signal. Other calls have none. */
export interface CallScope extends Required<Pick<SendOptions, 'signal' | 'onAttempt'>> {
  readonly trace: Trace;
  mayHaveWritten: boolean;
  /** See `diagnoseAbort`. */
  abortReason?: ErrorReason;
}

type Work<Result> = (scope?: CallScope) => Promise<Result>;

/** Runs `work` as the call `operation`. `key` is undefined if the call has no single key or prefix. */
export type RunCall = <Result>(
  operation: string,
  key: string | undefined,
  work: Work<Result>,
  options?: CallOptions | number,
) => Promise<Result>;

const callTracingChannel = tracingChannel<unknown, CallTrace>('raftkv:call');

/** Errors with other codes are passed on unchanged, such as the LOCK_LOST with which a signal was aborted. */
const CALL_ERROR_CODES: ReadonlySet<ErrorCode> = new Set([
  'NOT_DONE',
  'OUTCOME_UNKNOWN',
  'REQUEST_REFUSED',
  'QUOTA_EXCEEDED',
  'REQUEST_INVALID',
  'ACCESS_REFUSED',
  'MESSAGE_INVALID',
]);

const applicationErrors = new WeakSet<RaftkvError>();

/** Marks an error that the application's callback threw, so that the application gets the same object back. */
export function markApplicationError(error: unknown): void {
  if (error instanceof RaftkvError) applicationErrors.add(error);
}

export function createCallRunner(lifecycle: Lifecycle, keyPrefix: string, sender: GracefulSender): RunCall {
  return async (operation, key, work, options) => {
    lifecycle.onCallStarted();
    try {
      if (lifecycle.closing.aborted) throw new ClientClosed();
      const signal = typeof options !== 'number' && options?.signal instanceof AbortSignal ? options.signal : undefined;
      return await runInScope(operation, key, keyPrefix, work, signal);
    } catch (error) {
      if (!(error instanceof RaftkvError) || !CALL_ERROR_CODES.has(error.code) || applicationErrors.has(error))
        throw error;
      const outage = error.reason === 'ABORTED' ? sender.findOutage() : null;
      const notes = [
        outage?.message,
        lifecycle.ignoredOption && `close did not drain, because ${lifecycle.ignoredOption}`,
      ];
      const problem = [error.message, ...notes.filter(Boolean)].join('; ');
      throw callError({ operation, key, problem, original: error });
    } finally {
      lifecycle.onCallFinished();
    }
  };
}

/** The asynchronous context in which the package was loaded. Node.js offers no way to enter an empty one. */
const loadingContext = new AsyncResource('raftkv.background');

/**
 * For renewals and polls, which outlive the request that has taken a lock, and must not be traced as a part of it.
 * Their timers keep that request's context, because an application's wrapper may need it. A poll through a wrapper
 * therefore stays in that context: it looks like any other `getMany`.
 */
export function inBackground(run: RunCall): RunCall {
  return (...call) => loadingContext.runInAsyncScope(() => run(...call));
}

export function runInScope<Result>(
  operation: string,
  key: string | undefined,
  keyPrefix: string,
  work: Work<Result>,
  signal?: AbortSignal,
): Promise<Result> {
  if (signal === undefined && !callTracingChannel.hasSubscribers) return work();
  const trace: Trace = { operation, key, keyPrefix, attempts: 0 };
  const onAttempt: CallScope['onAttempt'] = (count, isWrite, node) => {
    trace.attempts = Math.max(trace.attempts ?? 0, count);
    if (node !== undefined) trace.node = node;
    scope.mayHaveWritten ||= isWrite;
  };
  const scope: CallScope = { trace, signal, onAttempt, mayHaveWritten: false };
  return traceCall(scope, () => (signal === undefined ? work(scope) : runUntilAborted(work, scope, signal)));
}

/** A lock or transaction rejects with the reason of its signal, so only its trace can say what it was waiting for. */
export function diagnoseAbort<Result>(
  waiting: Promise<Result>,
  scope: CallScope | undefined,
  signal: AbortSignal | undefined,
  findOutage: () => Failure | null,
): Promise<Result> {
  if (scope === undefined || !signal) return waiting;
  return waiting.catch((error: unknown) => {
    if (signal.aborted && Object.is(error, signal.reason))
      scope.abortReason = findOutage()?.reason ?? (scope.trace.contendedKey === undefined ? 'ABORTED' : 'CONTENTION');
    throw error;
  });
}

/** The signal cancels unsent requests. Sent ones run on without their caller, so other calls are unaffected. */
async function runUntilAborted<Result>(work: Work<Result>, scope: CallScope, signal: AbortSignal): Promise<Result> {
  try {
    signal.throwIfAborted();
    return await unlessAborted(work(scope), signal);
  } catch (error) {
    if (!signal.aborted || !Object.is(error, signal.reason)) throw error;
    const createError = scope.mayHaveWritten ? outcomeUnknownError : notDoneError;
    throw Object.assign(createError('the call was aborted', 'ABORTED'), { cause: error });
  }
}

/** The parts of a call's error, from which a caller can build one that names its own operation instead. */
interface FailedCall {
  readonly operation: string;
  readonly key: string | undefined;
  readonly problem: string;
  readonly original: RaftkvError;
}

/** Registered, because a client and the functions that use it may come from different copies of the package. */
const FAILED_CALL = Symbol.for('raftkv.failedCall');

/** Creates a new error, because several calls may share the original, and so that the stack trace shows the caller. */
export function callError(call: FailedCall, remedy = call.original.remedy): RaftkvError {
  const { operation, key, problem, original } = call;
  const message = `${operation}${typeof key === 'string' ? ` ${previewValue(key)}` : ''}: ${problem}`;
  const error =
    original instanceof ClientClosed
      ? Object.assign(new ClientClosed(), { message })
      : new RaftkvError(original.code, message, remedy, original.cause, original.reason);
  if (original.key !== undefined) Object.assign(error, { key: original.key });
  return Object.defineProperty(error, FAILED_CALL, { value: call });
}

export function failedCallOf(error: unknown): FailedCall | undefined {
  return error instanceof RaftkvError ? Reflect.get(error, FAILED_CALL) : undefined;
}

/** `tracePromise` publishes the result or the error. Both may contain values, so they bypass it. */
function traceCall<Result>(scope: CallScope, work: () => Promise<Result>): Promise<Result> {
  return new Promise((resolve, reject) => {
    const traced = async () => {
      try {
        resolve(await work());
      } catch (error) {
        reject(error);
        const code = error instanceof RaftkvError ? error.code : undefined;
        const message = `${scope.trace.operation} failed${code ? ` with ${code}` : ''}`;
        throw Object.assign(new Error(message), { code, reason: scope.abortReason ?? reasonOf(error) });
      }
    };
    void Promise.allSettled([callTracingChannel.tracePromise(traced, scope.trace)]);
  });
}
