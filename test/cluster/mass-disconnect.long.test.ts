import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { type Cluster, showLogOfFailure, startCluster, untilNoneRemain } from '../support/cluster.ts';
import { startNoisyClients, untilConnectionsAtMost } from '../support/noisy-clients.ts';
import { probe } from '../support/probe.ts';

/**
 * Thousands of clients disconnect at once, as when a machine or a switch fails. The benchmark `mass-disconnect`
 * measures how long the other clients wait.
 */
const CLIENTS = 10_000;

let cluster: Cluster;
showLogOfFailure(() => cluster);
beforeAll(async () => {
  cluster = await startCluster({ nodes: 1 });
});
afterAll(() => cluster?.stop());

const connections = () => cluster.metric(1, 'raftkv_client_connections');

it.each([
  ['closed', 'stop'],
  ['reset', 'reset'],
] as const)(`releases ${CLIENTS} connections that are %s at once, and keeps serving`, async (_, disconnect) => {
  const noisy = startNoisyClients(cluster.node(1));
  onTestFinished(() => noisy.stop());
  await noisy.run('10,000 idle connections');
  await untilNoneRemain('all connections to be accepted', async () => CLIENTS - (await connections()));
  await probe({ ports: [cluster.node(1).clientPort], requestsAfter: 10 }, async () => {
    await noisy[disconnect]();
    await untilConnectionsAtMost(cluster, 1, 1);
  });
  await untilConnectionsAtMost(cluster, 1, 0);
  expect(await cluster.metric(1, 'raftkv_client_connections_rejected_total')).toBe(0);
});
