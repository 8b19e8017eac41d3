import { toSentence } from '../../base/format.ts';

/** Sends a request to the node that served the page. `path` starts with a slash. */
export type Send = (path: string, init: RequestInit) => Promise<Response>;

export class HttpError extends Error {
  readonly status: number;
  readonly reason: string;

  constructor(status: number, body: { error?: string; remedy?: string; reason?: string }) {
    const { error = `the response has the status ${status}`, remedy = '', reason = '' } = body;
    // The page retries a temporary error by itself. Its verdict is about one request, but would be read as the save's.
    const cause = error.replace(/^(nothing was changed|this copy changed nothing|the outcome is unknown): /, '');
    const isRetried = (status === 503 || status === 504) && reason !== 'UPGRADE_NEEDED';
    super(isRetried ? toSentence(cause) : `${toSentence(error)} ${remedy}`.trim());
    this.status = status;
    this.reason = reason;
  }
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
