import { readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import {
  connect,
  counter,
  keyPart,
  type Lock,
  lock,
  type RaftkvClient,
  runEveryPeriod,
  type TransactionContext,
} from '../../src/library/main.ts';
import { type Cluster, showLogOfFailure, startCluster, until } from '../support/cluster.ts';
import { findIn } from './recipe-project.ts';
import { nullIfOutOfBounds } from './trials/charges.ts';
import { evaluate } from './trials/guide-code.ts';
import { findServices, followLimits, openNearCache, recipes, registerService, runScheduler } from './trials/shown.ts';

/** Runs the recipes that the guides show against one real cluster. */

const root = resolve(import.meta.dirname, '../..');

let cluster: Cluster;
let store: RaftkvClient;
const clients: RaftkvClient[] = [];
showLogOfFailure(() => cluster);
beforeAll(async () => {
  cluster = await startCluster({ inProcess: true });
  store = newClient();
});
afterAll(async () => {
  for (const client of clients) client.close();
  await cluster?.stop();
});

function newClient(): RaftkvClient {
  const client = connect({ nodes: cluster.addresses });
  clients.push(client);
  return client;
}

/** Kills and restarts the leader while `work` runs. */
async function withoutLeader<T>(work: Promise<T>): Promise<T> {
  const leader = await cluster.leader();
  await cluster.kill(leader);
  await cluster.leader(leader);
  await cluster.start(leader);
  return work;
}

/** Returns whether the transfer has committed. */
const transfer = (client: Pick<RaftkvClient, 'transact'>, ...args: unknown[]) =>
  client
    .transact((each) => recipes.transfer(each, ...args))
    .then(
      () => true,
      (error) => nullIfOutOfBounds(error) ?? false,
    );
const placeOrder = (client: Pick<RaftkvClient, 'transact'>, order: object) =>
  client.transact((each) => recipes.placeOrder(each, order));

it.each(['reconnecting', 'denied'])('the service list keeps its addresses while its mirror is %s', async (status) => {
  const mirror = { status, lastError: new Error('refused'), items: new Map([['a', { value: Buffer.from('x') }]]) };
  const getAddresses = await findServices({ follow: vi.fn().mockResolvedValue(mirror) }, 'api');
  expect(getAddresses()).toEqual(['x']);
});

describe('the recipe', () => {
  it('for sessions keeps an active session alive', async () => {
    const id = await recipes.createSession(store, 'ada');
    await store.touch(`session:${id}`, 60);
    expect(await recipes.readSession(store, id)).toEqual({ user: 'ada' });
    expect((await store.getItem(`session:${id}`))?.ttlSeconds).toBeGreaterThan(1700);
    expect(await recipes.readSession(store, 'unknown')).toBeNull();
  });

  it('for a rate limit admits only the allowed number of requests, through any node', async () => {
    const limit = { requests: 5, seconds: 3600 };
    const answers = await Promise.all(Array.from({ length: 8 }, () => recipes.isAllowed(newClient(), 'ada', limit)));
    expect(answers.filter(Boolean)).toHaveLength(5);
  });

  it('for a rate limit keeps different limits of one user apart', async () => {
    // All of these windows have the same number, and none ends during the test.
    const seconds = 1_100_000_000;
    for (const change of [{ requests: 100 }, {}, { seconds: seconds + 1 }, { name: 'login' }, { seconds: 1.2 }])
      expect(await recipes.isAllowed(store, 'grace', { requests: 1, seconds, ...change })).toBe(true);
    expect(await recipes.isAllowed(store, 'grace', { requests: 1, seconds })).toBe(false);
  });

  it.each(['Ada Lovelace', '名'.repeat(300)])('accepts any text from users (%#)', async (text) => {
    const id = await recipes.createSession(store, text);
    expect(await recipes.readSession(store, id)).toEqual({ user: text });
    expect(await recipes.readSession(store, text)).toBeNull();
    expect(await recipes.logOutEverywhere(store, text)).toBe(1);
    expect(await recipes.isAllowed(store, text, { requests: 1, seconds: 3600 })).toBe(true);
    const app = connect({ nodes: cluster.addresses, keyPrefix: 'app:' });
    clients.push(app);
    await recipes.saveUser(app, { id: text, email: text });
    await expect(recipes.saveUser(app, { id: 'other', email: text })).rejects.toThrow('another user');
  });

  it('for a lock admits one holder at a time, even while the leader is killed', async () => {
    const tokens: bigint[] = [];
    let working = 0;
    const work = async ({ token }: Lock) => {
      working++;
      tokens.push(token);
      await store.set('step', `${token}`);
      expect(working).toBe(1);
      working--;
    };
    const programs = Array.from({ length: 4 }, () => lock(newClient(), 'lock', { ttlSeconds: 10 }, work));
    await withoutLeader(Promise.all(programs));
    expect(tokens).toHaveLength(4);
    expect(tokens).toEqual([...tokens].sort((a, b) => (a < b ? -1 : 1)));
  });

  it('for a leader election has one leader at a time, and elects a successor', async () => {
    const jobs: string[] = [];
    const stops = new Map(['a', 'b'].map((name) => [name, new AbortController()]));
    const programs = [...stops].map(([name, stop]) =>
      runScheduler(
        newClient(),
        async () => {
          jobs.push(name);
          await store.set('job', name);
          if (jobs.filter((job) => job === name).length === 5) stop.abort();
        },
        stop.signal,
      ),
    );
    await Promise.all(programs);
    expect([...new Set(jobs)]).toHaveLength(2);
    expect(jobs.slice(0, 5).every((job) => job === jobs[0])).toBe(true);
  });

  it('for cron jobs completes each period once, although runs fail and servers take turns', async () => {
    const onError = vi.fn();
    const periodMs = 100;
    const failure = new Error('the first run fails');
    let runs = 0;
    const job = async (transaction: TransactionContext, date: Date) => {
      await transaction.incr(`report:${date.getTime() / periodMs}`);
      if (++runs === 1) throw failure;
    };
    const stops = [new AbortController(), new AbortController(), new AbortController()];
    const servers = stops.map(({ signal }) =>
      runEveryPeriod(newClient(), 'report', { periodMs, signal, onError }, job),
    );
    for (const stop of stops) {
      const { size } = await store.list('report:');
      await until('two more periods', async () => (await store.list('report:')).size >= size + 2 || undefined);
      stop.abort();
    }
    await Promise.all(servers);
    const reports = [...(await store.list('report:'))].map(([key, { value }]) => [Number(key.slice(7)), `${value}`]);
    expect(reports).toEqual(reports.map((_, i) => [Number(reports[0]?.[0]) + i, '1']));
    expect(onError).toHaveBeenCalledWith(failure);
  });

  it('for flags reports a value that is not JSON, and lists the others', async () => {
    await Promise.all([store.set('flag:a', 'true'), store.set('flag:banner', 'on'), store.set('flag:c', '3')]);
    const client = connect({ nodes: cluster.addresses });
    clients.push(client);
    const { items } = await client.followJson('flag:');
    const onInvalid = vi.fn();
    expect(Object.fromEntries(recipes.validEntries(items, onInvalid))).toEqual({ 'flag:a': true, 'flag:c': 3 });
    expect(onInvalid.mock.calls).toEqual([['flag:banner', expect.objectContaining({ code: 'REQUEST_REFUSED' })]]);
  });

  it('for counters counts exactly once while the leader dies', async () => {
    const counters = Array.from({ length: 3 }, () => counter(newClient(), 'orders'));
    const additions = counters.map(async (orders) => {
      for (let i = 0; i < 20; i++) await orders.add();
    });
    await withoutLeader(Promise.all(additions));
    expect(await counter(store, 'orders').total()).toBe(60n);
  });

  it('for sessions accepts an id object, as database drivers return', async () => {
    const user = { toString: () => '507f1f77' };
    await recipes.createSession(store, user);
    expect(await recipes.logOutEverywhere(store, user)).toBe(1);
  });

  it('for logging out ends all sessions of a user, and of no other', async () => {
    const sessions = await Promise.all(['ada', 'ada', 'ada:b'].map((user) => recipes.createSession(store, user)));
    expect(await recipes.logOutEverywhere(store, 'ada')).toBeGreaterThanOrEqual(2);
    expect(await Promise.all(sessions.map((id) => recipes.readSession(store, id)))).toEqual([
      null,
      null,
      { user: 'ada:b' },
    ]);
  });

  it('for logging out also ends sessions that are being changed', async () => {
    const ids = await Promise.all(Array.from({ length: 30 }, () => recipes.createSession(store, 'busy')));
    const writer = newClient();
    const change = (id: string) =>
      writer.updateJson<{ views?: number } | null>(
        recipes.sessionKey(id),
        (old) => old && { views: (old.views ?? 0) + 1 },
      );
    let isChanging = true;
    await Promise.all(ids.map(change));
    const loops = ids.map(async (id) => {
      while (isChanging) await change(id);
    });
    const count = await recipes.logOutEverywhere(store, 'busy').finally(() => {
      isChanging = false;
    });
    await Promise.all(loops);
    expect({ count, left: (await store.list('session:busy:')).size }).toEqual({ count: 30, left: 0 });
  });

  it('for transfers preserves the total while the leader dies', async () => {
    const accounts = ['account:1', 'account:2', 'account:3'];
    await Promise.all(accounts.map((account) => store.set(account, '100')));
    const moves = accounts.map(async (from, i) => {
      const client = newClient();
      const to = accounts[(i + 1) % accounts.length];
      for (let n = 0; n < 10; n++) expect(await transfer(client, from, to, 5 * i)).toBe(true);
    });
    await withoutLeader(Promise.all(moves));
    expect([...(await store.getMany(accounts)).values()]).toEqual(['200', '50', '50']);
    expect(await transfer(store, 'account:3', 'account:1', 51)).toBe(false);
  });

  it.each([-1, 0.5, Number.NaN, 2 ** 53, '1', undefined])('for transfers and orders rejects %j', async (count) => {
    const keys = ['stock:pears', 'stock:plums'];
    await Promise.all(keys.map((key) => store.set(key, '5')));
    await expect(transfer(store, ...keys, count)).rejects.toThrow(RangeError);
    const lines = [
      { product: 'pears', count: 1 },
      { product: 'plums', count },
    ];
    await expect(placeOrder(store, { id: 'invalid', lines })).rejects.toThrow(RangeError);
    expect([...(await store.getMany([...keys, 'order:invalid'])).values()]).toEqual(['5', '5']);
  });

  it('for transfers needs the balance even if both accounts are the same', async () => {
    await store.set('own', '5');
    expect(await transfer(store, 'own', 'own', 5)).toBe(true);
    expect(await transfer(store, 'own', 'own', 6)).toBe(false);
    expect(await store.get('own')).toBe('5');
  });

  it('for transfers refuses a debtor, and pays a debt off', async () => {
    await Promise.all([store.set('debtor', '100'), store.set('friend', '50')]);
    await counter(store, 'debtor').add(-130);
    expect(await transfer(store, 'debtor', 'friend', 1_000_000)).toBe(false);
    expect(await transfer(store, 'debtor', 'debtor', 1)).toBe(false);
    expect(await transfer(store, 'friend', 'debtor', 50)).toBe(true);
    expect([...(await store.getMany(['debtor', 'friend'])).values()]).toEqual(['20', '0']);
  });

  it('for transfers loses nothing to an account that is full, and creates nothing from a missing one', async () => {
    const full = `${2n ** 63n - 1n}`;
    await Promise.all([store.set('payer', '5'), store.set('full', full)]);
    await expect(store.transact((each) => recipes.transfer(each, 'payer', 'full', 1))).rejects.toMatchObject({
      key: 'full',
    });
    expect(await transfer(store, 'nobody', 'payer', 1)).toBe(false);
    expect([...(await store.getMany(['payer', 'full', 'nobody'])).values()]).toEqual(['5', full]);
  });

  it('for transfers and orders never conflicts on a busy counter', async () => {
    await Promise.all([store.set('stock:busy', '20'), store.set('busy', '20')]);
    const client = newClient();
    let runs = 0;
    const counting: Pick<RaftkvClient, 'transact'> = {
      transact: (work) =>
        client.transact((transaction) => {
          runs++;
          return work(transaction);
        }),
    };
    const calls = Array.from({ length: 20 }, (_, i) => [
      placeOrder(counting, { id: `busy${i}`, lines: [{ product: 'busy', count: 1 }] }),
      transfer(counting, 'busy', 'payee', 1),
    ]);
    await Promise.all(calls.flat());
    expect(runs).toBe(40);
    expect([...(await store.getMany(['stock:busy', 'busy', 'payee'])).values()]).toEqual(['0', '0', '20']);
    await store.deleteAll('order:busy');
  });

  it('for orders adds up the lines of one product, and names its key', async () => {
    const app = connect({ nodes: cluster.addresses, keyPrefix: 'app:' });
    clients.push(app);
    await app.set(`stock:${keyPart('green tea')}`, '3');
    const lines = Array(2).fill({ product: 'green tea', count: 2 });
    await expect(placeOrder(app, { id: '1', lines })).rejects.toMatchObject({
      reason: 'OUT_OF_BOUNDS',
      key: 'stock:green%20tea',
    });
    expect(await app.get('order:1')).toBeNull();
  });

  it('for orders takes the stock once if a transaction places the same order twice at once', async () => {
    const app = connect({ nodes: cluster.addresses, keyPrefix: 'twice:' });
    clients.push(app);
    await app.set('stock:tea', '10');
    const order = { id: '1', lines: [{ product: 'tea', count: 2 }] };
    const results = await app.transact((each) => Promise.all([1, 2].map(() => recipes.placeOrder(each, order))));
    expect({ results, stock: await app.get('stock:tea') }).toEqual({ results: [true, false], stock: '8' });
  });

  it('for orders commits no payment if the order is not awaited', async () => {
    const app = connect({ nodes: cluster.addresses, keyPrefix: 'unawaited:' });
    clients.push(app);
    await app.set('stock:tea', '10');
    const paying = app.transact((each) => {
      each.set('paid', '1');
      recipes.placeOrder(each, { id: '1', lines: [{ product: 'tea', count: 2 }] }).catch(() => {});
    });
    await expect(paying).rejects.toMatchObject({ code: 'REQUEST_INVALID' });
    expect([...(await app.list('')).keys()]).toEqual(['stock:tea']);
  });

  it('for cron jobs, as the guide shows it, delivers reports beside a busy sale', async () => {
    const guide = readFileSync(join(root, 'docs/guides/locks.md'), 'utf8');
    const [code = ''] = /^const schedule = [\s\S]*?^}\);/m.exec(guide) ?? [];
    const shop = connect({ nodes: cluster.addresses, keyPrefix: 'sale:' });
    clients.push(shop);
    await shop.set('stock:tea', '1000000000');
    let orders = 0;
    const buy = () => placeOrder(shop, { id: orders++, lines: [{ product: 'tea', count: 1 }] });
    const stop = new AbortController();
    const buyers = Array.from({ length: 8 }, async () => {
      while (!stop.signal.aborted) await buy();
    });
    // On any machine, the stock then changes between each read and its commit.
    const buildReport = (_date: Date, left: string) => buy().then(() => left);
    const scope = { store: shop, runEveryPeriod, signal: stop.signal, buildReport };
    const body = `return (async () => { ${code.replace('86_400_000', '50')} })()`;
    const reporting = new Function(...Object.keys(scope), body)(...Object.values(scope));
    try {
      await until('three reports', async () => (await shop.list('report:')).size >= 3 || undefined);
    } finally {
      stop.abort();
      await Promise.all([reporting, ...buyers]);
    }
    const counts = [...(await shop.list('report:')).values()].map(({ value }) => Number(value));
    expect(counts).toEqual([...new Set(counts)].sort((a, b) => b - a));
  });

  it('for an index maps each address to exactly one user', async () => {
    await recipes.saveUser(store, { id: '1', email: 'ada@example.org' });
    await recipes.saveUser(store, { id: '1', email: 'lovelace@example.org' });
    const taken = recipes.saveUser(store, { id: '2', email: 'lovelace@example.org' });
    await expect(taken).rejects.toThrow('belongs to another user');
    expect(await store.getMany(['email:ada@example.org', 'email:lovelace@example.org', 'user:2'])).toEqual(
      new Map([['email:lovelace@example.org', '1']]),
    );
  });

  it('for an index gives one account to addresses that differ only in case', async () => {
    await recipes.saveUser(store, { id: 'grace', email: 'Grace@Example.org' });
    for (const email of ['grace@example.org', 'GRACE@example.org'])
      await expect(recipes.saveUser(store, { id: 'second', email })).rejects.toThrow('belongs to another user');
    await recipes.saveUser(store, { id: 'grace', email: 'grace@EXAMPLE.org' });
    expect(await store.get('email:grace@example.org')).toBe('grace');
  });

  it("for an index respects and replaces entries with capitals, and deletes no other user's", async () => {
    const app = connect({ nodes: cluster.addresses, keyPrefix: 'capitals:' });
    clients.push(app);
    for (const [id, email] of Object.entries({ a: 'Alan@x', b: 'Bob@x', c: 'bob@x' }))
      await Promise.all([app.setJson(`user:${id}`, { id, email }), app.set(`email:${email}`, id)]);
    await expect(recipes.saveUser(app, { id: 'd', email: 'Alan@x' })).rejects.toThrow('belongs to another user');

    const page = readFileSync(join(root, 'docs/reference/earlier-releases.md'), 'utf8');
    const error = vi.fn();
    await evaluate(findIn(page, /^(for await .*saveUser.*)$/m), { ...recipes, store: app, console: { error } });
    expect(error.mock.calls).toEqual([[new Error('Bob@x belongs to another user')]]);

    await recipes.saveUser(app, { id: 'b', email: 'Robert@x' });
    const index = [...(await app.list('email:'))].map(([key, { value }]) => `${key} ${value}`);
    expect(index).toEqual(['email:alan@x a', 'email:bob@x c', 'email:robert@x b']);
  });

  it('for orders never oversells', async () => {
    await Promise.all([store.set('stock:tea', '5'), store.set('stock:milk', '100')]);
    const lines = [
      { product: 'milk', count: 1 },
      { product: 'tea', count: 1 },
    ];
    const placed = await Promise.allSettled(
      Array.from({ length: 8 }, (_, id) => placeOrder(newClient(), { id: `${id}`, lines })),
    );
    expect(placed.filter(({ status }) => status === 'fulfilled')).toHaveLength(5);
    expect(placed).toContainEqual({ status: 'rejected', reason: expect.objectContaining({ key: 'stock:tea' }) });
    expect(await store.getMany(['stock:tea', 'stock:milk'])).toEqual(
      new Map([
        ['stock:tea', '0'],
        ['stock:milk', '95'],
      ]),
    );
    expect((await store.list('order:')).size).toBe(5);
  });

  it('for service discovery lists the running services', async () => {
    await registerService(newClient(), 'api:v2', '10.0.0.9');
    const services = await findServices(newClient(), 'api');
    const held = await Promise.all(
      ['10.0.0.1', '10.0.0.2'].map((address) => registerService(newClient(), 'api', address)),
    );
    await until('both services', async () => services().length === 2 || undefined);
    await held[0]?.release();
    await until('one service', async () => services().length === 1 || undefined);
    expect(services()).toEqual(['10.0.0.2']);
    await held[1]?.release();
  });

  it('for configuration reports the value, and each change, while the leader dies', async () => {
    const stop = new AbortController();
    const seen: unknown[] = [];
    await store.set('config:limits', '{"colour":"red"}');
    const onChange = (value: unknown) => void seen.push(value);
    const following = followLimits(newClient(), onChange, stop.signal);
    await until('the value', async () => seen.length === 1 || undefined);
    await withoutLeader(store.set('config:limits', '{"colour":"blue"}'));
    await store.set('config:limits2', '{"colour":"green"}');
    await until('the change', async () => seen.length === 2 || undefined);
    stop.abort();
    await following;
    expect(seen).toEqual([{ colour: 'red' }, { colour: 'blue' }]);
  });

  it('for a near cache reads from memory, and returns the latest value on request', async () => {
    await store.set('price:tea', 'old');
    const { prices, price } = await openNearCache(newClient());
    expect(price).toBe('old');
    await store.set('price:tea', 'new');
    await prices.current();
    expect(`${prices.items.get('price:tea')?.value}`).toBe('new');
  });

  it('for a cache keeps a 64-bit id', async () => {
    const row = { id: 1234567890123456789n };
    expect(await recipes.readCached(store, 'large-id', async () => row)).toEqual(row);
    expect(await recipes.readCached(store, 'large-id', async () => null)).toEqual(row);
  });

  it('for a cache returns a missing row without caching it', async () => {
    expect(await recipes.readCached(store, 'missing-row', async () => undefined)).toBeUndefined();
    expect(await recipes.readCached(store, 'missing-row', async () => 'inserted')).toBe('inserted');
  });

  it('for a cache never keeps a value that was changed while it was loaded', async () => {
    let row = 'old';
    const load = async () => row;
    expect(await recipes.readCached(store, 'row', load)).toBe('old');
    row = 'changed without the cache';
    expect(await recipes.readCached(store, 'row', load)).toBe('old');
    const write = (value: string) => async () => {
      row = value;
    };
    await recipes.changeCached(store, 'row', write('new'));
    const loadWhileItChanges = async () => {
      const loaded = row;
      await recipes.changeCached(store, 'row', write('newest'));
      return loaded;
    };
    expect(await recipes.readCached(store, 'row', loadWhileItChanges)).toBe('new');
    expect(await recipes.readCached(store, 'row', load)).toBe('newest');
  });
});
