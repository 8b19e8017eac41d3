import { setTimeout as pause } from 'node:timers/promises';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { connect, type RaftkvClient } from '../../src/library/main.ts';
import { type Cluster, showLogOfFailure, startCluster, untilHighestLevel } from '../support/cluster.ts';
import { Random } from '../support/random.ts';

/** Clients transfer amounts between accounts through nodes that are killed, frozen and partitioned. */

const SECONDS = Number(process.env['RAFTKV_SECONDS'] ?? 20);
const SEED = Number(process.env['RAFTKV_SEED'] ?? Math.floor(Math.random() * 1e6));
/** Longer than the client's timeout for an unresponsive node. A value of 16,000 exceeds every timeout. */
const FREEZE_MS = Number(process.env['RAFTKV_FREEZE_MS'] ?? 4_000);
const FAULT_INTERVAL_MS = 3_000;
const PROGRAMS = 30;
const START = 1_000;
const ACCOUNTS = Array.from({ length: 10 }, (_, i) => `account${i}`);
const SUM = START * ACCOUNTS.length;

const random = new Random(SEED);

let cluster: Cluster;
showLogOfFailure(() => cluster);
beforeAll(async () => {
  cluster = await startCluster({ partitionable: true, quickElections: true });
  await untilHighestLevel(cluster);
});
afterAll(() => cluster?.stop());

interface Transfer {
  readonly from: string;
  readonly to: string;
  readonly amount: number;
}

/** Returns whether the balance was sufficient. */
function move(store: RaftkvClient, { from, to, amount }: Transfer): Promise<boolean> {
  return store.transact(async (transaction) => {
    const [rest, sum] = [Number(await transaction.get(from)) - amount, Number(await transaction.get(to)) + amount];
    if (rest < 0) return false;
    transaction.set(from, `${rest}`);
    transaction.set(to, `${sum}`);
    return true;
  });
}

/** Kills, freezes and partitions the nodes in turn. */
async function disturb(endMs: number): Promise<void> {
  for (let round = 0; performance.now() < endMs; round++) {
    const { id } = random.pick(cluster.nodes);
    if (round % 3 === 0) {
      await cluster.kill(id);
      await cluster.start(id);
    } else {
      if (round % 3 === 1) cluster.pause(id);
      else cluster.isolate(id);
      await pause(FREEZE_MS);
      if (round % 3 === 1) cluster.resume(id);
      else cluster.reunite();
    }
    await cluster.serving(id);
    await pause(FAULT_INTERVAL_MS);
  }
}

it(`keeps the sum of ten accounts, and makes each transfer once (RAFTKV_SEED=${SEED})`, async () => {
  const clients = Array.from({ length: PROGRAMS + 1 }, () => connect({ nodes: cluster.addresses, timeoutMs: 60_000 }));
  const [watcher, ...programs] = clients as [RaftkvClient, ...RaftkvClient[]];
  await Promise.all(ACCOUNTS.map((account) => watcher.set(account, `${START}`)));
  const balances = new Map(ACCOUNTS.map((account) => [account, START]));
  const add = (account: string, amount: number) => balances.set(account, (balances.get(account) ?? 0) + amount);
  let transfers = 0;
  let looks = 0;
  let isOver = false;

  const transferring = programs.map(async (store) => {
    while (!isOver) {
      const from = random.pick(ACCOUNTS);
      const to = random.pick(ACCOUNTS.filter((account) => account !== from));
      const transfer = { from, to, amount: 1 + random.below(100) };
      if (!(await move(store, transfer))) continue;
      add(transfer.from, -transfer.amount);
      add(transfer.to, transfer.amount);
      transfers++;
    }
  });
  const looking = (async () => {
    while (!isOver) {
      const seen = await watcher.getMany(ACCOUNTS);
      expect([...seen.values()].reduce((sum, text) => sum + Number(text), 0)).toBe(SUM);
      looks++;
    }
  })();
  const working = Promise.all([...transferring, looking]);
  await Promise.race([disturb(performance.now() + SECONDS * 1000), working]);
  isOver = true;
  await working;

  const seen = [...(await watcher.getMany(ACCOUNTS))].map(([account, text]) => [account, Number(text)]);
  expect(Object.fromEntries(seen)).toEqual(Object.fromEntries(balances));
  expect(transfers).toBeGreaterThan(PROGRAMS);
  console.log(`${transfers} transfers, ${looks} looks (RAFTKV_SEED=${SEED})`);
  for (const client of clients) client.close();
});
