/** What ephemeral keys and subscriptions cost while nothing changes, and how soon a holder notices when it does. */
import { equal } from 'node:assert/strict';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect, hold, lock, type RaftkvClient } from '../../src/library/main.ts';
import { type Cluster, untilHighestLevel } from '../../test/support/cluster.ts';
import { report, type Size, withCluster } from './benchmark.ts';

const TTL = { ttlSeconds: 10 };
/** How many keys or clients start at once. */
const SETUP_BATCH = 100;

interface Fleet {
  readonly label: string;
  readonly clientCount: number;
  readonly stepCount: number;
  /** The steps are spread over the clients. */
  step(client: RaftkvClient, index: number): Promise<unknown>;
}

export async function idleClients(size: Size): Promise<void> {
  const [clients, keys, subscriptions] = [size(2000, 5), size(10_000, 20), size(1000, 10)];
  const holdKey: Fleet['step'] = (client, i) => hold(client, `service:${i}`, 'here', TTL);
  const follow: Fleet['step'] = (client, i) => client.follow(`config:${i}:`);
  const fleets: Fleet[] = [
    {
      label: `${clients} clients with an ephemeral key and a subscription each`,
      clientCount: clients,
      stepCount: clients,
      step: (client, i) => Promise.all([holdKey(client, i), follow(client, i)]),
    },
    { label: `one client with ${keys} ephemeral keys`, clientCount: 1, stepCount: keys, step: holdKey },
    { label: `one client with ${subscriptions} subscriptions`, clientCount: 1, stepCount: subscriptions, step: follow },
  ];
  for (const fleet of fleets) await withCluster({}, (cluster) => measureFleet(cluster, fleet, size));
}

async function measureFleet(cluster: Cluster, fleet: Fleet, size: Size): Promise<void> {
  await untilHighestLevel(cluster);
  const sumOf = await connectStats(cluster);
  const ownConnections = await sumOf('curr_connections');
  const newClient = () => connect({ nodes: cluster.addresses, timeoutMs: 60_000 });
  const [first, deleter] = [newClient(), newClient()];
  const clients = [first, ...Array.from({ length: fleet.clientCount - 1 }, newClient)];
  try {
    for (let start = 0; start < fleet.stepCount; start += SETUP_BATCH) {
      const indexes = Array.from({ length: Math.min(SETUP_BATCH, fleet.stepCount - start) }, (_, i) => start + i);
      await Promise.all(indexes.map((i) => fleet.step(clients[i % clients.length] ?? first, i)));
    }
    await sleep(size(3000, 200));
    const [reads, renewals, startMs] = [await sumOf('cmd_get'), await sumOf('cmd_touch'), performance.now()];
    await sleep(size(10_000, 100));
    const rateOf = async (name: string, before: number) =>
      Math.round((((await sumOf(name)) - before) * 1000) / (performance.now() - startMs));
    const rates = `${await rateOf('cmd_get', reads)} key reads and ${await rateOf('cmd_touch', renewals)} renewals`;
    const connections = (await sumOf('curr_connections')) - ownConnections;
    console.log(`  ${fleet.label}: ${rates} per second, ${connections} connections`);
    report('  noticing a deleted lock', await measureLosses(first, deleter, size(30, 1)));
  } finally {
    await Promise.all([...clients, deleter].map((client) => client.close()));
  }
}

/** Returns a function that sums a statistic over all nodes. */
async function connectStats(cluster: Cluster): Promise<(name: string) => Promise<number>> {
  const nodes = await Promise.all(cluster.running().map((id) => cluster.connect(id)));
  return async (name) => {
    const replies = await Promise.all(nodes.map((node) => node.request('stats\r\n', 'block')));
    return replies.reduce((sum, reply) => sum + Number(new RegExp(`STAT ${name} (\\d+)`).exec(reply)?.[1]), 0);
  };
}

/** Times from the acknowledged deletion. The locks have various ages, because a new one has no subscription yet. */
async function measureLosses(holder: RaftkvClient, deleter: RaftkvClient, count: number): Promise<number[]> {
  const delaysMs: number[] = [];
  for (let i = 0; i < count; i++) {
    const { signal } = await lock(holder, `lock:${i}`, { ttlSeconds: 600 });
    const lost = once(signal, 'abort');
    await sleep(10 * i);
    equal(await deleter.delete(`lock:${i}`), true);
    const deletedMs = performance.now();
    await lost;
    delaysMs.push(performance.now() - deletedMs);
  }
  return delaysMs;
}
