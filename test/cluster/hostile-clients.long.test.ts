import { afterAll, afterEach, beforeAll, describe, expect, it } from 'vitest';
import { type Cluster, showLogOfFailure, startCluster } from '../support/cluster.ts';
import { type NoisyClients, startNoisyClients, storeItems } from '../support/noisy-clients.ts';
import { HEAVY_MIX, HEAVY_WORKLOAD_NAMES } from '../support/noisy-workloads.ts';
import { probe } from '../support/probe.ts';
import { residentBytes } from '../support/stored-data.ts';

/**
 * Hostile clients must neither fail the requests of a well-behaved client nor make the node's memory grow without
 * bound. The benchmark `hostile-clients` measures latency under the same workloads.
 */

/** Small enough that the node would crash if the memory held for clients had no limit. */
const SMALL_HEAP_FLAGS = ['--max-old-space-size=640'];
/** Twice the memory that a node allows its clients; the rest is for garbage that has not been collected yet. */
const GROWTH_MIB_MAX = 256;
const LISTED_ITEMS = 100_000;
const VALUE_BYTES = 100_000;
/** Each request takes several event loop iterations, in each of which the node also reads from the hostile clients. */
const REQUESTS = 300;
const MIXED_ROUNDS = 20;
const MIXED_REQUESTS_PER_ROUND = 50;
const SAMPLE_INTERVAL_MS = 20;
const MIB = 1024 * 1024;

let cluster: Cluster;
let noisy: NoisyClients;
showLogOfFailure(() => cluster);
beforeAll(async () => {
  cluster = await startCluster({ nodes: 1, httpOrigins: [], nodeFlags: () => SMALL_HEAP_FLAGS });
  noisy = startNoisyClients(cluster.node(1));
  await storeItems(cluster.node(1).clientPort, LISTED_ITEMS);
  // Fills the log cache, which would otherwise count as growth in the first test.
  await expectServed(4 * REQUESTS);
});
afterEach(() => noisy.run());
afterAll(async () => {
  await noisy?.stop();
  await cluster?.stop();
});

/** Opens a new connection, and rejects unless all of its requests succeed. */
function expectServed(requests: number): Promise<unknown> {
  return probe({ ports: [cluster.node(1).clientPort], valueBytes: VALUE_BYTES, requestsAfter: requests });
}

async function peakGrowthMib(work: () => Promise<void>): Promise<number> {
  const pid = cluster.pid(1);
  const before = residentBytes(pid);
  let peak = before;
  const sample = () => {
    if (cluster.isRunning(1)) peak = Math.max(peak, residentBytes(pid));
  };
  const timer = setInterval(sample, SAMPLE_INTERVAL_MS);
  await work().finally(() => clearInterval(timer));
  sample();
  const growthMib = Math.round((peak - before) / MIB);
  console.log(`resident memory grew by ${growthMib} MiB from ${Math.round(before / MIB)} MiB`);
  return growthMib;
}

describe('a node with a small heap serves a well-behaved client with bounded memory', () => {
  it.each(HEAVY_WORKLOAD_NAMES)('despite %s', async (workload) => {
    const growthMib = await peakGrowthMib(async () => {
      await noisy.run(workload);
      await expectServed(REQUESTS);
    });
    expect(growthMib).toBeLessThan(GROWTH_MIB_MAX);
  });

  it('despite a mix of hostile clients that keep reconnecting', async () => {
    const growthMib = await peakGrowthMib(async () => {
      for (let round = 0; round < MIXED_ROUNDS; round++) {
        await Promise.all([noisy.run(...HEAVY_MIX), expectServed(MIXED_REQUESTS_PER_ROUND)]);
      }
    });
    expect(growthMib).toBeLessThan(GROWTH_MIB_MAX);
  });
});
