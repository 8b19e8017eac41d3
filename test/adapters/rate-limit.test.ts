import type { Options } from 'express-rate-limit';
import { expect, it, vi } from 'vitest';
import { rateLimitStore } from '../../src/adapters/rate-limit.ts';
import { newLibraryClient } from '../support/client-port.ts';

async function newStore(windowMs: number) {
  const client = await newLibraryClient();
  const store = rateLimitStore(client, { prefix: 'login:' });
  store.init?.({ windowMs } as Options);
  return { client, store };
}

it('counts hits and reports the reset time', async () => {
  const { client, store } = await newStore(60_000);
  const beforeMs = Date.now();
  expect(await store.get?.('ada')).toBeUndefined();
  const hits = await Promise.all([1, 2, 3].map(() => store.increment('ada')));
  expect(hits.map(({ totalHits }) => totalHits)).toEqual([1, 2, 3]);
  for (const info of [...hits, await store.get?.('ada')]) {
    const resetMs = Number(info?.resetTime);
    expect(resetMs).toBeGreaterThanOrEqual(beforeMs + 59_000);
    expect(resetMs).toBeLessThanOrEqual(Date.now() + 60_000);
  }
  await store.decrement('ada');
  expect(await client.get('login:ada')).toBe('2');
  await store.resetKey('ada');
  await store.decrement('ada');
  expect((await store.increment('ada')).totalHits).toBe(1);
});

it('reads the reset time once per window', async () => {
  const { client, store } = await newStore(3_600_000);
  const getItem = vi.spyOn(client, 'getItem');
  for (let i = 0; i < 3; i++) await store.increment('a');
  expect(getItem).toHaveBeenCalledTimes(1);
  const { now } = Date;
  vi.spyOn(Date, 'now').mockImplementation(() => now() + 3_600_000);
  for (let i = 0; i < 3; i++) await store.increment('a');
  expect(getItem).toHaveBeenCalledTimes(2);
});

it('resets only the counters under its own prefix', async () => {
  const { client, store } = await newStore(60_000);
  await client.set('other', '7');
  const long = 'x'.repeat(1000);
  await Promise.all([store.increment('a b'), store.increment(long), store.increment(`${long}y`)]);
  expect((await store.get?.(long))?.totalHits).toBe(1);
  await store.resetAll?.();
  expect([...(await client.list('')).keys()]).toEqual(['other']);
});

it('expires every counter, even with a window below one second', async () => {
  const { client, store } = await newStore(50);
  await store.increment('a');
  await store.decrement('b');
  expect([...(await client.list('login:')).values()].map(({ ttlSeconds }) => ttlSeconds)).toEqual([1, 1]);
});

it('counts a numeric key like its string form', async () => {
  const { client, store } = await newStore(60_000);
  const id = 42 as unknown as string;
  await store.increment(id);
  expect((await store.increment('42')).totalHits).toBe(2);
  await store.decrement(id);
  expect((await store.get?.(id))?.totalHits).toBe(1);
  await store.resetKey(id);
  expect(await client.get('login:42')).toBeNull();
});
