import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type Cluster, showLogOfFailure, startCluster, untilNoneRemain } from '../support/cluster.ts';
import { type NoisyClients, startNoisyClients, storeItems, untilConnectionsAtMost } from '../support/noisy-clients.ts';
import { CARELESS_MIX } from '../support/noisy-workloads.ts';
import { probe } from '../support/probe.ts';

/** Busy clients share a node with idle and careless ones. The benchmark `noisy-neighbors` compares their latency. */
const BUSY_CLIENTS = 500;
const IDLE_CLIENTS = 5_000;
const CHURNED_CONNECTIONS = 3_000;
const REQUESTS = 20 * BUSY_CLIENTS;

let cluster: Cluster;
let noisy: NoisyClients;
showLogOfFailure(() => cluster);
beforeAll(async () => {
  cluster = await startCluster();
  noisy = startNoisyClients(cluster.node(1));
  await storeItems(cluster.node(1).clientPort, 0);
});
afterAll(async () => {
  await noisy?.stop();
  await cluster?.stop();
});

const untilAtLeast = (metric: string, count: number) =>
  untilNoneRemain(`${metric} to reach ${count}`, async () => count - (await cluster.metric(1, metric)));

async function expectServedDuring(work: () => Promise<void>): Promise<void> {
  const ports = [cluster.node(1).clientPort];
  await probe({ ports, clients: BUSY_CLIENTS, pauseMs: 100, requestsAfter: REQUESTS }, work);
  await noisy.run();
  await untilConnectionsAtMost(cluster, 1, 0);
  expect(await cluster.metric(1, 'raftkv_client_connections_rejected_total')).toBe(0);
}

describe(`${BUSY_CLIENTS} busy clients get correct replies, and no connection leaks`, () => {
  it(`alongside ${IDLE_CLIENTS} idle connections`, () =>
    expectServedDuring(async () => {
      await noisy.run('5,000 idle connections');
      await untilAtLeast('raftkv_client_connections', IDLE_CLIENTS + BUSY_CLIENTS);
    }));

  it('alongside clients that never read, send one byte per second, or keep reconnecting', () =>
    expectServedDuring(async () => {
      const accepted = 'raftkv_client_connections_accepted_total';
      const before = await cluster.metric(1, accepted);
      await noisy.run(...CARELESS_MIX);
      await untilAtLeast(accepted, before + CHURNED_CONNECTIONS);
    }));
});
