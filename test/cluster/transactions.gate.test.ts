import { setTimeout as pause } from 'node:timers/promises';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { connect, type RaftkvClient } from '../../src/library/main.ts';
import { type Cluster, showLogOfFailure, startCluster, untilHighestLevel } from '../support/cluster.ts';
import { check, type Model, type Operation } from '../support/linearizability/checker.ts';
import { Random } from '../support/random.ts';
import { SEED } from '../support/seed.ts';

/** Clients run transactions and updates through nodes that are killed, frozen and partitioned. */

const SECONDS = Number(process.env['RAFTKV_SECONDS'] ?? 20);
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

/** Kills, freezes and partitions the nodes in turn. Even on a slow machine, one is killed and one is frozen. */
async function disturb(endMs: number, pickNode = async () => random.pick(cluster.nodes).id): Promise<void> {
  for (let round = 0; round < 2 || performance.now() < endMs; round++) {
    const id = await pickNode();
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

/** Each returns the count that it saw before its own change, or null if it saw none. */
const COUNTER_CALLS = {
  read: async (store, key) => Number(await store.get(key)),
  update: async (store, key) => Number(await store.update(key, (text) => `${Number(text) + 1}`)) - 1,
  async sum(store, key) {
    let runs = 0;
    await store.transact(async (transaction) => {
      runs++;
      transaction.sum(key, 1);
      transaction.sum('sums', 1);
    });
    expect(runs).toBe(1);
    return null;
  },
} satisfies Record<string, (store: RaftkvClient, key: string) => Promise<number | null>>;
type CounterCall = keyof typeof COUNTER_CALLS;

const counterModel: Model<number, CounterCall, number | null> = {
  init: () => 0,
  key: (count) => count,
  inputKey: (call) => call,
  isReadOnly: (call) => call === 'read',
  step(count, call, seen) {
    if (typeof seen === 'number' && seen !== count) return undefined;
    return call === 'read' ? count : count + 1;
  },
};

/** The concurrent callers of each client. Several updates make a queue; few sums keep the checker's search small. */
const CALLERS: readonly CounterCall[] = ['sum', 'sum', 'update', 'update', 'update', 'update', 'read'];
/** The callers then move to a new key, so that they also race to create counters during faults. */
const CALLS_PER_COUNTER = 100;

it(`counts each sum and update once, in a linearizable order (RAFTKV_SEED=${SEED})`, async () => {
  const { addresses } = cluster;
  const clients = addresses.map((_, first) =>
    connect({ nodes: [...addresses.slice(first), ...addresses.slice(0, first)], timeoutMs: 60_000 }),
  );
  onTestFinished(async () => void (await Promise.all(clients.map((client) => client.close()))));
  const histories = new Map<string, Operation<CounterCall, number | null>[]>();
  const counts = { sum: 0, update: 0, read: 0 };
  let started = 0;
  let isOver = false;

  const keepCalling = async (store: RaftkvClient, client: number, input: CounterCall) => {
    while (!isOver) {
      const key = `counter${Math.floor(started++ / CALLS_PER_COUNTER)}`;
      const history = histories.get(key) ?? [];
      histories.set(key, history);
      const call = performance.now();
      const output = await COUNTER_CALLS[input](store, key);
      history.push({ client, input, output, call, return: performance.now() });
      counts[input]++;
    }
  };
  const working = Promise.all(clients.flatMap((store, i) => CALLERS.map((input) => keepCalling(store, i, input))));
  await Promise.race([disturb(performance.now() + (SECONDS * 1000) / 2, () => cluster.leader()), working]);
  isOver = true;
  await working;

  const totals = await random.pick(clients).getMany(['sums', ...histories.keys()]);
  expect(Number(totals.get('sums'))).toBe(counts.sum);
  for (const [key, history] of histories) {
    expect(Number(totals.get(key) ?? 0), key).toBe(history.filter(({ input }) => input !== 'read').length);
    expect(check(counterModel, history, { timeLimitMs: 60_000 }).verdict, key).toBe('linearizable');
  }
  expect(histories.size).toBeGreaterThan(1);
  console.log(`${JSON.stringify(counts)} on ${histories.size} counters (RAFTKV_SEED=${SEED})`);
});
