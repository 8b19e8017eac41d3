import { equal } from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect, type MemcachedClient } from './memcached-client.ts';

export interface ProbeOptions {
  /** The clients are spread evenly over these ports. */
  readonly ports: readonly number[];
  /** One per port by default. */
  readonly clients?: number;
  readonly valueBytes?: number;
  /** Each client's pause between a read and its next write. */
  readonly pauseMs?: number;
  /** How many more requests to complete after `work` has finished, over all clients. */
  readonly requestsAfter?: number;
}

/**
 * Runs well-behaved clients while `work` runs. Each one repeatedly writes its own key and reads it back. Rejects on a
 * wrong reply or a closed connection, which is what tests check. Returns the latency of every request in milliseconds,
 * which is what benchmarks report.
 */
export async function probe(options: ProbeOptions, work?: () => Promise<unknown>): Promise<number[]> {
  const { ports, clients = ports.length, valueBytes = 1, pauseMs = 0, requestsAfter = 0 } = options;
  const latenciesMs: number[] = [];
  let target = Number.POSITIVE_INFINITY;
  const timed = async <T>(request: () => Promise<T>): Promise<T> => {
    const sentMs = performance.now();
    const reply = await request();
    latenciesMs.push(performance.now() - sentMs);
    return reply;
  };
  const run = async (client: MemcachedClient, number: number) => {
    const key = `probe.${number}`;
    // Staggered, so that paced clients do not send in bursts.
    if (pauseMs > 0) await sleep((number * pauseMs) / clients);
    for (let round = 0; latenciesMs.length < target; round++) {
      const value = `${round}`.padEnd(valueBytes, '.');
      equal(await timed(() => client.set(key, value)), 'STORED');
      equal(await timed(() => client.get(key)), value);
      if (pauseMs > 0) await sleep(pauseMs);
    }
  };
  const runWork = async () => {
    await work?.();
    target = latenciesMs.length + requestsAfter;
  };
  const connections = await Promise.all(
    Array.from({ length: clients }, (_, i) => connect(ports[i % ports.length] ?? 0)),
  );
  try {
    await Promise.all([...connections.map(run), runWork()]);
    return latenciesMs;
  } finally {
    for (const connection of connections) connection.destroy();
  }
}
