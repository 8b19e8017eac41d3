import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { type Cluster, showLogOfFailure, startCluster } from '../support/cluster.ts';
import { probe } from '../support/probe.ts';

/**
 * Followers replace a leader whose connections close without waiting for the election timeout. Here that timeout is
 * longer than the request timeout, so waiting for it would fail a request. The benchmark `failover` measures the pause.
 */
const TIMEOUTS = { electionTimeoutMs: 60_000, requestTimeoutMs: 30_000 };

let cluster: Cluster;
showLogOfFailure(() => cluster);
beforeAll(async () => {
  // A new cluster waits for one election timeout before it bootstraps, so the long one comes with a rolling restart.
  cluster = await startCluster();
  for (const id of [...(await cluster.followers()), await cluster.leader()]) {
    const file = join(cluster.folder, `cluster-${id}.json`);
    writeFileSync(file, JSON.stringify({ ...JSON.parse(readFileSync(file, 'utf8')), ...TIMEOUTS }));
    await cluster.kill(id, 'SIGTERM');
    await cluster.heal();
  }
});
afterAll(() => cluster?.stop());

it.each([
  ['SIGKILL', 'SIGKILL'],
  ['SIGTERM', 0],
] as const)('replaces the leader after %s without an election timeout or a failed request', async (signal, exit) => {
  await cluster.heal();
  const leader = await cluster.leader();
  const ports = (await cluster.followers()).map((id) => cluster.node(id).clientPort);
  await probe({ ports, clients: 8, pauseMs: 5, requestsAfter: 100 }, async () => {
    expect(await cluster.kill(leader, signal)).toBe(exit);
  });
  expect(await cluster.leader()).not.toBe(leader);
});
