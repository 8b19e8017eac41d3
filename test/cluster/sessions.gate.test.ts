import { setTimeout as pause } from 'node:timers/promises';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { type Client, connect } from '../../src/library/main.ts';
import { type Cluster, showLogOfFailure, startCluster, untilHighestLevel } from '../support/cluster.ts';

/**
 * Clients write through nodes that are killed, stopped or frozen. Checks their results and the final store contents.
 */

const PROGRAMS = 12;
/** Three rounds apply each of the three faults to each node. */
const ROUNDS = 3;
/** Longer than the client's timeout for an unresponsive node. */
const FREEZE_MS = Number(process.env['RAFTKV_FREEZE_MS'] ?? 4_000);
const FREEZES = Number(process.env['RAFTKV_RUNS'] ?? 1);

let cluster: Cluster;
showLogOfFailure(() => cluster);
beforeAll(async () => {
  cluster = await startCluster();
  await untilHighestLevel(cluster);
});
afterAll(() => cluster?.stop());

/** Writes until `isOver`, and returns the counter values it received. Each result must show exactly-once execution. */
async function run(client: Client, name: string, isOver: () => boolean): Promise<bigint[]> {
  const numbers: bigint[] = [];
  await client.set(`${name}.state`, '0');
  for (let i = 0; !isOver(); i++) {
    const [number, added, item] = await Promise.all([
      client.incr('numbers'),
      client.add(`${name}.item`, `${i}`),
      client.getItem(`${name}.state`),
    ]);
    expect([added, item?.value.toString()]).toEqual([true, `${i}`]);
    expect(await client.cas(`${name}.state`, `${i + 1}`, item?.unique ?? '')).toBe(true);
    expect(await client.delete(`${name}.item`)).toBe(true);
    numbers.push(number);
  }
  return numbers;
}

it('executes the writes of twelve clients exactly once while every node is killed, restarted and frozen in turn', async () => {
  const clients = Array.from({ length: PROGRAMS }, () => connect({ nodes: cluster.addresses, timeoutMs: 60_000 }));
  let isOver = false;
  const programs = Promise.all(clients.map((client, i) => run(client, `program${i}`, () => isOver)));
  const disturb = async () => {
    for (let round = 0; round < ROUNDS; round++) {
      for (const { id } of cluster.nodes) {
        if ((round + id) % 3 === 0) {
          cluster.pause(id);
          await pause(FREEZE_MS);
          cluster.resume(id);
        } else {
          await cluster.kill(id, (round + id) % 3 === 1 ? 'SIGKILL' : 'SIGTERM');
          await cluster.start(id);
        }
        await cluster.serving(id);
      }
    }
  };
  await Promise.race([disturb(), programs]);
  isOver = true;
  const numbers = (await programs).flat().sort((a, b) => Number(a - b));
  expect(numbers).toEqual(numbers.map((_, i) => BigInt(i + 1)));
  expect(numbers.length).toBeGreaterThan(PROGRAMS * ROUNDS);
  for (const client of clients) client.close();
});

it('undoes no acknowledged write when a node that was frozen with writes in flight resumes', async () => {
  const clients = Array.from({ length: PROGRAMS }, () => connect({ nodes: cluster.addresses, timeoutMs: 60_000 }));
  for (let round = 0; round < FREEZES; round++) {
    const id = (round % cluster.nodes.length) + 1;
    await Promise.all(clients.map((client, i) => client.set(`frozen${i}`, 'old')));
    const writes = clients.map(async (client, i) => {
      await client.delete(`frozen${i}`);
      await client.set(`frozen${i}`, 'new');
    });
    await Promise.race(writes);
    cluster.pause(id);
    const thaw = pause(FREEZE_MS);
    await Promise.all(writes);
    await Promise.all(clients.map((client, i) => client.set(`frozen${i}`, 'newest')));
    await thaw;
    cluster.resume(id);
    await cluster.serving(id);
    expect(await Promise.all(clients.map((client, i) => client.get(`frozen${i}`)))).toEqual(
      clients.map(() => 'newest'),
    );
  }
  for (const client of clients) client.close();
});
