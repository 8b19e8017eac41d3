/** What snapshots and a large store cost. */
import { deepEqual, equal } from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster } from '../../test/support/cluster.ts';
import { probe } from '../../test/support/probe.ts';
import { diskBytes, fill, findLogLines, measureSets, residentBytes } from '../../test/support/stored-data.ts';
import { clientPorts, compare, elapsedMs, MIB, type Size, withCluster } from './benchmark.ts';

const VALUE = 'x'.repeat(100);
const POLL_INTERVAL_MS = 50;

const mib = (bytes: number) => Math.round(bytes / MIB);

async function restartMs(cluster: Cluster, ids: readonly number[]): Promise<number> {
  await Promise.all(ids.map((id) => cluster.kill(id)));
  return elapsedMs(() => Promise.all(ids.map((id) => cluster.start(id).then(() => cluster.serving(id)))));
}

/** Polls whether any node is writing a snapshot. The returned function stops polling and returns the samples. */
function watchSnapshots(cluster: Cluster) {
  const samples: { atMs: number; snapshotting: boolean }[] = [];
  let stopped = false;
  const polling = (async () => {
    while (!stopped) {
      const statuses = await Promise.all(cluster.running().map((id) => cluster.status(id)));
      samples.push({ atMs: performance.now(), snapshotting: statuses.some((status) => status?.snapshotting) });
      await sleep(POLL_INTERVAL_MS);
    }
  })();
  return async () => {
    stopped = true;
    await polling;
    return samples;
  };
}

export function snapshots(size: Size): Promise<void> {
  return withCluster({ settings: { snapshotLogBytes: size(64, 1) * MIB } }, async (cluster) => {
    const stopWatching = watchSnapshots(cluster);
    const { doneMs, tookMs, failures } = await measureSets(clientPorts(cluster), {
      clients: 64,
      total: size(1_200_000, 20_000),
      itemOf: () => ({ key: `key${Math.floor(Math.random() * 100_000)}`, value: VALUE }),
    });
    const samples = await stopWatching();
    deepEqual(failures, []);
    const [during, between]: [number[], number[]] = [[], []];
    let at = 0;
    for (const [i, endMs] of doneMs.entries()) {
      while ((samples[at + 1]?.atMs ?? Number.POSITIVE_INFINITY) <= endMs) at++;
      (samples[at]?.snapshotting || samples[at + 1]?.snapshotting ? during : between).push(tookMs[i] ?? 0);
    }
    compare('sets during a snapshot', during, between);
    const disksMib = cluster.running().map((id) => mib(diskBytes(cluster.directory(id))));
    console.log(`  ${findLogLines(cluster, 'took a snapshot').length} snapshots; ${disksMib.join(', ')} MiB on disk`);
    console.log(`  restart of all nodes: ${await restartMs(cluster, cluster.running())} ms`);
  });
}

export function largeStore(size: Size): Promise<void> {
  return withCluster({ spares: 1, settings: { snapshotLogBytes: 64 * MIB } }, async (cluster) => {
    const items = size(1_000_000, 10_000);
    const ports = clientPorts(cluster);
    const [id = 0] = await cluster.followers();
    const emptyBytes = residentBytes(cluster.pid(id));
    const bytesPerItem = () => Math.round((residentBytes(cluster.pid(id)) - emptyBytes) / items);

    const itemOf = (i: number) => ({ key: `large:${String(i).padStart(8, '0')}`, value: VALUE });
    const fillMs = await elapsedMs(() => fill(ports, items, itemOf).then(() => cluster.caughtUp()));
    console.log(`  storing ${items} items: ${fillMs} ms, then ${bytesPerItem()} resident bytes per item`);

    const { host, adminPort } = cluster.node(id);
    let snapshotBytes = 0;
    const downloadMs = await elapsedMs(async () => {
      const response = await fetch(`http://${host}:${adminPort}/snapshot`);
      equal(response.status, 200);
      for await (const part of response.body ?? []) snapshotBytes += part.length;
    });
    console.log(`  taking and downloading a snapshot of ${mib(snapshotBytes)} MiB: ${downloadMs} ms`);
    console.log(`  restart: ${await restartMs(cluster, [id])} ms, then ${bytesPerItem()} resident bytes per item`);

    const options = { ports, clients: 16 };
    const baselineMs = await probe(options, () => sleep(size(3_000, 200)));
    const addMember = async () => {
      const [{ code }] = await Promise.all([cluster.command('member', 'add', '4'), cluster.start(4)]);
      equal(code, 0);
    };
    const latenciesMs = await probe(options, async () =>
      console.log(`  adding a voter: ${await elapsedMs(addMember)} ms`),
    );
    compare('requests meanwhile', latenciesMs, baselineMs);
  });
}
