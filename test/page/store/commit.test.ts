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
  // Behind a load balancer, older nodes reject `cluster=`.
  [[400, 0, 400, 400, 200], 'applied'],
  [[403], 'refused'],
  [[0, 403], 'unknown'],
])('sends identical copies, and reports %j as %s', async (statuses, expected) => {
  const { kind, requests } = await commitWith(statuses);
  expect(kind).toBe(expected);
  expect(requests).toEqual(statuses.map(() => requests[0]));
});

it('takes a 400 for a refusal only if the node is new enough to know the request', async () => {
  const everyNode = (status: number) => Array(7).fill(status);
  expect((await commitWith([...everyNode(400), 200])).kind).toBe('refused');
  expect((await commitWith([...everyNode(400), ...everyNode(404), 200])).kind).toBe('applied');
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
