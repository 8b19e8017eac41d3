import { RaftkvError } from '../../src/base/errors.ts';

/** Classifies the errors that may legitimately terminate a simulated node. */
const CORRUPTION_CODES: readonly string[] = ['WAL_DAMAGED', 'META_DAMAGED', 'SNAPSHOT_DAMAGED'];

export function isCorruption(error: unknown): boolean {
  return error instanceof RaftkvError && CORRUPTION_CODES.includes(error.code);
}

export function isDiskFailure(error: unknown): boolean {
  const { code, cause } = error as { code?: unknown; cause?: unknown };
  if (code === 'EIO' || code === 'ENOSPC' || code === 'WAL_WRITE_FAILED') return true;
  return cause !== undefined && isDiskFailure(cause);
}

/** A full disk is fatal only while a node persists its identity and its start. All other writes wait for free space. */
export function isFull(error: unknown): boolean {
  const { code, cause, message } = error as { code?: unknown; cause?: unknown; message?: string };
  if (code === 'ENOSPC') return message?.includes('/meta') !== true;
  return cause !== undefined && isFull(cause);
}
