import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import type { Socket } from 'node:net';
import { createStorage, type WatchEvent } from 'unstorage';
import { expect, it, onTestFinished, vi } from 'vitest';
import raftkvDriver from '../../src/adapters/unstorage.ts';
import { connectPatiently, newLibraryClient, serveStore } from '../support/client-port.ts';

async function newStorage() {
  const nodes = [`127.0.0.1:${(await serveStore()).port}`];
  const client = connectPatiently({ nodes });
  const storage = createStorage({ driver: raftkvDriver({ nodes, base: 'unstorage', ttl: 3600 }) });
  storage.mount('cache', raftkvDriver({ driver: 'raftkv/unstorage', nodes, prefix: 'cache:' }));
  onTestFinished(async () => {
    client.close();
    await storage.dispose();
  });
  return { client, storage };
}

it('stores items, lists keys by base, and clears a mount', async () => {
  const { client, storage } = await newStorage();
  await storage.setItem('a:1', { n: 1 });
  await storage.setItemRaw('a:2', new Uint8Array([0, 255]).buffer);
  await storage.setItem('b:1', 'text', { ttl: 600 });
  expect(await storage.getItem('a:1')).toEqual({ n: 1 });
  expect(await storage.getItemRaw('a:2')).toEqual(Buffer.from([0, 255]));
  expect(await storage.hasItem('a:3')).toBe(false);
  expect(await storage.getMeta('b:1')).toEqual({ size: 4, ttl: expect.closeTo(600, -2) });
  expect(await storage.getMeta('a:2')).toEqual({ size: 2, ttl: expect.closeTo(3600, -2) });
  expect(await storage.getKeys('a')).toEqual(['a:1', 'a:2']);
  await storage.setItem('cache:a', 1);
  await storage.clear('cache');
  expect(await storage.getKeys()).toEqual(['a:1', 'a:2', 'b:1']);
  expect(await client.get('unstorage:b:1')).toBe('text');
});

it('reports changes from any client until unwatched', async () => {
  const { client, storage } = await newStorage();
  const long = 'x'.repeat(300);
  await storage.setItem('old', 1);
  await storage.setItem(long, 1);
  const events: [WatchEvent, string][] = [];
  const stop = await storage.watch((...event) => events.push(event));
  await client.set('unstorage:new', 'x');
  await vi.waitUntil(() => events.length === 1, 60_000);
  await storage.removeItem('old');
  await vi.waitUntil(() => events.length === 2, 60_000);
  await storage.removeItem(long);
  await vi.waitUntil(() => events.length === 3, 60_000);
  expect(events).toEqual([
    ['update', 'new'],
    ['remove', 'old'],
    ['remove', long],
  ]);
  await stop();
  await storage.setItem('after', 1);
  expect(events).toHaveLength(3);
});

it('closes its subscription when unwatched', async () => {
  const client = await newLibraryClient();
  const follow = vi.spyOn(client, 'follow');
  const stop = await raftkvDriver({ client, base: 'unstorage' }).watch?.(() => {});
  const copy = await follow.mock.results[0]?.value;
  await copy?.current();
  await stop?.();
  await expect(copy?.current()).rejects.toMatchObject({ name: 'AbortError' });
});

it('leaves a shared client open, and rejects connection options alongside it', async () => {
  const { client } = await newStorage();
  await createStorage({ driver: raftkvDriver({ client, prefix: 'other:' }) }).dispose();
  expect(await client.get('a')).toBeNull();
  const invalid = expect.objectContaining({ code: 'REQUEST_INVALID' });
  expect(() => raftkvDriver({ client, base: 'unstorage', nodes: ['127.0.0.1'] })).toThrow(invalid);
});

it.each([
  { driver: undefined, item: 0, expected: null },
  { driver: undefined, item: null, expected: null },
  { driver: 0, item: undefined, expected: null },
  { driver: null, item: undefined, expected: null },
  { driver: 60, item: 0, expected: null },
  { driver: 60, item: null, expected: 60 },
  { driver: 0, item: 1.5, expected: 2 },
  { driver: 60, item: -1, expected: 1 },
])('stores a TTL of $expected for a driver ttl of $driver and an item ttl of $item', async (ttl) => {
  const client = await newLibraryClient();
  const driver = raftkvDriver({ client, base: 'unstorage', ...(ttl.driver !== undefined && { ttl: ttl.driver }) });
  const storage = createStorage({ driver });
  const set = vi.spyOn(client, 'set');
  await storage.setItem('text', 1, { ttl: ttl.item });
  await storage.setItemRaw('raw', Buffer.from('1'), { ttl: ttl.item });
  expect(set.mock.calls.map(([, , options]) => options?.ttlSeconds ?? null)).toEqual([ttl.expected, ttl.expected]);
});

it('keeps reporting changes after a listener throws', async () => {
  const { client, storage } = await newStorage();
  const testRunnerListeners = process.listeners('unhandledRejection');
  const unhandled: unknown[] = [];
  process.removeAllListeners('unhandledRejection').on('unhandledRejection', (error) => unhandled.push(error));
  onTestFinished(() => {
    process.removeAllListeners('unhandledRejection');
    for (const listener of testRunnerListeners) process.on('unhandledRejection', listener);
  });
  const keys: string[] = [];
  const failure = new Error('a bug in the listener');
  await storage.watch((_, key) => {
    if (keys.push(key) === 1) throw failure;
  });
  await client.set('unstorage:first', 'x');
  await expect.poll(() => unhandled, { timeout: 60_000 }).toEqual([failure]);
  await client.set('unstorage:second', 'x');
  await expect.poll(() => keys, { timeout: 60_000 }).toEqual(['first', 'second']);
});

it('lists keys without transferring values', async () => {
  const { port } = await serveStore();
  const storage = createStorage({ driver: raftkvDriver({ base: 'unstorage', nodes: [`127.0.0.1:${port}`] }) });
  onTestFinished(() => storage.dispose());
  const keys = Array.from({ length: 10 }, (_, i) => `${i}`);
  await Promise.all(keys.map((key) => storage.setItem(key, 'x'.repeat(200_000))));
  const sockets: Socket[] = [];
  const onSocket = (message: unknown) => sockets.push((message as { socket: Socket }).socket);
  subscribe('net.server.socket', onSocket);
  onTestFinished(() => void unsubscribe('net.server.socket', onSocket));
  // A listing opens its own connection.
  expect(await storage.getKeys()).toEqual(keys);
  const sentBytes = sockets.reduce((sum, { bytesWritten }) => sum + bytesWritten, 0);
  expect(sentBytes).toBeGreaterThan(0);
  expect(sentBytes).toBeLessThan(10_000);
});

it('closes its subscriptions on dispose, even with a shared client', async () => {
  const client = await newLibraryClient();
  const follow = vi.spyOn(client, 'follow');
  const storage = createStorage({ driver: raftkvDriver({ client, base: 'unstorage' }) });
  await storage.watch(() => {});
  await storage.dispose();
  const subscription = await follow.mock.results[0]?.value;
  await expect(subscription?.current()).rejects.toMatchObject({ name: 'AbortError' });
});

it.each([
  { base: 'app', key: 'app:a' },
  { base: 'app:', key: 'app:a' },
  { base: '/app/cache/', key: 'app:cache:a' },
])('stores an item as $key with the base $base', async ({ base, key }) => {
  const client = await newLibraryClient();
  const storage = createStorage({ driver: raftkvDriver({ client, base }) });
  await storage.setItem('a', 'x');
  expect([await client.get(key), await storage.getKeys()]).toEqual(['x', ['a']]);
});

it.each([{}, { base: '' }, { prefix: '' }])('requires a base or a prefix, given %j', async (options) => {
  const client = await newLibraryClient();
  const error = { code: 'REQUEST_INVALID', remedy: expect.stringContaining("base: 'unstorage'") };
  expect(() => raftkvDriver({ client, ...options })).toThrow(expect.objectContaining(error));
});

it('rejects base together with prefix', async () => {
  const client = await newLibraryClient();
  expect(() => raftkvDriver({ client, base: 'a', prefix: 'b:' })).toThrow('base cannot be combined with prefix');
});

it('connects to a url, before the first call with preConnect', async () => {
  const { port, replica } = await serveStore();
  const storage = createStorage({
    driver: raftkvDriver({ base: 'unstorage', url: `raftkv://127.0.0.1:${port}`, preConnect: true }),
  });
  onTestFinished(() => storage.dispose());
  await vi.waitUntil(() => replica.reads > 0, { timeout: 60_000 });
  await storage.setItem('a', 'x');
  expect(await storage.getItem('a')).toBe('x');
});

it.each([10, 300])('stores the bytes of any typed array under a key of %d characters', async (length) => {
  const { storage } = await newStorage();
  const key = 'k'.repeat(length);
  const numbers = new Float32Array([0, 1.5, 300]).subarray(1);
  for (const view of [numbers, new DataView(numbers.buffer, 4)]) {
    await storage.setItemRaw(key, view);
    expect(await storage.getItemRaw(key)).toEqual(Buffer.from(numbers.buffer, 4));
  }
  await expect(storage.setItemRaw(key, [1.5, 300])).rejects.toMatchObject({ code: 'REQUEST_INVALID' });
});
