import { expect, it } from 'vitest';
import { decodeCachedResult, encodeCachedText } from '../../src/kv/client-sessions/cached-results.ts';
import type { Result } from '../../src/kv/operations/operations.ts';

const NEVER = Number.POSITIVE_INFINITY;

it.each<[string, Result]>([
  ['', { code: 'stored', text: '', detail: null }],
  ['18446744073709551615', { code: 'number', text: '18446744073709551615', detail: null }],
  [
    '7,W,Infinity,30000',
    {
      code: 'number',
      text: '7',
      detail: { kind: 'meta', won: true, previousExpiryMs: NEVER, intermediateExpiryMs: 30_000 },
    },
  ],
  [
    '7,,5,6',
    { code: 'number', text: '7', detail: { kind: 'meta', won: false, previousExpiryMs: 5, intermediateExpiryMs: 6 } },
  ],
  ['1102', { code: 'committed', text: '', detail: { kind: 'commit', cas: 1102, results: [] } }],
  ['2 exists', { code: 'notCommitted', text: '', detail: { kind: 'refusal', position: 2, reason: 'exists' } }],
  [
    '1 outOfBounds',
    { code: 'notCommitted', text: '', detail: { kind: 'refusal', position: 1, reason: 'outOfBounds' } },
  ],
])('caches a result in the released format "%s", and decodes it again', (text, result) => {
  expect(encodeCachedText(result.text, result.detail)).toBe(text);
  expect(decodeCachedResult({ code: result.code, text })).toEqual(result);
});
