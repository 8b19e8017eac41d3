/** What each adapter call costs: no more round trips than in the Redis adapter that it replaces. */
import { connect as connectTcp } from 'node:net';
import type { Options } from 'express-rate-limit';
import type { SessionData } from 'express-session';
import Keyv from 'keyv';
import { createStorage } from 'unstorage';
import { describe, expect, it, onTestFinished } from 'vitest';
import { keyvStore } from '../../src/adapters/keyv.ts';
import { rateLimitStore } from '../../src/adapters/rate-limit.ts';
import { type SessionStore, sessionStore } from '../../src/adapters/session.ts';
import raftkvDriver from '../../src/adapters/unstorage.ts';
import { systemClock } from '../../src/base/clock.ts';
import { createClient } from '../../src/client/client.ts';
import { serveStore } from '../support/client-port.ts';
import { FakeReplica } from '../support/fake-replica.ts';

/** `costOf` returns how often a call waited for the node, and how many writes it put into the log. */
async function newMeteredClient() {
  const replica = new FakeReplica();
  const { port } = await serveStore({}, replica);
  let [roundTrips, isWaiting] = [0, false];
  const dial = () => {
    const socket = connectTcp(port, '127.0.0.1').on('data', () => (isWaiting = false));
    const write = socket.write.bind(socket);
    return Object.assign(socket, {
      write(bytes: Buffer) {
        if (!isWaiting) roundTrips++;
        isWaiting = true;
        return write(bytes);
      },
    });
  };
  const options = { nodes: [`127.0.0.1:${port}`], nodeTimeoutMs: Infinity, timeoutMs: Infinity };
  const client = createClient(options, systemClock, () => 0, { dial, probeDelayMs: Infinity });
  onTestFinished(() => client.close());
  // Opens all connections, and finds out that the node has transactions.
  await Promise.all([client.get('a'), client.list('a'), client.touch('b', 1, '1')]);
  const costOf = async (call: () => unknown) => {
    [roundTrips, replica.proposals] = [0, []];
    await call();
    return { roundTrips, writes: replica.proposals.length };
  };
  return { client, costOf };
}

const READ = { roundTrips: 1, writes: 0 };
const WRITE = { roundTrips: 1, writes: 1 };

describe('sessions', () => {
  const cookie = () => ({ originalMaxAge: 600_000, expires: new Date(Date.now() + 600_000) });
  const renewed = (data: SessionData | null) => Object.assign(data ?? {}, { cookie: cookie() }) as SessionData;
  const VIEWS = {
    express: async (store: SessionStore) => store.touch('id', renewed(await store.get('id'))),
    Fastify: async (store: SessionStore) =>
      store.compareAndSet('id', 'id', renewed({ ...(await store.get('id')) } as SessionData)),
  };

  it.each(Object.entries(VIEWS))(
    'cost a read and a write per %s page view, or one read with touchAfter',
    async (_, view) => {
      const { client, costOf } = await newMeteredClient();
      const store = sessionStore(client);
      expect(await costOf(() => store.set('id', { cookie: cookie() }))).toEqual(WRITE);
      expect(await costOf(() => view(store))).toEqual({ roundTrips: 2, writes: 1 });
      expect(await costOf(() => view(sessionStore({ ...client })))).toEqual({ roundTrips: 2, writes: 1 });
      expect(await costOf(() => view(sessionStore(client, { touchAfter: 300 })))).toEqual(READ);
    },
  );

  it('cost a read and a write per Express request that changes its session', async () => {
    const { client, costOf } = await newMeteredClient();
    const store = sessionStore(client);
    await store.set('id', { cookie: cookie() });
    const load = () => new Promise<SessionData>((resolve) => store.load('id', (_, data) => data && resolve(data)));
    const change = async () => store.set('id', Object.assign(await load(), { cart: 'tea' }));
    expect(await costOf(change)).toEqual({ roundTrips: 2, writes: 1 });
  });

  it('pipeline the plain saves of one session', async () => {
    const { client, costOf } = await newMeteredClient();
    const store = sessionStore(client);
    const saveAll = () => Promise.all([1, 2, 3].map(() => store.set('id', { cookie: cookie() })));
    expect(await costOf(saveAll)).toEqual({ ...WRITE, writes: 3 });
  });

  describe.each(['a client', 'a wrapper'])('on %s', (kind) => {
    type Call = (store: SessionStore, data: SessionData, index: number) => Promise<unknown>;
    const CALLS: Record<string, Call> = {
      saves: (store, data) => store.set('id', data),
      'Fastify saves': (store, data) => store.compareAndSet('id', 'id', data),
      'cookie changes': (store, data, index) => {
        data.cookie.path = `/${index}`;
        return store.touch('id', data);
      },
      renewals: (store, data) => store.touch('id', data),
      logouts: (store) => Promise.all([store.destroy('id'), store.set('id', { cookie: cookie() })]),
    };
    const mixed: Call = async (store, data, index) => Object.values(CALLS)[index % 5]?.(store, data, index);

    it.each(Object.entries({ ...CALLS, 'mixed calls': mixed }))('share round trips among 100 %s', async (_, call) => {
      const { client, costOf } = await newMeteredClient();
      for (const touchAfter of [0, 300]) {
        const store = sessionStore(kind === 'a client' ? client : { ...client }, { touchAfter });
        await store.set('id', { cookie: cookie() });
        const load = () => new Promise<SessionData>((resolve) => store.load('id', (_, data) => data && resolve(data)));
        const loaded = await Promise.all(Array.from({ length: 100 }, load));
        const request = (data: SessionData, index: number) => [
          call(store, Object.assign(data, { cart: 'x'.repeat(100 - index) }), index),
          store.get('id'),
        ];
        const { roundTrips } = await costOf(() => Promise.all(loaded.flatMap(request)));
        expect(roundTrips).toBeLessThan(30);
      }
    });
  });

  it('cost one round trip to list, count or destroy', async () => {
    const { client, costOf } = await newMeteredClient();
    const store = sessionStore(client);
    await store.set('id', { cookie: cookie() });
    for (const list of [store.all, store.ids, store.length]) expect(await costOf(() => list())).toEqual(READ);
    expect(await costOf(() => store.destroy('id'))).toEqual(WRITE);
  });
});

it('a rate limit costs one round trip per call, also for the first hit of a window', async () => {
  const { client, costOf } = await newMeteredClient();
  const store = rateLimitStore(client, { prefix: 'limit:' });
  store.init?.({ windowMs: 600_000 } as Options);
  for (const call of [store.increment, store.increment, store.decrement, store.resetKey])
    expect(await costOf(() => call('visitor'))).toEqual(WRITE);
  expect(await costOf(() => store.get?.('visitor'))).toEqual(READ);
});

it('Keyv costs one round trip per call, and a second to iterate or clear', async () => {
  const { client, costOf } = await newMeteredClient();
  const keyv = new Keyv({ store: keyvStore(client) });
  const keys = ['a', 'b', 'c'];
  expect(await costOf(() => keyv.set('a', 1))).toEqual(WRITE);
  expect(await costOf(() => keyv.setMany(keys.map((key) => ({ key, value: 1 }))))).toEqual({ ...WRITE, writes: 3 });
  const iterate = async () => {
    for await (const _ of keyv.iterator?.(undefined) ?? []);
  };
  for (const read of [() => keyv.get('a'), () => keyv.has('a'), () => keyv.get(keys), () => keyv.hasMany(keys)])
    expect(await costOf(read)).toEqual(READ);
  expect(await costOf(iterate)).toEqual({ ...READ, roundTrips: 2 });
  expect(await costOf(() => keyv.delete('a'))).toEqual(WRITE);
  expect(await costOf(() => keyv.clear())).toEqual({ roundTrips: 2, writes: 2 });
});

it('unstorage costs one round trip per call, and a second to clear', async () => {
  const { client, costOf } = await newMeteredClient();
  const storage = createStorage({ driver: raftkvDriver({ base: 'unstorage', client }) });
  const items = ['a', 'b', 'c'].map((key) => ({ key, value: 1 }));
  expect(await costOf(() => storage.setItem('a', 1))).toEqual(WRITE);
  expect(await costOf(() => storage.setItems(items))).toEqual({ ...WRITE, writes: 3 });
  const reads = [
    () => storage.getItem('a'),
    () => storage.hasItem('a'),
    () => storage.getItems(items),
    () => storage.getKeys(),
  ];
  for (const read of reads) expect(await costOf(read)).toEqual(READ);
  expect(await costOf(() => storage.removeItem('a'))).toEqual(WRITE);
  expect(await costOf(() => storage.clear())).toEqual({ roundTrips: 2, writes: 2 });
});
