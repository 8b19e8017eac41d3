import { type ErrorCode, RaftkvError } from '../base/errors.ts';

const NO_CHANGE_CODES: readonly ErrorCode[] = ['NOT_DONE', 'REQUEST_REFUSED', 'QUOTA_EXCEEDED', 'ACCESS_REFUSED'];

/** Registers a write and returns it. A result of `false` means that the write has changed nothing. */
export type TrackWrite = <Result>(write: Promise<Result>) => Promise<Result>;

/**
 * Runs an operation that consists of several requests and is not atomic. The error of a single request may promise that
 * nothing was changed, which is not true of the operation if another of its writes has taken effect. A failure
 * therefore waits for all tracked writes, and becomes `OUTCOME_UNKNOWN` in that case.
 */
export async function runMultiStep<Result>(operation: (track: TrackWrite) => Promise<Result>): Promise<Result> {
  const pending = new Set<Promise<unknown>>();
  let appliedCount = 0;
  /** The first error of a write that does not rule out a change. */
  let uncertainError: unknown;
  const track: TrackWrite = (write) => {
    pending.add(write);
    write.then(
      (result) => {
        pending.delete(write);
        if (result !== false) appliedCount++;
      },
      (error: unknown) => {
        pending.delete(write);
        if (!reportsNoChange(error)) uncertainError ??= error;
      },
    );
    return write;
  };
  try {
    return await operation(track);
  } catch (error) {
    await Promise.allSettled(pending);
    if (!reportsNoChange(error)) throw error;
    throw uncertainError ?? (appliedCount > 0 ? partlyAppliedError(appliedCount, error) : error);
  }
}

/** Like `Promise.all`, but reports a failure as `runMultiStep` does. */
export function allWrites<Result>(writes: readonly Promise<Result>[]): Promise<Result[]> {
  return runMultiStep((track) => Promise.all(writes.map(track)));
}

function reportsNoChange(error: unknown): error is RaftkvError {
  return error instanceof RaftkvError && NO_CHANGE_CODES.includes(error.code);
}

function partlyAppliedError(count: number, cause: RaftkvError): RaftkvError {
  const message = `stopped after ${count} of its writes took effect, because a request failed (${cause.message})`;
  return new RaftkvError('OUTCOME_UNKNOWN', message, 'Repeat the call if its writes are safe to apply twice.', cause);
}
