import { toSentence } from '../../base/format.ts';

/** Sends a request to the node that served the page. `path` starts with a slash. */
export type Send = (path: string, init: RequestInit) => Promise<Response>;

interface ErrorBody {
  readonly error?: string;
  readonly remedy?: string;
  readonly reason?: string;
}

export class HttpError extends Error {
  readonly status: number;
  readonly reason: string;

  constructor(status: number, body: ErrorBody) {
    super(explain(status, body));
    this.status = status;
    this.reason = body.reason ?? '';
  }
}

/** Replaces errors that describe a single attempt, which the user would mistake for the outcome of the whole save. */
function explain(status: number, { error = `the response has the status ${status}`, remedy = '', reason }: ErrorBody) {
  if (reason === 'WRONG_CLUSTER')
    return 'This address now leads to another cluster, which the page leaves alone. Restore the connection, or reload the page to switch.';
  if (status === 401) return 'Your login is no longer valid: the password has changed, or the user has been removed.';
  if (status !== 503 && status !== 504) return `${toSentence(error)} ${remedy}`.trim();
  return reason
    ? `The node is overloaded (${reason}).`
    : 'The node is unavailable, or cannot reach a majority of the cluster.';
}

/** Longer than a node waits for a majority by default, so that the node's own error arrives first. */
export const RESPONSE_MS_MAX = 30_000;

/** @throws HttpError, or the browser's error if no complete response arrives */
export async function requestJson<T>(send: Send, path: string, signal: AbortSignal, body?: string): Promise<T> {
  signal.throwIfAborted();
  const request = new AbortController();
  const abort = () => request.abort();
  const timer = setTimeout(abort, RESPONSE_MS_MAX);
  signal.addEventListener('abort', abort);
  try {
    const response = await send(path, { signal: request.signal, ...(body && { method: 'POST', body }) });
    if (response.ok) return (await response.json()) as T;
    // A proxy's error may not be JSON.
    throw new HttpError(response.status, Object(await response.json().catch(() => null)));
  } finally {
    clearTimeout(timer);
    signal.removeEventListener('abort', abort);
  }
}

export function describeFailure(error: unknown): string {
  return error instanceof HttpError ? error.message : 'The node is not responding.';
}

/** Resolves early if `signal` is aborted. */
export function sleep(ms: number, signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const wake = () => {
      clearTimeout(timer);
      signal.removeEventListener('abort', wake);
      resolve();
    };
    const timer = setTimeout(wake, signal.aborted ? 0 : ms);
    signal.addEventListener('abort', wake);
  });
}
