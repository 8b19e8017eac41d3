/** In every adapter, a read sees the earlier writes to its key, even if they were not awaited. */
import type { SessionData } from 'express-session';
import { describe, expect, it } from 'vitest';
import { keyvStore } from '../../src/adapters/keyv.ts';
import { rateLimitStore } from '../../src/adapters/rate-limit.ts';
import { type SessionStore, sessionStore } from '../../src/adapters/session.ts';
import raftkvDriver from '../../src/adapters/unstorage.ts';
import { newLibraryClient } from '../support/client-port.ts';
import { withSlowWrites } from './session-rules.ts';

describe.each(['a client', 'a wrapper'])('a session store on %s', (kind) => {
  const dataOf = (user: string) => ({ cookie: { originalMaxAge: null }, user });
  const WRITES: Record<string, (store: SessionStore, loaded: SessionData, user: string) => Promise<void>> = {
    'a plain set': (store, _, user) => store.set('id', dataOf(user)),
    "a request's set": (store, loaded, user) => store.set('id', Object.assign(loaded, { user })),
    compareAndSet: (store, _, user) => store.compareAndSet('id', 'id', dataOf(user)),
  };

  async function loadSession() {
    const client = await newLibraryClient();
    const store = sessionStore(kind === 'a client' ? client : withSlowWrites(client), { touchAfter: 60 });
    await store.set('id', dataOf('nobody'));
    const loaded = await new Promise<SessionData>((resolve) => store.load('id', (_, data) => data && resolve(data)));
    return { store, loaded };
  }

  it.each(Object.entries(WRITES))('lets no call overtake %s', async (_, first) => {
    for (const second of Object.values(WRITES)) {
      const { store, loaded } = await loadSession();
      const writes = [
        () => first(store, loaded, 'ada'),
        () => second(store, loaded, 'grace'),
        () => store.destroy('id'),
      ];
      const reads = writes.map(async (write) => (await Promise.all([write(), store.get('id')]))[1]);
      expect(await Promise.all(reads)).toMatchObject([{ user: 'ada' }, { user: 'grace' }, null]);
    }
  });

  it('lets no read overtake a change to the cookie', async () => {
    const { store, loaded } = await loadSession();
    loaded.cookie.path = '/shop';
    const [, read] = await Promise.all([store.touch('id', loaded), store.get('id')]);
    expect(read?.cookie.path).toBe('/shop');
  });
});

it.each([undefined, 'users'])('Keyv with the namespace %s keeps the order of calls', async (namespace) => {
  const client = await newLibraryClient();
  const store = keyvStore(client);
  // With a namespace, replacing this item takes several requests.
  await client.set('keyv:a', 'old');
  store.namespace = namespace;
  const calls = [store.set('a', '1'), store.get('a'), store.delete('a'), store.get('a'), store.set('a', '2')];
  expect([...(await Promise.all(calls)), await store.get('a')]).toEqual([true, '1', true, undefined, true, '2']);
});

it('unstorage keeps the order of calls', async () => {
  const driver = raftkvDriver({ base: 'unstorage', client: await newLibraryClient() });
  const calls = [
    driver.setItem?.('a', '1', {}),
    driver.getItem('a'),
    driver.removeItem?.('a', {}),
    driver.getItem('a'),
  ];
  expect(await Promise.all(calls)).toEqual([undefined, '1', undefined, null]);
});

it('a rate limit keeps the order of calls', async () => {
  const store = rateLimitStore(await newLibraryClient(), { prefix: 'limit:' });
  const writes = [store.increment, store.increment, store.decrement, store.resetKey];
  const reads = writes.map(async (write) => (await Promise.all([write('ada'), store.get?.('ada')]))[1]?.totalHits);
  expect(await Promise.all(reads)).toEqual([1, 2, 1, undefined]);
});
