import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { commit } from '../../../src/page/store/commit.ts';
import type { Send } from '../../../src/page/store/http.ts';

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

/** Responds with each status in turn. For 0, and after the last one, it never responds. */
async function commitWith(statuses: number[], onRetry = () => {}) {
  const requests: string[] = [];
  const send: Send = (path, { body, signal }) => {
    const status = statuses[requests.length];
    requests.push(`${path} ${body}`);
    if (status) return Promise.resolve(new Response('{"cas":"9"}', { status }));
    return new Promise((_, reject) => signal?.addEventListener('abort', reject));
  };
  const outcome = commit(send, [{ op: 'delete', key: 'k' }], new AbortController().signal, onRetry);
  await vi.runAllTimersAsync();
  return { kind: (await outcome).kind, requests };
}

it.each([
  [[0, 502, 503, 504, 200], 'applied'],
  [[504, 409], 'conflict'],
  [[504, 507], 'refused'],
  [[421], 'refused'],
  [[0, 421], 'unknown'],
  [[400], 'refused'],
  [[504, 400], 'unknown'],
  [[403], 'refused'],
  [[0, 403], 'unknown'],
])('sends identical copies, and reports %j as %s', async (statuses, expected) => {
  const { kind, requests } = await commitWith(statuses);
  expect(kind).toBe(expected);
  expect(requests).toEqual(statuses.map(() => requests[0]));
});

it('closes its last copy within ten minutes', async () => {
  const startMs = Date.now();
  expect((await commitWith([])).kind).toBe('unknown');
  expect(Date.now() - startMs).toBeLessThan(600_000);
});

it('does not resend after the computer has slept for ten minutes', async () => {
  const { kind, requests } = await commitWith([504, 200], () => vi.setSystemTime(Date.now() + 600_000));
  expect([kind, requests.length]).toEqual(['unknown', 1]);
});
