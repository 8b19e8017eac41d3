import type { Options } from 'express-rate-limit';
import type { SessionData } from 'express-session';
import Keyv from 'keyv';
import { createStorage } from 'unstorage';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { keyvStore } from '../../src/adapters/keyv.ts';
import { rateLimitStore } from '../../src/adapters/rate-limit.ts';
import { sessionStore } from '../../src/adapters/session.ts';
import raftkvDriver from '../../src/adapters/unstorage.ts';
import type { RaftkvClient } from '../../src/client/main.ts';
import { counter, currentLeader, hold, lead, lock, tryLock } from '../../src/coordination/main.ts';
import { Denials } from '../../src/server/access/denials.ts';
import { awaitWaiters } from '../coordination/support.ts';
import { connectPatiently, serveStore } from '../support/client-port.ts';
import { credentialsOf, loginsOf, passwordOf, permissionsOf, type UserTable } from '../support/users.ts';
import { answers, clientOf, dies, fakeNode } from './fake-node.ts';

const USERS: UserTable = { ops: { write: [''] }, shop: { write: ['shop:'] }, reader: { read: ['shop:'] } };
const TTL = { ttlSeconds: 60 };
const REFUSED = { code: 'ACCESS_REFUSED', message: expect.stringMatching(/permission denied: user \w+ lacks/) };

async function serve(users = USERS) {
  const denials = new Denials({ warn() {} });
  const credentials = credentialsOf(users);
  const { port, replica } = await serveStore({}, undefined, { credentials, denials });
  return {
    replica,
    denialCount: () => Object.values(denials.counts.enforced).reduce((sum, count) => sum + count),
    reload: (changed: UserTable) => credentials.replace(loginsOf(changed), permissionsOf(changed)),
    connectAs(user: string, keyPrefix = '') {
      const client = connectPatiently({ nodes: [`127.0.0.1:${port}`], user, password: passwordOf(user), keyPrefix });
      onTestFinished(() => client.close());
      return client;
    },
  };
}

const FEATURES: Readonly<Record<string, (store: RaftkvClient, other: RaftkvClient) => Promise<void>>> = {
  async 'a contended lock'(store, other) {
    const first = await lock(store, 'report', TTL);
    expect(await tryLock(other, 'report', TTL)).toBeNull();
    const waiting = lock(other, 'report', TTL);
    await awaitWaiters(store, 'report');
    await first.release();
    const second = await waiting;
    expect(second.token).toBeGreaterThan(first.token);
    await second.release();
  },
  async 'an election'(store, other) {
    let leader: string | null = null;
    await lead(store, 'leader', { ...TTL, value: 'me' }, async () => {
      leader = await currentLeader(other, 'leader');
    });
    expect([leader, await currentLeader(other, 'leader')]).toEqual(['me', null]);
  },
  async 'a hold'(store, other) {
    const held = await hold(store, 'workers/1', 'up', TTL);
    await other.delete('workers/1');
    await vi.waitFor(async () => expect(await other.get('workers/1')).toBe('up'), 60_000);
    await held.release();
  },
  async 'transactions, counters and listings'(store) {
    await store.transact(async (transaction) => {
      await transaction.get('a');
      transaction.set('b', '1');
      transaction.delete('c');
    });
    expect(await counter(store, 'count').add(-2)).toBe(-2n);
    expect(await store.touch('b', 60, (await store.getItem('b'))?.unique)).toBe(true);
    expect([...(await store.list('')).keys()]).toEqual(['b', 'count']);
    expect(await store.deleteAll('b')).toBe(1);
  },
  async follow(store, other) {
    const mirror = await store.follow('');
    await other.set('a', '1');
    await mirror.current();
    expect([...mirror.items.keys()]).toEqual(['a']);
  },
  async Keyv(store) {
    const keyv = new Keyv({ store: keyvStore(store), namespace: 'users', useKeyPrefix: false, throwOnErrors: true });
    const key = 'long'.repeat(100);
    await keyv.set(key, 1);
    expect(await keyv.get(key)).toBe(1);
    await keyv.clear();
    expect(await keyv.has(key)).toBe(false);
  },
  async unstorage(store) {
    const storage = createStorage({ driver: raftkvDriver({ base: 'unstorage', client: store, preConnect: true }) });
    const onChange = vi.fn();
    await storage.watch(onChange);
    await storage.setItem('a:b', 1);
    await vi.waitFor(() => expect(onChange).toHaveBeenCalledWith('update', 'a:b'), 60_000);
    expect(await storage.getKeys()).toEqual(['a:b']);
    await storage.dispose();
  },
  async 'express-session'(store) {
    const sessions = sessionStore(store);
    const data = { cookie: { originalMaxAge: null } } as SessionData;
    await sessions.set('id', data);
    await sessions.touch('id', data);
    expect(await sessions.ids()).toEqual(['id']);
    await sessions.clear();
    expect(await sessions.get('id')).toBeNull();
  },
  async 'express-rate-limit'(store) {
    const limits = rateLimitStore(store, { prefix: 'limit:' });
    limits.init?.({ windowMs: 60_000 } as Options);
    await limits.increment('visitor');
    expect((await limits.increment('visitor')).totalHits).toBe(2);
    await limits.resetAll?.();
    expect(await limits.get?.('visitor')).toBeUndefined();
  },
};

describe('a user who is confined to one prefix', () => {
  it.each(Object.entries(FEATURES))('can use %s without a denial', async (_, use) => {
    const { connectAs, denialCount } = await serve();
    await use(connectAs('shop', 'shop:'), connectAs('shop', 'shop:'));
    expect(denialCount()).toBe(0);
  });

  it('gets ACCESS_REFUSED from every kind of call outside of it', async () => {
    const store = (await serve()).connectAs('shop');
    const calls = [
      store.get('a'),
      store.getMany(['shop:a', 'a']),
      store.set('a', '1'),
      store.incr('a'),
      store.list('a'),
      store.follow('a'),
      store.watch(() => {}, new AbortController().signal),
      store.transact(async (transaction) => {
        for (const key of ['shop:a', 'a']) transaction.set(key, '1');
      }),
      lock(store, 'a', TTL),
      lead(store, 'a', TTL, async () => {}),
      hold(store, 'a', '1', TTL),
    ];
    expect(await Promise.all(calls.map((call) => call.catch((error: unknown) => error)))).toMatchObject(
      calls.map(() => REFUSED),
    );
    expect(await store.get('shop:a')).toBeNull();
  });

  it('has each allowed write applied once, among denied ones in the same session', async () => {
    const store = (await serve()).connectAs('shop');
    const keys = Array.from({ length: 600 }, (_, i) => (i % 50 === 7 ? `other:${i}` : 'shop:count'));
    const results = await Promise.allSettled(keys.map((key) => store.incr(key)));
    const codes = results.map((result) => (result.status === 'rejected' ? result.reason.code : 'ok'));
    expect(codes).toEqual(keys.map((key) => (key === 'shop:count' ? 'ok' : 'ACCESS_REFUSED')));
    expect(await store.get('shop:count')).toBe('588');
  });
});

describe('a user with read access only', () => {
  it('reads without a denial, and gets ACCESS_REFUSED for a write', async () => {
    const { connectAs, denialCount } = await serve();
    await connectAs('shop').set('shop:a', '1');
    const store = connectAs('reader');
    expect([await store.get('shop:a'), (await store.follow('shop:')).items.size, denialCount()]).toEqual(['1', 1, 0]);
    const readBoth = store.transact(async ({ get }) => [await get('shop:a'), await get('shop:b')]);
    expect(await readBoth).toEqual(['1', null]);
    await expect(store.set('shop:a', '2')).rejects.toMatchObject(REFUSED);
  });

  it('does not ask for a session again for each transaction that only reads', async () => {
    const { connectAs, denialCount } = await serve();
    const store = connectAs('reader');
    for (let i = 0; i < 5; i++) await store.transact(({ get }) => Promise.all([get('shop:a'), get('shop:b')]));
    expect(denialCount()).toBe(1);
  });

  it('has a transaction validated again if its connection is lost', async () => {
    const { connectAs, reload, replica } = await serve();
    const reading = connectAs('reader').transact(async ({ get }) => {
      const values = await Promise.all([get('shop:a'), get('shop:b')]);
      replica.hold = true;
      return values;
    });
    await vi.waitFor(() => expect(replica.pendingWrites).toBe(1), 60_000);
    // Removing the user closes the connection.
    reload({ ops: {} });
    reload(USERS);
    replica.release();
    expect(await reading).toEqual([null, null]);
  });
});

describe('a client with a password', () => {
  it('logs in although anonymous clients are admitted, and never has its password stored', async () => {
    const { connectAs, replica } = await serve({ ...USERS, anonymous: { write: ['login'] } });
    await connectAs('shop').set('shop:a', '1');
    await expect(connectAs('shpo').get('login')).rejects.toMatchObject({ code: 'ACCESS_REFUSED' });
    expect(replica.get('login')).toBeUndefined();
  });
});

describe('when a permission is revoked', () => {
  it('a denied retry of a write that may have been applied is OUTCOME_UNKNOWN', async () => {
    const denial = answers('CLIENT_ERROR permission denied: user shop lacks write permission for key "a"');
    const client = clientOf([await fakeNode(dies), await fakeNode(denial)]);
    await expect(client.set('a', '1')).rejects.toMatchObject({ code: 'OUTCOME_UNKNOWN' });
    await expect(client.set('a', '1')).rejects.toMatchObject(REFUSED);
  });

  it('a write in flight whose session can no longer be resumed is OUTCOME_UNKNOWN at once', async () => {
    const { connectAs, reload, replica } = await serve();
    const store = connectAs('shop');
    await store.set('shop:a', '1');
    replica.hold = true;
    const writing = store.incr('shop:a');
    await vi.waitFor(() => expect(replica.pendingWrites).toBe(1), 60_000);
    // Removing the user closes the connection. It then comes back without write access.
    reload({ ops: {} });
    reload({ ...USERS, shop: {} });
    const error = await writing.catch((reason: unknown) => reason);
    expect(error).toMatchObject({ code: 'OUTCOME_UNKNOWN', message: expect.not.stringContaining('no answer within') });
  });
});

it('`lead` and `hold` emit `error` once while a quota keeps them from writing, and continue afterward', async () => {
  const credentials = credentialsOf(USERS);
  const setQuota = (bytesMax: number) =>
    credentials.replace(loginsOf(USERS), {
      ...permissionsOf(USERS),
      quotas: new Map([['', { bytesMax, enforce: true }]]),
    });
  const { port } = await serveStore({}, undefined, { credentials });
  const store = connectPatiently({ nodes: [`127.0.0.1:${port}`], user: 'ops', password: passwordOf('ops') });
  onTestFinished(() => store.close());
  const errors: string[] = [];
  store.on('error', ({ code, message }) => errors.push(`${code} ${/"(\w+)"/.exec(message)?.[1]}`));
  await hold(store, 'worker', 'up', TTL);

  setQuota(1);
  await store.delete('worker');
  const leading = lead({ ...store }, 'leader', TTL, async () => {});
  await vi.waitFor(() => expect(errors).toHaveLength(2), 60_000);
  setQuota(10_000);
  await leading;
  await vi.waitFor(async () => expect(await store.get('worker')).toBe('up'), 60_000);
  expect(errors.sort()).toEqual(['QUOTA_EXCEEDED leader', 'QUOTA_EXCEEDED worker']);
});
