import { type Client, counter, type LocalCluster, type Lock, lock, startCluster } from 'raftkv';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';

/** Tests as a dependent project would write them. `package.long.test.ts` runs them against the packed package. */

/** An external system that rejects writes with a stale fencing token. */
function createFencedLog() {
  const entries: bigint[] = [];
  return {
    entries,
    write(token: bigint) {
      if (token < (entries.at(-1) ?? 0n)) throw new Error(`${token} is an old token`);
      entries.push(token);
    },
  };
}

describe('a test cluster', () => {
  let cluster: LocalCluster;
  let store: Client;
  beforeAll(async () => {
    const startedMs = performance.now();
    cluster = await startCluster();
    console.log(`startCluster took ${Math.round(performance.now() - startedMs)} ms`);
    store = cluster.connect();
  }, 120_000);
  afterAll(() => cluster.close());

  it('grants a lock to one client at a time while the leader is killed', async () => {
    const log = createFencedLog();
    const work = async (held: Lock) => {
      log.write(held.token);
      await store.set('step', `${held.token}`);
      await held.release();
    };
    const programs = Array.from({ length: 6 }, async () =>
      work(await lock(cluster.connect(), 'job', { ttlSeconds: 30 })),
    );
    await cluster.kill(await cluster.leader());
    await Promise.all(programs);
    expect(new Set(log.entries).size).toBe(6);
    expect(() => log.write(log.entries[0] ?? 0n)).toThrow('old token');
  }, 120_000);

  it('counts exactly once while leaders are killed', async () => {
    for (const id of [1, 2, 3]) await cluster.restart(id);
    const programs = Array.from({ length: 3 }, async () => {
      const orders = counter(cluster.connect(), 'orders');
      for (let i = 0; i < 30; i++) await orders.add();
    });
    for (let i = 0; i < 2; i++) {
      const leader = await cluster.leader();
      await cluster.kill(leader);
      await cluster.restart(leader);
    }
    await Promise.all(programs);
    expect(await counter(store, 'orders').total()).toBe(90n);
  }, 240_000);
});
