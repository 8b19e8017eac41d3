import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type Cluster, showLogOfFailure, startCluster } from '../support/cluster.ts';
import { probe } from '../support/probe.ts';
import { COSTLY_COMMANDS, expireAll, MOVABLE_CLOCK_FLAGS, sendCostly, storeExpiring } from './bounded-work.ts';

/** Work that every replica has to do. The benchmarks `costly-commands` and `mass-expiry` measure the stalls. */
const COMMANDS = 10_000;
const EXPIRING_ITEMS = 100_000;
/** An entry frees 256 expired items plus one per command, and the two probing clients add at most one command each. */
const FREED_PER_ENTRY_MAX = 256 + 2;
/** The large value and the keys of the probing clients. */
const LASTING_ITEMS = 3;

let cluster: Cluster;
showLogOfFailure(() => cluster);
beforeAll(async () => {
  cluster = await startCluster({ nodeFlags: () => MOVABLE_CLOCK_FLAGS });
});
afterAll(() => cluster?.stop());

const probeOtherNodes = (work: () => Promise<void>) =>
  probe({ ports: [2, 3].map((id) => cluster.node(id).clientPort), pauseMs: 20, requestsAfter: 4 }, work);

describe('clients of other nodes are served', () => {
  it.each(COSTLY_COMMANDS)('during a burst of $what on a large value', async (costly) => {
    await probeOtherNodes(() => sendCostly(cluster, costly, COMMANDS));
    const [first, ...others] = await Promise.all(
      cluster.running().map(async (id) => (await cluster.connect(id)).get('large')),
    );
    expect(first?.length).toBe(costly.value.length + COMMANDS * costly.addedBytes);
    for (const value of others) expect(value === first).toBe(true);
  });

  it('while items that expire at the same moment are freed, a few with each log entry', async () => {
    await storeExpiring(cluster, EXPIRING_ITEMS);
    expect(await cluster.metric(1, 'raftkv_store_items')).toBeGreaterThanOrEqual(EXPIRING_ITEMS);
    const before = await cluster.metric(1, 'raftkv_applied_index');
    await probeOtherNodes(() => expireAll(cluster, LASTING_ITEMS));
    const entries = (await cluster.metric(1, 'raftkv_applied_index')) - before;
    expect(entries).toBeGreaterThanOrEqual(EXPIRING_ITEMS / FREED_PER_ENTRY_MAX);
  });
});
