/** How `transact` and `update` retry after a conflict: with exponential backoff and jitter, until their timeout. */
import type { RaftkvError } from '../base/errors.ts';
import type { ClientSettings } from './nodes/connection.ts';
import { notDoneError } from './nodes/outcomes.ts';

export type RetrySettings = Pick<ClientSettings, 'clock' | 'random' | 'timeoutMs'>;

/** Large enough for hundreds of clients to make progress on one item. */
const BACKOFF_MS_MAX = 256;

/** @param conflicts how many in a row, from 1 */
export function backoffMs(conflicts: number, random: () => number): number {
  return random() * Math.min(2 ** conflicts, BACKOFF_MS_MAX);
}

export function conflictTimeoutError(timeoutMs: number): RaftkvError {
  return notDoneError(`the transaction conflicted with other writes for ${timeoutMs} ms`);
}
