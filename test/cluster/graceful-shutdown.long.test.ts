import { afterAll, beforeAll, expect, it } from 'vitest';
import { type Client, connect } from '../../src/client/main.ts';
import { type Cluster, showLogOfFailure, startCluster } from '../support/cluster.ts';
import { createSignal } from '../support/manual-clock.ts';

/**
 * Twelve clients write through the client library while nodes are stopped gracefully. The last test leaves one node.
 */
const PROGRAMS = 12;
const RESTARTS = 12;
/** The rounds of writes, summed over all clients, before and after each stop. */
const BETWEEN = 500;

let cluster: Cluster;
showLogOfFailure(() => cluster);
beforeAll(async () => {
  cluster = await startCluster();
});
afterAll(() => cluster?.stop());

it('knows the outcome of every write during repeated rolling restarts', async () => {
  const load = startLoad(cluster);
  for (let i = 0; i < RESTARTS; i++) {
    const id = (i % cluster.nodes.length) + 1;
    await load.progress(BETWEEN);
    expect(await cluster.kill(id, 'SIGTERM')).toBe(0);
    await load.progress(BETWEEN);
    await cluster.start(id);
    await cluster.serving(id);
  }
  await load.finish();
});

it('knows the outcome of every write while members, including the leader, are removed', async () => {
  const load = startLoad(cluster);
  const [follower = 0] = await cluster.followers();
  for (const chosen of [follower, null]) {
    const id = chosen ?? (await cluster.leader());
    await load.progress(BETWEEN);
    expect(await cluster.command('member', 'remove', `${id}`)).toMatchObject({ code: 0 });
    expect(await cluster.ended(id)).toBe(0);
    await load.progress(BETWEEN);
  }
  await load.finish();
});
function startLoad({ addresses: nodes }: Cluster) {
  const clients = Array.from({ length: PROGRAMS }, () => connect({ nodes }));
  const prefix = `stopping.${performance.now()}`;
  const signal = createSignal();
  let rounds = 0;
  let isOver = false;
  const wrote = () => {
    rounds++;
    signal.changed();
    return !isOver;
  };
  const programs = Promise.all(clients.map((client, id) => write(client, prefix, id, wrote)));
  return {
    /** Resolves after `count` more rounds. Rejects if a call has failed. */
    progress(count: number) {
      const enough = rounds + count;
      return Promise.race([programs, signal.until(() => rounds >= enough)]);
    },
    /** Checks that each round was counted exactly once. */
    async finish() {
      isOver = true;
      await programs;
      expect(await clients[0]?.incr(prefix, 0)).toBe(BigInt(rounds));
      for (const client of clients) client.close();
    },
  };
}

/**
 * Increments, adds and replaces items while `wrote` returns true. Rejects if a call fails or returns a wrong result.
 */
async function write(client: Client, prefix: string, id: number, wrote: () => boolean): Promise<void> {
  const own = `${prefix}.own.${id}`;
  await client.set(own, 'begun');
  let goesOn = true;
  for (let i = 0; goesOn; i++) {
    const item = await client.getItem(own);
    const results = await Promise.all([
      client.incr(prefix),
      client.add(`${prefix}.new.${id}.${i}`, 'x'),
      client.cas(own, `${i}`, item?.unique ?? ''),
    ]);
    const before = i === 0 ? 'begun' : `${i - 1}`;
    expect([item?.value.toString(), ...results]).toEqual([before, expect.any(BigInt), true, true]);
    goesOn = wrote();
  }
}
