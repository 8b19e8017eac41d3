/** One application of `failover.ts`: alternates `incr` and `get` until it is told to stop, then reports its totals. */
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from '../../src/client/main.ts';

export interface Totals {
  increments: number;
  errors: number;
  failovers: number;
  longestPauseMs: number;
}

/** Keeps twelve applications from saturating a small machine. */
const THINK_MS = 5;

const totals: Totals = { increments: 0, errors: 0, failovers: 0, longestPauseMs: 0 };
const client = connect({ nodes: process.argv.slice(2) });
client.on('failover', () => totals.failovers++);
const stop = new AbortController();
process.on('message', (message) => message === 'stop' && stop.abort());
process.on('disconnect', () => stop.abort());

await client.get('count');
process.send?.('ready');
await once(process, 'message');
while (!stop.signal.aborted) {
  const startMs = performance.now();
  try {
    await client.incr('count');
    totals.increments++;
    await client.get('count');
  } catch (error) {
    totals.errors++;
    console.error(error);
  }
  totals.longestPauseMs = Math.max(totals.longestPauseMs, performance.now() - startMs);
  await sleep(THINK_MS);
}
await client.close();
if (process.connected) process.send?.(totals, () => process.disconnect());
