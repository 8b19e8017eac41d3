import type { Result, ResultCode, ResultDetail } from '../operations/operations.ts';
import type { CachedResult } from './result-cache.ts';

/**
 * Converts between results and the text form in which a client session caches them for retries. This text is part of
 * snapshots and state digests, so its format must never change.
 */

export function encodeCachedText(text: string, detail: ResultDetail | null): string {
  if (detail === null) return text;
  switch (detail.kind) {
    case 'meta':
      return `${text},${detail.won ? 'W' : ''},${detail.previousExpiryMs},${detail.intermediateExpiryMs}`;
    case 'commit':
      return `${detail.cas}`;
    case 'refusal':
      return `${detail.position} ${detail.reason}`;
    // Neither the results of operations on the session itself nor those of request IDs are ever cached.
    case 'session':
    case 'replay':
      return text;
  }
}

export function decodeCachedResult({ code, text }: CachedResult): Result {
  if (code === 'committed') return { code, text: '', detail: { kind: 'commit', cas: Number(text), results: [] } };
  if (code === 'notCommitted') {
    const [position, reason] = text.split(' ');
    return { code, text: '', detail: { kind: 'refusal', position: Number(position), reason: reason as ResultCode } };
  }
  if (!text.includes(',')) return { code, text, detail: null };
  const [number = '', won, beforeMs, betweenMs] = text.split(',');
  return {
    code,
    text: number,
    detail: {
      kind: 'meta',
      won: won === 'W',
      previousExpiryMs: Number(beforeMs),
      intermediateExpiryMs: Number(betweenMs),
    },
  };
}
