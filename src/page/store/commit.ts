import { describeFailure, HttpError, RESPONSE_MS_MAX, requestJson, type Send, sleep } from './http.ts';

/** Commits a transaction at most once (docs/reference/http-api.md, "Request IDs"). */

export type Outcome =
  | { readonly kind: 'applied'; readonly cas: string }
  | { readonly kind: 'conflict' }
  | { readonly kind: 'refused' | 'unknown'; readonly why: string };

/** Nodes remember a request ID for ten minutes, and the last copy must be over well before then. */
const RESEND_MS_MAX = 600_000 - 2 * RESPONSE_MS_MAX;
const RESEND_DELAY_MS = 1000;

export async function commit(
  send: Send,
  operations: readonly object[],
  signal: AbortSignal,
  onRetry: (why: string) => void,
): Promise<Outcome> {
  // `crypto.randomUUID` exists only in secure contexts.
  const path = `/transactions?requestId=${crypto.getRandomValues(new Uint32Array(4)).join('-')}`;
  const body = JSON.stringify({ operations });
  // The monotonic clock may stop while a laptop sleeps, and the wall clock may be set back.
  const [wallMs, monotonicMs] = [Date.now(), performance.now()];
  const elapsedMs = () => Math.max(Date.now() - wallMs, performance.now() - monotonicMs);
  for (let copy = 1; !signal.aborted && elapsedMs() < RESEND_MS_MAX; copy++) {
    try {
      const { cas } = await requestJson<{ cas: string }>(send, path, signal, body);
      return { kind: 'applied', cas };
    } catch (error) {
      const outcome = error instanceof HttpError ? outcomeOf(error, copy) : null;
      if (outcome !== null) return outcome;
      onRetry(describeFailure(error));
    }
    await sleep(RESEND_DELAY_MS, signal);
  }
  return { kind: 'unknown', why: '' };
}

/** Returns null if the request should be resent. */
function outcomeOf({ status, reason, message }: HttpError, copy: number): Outcome | null {
  if (status === 507 || reason === 'outOfMemory' || reason === 'tooLarge') return { kind: 'refused', why: message };
  if (status === 409) return { kind: 'conflict' };
  if (status >= 500) return null;
  // Any other error describes only this copy. An earlier one may have been applied.
  return { kind: copy === 1 ? 'refused' : 'unknown', why: message };
}
