import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import express, { type RequestHandler } from 'express';
import { rateLimit, type Store } from 'express-rate-limit';
import { expect, expectTypeOf, it, onTestFinished, vi } from 'vitest';
import { type RateLimitStore, rateLimitStore } from '../../src/adapters/rate-limit.ts';
import { connect } from '../../src/client/main.ts';
import { newLibraryClient, serveStore } from '../support/client-port.ts';
import { closedPort } from '../support/closed-port.ts';
import { freezeWallClock } from '../support/frozen-wall-clock.ts';

async function newStore(windowMs: number) {
  const client = await newLibraryClient();
  const store = rateLimitStore(client, { prefix: 'login:' });
  store.init?.({ windowMs });
  return { client, store };
}

it('counts hits and reports the reset time', async () => {
  freezeWallClock();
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
  freezeWallClock();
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

it.each([
  { event: 'resets the counter', otherHits: 0 },
  { event: 'resets the counter and starts a new window', otherHits: 1 },
])('reports the new reset time after another process $event', async ({ otherHits }) => {
  const { client, store } = await newStore(3_600_000);
  await client.set('login:a', '5', { ttlSeconds: 600 });
  await store.increment('a');
  await client.delete('login:a');
  if (otherHits > 0) await client.incr('login:a', otherHits, { ttlSeconds: 3600 });
  const { totalHits, resetTime } = await store.increment('a');
  expect(totalHits).toBe(otherHits + 1);
  expect(Number(resetTime) - Date.now()).toBeGreaterThan(3_000_000);
});

it('does not trust a cached reset time in its last second, when the window may have ended already', async () => {
  const { client, store } = await newStore(3_600_000);
  const { resetTime } = await store.increment('a');
  vi.spyOn(Date, 'now').mockReturnValue(Number(resetTime) - 500);
  await client.set('login:a', '5', { ttlSeconds: 3600 });
  expect(Number((await store.increment('a')).resetTime) - Date.now()).toBeGreaterThan(3_000_000);
});

it('keeps the reset time when a decrement takes the count back to zero', async () => {
  const { client, store } = await newStore(3_600_000);
  await client.set('login:a', '0', { ttlSeconds: 600 });
  await store.increment('a');
  await store.decrement('a');
  expect(Number((await store.increment('a')).resetTime) - Date.now()).toBeLessThanOrEqual(600_000);
});

async function statusBehind(...limiters: RequestHandler[]): Promise<number> {
  const server = express()
    .use(...limiters, (_, response) => void response.end())
    .listen(0, '127.0.0.1');
  await once(server, 'listening');
  onTestFinished(() => void server.close().closeAllConnections());
  return (await fetch(`http://127.0.0.1:${(server.address() as AddressInfo).port}`)).status;
}

it("lets a request pass after the client's timeoutMs with passOnStoreError", async () => {
  const client = connect({ nodes: [`127.0.0.1:${closedPort()}`], timeoutMs: 100 });
  onTestFinished(() => client.close());
  const logged = vi.spyOn(console, 'error').mockImplementation(() => {});
  expect(
    await statusBehind(rateLimit({ store: rateLimitStore(client, { prefix: 'a:' }), passOnStoreError: true })),
  ).toBe(200);
  expect(logged.mock.calls.flat()).toContainEqual(expect.objectContaining({ code: 'NOT_DONE' }));
});

it('keeps the limiters of clients with different key prefixes apart', async () => {
  const nodes = [`127.0.0.1:${(await serveStore()).port}`];
  const clients = ['a:', 'b:'].map((keyPrefix) => connect({ nodes, keyPrefix }));
  for (const client of clients) onTestFinished(() => client.close());
  const logged = vi.spyOn(console, 'error');
  const limiters = clients.map((client) => rateLimit({ limit: 1, store: rateLimitStore(client, { prefix: 'a:' }) }));
  expect(await statusBehind(...limiters)).toBe(200);
  expect(logged).not.toHaveBeenCalled();
});

it.each([0, 3])('starts a new window for a counter that was set without a TTL after %i hits', async (hits) => {
  const { client, store } = await newStore(3_600_000);
  for (let i = 0; i < hits; i++) await store.increment('a');
  await client.set('login:a', '0');
  const results = await Promise.all([1, 2, 3].map(() => store.increment('a')));
  expect(results.map(({ totalHits }) => totalHits)).toEqual([1, 2, 3]);
  for (const { resetTime } of results) expect(Number(resetTime) - Date.now()).toBeGreaterThan(3_000_000);
  expect((await client.getItem('login:a'))?.ttlSeconds).toBeGreaterThan(3_000);
});

it("has a type that is interchangeable with express-rate-limit's", () => {
  expectTypeOf(rateLimitStore).returns.toExtend<Store>();
  expectTypeOf<Store>().toExtend<RateLimitStore>();
  expectTypeOf<keyof Store>().toEqualTypeOf<keyof RateLimitStore>();
});

it.each([undefined, {}, { prefix: undefined }, { prefix: '' }])('requires a prefix, given %j', async (options) => {
  const client = await newLibraryClient();
  const remedy = expect.stringContaining("'limit:%/WINDOW_MS/LIMIT:'");
  expect(() => rateLimitStore(client, options)).toThrow(expect.objectContaining({ code: 'REQUEST_INVALID', remedy }));
});

it('does not let express-rate-limit mistake two limiters for a double count', async () => {
  const client = await newLibraryClient();
  const logged = vi.spyOn(console, 'error');
  const limiters = ['a:', 'b:'].map((prefix) => rateLimit({ limit: 1, store: rateLimitStore(client, { prefix }) }));
  expect(await statusBehind(...limiters)).toBe(200);
  expect(logged).not.toHaveBeenCalled();
});

it('keeps the length of a running window that a limiter with a shorter one counts in', async () => {
  freezeWallClock();
  const client = await newLibraryClient();
  const hitWith = (windowMs: number) => {
    const store = rateLimitStore(client, { prefix: 'login:' });
    rateLimit({ windowMs, limit: 5, store });
    return store.increment('ada');
  };
  await hitWith(86_400_000);
  expect(await hitWith(2_000)).toEqual({ totalHits: 2, resetTime: new Date(Date.now() + 86_400_000) });
  expect(await hitWith(86_400_000)).toEqual({ totalHits: 3, resetTime: new Date(Date.now() + 86_400_000) });
});

it('keeps a block that was set by extending a counter', async () => {
  freezeWallClock();
  const { client, store } = await newStore(2_000);
  rateLimit({ windowMs: 2_000, limit: 5, store });
  await client.set('login:ada', '11', { ttlSeconds: 3600 });
  expect(await store.increment('ada')).toEqual({ totalHits: 12, resetTime: new Date(Date.now() + 3_600_000) });
});

it.each(['login:*', 'login:*:ip:'])('resets nothing, without an error, if its prefix %s is empty', async (prefix) => {
  const store = rateLimitStore(await newLibraryClient(), { prefix });
  await store.increment('ada');
  for (let i = 0; i < 2; i++) await store.resetAll?.();
  expect(await store.get?.('ada')).toBeUndefined();
});

it('resets counters that limiters share through a prefix', async () => {
  const { client, store } = await newStore(60_000);
  const other = rateLimitStore(client, { prefix: 'login:' });
  other.init?.({ windowMs: 60_000 });
  await store.increment('ada');
  await other.resetKey('ada');
  expect(await store.get?.('ada')).toBeUndefined();
});

it.each([
  [1_000, 3_600_000],
  [3_600_000, 1_000],
])('refuses a window of %i ms and then %i ms for one store, and keeps the longer', async (first, windowMs) => {
  const { client, store } = await newStore(first);
  store.init?.({ windowMs: first });
  expect(() => store.init?.({ windowMs })).toThrow(expect.objectContaining({ code: 'REQUEST_INVALID' }));
  await store.increment('ada');
  expect((await client.getItem('login:ada'))?.ttlSeconds).toBeGreaterThan(3_000);
});
