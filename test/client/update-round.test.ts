import { expect, it, onTestFinished, vi } from 'vitest';
import { type Clock, systemClock } from '../../src/base/clock.ts';
import { createClient } from '../../src/client/client.ts';
import { createManualClock } from '../support/manual-clock.ts';
import { newStore } from './support.ts';

const READ_MS = 40;
const FUNCTION_MS = 10;
const UPDATES = 30;
const PATIENCE = { interval: 1, timeout: 20_000 };

/** A client without backoff, whose time passes only in reads and in the functions of its updates. */
async function setUp() {
  const { port, replica, store: rival } = await newStore();
  const { clock: manual, advance } = createManualClock();
  const clock: Clock = {
    ...systemClock,
    monotonicMs: manual.monotonicMs,
    after: (ms, callback) => (ms === 0 ? systemClock : manual).after(ms, callback),
  };
  const options = { nodes: [`127.0.0.1:${port}`], timeoutMs: Infinity, nodeTimeoutMs: Infinity };
  const store = createClient(options, clock, () => 0);
  onTestFinished(() => store.close());
  // Opens the sessions, so that the replica holds back only the requests below.
  await Promise.all([store, rival].map((client) => client.set('ready', '')));
  const read = replica.read.bind(replica);
  replica.read = (completion) => {
    advance(READ_MS);
    read(completion);
  };

  /** Makes the first round of a pipelined backlog lose, and returns how many functions each round has run. */
  async function roundsAfterConflict(key: string): Promise<number[]> {
    const runsByRead = new Map<number, number>();
    const slowChange = () => {
      advance(FUNCTION_MS);
      runsByRead.set(replica.reads, (runsByRead.get(replica.reads) ?? 0) + 1);
      return '0';
    };
    replica.hold = true;
    const calls = Array.from({ length: UPDATES }, () => [store.update(key, slowChange), store.incr(key)]);
    const rivalWrite = rival.set(key, '0');
    await vi.waitUntil(() => replica.pendingReads === 1 && replica.pendingWrites === 1, PATIENCE);
    replica.deliverReads();
    // The update has read the key, and its write is now behind the rival's.
    await vi.waitUntil(() => replica.pendingWrites === 2, PATIENCE);
    replica.release();
    await Promise.all([...calls.flat(), rivalWrite]);
    return [...runsByRead.values()];
  }
  return { roundsAfterConflict };
}

it('a contended key whose calls have finished does not shrink the rounds of the next one', async () => {
  const { roundsAfterConflict } = await setUp();
  const rounds = await roundsAfterConflict('first');
  // The lost update runs again, and the time budget cuts its round short.
  expect(rounds.slice(0, 2)).toEqual([1, (1.5 * READ_MS) / FUNCTION_MS]);
  expect(await roundsAfterConflict('second')).toEqual(rounds);
});
