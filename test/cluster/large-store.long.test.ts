import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type Cluster, showLogOfFailure, startCluster } from '../support/cluster.ts';
import { startKeyedLoad } from '../support/load.ts';
import { fill, findLogLines, findMismatches, residentBytes } from '../support/stored-data.ts';

/**
 * A large store: its snapshot, its memory use, a restart, and a new member that joins under write load. The benchmark
 * `large-store` measures how long these take.
 */
const ITEMS = 500_000;
const VALUE = 'x'.repeat(100);
const MIB = 1024 * 1024;
const SNAPSHOT_LOG_BYTES = 32 * MIB;
/** Includes the key, the value, the node's tables, and a share of its caches and buffers. */
const BYTES_PER_ITEM_MAX = 1_000;
const FILL_MS_MAX = 300_000;
const NODES = [1, 2, 3];
const NEWCOMER = 4;

const itemOf = (i: number) => ({ key: `large:${String(i).padStart(8, '0')}`, value: VALUE });
const mib = (bytes: number) => Math.round(bytes / MIB);

let cluster: Cluster;
let emptyBytes: readonly number[] = [];
const resident = () => NODES.map((id) => residentBytes(cluster.pid(id)));
showLogOfFailure(() => cluster);
beforeAll(async () => {
  cluster = await startCluster({ spares: 1, settings: { snapshotLogBytes: SNAPSHOT_LOG_BYTES } });
  emptyBytes = resident();
  await fill(
    NODES.map((id) => cluster.node(id).clientPort),
    ITEMS,
    itemOf,
  );
  await cluster.caughtUp();
}, FILL_MS_MAX);
afterAll(() => cluster?.stop());

async function takeSnapshot(id: number): Promise<number> {
  const { host, adminPort } = cluster.node(id);
  const response = await fetch(`http://${host}:${adminPort}/snapshot`);
  expect(response.status).toBe(200);
  let bytes = 0;
  for await (const part of response.body ?? []) bytes += part.length;
  return bytes;
}

describe(`a store of ${ITEMS} items`, () => {
  it('is written into a snapshot while the node serves', async () => {
    const id = (await cluster.followers())[0] ?? 0;
    const from = cluster.lines().length;
    // One more write, so that the node cannot reuse an existing snapshot.
    await fill([cluster.node(id).clientPort], 1, itemOf);
    const bytes = await takeSnapshot(id);
    const own = findLogLines(cluster, 'took a snapshot', from).find(({ node }) => node === id);
    expect(own).toBeDefined();
    expect(bytes).toBeGreaterThan(ITEMS * VALUE.length);
  });

  it(`takes less than ${BYTES_PER_ITEM_MAX} bytes of memory per item`, () => {
    const perItem = resident().map((bytes, i) => Math.round((bytes - (emptyBytes[i] ?? 0)) / ITEMS));
    console.log(`resident: ${resident().map(mib)} MiB, ${emptyBytes.map(mib)} when empty: ${perItem} bytes per item`);
    for (const bytes of perItem) expect(bytes).toBeLessThan(BYTES_PER_ITEM_MAX);
  });

  it('is restored after a kill', async () => {
    const id = (await cluster.followers())[0] ?? 0;
    await cluster.kill(id);
    await cluster.start(id);
    await cluster.serving(id);
    expect((await cluster.status(id))?.items).toBe(ITEMS);
  });

  it('is copied to a new member under write load, with no failed request', async () => {
    const { load, stored } = startKeyedLoad(cluster, 'meanwhile', { clients: 16 });
    await load.avoid(NEWCOMER);
    await load.progress(1_000);
    const [added] = await Promise.all([cluster.command('member', 'add', `${NEWCOMER}`), cluster.start(NEWCOMER)]);
    expect(added).toMatchObject({ code: 0 });
    expect(added.stdout).toContain(`ode ${NEWCOMER} is a voter`);
    // Clients may now use the new member too.
    await load.avoid();
    await load.progress(500);
    await load.stop();
    expect(load.errors).toEqual([]);
    expect(load.unknown()).toBe(0);
    await cluster.caughtUp();
    const statuses = await Promise.all([...NODES, NEWCOMER].map((id) => cluster.status(id)));
    for (const status of statuses) {
      expect(status).toMatchObject({ items: ITEMS + stored.size, voters: [...NODES, NEWCOMER], learners: [] });
    }
    expect(await findMismatches(cluster, NEWCOMER, stored)).toEqual([]);
    const some = Array.from({ length: 1_000 }, (_, i) => itemOf(Math.floor((i * ITEMS) / 1_000)));
    expect(await findMismatches(cluster, NEWCOMER, new Map(some.map(({ key, value }) => [key, value])))).toEqual([]);
  });
});
