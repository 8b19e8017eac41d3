/** The figures of docs/guides/sizing.md, "Memory". Each comes from a new cluster. */
import { equal, match } from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { CACHED_RESULTS_MAX } from '../../src/kv/client-sessions/result-cache.ts';
import type { Cluster } from '../../test/support/cluster.ts';
import { fill, residentBytes } from '../../test/support/stored-data.ts';
import { clientPorts, MIB, type Size, withCluster } from './benchmark.ts';

const KIB = 1024;
/** The largest row does not fit into the default limit. */
const OPTIONS = { settings: { limits: { storeBytesMax: 2048 * MIB } } };
const SAMPLE_INTERVAL_MS = 50;

const mib = (bytes: number): string => `${Math.round(bytes / MIB)} MiB`;
const kib = (bytes: number): string => `${(bytes / KIB).toFixed(1)} KiB`;

const largestResidentBytes = (cluster: Cluster): number =>
  Math.max(...cluster.running().map((id) => residentBytes(cluster.pid(id))));

export async function memory(size: Size): Promise<void> {
  const [few, many] = [size(100_000, 100), size(1_000_000, 1000)];
  await withCluster(OPTIONS, (cluster) => measureItems(cluster, 0, 0));
  for (const valueBytes of [100, KIB]) {
    for (const items of [few, many]) await withCluster(OPTIONS, (cluster) => measureItems(cluster, items, valueBytes));
  }
  await withCluster(OPTIONS, (cluster) => measureLoad(cluster, few, many));
  await withCluster(OPTIONS, (cluster) => measureConnections(cluster, size(10_000, 100)));
  await withCluster(OPTIONS, (cluster) => measureSessions(cluster, size(5000, 10)));
}

async function storeItems(cluster: Cluster, writes: number, items: number, valueBytes: number): Promise<void> {
  const value = 'x'.repeat(valueBytes);
  await fill(clientPorts(cluster), writes, (i) => ({ key: `key${String(i % items).padStart(7, '0')}`, value }));
  await cluster.caughtUp();
}

async function measureItems(cluster: Cluster, items: number, valueBytes: number): Promise<void> {
  await storeItems(cluster, items, items, valueBytes);
  const counted = mib(await cluster.metric(1, 'raftkv_store_bytes'));
  console.log(
    `  ${items} items of ${valueBytes} bytes: ${counted} counted, ${mib(largestResidentBytes(cluster))} resident`,
  );
}

/** Overwriting leaves the size of the store as it is, so the growth is garbage and buffers. */
async function measureLoad(cluster: Cluster, items: number, writes: number): Promise<void> {
  await storeItems(cluster, items, items, KIB);
  const filledBytes = largestResidentBytes(cluster);
  let peakBytes = filledBytes;
  const writing = storeItems(cluster, writes, items, KIB).then(() => 'done');
  while ((await Promise.race([writing, sleep(SAMPLE_INTERVAL_MS)])) !== 'done')
    peakBytes = Math.max(peakBytes, largestResidentBytes(cluster));
  console.log(`  ${writes} pipelined overwrites of ${KIB} bytes: at most ${mib(peakBytes - filledBytes)} more`);
}

async function measureConnections(cluster: Cluster, connections: number): Promise<void> {
  const beforeBytes = residentBytes(cluster.pid(1));
  for (let i = 0; i < connections; i++) await (await cluster.connect(1)).get('key');
  const grownBytes = residentBytes(cluster.pid(1)) - beforeBytes;
  console.log(`  ${connections} connections: ${kib(grownBytes / connections)} each`);
}

/** A session is largest once it has cached the most replies that it can. */
async function measureSessions(cluster: Cluster, sessions: number): Promise<void> {
  const client = await cluster.connect(1);
  const increments = Array.from({ length: CACHED_RESULTS_MAX }, (_, i) => `${i + 1} incr counter 1\r\n`);
  const openSessions = async (): Promise<number> => {
    for (let i = 0; i < sessions; i++) {
      match(await client.request('session\r\n'), /^OK /);
      for (const reply of await Promise.all(increments.map((line) => client.request(line)))) match(reply, /^\d+/);
    }
    return largestResidentBytes(cluster);
  };
  equal(await client.set('counter', '1000000000000'), 'STORED');
  // The first half also grows the heap and the log cache to their usual sizes.
  const warmBytes = await openSessions();
  const grownBytes = (await openSessions()) - warmBytes;
  const { host, adminPort } = cluster.node(1);
  const { byteLength } = await (await fetch(`http://${host}:${adminPort}/snapshot`)).arrayBuffer();
  console.log(
    `  ${sessions} more sessions: ${kib(grownBytes / sessions)} each, and ${kib(byteLength / 2 / sessions)} in a snapshot`,
  );
}
