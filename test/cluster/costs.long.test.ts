import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type Cluster, showLogOfFailure, startCluster } from '../support/cluster.ts';
import { openPipeline, systemCalls } from './costs.ts';

/**
 * Counts the read and write system calls of three nodes per round trip of one client. A pipeline of requests must cost
 * no more than a single request. The limits leave a wide margin, because counts vary with thread scheduling; one
 * more system call for each request of a pipeline exceeds them. The benchmark `costs` prints exact figures.
 */
const ROUNDS = 300;

let cluster: Cluster;
showLogOfFailure(() => cluster);

describe.skipIf(process.platform !== 'linux')('system calls per round trip (Linux only)', () => {
  beforeAll(async () => {
    cluster = await startCluster();
  });
  afterAll(() => cluster?.stop());

  it.each([
    { command: 'set', depth: 1, limit: 32 },
    { command: 'set', depth: 16, limit: 32 },
    { command: 'get', depth: 1, limit: 20 },
    { command: 'get', depth: 16, limit: 20 },
  ] as const)('stay below $limit for $depth × $command', async ({ command, depth, limit }) => {
    const roundTrips = await openPipeline(cluster, command, depth);
    const before = systemCalls(cluster);
    await roundTrips(ROUNDS);
    const perRound = (systemCalls(cluster) - before) / ROUNDS;
    console.log(`${depth} × ${command}: ${perRound.toFixed(1)} system calls`);
    expect(perRound).toBeGreaterThan(0);
    expect(perRound).toBeLessThan(limit);
  });
});
