import type { SessionData } from 'express-session';
import { createStorage } from 'unstorage';
import { expect, it } from 'vitest';
import { keyvStore } from '../../src/adapters/keyv.ts';
import { rateLimitStore } from '../../src/adapters/rate-limit.ts';
import { sessionStore } from '../../src/adapters/session.ts';
import raftkvDriver from '../../src/adapters/unstorage.ts';
import { newLibraryClient } from '../support/client-port.ts';
import { expectArgumentCounts } from '../support/unused-arguments.ts';

const INVALID = expect.objectContaining({ code: 'REQUEST_INVALID' });
const call = (method: unknown, ...args: unknown[]) => Reflect.apply(Object(method), undefined, args);

it('refuses a surplus argument in every method of the adapters', async () => {
  const client = await newLibraryClient();
  await client.close();
  await expectArgumentCounts(keyvStore(client, { namespace: 'a' }), {
    0: 'clear',
    1: 'get getMany setMany has hasMany delete deleteMany iterator',
    2: 'on',
    3: 'set',
  });
  await expectArgumentCounts(rateLimitStore(client, { prefix: 'limit:' }), {
    0: 'resetAll',
    1: 'init get increment decrement resetKey',
  });
  await expectArgumentCounts(raftkvDriver({ base: 'unstorage', client }), {
    0: 'getInstance',
    1: 'watch',
    2: 'hasItem getItem getItemRaw removeItem getMeta getKeys clear',
    3: 'setItem setItemRaw',
    cleanup: 'dispose',
  });
  await expectArgumentCounts(
    Object.getPrototypeOf(sessionStore(client)),
    { 1: 'all ids length clear', 2: 'createSession get destroy', 3: 'set touch', 4: 'compareAndSet' },
    () => {},
  );
});

it('changes no session if something else is passed in place of the callback', async () => {
  const store = sessionStore(await newLibraryClient());
  const data: SessionData = { cookie: { originalMaxAge: null } };
  await store.set('ada', data);
  expect(() => call(store.clear, 'guest:')).toThrow(INVALID);
  expect(() => call(store.set, 'bob', data, { ttl: 60 })).toThrow(INVALID);
  expect(() => call(store.set, 'bob', data, 60, () => {})).toThrow(INVALID);
  expect(await store.ids()).toEqual(['ada']);
});

it('refuses a TTL that unstorage would not apply, but not the options of other drivers', async () => {
  const storage = createStorage({ driver: raftkvDriver({ base: 'unstorage', client: await newLibraryClient() }) });
  for (const write of [storage.setItem, storage.setItemRaw])
    for (const options of [60, { ttlSeconds: 60 }])
      await expect(call(write, 'a', 'x', options)).rejects.toEqual(INVALID);
  await storage.setItem('b', 'x', { headers: {} });
  expect(await storage.getKeys('', { maxDepth: 1 })).toEqual(['b']);
});

it("applies unstorage's ttl if the options also have a ttlSeconds for another driver", async () => {
  const storage = createStorage({ driver: raftkvDriver({ base: 'unstorage', client: await newLibraryClient() }) });
  await storage.setItem('a', 'x', { ttl: 3_600, ttlSeconds: 60 });
  expect((await storage.getMeta('a')).ttl).toBeGreaterThan(3_000);
});
