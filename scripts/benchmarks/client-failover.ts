import { equal } from 'node:assert/strict';
import { setTimeout as pause } from 'node:timers/promises';
import { connect } from '../../src/client/main.ts';
import { type Cluster, untilHighestLevel } from '../../test/support/cluster.ts';
import { elapsedMs, report, type Size, withCluster } from './benchmark.ts';

const CLIENTS = 12;
/** Keeps the clients from saturating a small machine. */
const THINK_MS = 5;
/** Longer than the default node timeout, so that a client that waits for the timeout shows it. */
const OUTAGE_MS = 3_500;

/** The pause that applications see while each node in turn is killed or frozen. */
export function clientFailover(size: Size): Promise<void> {
  return withCluster({ quickElections: true }, async (cluster) => {
    await untilHighestLevel(cluster);
    for (const fault of ['kill', 'pause'] as const) {
      const latenciesMs = await incrementDuring(cluster, fault, async () => {
        for (const { id } of cluster.nodes) {
          await cluster[fault](id);
          await pause(size(OUTAGE_MS, 500));
          await cluster.heal();
        }
      });
      report(fault === 'kill' ? 'killed nodes' : 'frozen nodes', latenciesMs);
    }
  });
}

/** Returns the latency of each increment. Fails unless all succeed and the count is exact. */
async function incrementDuring(cluster: Cluster, key: string, injectFaults: () => Promise<void>): Promise<number[]> {
  const clients = Array.from({ length: CLIENTS }, () => connect({ nodes: cluster.addresses }));
  await Promise.all(clients.map((client) => client.set(key, '0')));
  const latenciesMs: number[] = [];
  const done = new AbortController();
  const loops = clients.map(async (client) => {
    for (; !done.signal.aborted; await pause(THINK_MS)) latenciesMs.push(await elapsedMs(() => client.incr(key)));
  });
  await Promise.all([injectFaults().finally(() => done.abort()), ...loops]);
  equal(Number(await clients[0]?.get(key)), latenciesMs.length);
  await Promise.all(clients.map((client) => client.close()));
  return latenciesMs;
}
