// The application's work. For each input line, it prints what has happened since the previous one.
import assert from 'node:assert/strict';
import { createInterface } from 'node:readline';
import { setTimeout } from 'node:timers/promises';

const emptyReport = () => ({ requests: 0, slowestMs: 0, lost: 0, lowest: Infinity, failures: [] });

export async function runWorkload(store) {
  let report = emptyReport();
  let count = 0n;
  let onSuccess = () => {};

  async function increment() {
    const expected = count + 1n;
    count = await store.incr('count');
    if (count < expected) report.lost += Number(expected - count);
    report.lowest = Math.min(report.lowest, Number(count));
    assert.equal(count, expected);
    assert.equal(await store.get('count'), String(count));
  }

  function recordFailure({ message }) {
    // A report waits for the next success, which may never come.
    if (report.failures.length === 0) console.error(`the application failed: ${message}`);
    report.failures.push(message);
  }

  async function work() {
    for (;;) {
      const startMs = performance.now();
      await increment().then(onSuccess, recordFailure);
      report.requests += 2;
      report.slowestMs = Math.max(report.slowestMs, Math.round(performance.now() - startMs));
      await setTimeout(50);
    }
  }

  void work();
  for await (const _line of createInterface({ input: process.stdin })) {
    await new Promise((resolve) => {
      onSuccess = resolve;
    });
    console.log(JSON.stringify({ ...report, count: Number(count) }));
    report = emptyReport();
  }
}
