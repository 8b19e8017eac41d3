/** Makes an error name the call that the application made, such as `lock`, instead of a request such as `add`. */
import { previewValue, RaftkvError } from '../base/errors.ts';
import { ClientClosed } from '../client/nodes/outcomes.ts';

/** Returns a copy, because queued calls share one error. An error that names no request for `key` is left as it is. */
export function attributeError(error: unknown, operation: string, key: string, remedy?: string): unknown {
  if (!(error instanceof RaftkvError)) return error;
  const message = error.message.replace(/^\w+/, operation);
  if (!message.startsWith(`${operation} ${previewValue(key)}: `)) return error;
  if (error instanceof ClientClosed) return Object.assign(new ClientClosed(), { message });
  return new RaftkvError(error.code, message, remedy ?? error.remedy, error.cause, error.reason);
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
