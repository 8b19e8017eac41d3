// Each client counts, holds a lock and subscribes to its counter. For each input line, the application prints what has
// happened since the previous one.
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { createInterface } from 'node:readline';
import { setTimeout } from 'node:timers/promises';
import { lock } from 'raftkv';

const CLIENTS = 3;
/** The shortest TTL that the guide to locks recommends. */
const LOCK_SECONDS = 10;
/** Low, because many clusters share the machine. The actual intervals are random, so that the clients take turns. */
const ROUNDS_PER_SECOND = 1;

const emptyReport = () => ({ writes: 0, longestPauseMs: 0, failures: [] });
let report = emptyReport();
const recordFailure = ({ code, message }) => report.failures.push(`${code}: ${message}`);

/** Returns a function that waits for the client's current round of calls. */
async function startClient(store) {
  const key = `count:${randomUUID()}`;
  const { signal } = await lock(store, `lock:${key}`, { ttlSeconds: LOCK_SECONDS });
  signal.addEventListener('abort', () => recordFailure(signal.reason));
  const subscription = await store.follow(key, { exact: true });
  let count = 0n;
  let round;

  async function increment() {
    const expected = count + 1n;
    count = await store.incr(key);
    report.writes++;
    assert.equal(count, expected);
    await subscription.current();
    assert.equal(String(subscription.items.get(key)?.value), String(count));
  }

  async function work() {
    for (;;) {
      const startMs = performance.now();
      round = increment().catch(recordFailure);
      await round;
      report.longestPauseMs = Math.max(report.longestPauseMs, Math.round(performance.now() - startMs));
      await setTimeout((Math.random() * 2000) / ROUNDS_PER_SECOND);
    }
  }

  void work();
  return () => round;
}

export async function run(connectAsInGuide) {
  const clients = await Promise.all(Array.from({ length: CLIENTS }, () => startClient(connectAsInGuide())));
  for await (const _line of createInterface({ input: process.stdin })) {
    await Promise.all(clients.map((finishRound) => finishRound()));
    console.log(JSON.stringify(report));
    report = emptyReport();
  }
  process.exit();
}
