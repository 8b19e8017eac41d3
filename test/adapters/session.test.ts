import { promisify } from 'node:util';
import session, { type SessionData } from 'express-session';
import { expect, it } from 'vitest';
import { sessionStore } from '../../src/adapters/session.ts';
import { newLibraryClient } from '../support/client-port.ts';

async function newStore() {
  const client = await newLibraryClient();
  const store = sessionStore(client, { ttlSeconds: 600 });
  const call = <Result>(work: (callback: (error: unknown, result?: Result) => void) => void) => promisify(work)();
  const get = (id: string) => call<SessionData | null>((callback) => store.get(id, callback));
  return { client, store, call, get };
}

const dataOf = (maxAge: number | null, more = {}): SessionData => {
  const cookie = new session.Cookie();
  if (maxAge !== null) cookie.maxAge = maxAge;
  return { cookie, ...more };
};

it('expires sessions with their cookies', async () => {
  const { client, store, call, get } = await newStore();
  await call((callback) => store.set('day', dataOf(86_400_000, { user: 'ada' }), callback));
  await call((callback) => store.set('browser', dataOf(null), callback));
  await call((callback) => store.set('over', dataOf(0), callback));
  const items = await client.list('session:');
  expect([...items].map(([key, { ttlSeconds }]) => [key, ttlSeconds])).toEqual([
    ['session:browser', 600],
    ['session:day', 86_400],
    ['session:over', 1],
  ]);
  expect(await get('day')).toMatchObject({ user: 'ada', cookie: { originalMaxAge: 86_400_000 } });
  expect([await get('over'), await get('none')]).toEqual([null, null]);
  expect(await call((callback) => store.length?.(callback))).toBe(2);
  expect(Object.keys((await call<object | null>((callback) => store.all?.(callback))) ?? {})).toEqual([
    'browser',
    'day',
  ]);
  await call((callback) => store.destroy('day', callback));
  expect(await get('day')).toBeNull();
  await call((callback) => store.clear?.(callback));
  expect(await client.list('session:')).toEqual(new Map());
});

it('updates only the cookie on touch, and never creates a session', async () => {
  const { client, store, call, get } = await newStore();
  await call((callback) => store.set('a', dataOf(5_000, { cart: ['tea'] }), callback));
  await call((callback) => store.touch?.('a', dataOf(60_000, { cart: [] }), () => callback(null)));
  expect(await get('a')).toMatchObject({ cart: ['tea'], cookie: { originalMaxAge: 60_000 } });
  expect((await client.getItem('session:a'))?.ttlSeconds).toBe(60);
  await call((callback) => store.touch?.('gone', dataOf(60_000), () => callback(null)));
  expect(await get('gone')).toBeNull();
});

it('passes errors to the callback', async () => {
  const { client, get } = await newStore();
  client.close();
  await expect(get('a')).rejects.toMatchObject({ code: 'NOT_DONE' });
});

it('replaces the TTL on touch, even for a numeric or very long id', async () => {
  const { client, store, call, get } = await newStore();
  for (const id of [42 as unknown as string, 'x'.repeat(300)]) {
    await call((callback) => store.set(id, dataOf(200_000, { user: 'ada' }), callback));
    await call((callback) => store.touch?.(id, dataOf(null), () => callback(null)));
    expect(await get(id)).toMatchObject({ user: 'ada', cookie: { expires: null } });
  }
  const ttls = [...(await client.list('session:')).values()].map(({ ttlSeconds }) => ttlSeconds);
  expect(ttls).toEqual([expect.closeTo(600, -2), expect.closeTo(600, -2)]);
});
