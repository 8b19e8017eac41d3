/** How events that involve every replica affect clients. */
import { deepEqual, equal } from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import {
  COSTLY_COMMANDS,
  expireAll,
  MOVABLE_CLOCK_FLAGS,
  sendCostly,
  storeExpiring,
} from '../../test/cluster/bounded-work.ts';
import { until } from '../../test/support/cluster.ts';
import { longestPauseMs, startLoad } from '../../test/support/load.ts';
import { probe } from '../../test/support/probe.ts';
import { clientPorts, compare, MIB, report, type Size, withCluster } from './benchmark.ts';

export function costlyCommands(size: Size): Promise<void> {
  return withCluster({}, async (cluster) => {
    const options = { ports: clientPorts(cluster, [2, 3]) };
    const baselineMs = await probe(options, () => sleep(size(5_000, 200)));
    for (const costly of COSTLY_COMMANDS) {
      compare(costly.what, await probe(options, () => sendCostly(cluster, costly, size(10_000, 100))), baselineMs);
    }
  });
}

export function massExpiry(size: Size): Promise<void> {
  return withCluster({ nodeFlags: () => MOVABLE_CLOCK_FLAGS }, async (cluster) => {
    const items = size(1_000_000, 5_000);
    await storeExpiring(cluster, items);
    const options = { ports: clientPorts(cluster, [2, 3]) };
    const baselineMs = await probe(options, () => sleep(size(5_000, 200)));
    compare(`${items} items expire`, await probe(options, () => expireAll(cluster, options.ports.length)), baselineMs);
  });
}

export function expiryDelay(size: Size): Promise<void> {
  return withCluster({}, async (cluster) => {
    const [writer, reader] = [await cluster.connect(1), await cluster.connect(2)];
    const delaysMs: number[] = [];
    for (let i = 0; i < size(10, 1); i++) {
      equal(await writer.set('brief', 'x', { exptime: 1 }), 'STORED');
      const dueMs = performance.now() + 1000;
      await until('the item to expire', async () => (await reader.get('brief')) === null || undefined);
      delaysMs.push(performance.now() - dueMs);
    }
    report('from the expiry time to the first miss, polled every 25 ms', delaysMs);
  });
}

export function failover(size: Size): Promise<void> {
  // The long election timeout makes a failover that had to wait for it stand out.
  return withCluster({ settings: { electionTimeoutMs: 10_000 } }, async (cluster) => {
    const load = startLoad(cluster, {
      clients: 24,
      request: async (client, number, round) => equal(await client.set(`key${number}`, `${round}`), 'STORED'),
    });
    for (const signal of ['SIGKILL', 'SIGTERM'] as const) {
      const pausesMs: number[] = [];
      for (let round = 0; round < size(20, 1); round++) {
        const leader = await cluster.leader();
        const startMs = performance.now();
        await load.progress(300);
        await cluster.kill(leader, signal);
        await cluster.leader(leader);
        await load.progress(300);
        pausesMs.push(longestPauseMs(load.acknowledged, startMs, performance.now(), ({ node }) => node !== leader));
        await cluster.start(leader);
        await cluster.serving(leader);
      }
      report(`longest pause in a client's writes after ${signal}`, pausesMs);
    }
    await load.stop();
    deepEqual(load.errors, []);
  });
}

export async function largeValues(size: Size): Promise<void> {
  const itemBytesMax = 8 * MIB;
  // The item limit includes the key and some overhead.
  for (const bytes of [MIB / 16, MIB, itemBytesMax - 100]) {
    await withCluster({ quickElections: true, settings: { limits: { itemBytesMax } } }, async (cluster) => {
      const term = () => cluster.metric(1, 'raftkv_term');
      const firstTerm = await term();
      const writer = await cluster.connect(await cluster.leader());
      const options = { ports: clientPorts(cluster, await cluster.followers()).slice(0, 1), pauseMs: 5 };
      const baselineMs = await probe(options, () => sleep(size(2_000, 100)));
      const value = 'v'.repeat(bytes);
      const endMs = performance.now() + size(10_000, 200);
      let written = 0;
      const latenciesMs = await probe(options, async () => {
        for (; performance.now() < endMs; written++) equal(await writer.set(`large${written % 8}`, value), 'STORED');
      });
      compare(`small requests beside ${written} values of ${bytes} bytes`, latenciesMs, baselineMs);
      // All nodes share one disk, so no transfer away from a slow disk can help.
      const transfers = cluster.lines().filter((line) => line.includes('DISK_SLOW')).length;
      console.log(`    ${(await term()) - firstTerm} new terms, ${transfers} leadership transfers for a slow disk`);
    });
  }
}
