/** Makes an error name the call that the application made, such as `lock`, instead of a request such as `add`. */
import { callError, failedCallOf } from '../client/calls.ts';

/** Returns a copy, because queued calls share one error. An error that names no request for `key` is left as it is. */
export function attributeError(error: unknown, operation: string, key: string, remedy?: string): unknown {
  const call = failedCallOf(error);
  return call !== undefined && call.key === key ? callError({ ...call, operation }, remedy) : error;
}

/** Settles like `call`. The reason of `signal` belongs to the application, and is passed on unchanged. */
export function attributeErrors<Result>(
  operation: string,
  key: string,
  call: Promise<Result>,
  signal?: AbortSignal,
): Promise<Result> {
  return call.catch((error: unknown) => {
    throw error === signal?.reason ? error : attributeError(error, operation, key);
  });
}
