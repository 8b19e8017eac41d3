/** What all calls of a client have in common: tracking for shutdown, tracing, and errors that identify the call. */
import { tracingChannel } from 'node:diagnostics_channel';
import { type ErrorCode, previewValue, RaftkvError } from '../base/errors.ts';
import type { CallTrace } from './api.ts';
import type { Lifecycle } from './lifecycle.ts';
import { ClientClosed, TransactionsUnsupported } from './nodes/outcomes.ts';

/** Runs `work` as the call `operation`. `key` is undefined if the call has no single key or prefix. */
export type RunCall = <Result>(
  operation: string,
  key: string | undefined,
  work: () => Promise<Result>,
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

export function createCallRunner(lifecycle: Lifecycle, keyPrefix: string): RunCall {
  return async (operation, key, work) => {
    lifecycle.onCallStarted();
    try {
      if (lifecycle.closing.aborted) throw new ClientClosed();
      return await (callTracingChannel.hasSubscribers ? traceCall({ operation, key, keyPrefix }, work) : work());
    } catch (error) {
      if (!(error instanceof RaftkvError) || !CALL_ERROR_CODES.has(error.code) || applicationErrors.has(error))
        throw error;
      throw describeFailure(error, typeof key === 'string' ? `${operation} ${previewValue(key)}` : operation);
    } finally {
      lifecycle.onCallFinished();
    }
  };
}

/** Creates a new error, because several calls may share the original, and so that the stack trace shows the caller. */
function describeFailure(error: RaftkvError, call: string): RaftkvError {
  const message = `${call}: ${error.message}`;
  if (error instanceof ClientClosed) return Object.assign(new ClientClosed(), { message });
  if (error instanceof TransactionsUnsupported) return new TransactionsUnsupported(message);
  return new RaftkvError(error.code, message, error.remedy, error.cause, error.reason);
}

/** `tracePromise` publishes the result or the error. Both may contain values, so they bypass it. */
function traceCall<Result>(context: CallTrace, work: () => Promise<Result>): Promise<Result> {
  return new Promise((resolve, reject) => {
    const traced = async () => {
      try {
        resolve(await work());
      } catch (error) {
        reject(error);
        const code = error instanceof RaftkvError ? error.code : undefined;
        throw Object.assign(new Error(`${context.operation} failed${code ? ` with ${code}` : ''}`), { code });
      }
    };
    void Promise.allSettled([callTracingChannel.tracePromise(traced, context)]);
  });
}
