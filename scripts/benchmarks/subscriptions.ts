import { setTimeout as sleep } from 'node:timers/promises';
import { connect, type RaftkvClient, type Subscription } from '../../src/library/main.ts';
import { type Cluster, until } from '../../test/support/cluster.ts';
import { cpuMs, fill } from '../../test/support/stored-data.ts';
import { clientPorts, compare, elapsedMs, type Size, withCluster } from './benchmark.ts';

const range = (length: number) => Array.from({ length }, (_, i) => i);
const sum = (numbers: number[]) => numbers.reduce((a, b) => a + b, 0);

export async function subscriptions(size: Size): Promise<void> {
  await withCluster({}, async (cluster) => {
    const idleMs = size(10_000, 100);
    await cluster.leader();
    console.log(`  no clients: ${await measureIdle(cluster, idleMs)}`);
    await measureFleet(cluster, 1, size(1000, 10), idleMs);
    await measureFleet(cluster, 1, size(10_000, 20), idleMs);
    await measureFleet(cluster, size(2000, 5), 2, idleMs);
    await measureBesideCopy(cluster, size(300_000, 2000));
  });
}

async function measureIdle(cluster: Cluster, durationMs: number): Promise<string> {
  const ids = cluster.running();
  const usedMs = () => sum(ids.map((id) => cpuMs(cluster.pid(id))));
  const beforeMs = usedMs();
  await sleep(durationMs);
  const cores = ((usedMs() - beforeMs) / durationMs).toFixed(3);
  const connections = sum(await Promise.all(ids.map((id) => cluster.metric(id, 'raftkv_client_connections'))));
  return `${connections} connections, ${cores} cores on the idle nodes`;
}

async function measureFleet(cluster: Cluster, clientCount: number, keysEach: number, idleMs: number): Promise<void> {
  const clients = range(clientCount).map(() => connect({ nodes: cluster.addresses }));
  const keyOf = (i: number) => `fleet${keysEach}:${i}`;
  const mirrors: Subscription[] = [];
  const subscribeMs = await elapsedMs(async () => {
    for (const client of clients) {
      const keys = range(keysEach).map((i) => keyOf(mirrors.length + i));
      mirrors.push(...(await Promise.all(keys.map((key) => client.follow(key, { exact: true })))));
    }
  });
  console.log(`  ${clientCount} × ${keysEach} subscriptions: ${await measureIdle(cluster, idleMs)}`);
  const changeMs = await elapsedMs(async () => {
    await fill(clientPorts(cluster), mirrors.length, (i) => ({ key: keyOf(i), value: 'x' }));
    await until('all notifications', async () => mirrors.every(({ items }) => items.size === 1) || undefined);
  });
  console.log(`    ${subscribeMs} ms to subscribe, ${changeMs} ms to write and deliver every key`);
  await Promise.all(clients.map((client) => client.close()));
}

async function measureBesideCopy(cluster: Cluster, itemCount: number): Promise<void> {
  await fill(clientPorts(cluster), itemCount, (i) => ({ key: `large:${i}`, value: 'x'.repeat(100) }));
  const client = connect({ nodes: cluster.addresses });
  const baselineMs = await notifyDuring(client, () => sleep(1000));
  let copyMs = 0;
  const latenciesMs = await notifyDuring(client, async () => {
    copyMs = await elapsedMs(() => client.follow('large:'));
  });
  compare(`write to notification while ${itemCount} items load in ${copyMs} ms`, latenciesMs, baselineMs);
  await client.close();
}

async function notifyDuring(client: RaftkvClient, work: () => Promise<void>): Promise<number[]> {
  const changes = (await client.follow('lock', { exact: true }))[Symbol.asyncIterator]();
  await changes.next();
  let isDone = false;
  const working = work().finally(() => {
    isDone = true;
  });
  const latenciesMs: number[] = [];
  while (!isDone) latenciesMs.push(await elapsedMs(() => Promise.all([changes.next(), client.set('lock', '')])));
  await working;
  return latenciesMs;
}
