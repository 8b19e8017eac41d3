import { once } from 'node:events';
import { renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import type { Client, RaftkvClient, RaftkvTransaction } from '../../src/client/api.ts';
import { connect } from '../../src/client/main.ts';
import { hold, lock, tryLock } from '../../src/coordination/main.ts';
import { upkeepOf } from '../client/support.ts';
import { type Cluster, createCluster, showLogOfFailure, until } from '../support/cluster.ts';
import { runCommand } from '../support/node-process.ts';
import { passwordOf } from '../support/users.ts';

/** Promises that the application simulator checks, on three real nodes with passwords, permissions and quotas. */

/** Commands log in as the first user. */
const USERS = ['ops', 'shop', 'deploy', 'worker'];
/** No lock is renewed, and so checked, during a test. */
const TTL = { ttlSeconds: 3600 };
const RUSH_SIZE = 200;
const quotas: Record<string, { bytesMax: number }> = { 'files:': { bytesMax: 100_000 } };

let cluster: Cluster;
showLogOfFailure(() => cluster);
beforeAll(async () => {
  cluster = await createCluster({ settings: { authFile: 'users.txt', permissionsFile: 'permissions.json' } });
  const logins = USERS.map((user) => `${user}:${passwordOf(user)}\n`).join('');
  writeFileSync(join(cluster.folder, 'users.txt'), logins, { mode: 0o600 });
  writePermissions();
  await cluster.heal();
  await until('a healthy cluster', async () => (await cluster.command('status', '--strict')).code === 0 || undefined);
});
afterAll(() => cluster?.stop());

const times = <Result>(length: number, run: (i: number) => Promise<Result>) =>
  Promise.all(Array.from({ length }, (_, i) => run(i)));

function writePermissions(workerGrants = ['jobs:']): void {
  const all = { write: [''] };
  const users = { ops: { ...all, admin: 'full' }, shop: all, deploy: all, worker: { write: workerGrants } };
  writeFileSync(join(cluster.folder, 'new.json'), JSON.stringify({ users, quotas }));
  renameSync(join(cluster.folder, 'new.json'), join(cluster.folder, 'permissions.json'));
}

function connectAs(user: string, nodes = cluster.addresses): RaftkvClient {
  const client = connect({ nodes, user, password: passwordOf(user), timeoutMs: 60_000 });
  onTestFinished(() => client.close());
  return client;
}

/** Waits until `call` has the outcome on every node: an error's code, or `done`. */
async function untilOnAllNodes(user: string, call: (client: RaftkvClient) => Promise<unknown>, outcome: string) {
  for (const address of cluster.addresses) {
    const client = connectAs(user, [address]);
    await until(`${outcome} on ${address}`, async () => {
      const actual = await call(client).then(
        () => 'done',
        ({ code }) => code,
      );
      return actual === outcome || undefined;
    });
  }
}

async function lowerQuotaBelowUse(prefix: string): Promise<void> {
  quotas[prefix] = { bytesMax: 1 };
  writePermissions();
  const addItem = (client: RaftkvClient) => client.set(`${prefix}new`, '').then(() => client.delete(`${prefix}new`));
  await untilOnAllNodes('shop', addItem, 'QUOTA_EXCEEDED');
}

describe('an update that is not awaited', () => {
  it.each<[string, (store: RaftkvClient) => Promise<unknown>, unknown, string | null]>([
    ['delete', (store) => store.delete('login'), true, null],
    ['set', (store) => store.set('login', '{}'), undefined, '{}'],
    ['get', (store) => store.get('login'), '{"user":"ada","seen":1}', '{"user":"ada","seen":1}'],
  ])('takes effect before a later %s', async (_, call, result, stored) => {
    const store = connectAs('shop');
    await store.setJson('login', { user: 'ada' });
    const update = store.updateJson<object>('login', (value) => ({ ...value, seen: 1 }));
    const actual = await call(store);
    await update;
    expect([actual, await store.get('login')]).toEqual([result, stored]);
  });
});

describe('unawaited calls on one key are pipelined', () => {
  const CALLS = 400;
  const increment = (text: string | null) => `${Number(text) + 1}`;
  const order = (store: RaftkvClient, key: string, by: number, customer?: number) =>
    store.transact(async ({ sum }) => {
      sum(key, by);
      if (customer !== undefined) sum(`${key}:${customer}`, 1);
    });

  /** Calls that wait for each other settle in separate event loop iterations, and pipelined ones in a few. */
  async function runCountingIterations(call: (i: number) => Promise<unknown>) {
    let [iterations, isCounted] = [0, false];
    const count = () => {
      if (isCounted) return;
      isCounted = true;
      iterations++;
      setImmediate(() => (isCounted = false));
    };
    const calls = [];
    for (let i = 0; i < CALLS; i++) {
      calls.push(call(i).finally(count));
      // A transaction takes its place a few microtasks after the call.
      for (let microtasks = 0; microtasks < 8; microtasks++) await null;
    }
    return { results: await Promise.all(calls), iterations };
  }

  it.each<[string, (store: RaftkvClient, key: string, i: number) => Promise<unknown>, number]>([
    [
      'orders with one read of the revenue',
      (store, key, i) => (i === 10 ? store.get(key) : order(store, key, 1, i % 2 ? i : undefined)),
      CALLS - 1,
    ],
    ['rentals and returns', (store, key, i) => order(store, key, i % 2 ? -1 : 1, i), 0],
    [
      'sums and orders that read the prices',
      (store, key, i) =>
        store.transact(async ({ get, set, sum }) => {
          await get(key);
          if (i % 2) sum(`${key}:${i}`, 1);
          else set(`${key}:${i}`, 'order');
        }),
      0,
    ],
    [
      'update and getMany',
      (store, key, i) => (i % 2 ? store.getMany([key, 'other']) : store.update(key, increment)),
      CALLS / 2,
    ],
    ['update and incr', (store, key, i) => (i % 2 ? store.incr(key) : store.update(key, increment)), CALLS],
    ['update and orders', (store, key, i) => (i % 2 ? order(store, key, 1, i) : store.update(key, increment)), CALLS],
  ])('for %s', async (name, call, total) => {
    const store = connectAs('shop');
    const key = name.replaceAll(' ', '-');
    await store.set(key, '0');
    const { iterations } = await runCountingIterations((i) => call(store, key, i));
    expect(Number(await store.get(key))).toBe(total);
    expect(iterations).toBeLessThan(CALLS / 4);
  });

  it('while a quota refuses both the updates and the increments between them', async () => {
    const store = connectAs('shop');
    await lowerQuotaBelowUse('closed:');
    const call = (i: number) => (i % 2 ? store.incr('closed:n') : store.update('closed:n', increment));
    const { results, iterations } = await runCountingIterations((i) => call(i).catch(({ code }) => code));
    expect(new Set(results)).toEqual(new Set(['QUOTA_EXCEEDED']));
    expect(iterations).toBeLessThan(CALLS / 4);
  });

  it.each([100, 2])('while one in %i is an update that exceeds a quota', async (period) => {
    const store = connectAs('shop');
    const key = `full${period}:cart`;
    await store.set(key, 'tea');
    await lowerQuotaBelowUse(`full${period}:`);
    const grow = () => store.update(key, (cart) => `${cart} milk`).catch(({ code }) => code);
    const { results, iterations } = await runCountingIterations((i) => (i % period ? store.get(key) : grow()));
    expect(results).toEqual(results.map((_, i) => (i % period ? 'tea' : 'QUOTA_EXCEEDED')));
    expect(iterations).toBeLessThan(CALLS / 4);
  });
});

describe('a rush of transactions on one key', () => {
  /** Resolves once the rush is queued and committing. The functions are slow compared with a round trip. */
  async function startRush(store: RaftkvClient, isOpen: (transaction: RaftkvTransaction) => Promise<boolean>) {
    const stop = new AbortController();
    const rush = { orders: 0 };
    const order = async (transaction: RaftkvTransaction) => {
      if (!(await isOpen(transaction))) return false;
      const sold = Number(await transaction.get('hot'));
      await sleep(100);
      transaction.set('hot', `${sold + 1}`);
      return true;
    };
    const customers = times(RUSH_SIZE, async () => {
      try {
        while (await store.transact(order, { signal: stop.signal })) rush.orders++;
      } catch (error) {
        if (!stop.signal.aborted) throw error;
      }
    });
    onTestFinished(async () => {
      stop.abort();
      await customers;
    });
    await until('the first orders', async () => rush.orders >= 3 || undefined);
    return rush;
  }

  it('does not delay a transaction on a key that only a waiting one writes too', async () => {
    const store = connectAs('shop');
    const rush = await startRush(store, async () => true);
    let hasRun = false;
    const both = store.transact(async (transaction) => {
      const sold = Number(await transaction.get('hot'));
      const cold = Number(await transaction.get('cold'));
      // Its first attempt conflicts, so that it joins the queue.
      const { orders } = rush;
      if (!hasRun) await until('another order', async () => rush.orders > orders + 1 || undefined);
      hasRun = true;
      transaction.set('hot', `${sold + 1}`);
      transaction.set('cold', `${cold + 1}`);
    });
    both.catch(() => {});
    await until('the first attempt', async () => hasRun || undefined);
    const queuedAt = rush.orders;
    await until('two more orders', async () => rush.orders >= queuedAt + 2 || undefined);
    const before = rush.orders;
    await store.transact(async (transaction) =>
      transaction.set('cold', `${Number(await transaction.get('cold')) + 1}`),
    );
    expect(rush.orders - before).toBeLessThan(RUSH_SIZE / 10);
  });

  it('does not starve a transaction that writes a key that the rush only reads', async () => {
    const store = connectAs('shop');
    await store.set('sale', 'open');
    const rush = await startRush(store, async (transaction) => (await transaction.get('sale')) === 'open');
    const before = rush.orders;
    await store.transact(async (transaction) => {
      if ((await transaction.get('sale')) === 'open') transaction.set('sale', 'closed');
    });
    expect(rush.orders - before).toBeLessThan(RUSH_SIZE / 10);
    expect(await store.get('sale')).toBe('closed');
  });

  it('ends together once the product has sold out', async () => {
    const store = connectAs('shop');
    await store.set('stock', '3');
    let [running, runningMax] = [0, 0];
    const buy = async (transaction: RaftkvTransaction) => {
      const stock = Number(await transaction.get('stock'));
      if (stock > 0) transaction.set('stock', `${stock - 1}`);
      else runningMax = Math.max(runningMax, ++running);
      await sleep(100);
      if (stock === 0) running--;
      return stock > 0;
    };
    expect((await times(RUSH_SIZE, () => store.transact(buy))).filter(Boolean)).toHaveLength(3);
    expect(runningMax).toBeGreaterThan(RUSH_SIZE / 10);
  });
});

describe('a quota', () => {
  it('lets competing clients shorten a list while it is exceeded', async () => {
    const store = connectAs('shop');
    await store.setJson('lists:todo', Array(601).fill('task'));
    await lowerQuotaBelowUse('lists:');
    const failures: string[] = [];
    // With different steps, the list of a client that loses a race is longer than the stored one.
    const shorten = async (client: RaftkvClient, step: number) => {
      for (let i = 0; i < 100; i++)
        await client
          .updateJson<string[]>('lists:todo', (list) => list?.slice(step) ?? [])
          .catch(({ code }) => failures.push(code));
    };
    await Promise.all(cluster.addresses.map((address, i) => shorten(connectAs('shop', [address]), i + 1)));
    expect([failures, await store.getJson('lists:todo')]).toEqual([[], ['task']]);
  });

  it('lets a transaction increment a counter from 9 to 10 while it is exceeded', async () => {
    const store = connectAs('shop');
    await store.set('counts:sold', '9');
    await lowerQuotaBelowUse('counts:');
    expect(await store.transact((transaction) => transaction.incr('counts:sold'))).toBe(10n);
    expect(await store.get('counts:sold')).toBe('10');
  });

  it('does not block the undo of 300 renames in a prefix that uses 64 of its 100 kB', async () => {
    const [shop, deploy] = [connectAs('shop'), connectAs('deploy')];
    await times(300, (i) => shop.set(`files:old${100 + i}`, 'x'));
    const original = [...(await shop.list('files:')).keys()].sort();
    await times(300, (i) =>
      deploy.transact(async (transaction) => {
        transaction.set(`files:new${100 + i}`, (await transaction.get(`files:old${100 + i}`)) ?? '');
        transaction.delete(`files:old${100 + i}`);
      }),
    );
    expect((await shop.list('files:new')).size).toBe(300);
    const { code, stderr } = await runCommand([
      'undo',
      '--config',
      cluster.operatorFile,
      '--user',
      'deploy',
      '--apply',
    ]);
    expect(code, stderr).toBe(0);
    expect([...(await shop.list('files:')).keys()].sort()).toEqual(original);
  });
});

it('a holder notices that its lock was deleted after its grant was briefly removed', async () => {
  const [worker, shop] = [connectAs('worker'), connectAs('shop')];
  const held = await lock(worker, 'jobs:nightly', TTL);
  const polls = vi.spyOn(upkeepOf(worker), 'getMany');
  writePermissions([]);
  await until('a denied poll', async () => polls.mock.settledResults.find(({ type }) => type === 'rejected'));
  writePermissions();
  await untilOnAllNodes('worker', (client) => client.get('jobs:nightly'), 'done');
  expect(held.signal.aborted).toBe(false);
  await shop.delete('jobs:nightly');
  // The measure is another holder, which a wrapper restricts to polling.
  const polling = { ...shop };
  for (let losses = 0; losses < 10 && !held.signal.aborted; losses++) {
    const { signal } = await lock(polling, 'jobs:other', TTL);
    await Promise.all([once(signal, 'abort'), shop.delete('jobs:other')]);
  }
  expect(held.signal.reason).toMatchObject({ code: 'LOCK_LOST' });
});

it('a write right after its grant was restored survives the loss of its node', async () => {
  const worker = connectAs('worker');
  let address = '';
  worker.on('connect', ({ node }) => (address = node));
  const isAllowed = () =>
    worker.set('jobs:probe', '').then(
      () => true,
      () => undefined,
    );
  writePermissions([]);
  await untilOnAllNodes('worker', (client) => client.set('jobs:probe', ''), 'ACCESS_REFUSED');
  expect(await isAllowed()).toBeUndefined();
  writePermissions();
  await untilOnAllNodes('worker', (client) => isAllowed().then(() => client.set('jobs:probe', '')), 'done');
  const id = cluster.nodes[cluster.addresses.indexOf(address)]?.id ?? 0;
  cluster.pause(id);
  onTestFinished(() => cluster.resume(id));
  expect(await worker.incr('jobs:done')).toBe(1n);
});

describe('through a wrapper that awaits something before `add` and `set`', () => {
  const delayed =
    <Args extends unknown[], Result>(call: (...args: Args) => Promise<Result>) =>
    async (...args: Args) => {
      await null;
      return call(...args);
    };
  const wrap = (store: Client): Client => ({ ...store, add: delayed(store.add), set: delayed(store.set) });

  it.each<[string, (client: Client, key: string) => Promise<{ release(): Promise<void> } | null>]>([
    ['tryLock', (client, key) => tryLock(client, key, TTL)],
    ['lock', (client, key) => lock(client, key, { ...TTL, signal: AbortSignal.timeout(30_000) })],
    ['hold', (client, key) => hold(client, key, 'up', TTL)],
  ])('%s takes a free key, and its release deletes it', async (key, take) => {
    const store = connectAs('shop');
    const held = await take(wrap(store), key);
    expect(held).not.toBeNull();
    expect(await store.get(key)).not.toBeNull();
    await held?.release();
    expect(await store.get(key)).toBeNull();
  });
});
