import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { pause } from '../../src/base/abort.ts';
import { systemClock as clock } from '../../src/base/clock.ts';
import { Commands } from '../../src/client/commands.ts';
import { KeyQueue } from '../../src/client/key-queue.ts';
import { Transactions } from '../../src/client/transaction.ts';
import { seededRandom } from '../support/random.ts';

const DURATION_MS = 2000;
const TIMEOUT_MS = 60_000;
const CALLERS_PER_CLIENT = 3;

/** Lets clients increment one item nonstop, in simulated time. A message takes 1 to 3 ms. */
async function compete(clientCount: number, increment: (client: Transactions) => Promise<unknown>) {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const random = seededRandom(1);
  let [value, commits, attempts] = ['0', 0, 0];
  const execute = (request: string) => {
    const [, unique, next = ''] = /^cas n \d+ \d+ \d+ (\d+).*\r\n(\d+)/.exec(request) ?? [];
    if (unique === undefined) return `VA ${value.length} f0 t-1 c${commits + 1}`;
    attempts++;
    if (Number(unique) !== commits + 1) return 'EXISTS';
    commits++;
    value = next;
    return 'STORED';
  };
  const travel = () => pause(1 + Math.floor(3 * random()), undefined, clock);
  const sender = {
    async send(_keys: unknown, request: Buffer) {
      await travel();
      const reply = { line: execute(request.toString()), values: new Map([['', Buffer.from(value)]]) };
      await travel();
      return reply;
    },
    hasSession: false,
    pendingCount: 0,
    whenHaltDrained: Promise.resolve(),
    explainTimeout: () => ({ message: 'timed out' }),
    findOutage: () => null,
    findWriteRejection: () => null,
    async drain() {},
    async close() {},
  };
  const { signal } = new AbortController();
  const endMs = clock.monotonicMs() + DURATION_MS;
  const latencies: number[] = [];
  const callers = Array.from({ length: clientCount }).flatMap(() => {
    const settings = { clock, random, timeoutMs: TIMEOUT_MS };
    const queue = new KeyQueue(sender, settings, signal);
    const commands = new Commands(queue.send, '', signal, clock);
    const client = new Transactions(commands, queue, settings, signal);
    return Array.from({ length: CALLERS_PER_CLIENT }, async () => {
      for (let startMs = clock.monotonicMs(); startMs < endMs; startMs = clock.monotonicMs()) {
        await increment(client);
        latencies.push(clock.monotonicMs() - startMs);
      }
    });
  });
  await Promise.all([...callers, vi.advanceTimersByTimeAsync(TIMEOUT_MS)]);
  expect(Number(value)).toBe(latencies.length);
  return { slowestMs: Math.max(...latencies), attemptsPerCommit: attempts / commits };
}

describe.each<[string, (client: Transactions) => Promise<unknown>]>([
  ['update', (client) => client.update('n', (text) => `${Number(text) + 1}`)],
  ['transact', (client) => client.transact(({ incr }) => incr('n'))],
])('clients that compete for a key with %s', (_, increment) => {
  it('do not starve each other', { tags: 'long' }, async () => {
    expect((await compete(8, increment)).slowestMs).toBeLessThan(DURATION_MS / 3);
  });

  it('do not all retry after every commit', { tags: 'long' }, async () => {
    expect((await compete(50, increment)).attemptsPerCommit).toBeLessThan(15);
  });
});
