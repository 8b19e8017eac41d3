/** One process of `many-clients`. It responds to each message from its parent with a report. */
import { setTimeout as sleep } from 'node:timers/promises';
import type * as Library from '../../src/client/main.ts';

export interface Workload {
  readonly options: Library.ClientOptions;
  readonly clients: number;
  /** The time between two increments of one client. */
  readonly intervalMs: number;
}

/** The calls that have ended since the previous report. */
export interface Report {
  readonly latenciesMs: number[];
  readonly errors: string[];
  /** The counter values that the calls returned. */
  readonly counts: number[];
}

const { connect }: typeof Library = await import(new URL('../../dist/library.js', import.meta.url).href);
const { options, clients, intervalMs }: Workload = JSON.parse(process.argv[2] ?? '');
let report: Report = { latenciesMs: [], errors: [], counts: [] };
let isStopping = false;
const pendingCalls = new Set<Promise<unknown>>();

async function runClient(): Promise<void> {
  await sleep(Math.random() * intervalMs);
  const client = connect(options);
  while (!isStopping) {
    const startMs = performance.now();
    const call = client.incr('counter').then(
      (count) => report.counts.push(Number(count)),
      (error) => report.errors.push(String(error)),
    );
    pendingCalls.add(call);
    await call;
    pendingCalls.delete(call);
    const latencyMs = performance.now() - startMs;
    report.latenciesMs.push(latencyMs);
    // Skip missed turns, so that the rate stays bounded after a pause.
    await sleep(intervalMs - (latencyMs % intervalMs));
  }
}

for (let i = 0; i < clients; i++) void runClient();
process.on('disconnect', () => process.exit());
process.on('message', async (message) => {
  isStopping = message === 'stop';
  await Promise.all(pendingCalls);
  process.send?.(report);
  report = { latenciesMs: [], errors: [], counts: [] };
});
