import { Keyv } from 'keyv';
import { expect, it, vi } from 'vitest';
import { type KeyvStoreOptions, keyvStore } from '../../src/adapters/keyv.ts';
import { newLibraryClient } from '../support/client-port.ts';
import { freezeWallClock } from '../support/frozen-wall-clock.ts';

async function newNamespaces() {
  const client = await newLibraryClient();
  const open = (namespace: string) => new Keyv({ store: keyvStore(client), namespace, throwOnErrors: true });
  return { client, users: open('users'), pages: open('pages') };
}

/** With `useKeyPrefix: false`, Keyv leaves the namespace to its store. */
async function newUnprefixed() {
  const client = await newLibraryClient();
  const open = (namespace: string, store = keyvStore(client)) =>
    new Keyv({ store, namespace, useKeyPrefix: false, throwOnErrors: true });
  return { client, open, users: open('users'), orders: open('orders') };
}

async function entriesOf(keyv: Keyv): Promise<unknown> {
  const entries: [string, unknown][] = [];
  for await (const [key, value] of keyv.iterator?.({}) ?? []) entries.push([key, value]);
  return Object.fromEntries(entries);
}

it('stores values and clears only its own namespace', async () => {
  const { client, users, pages } = await newNamespaces();
  const url = `https://example.org/?q=${'long '.repeat(100)}`;
  expect(await users.set('1', { name: 'Ada' })).toBe(true);
  await users.set('2', ['x']);
  await pages.set(url, 'text');
  expect(await client.getJson('keyv:users:1')).toEqual({ value: { name: 'Ada' } });
  expect(await users.get(['1', 'none', '2'])).toEqual([{ name: 'Ada' }, undefined, ['x']]);
  expect(await users.hasMany(['1', 'none'])).toEqual([true, false]);
  expect(await entriesOf(users)).toEqual({ 1: { name: 'Ada' }, 2: ['x'] });
  expect([await users.delete(['1', 'none']), await users.delete(['none'])]).toEqual([true, false]);
  expect(await users.has('1')).toBe(false);
  await users.clear();
  expect(await entriesOf(users)).toEqual({});
  expect(await entriesOf(pages)).toEqual({ [url]: 'text' });
});

it('applies the TTL of each entry, rounded up to whole seconds', async () => {
  freezeWallClock();
  const { client, users } = await newNamespaces();
  await users.set('soon', 1, 20);
  await users.set('later', 1, 60_000);
  await users.set('never', 1);
  const items = await client.list('keyv:users:');
  expect([...items.values()].map(({ ttlSeconds }) => ttlSeconds)).toEqual([60, null, 1]);
});

it('reports an item as missing as soon as it has expired', async () => {
  const { users } = await newNamespaces();
  await users.set('soon', 1, 60_100);
  await users.set('never', 1, 0);
  expect(await users.has('soon')).toBe(true);
  vi.spyOn(Date, 'now').mockReturnValue(Date.now() + 60_101);
  expect(await users.has('soon')).toBe(false);
  expect(await users.hasMany(['soon', 'never'])).toEqual([false, true]);
});

it('keeps namespaces apart with useKeyPrefix: false', async () => {
  const { users, orders } = await newUnprefixed();
  const entries = { 7: 'Ada', 'users:7': 'Bob', 'orders::7': 'Eve', ['x'.repeat(300)]: 'Long' };
  await orders.set('7', 'tea');
  expect(await users.get(['7', 'orders::7', '%/orders::7'])).toEqual([undefined, undefined, undefined]);
  for (const [key, value] of Object.entries(entries)) await users.set(key, value);
  expect(await entriesOf(users)).toEqual(entries);
  expect([await users.delete('7'), await users.delete('7'), await users.has('7')]).toEqual([true, false, false]);
  await users.clear();
  expect(await entriesOf(users)).toEqual({});
  expect(await entriesOf(orders)).toEqual({ 7: 'tea' });
});

it('reads, replaces and deletes what 0.2.0 stored with useKeyPrefix: false', async () => {
  const { client, users } = await newUnprefixed();
  for (const key of ['1', '2', 'a::b']) await client.setJson(`keyv:${key}`, { value: 'old' });
  expect(await users.get(['1', '2', 'a::b'])).toEqual(['old', 'old', 'old']);
  await users.set('1', 'new');
  expect(await users.delete('2')).toBe(true);
  expect(await users.get(['1', '2'])).toEqual(['new', undefined]);
  await users.clear();
  expect(await users.get(['1', 'a::b'])).toEqual([undefined, 'old']);
});

it('finds the same items after another Keyv with the same namespace starts using its store', async () => {
  const { open, users } = await newUnprefixed();
  await users.set('1', 'Ada');
  expect(await open('users', users.store).get('1')).toBe('Ada');
});

it('does not move the items of Keyv instances that share a store', async () => {
  const client = await newLibraryClient();
  const store = keyvStore(client);
  const keyvs = ['', 'users', 'pages'].map((namespace) => new Keyv({ store, namespace }));
  for (const keyv of keyvs) await keyv.set('1', 'x');
  expect([...(await client.list('keyv:')).keys()]).toEqual(['keyv:1', 'keyv:pages:1', 'keyv:users:1']);
});

it('keeps recognizable namespaces when a Keyv without a namespace is cleared', async () => {
  const { client, open, users } = await newUnprefixed();
  const cache = open('');
  await users.set('1', 'Ada');
  await client.setJson('keyv:pages::1', { value: 'from Keyv 6' });
  await cache.set('a:1', 'x');
  expect(await entriesOf(cache)).toEqual({ 'a:1': 'x' });
  await cache.clear();
  expect([...(await client.list('keyv:')).keys()]).toEqual(['keyv:%/users::1', 'keyv:pages::1']);
});

it('rejects a Keyv whose namespace differs from that of its store', async () => {
  const store = keyvStore(await newLibraryClient(), { namespace: 'users' });
  expect(() => new Keyv({ store })).toThrow(expect.objectContaining({ code: 'REQUEST_INVALID' }));
});

it('lists and clears everything under its prefix with noNamespaceAffectsAll', async () => {
  const client = await newLibraryClient();
  const store = keyvStore(client, { noNamespaceAffectsAll: true });
  const cache = new Keyv({ store, namespace: '', useKeyPrefix: false });
  for (const key of ['keyv:1', 'keyv:users::1', 'other']) await client.setJson(key, { value: 'x' });
  expect(await entriesOf(cache)).toEqual({ 1: 'x', 'users::1': 'x' });
  await cache.clear();
  expect([...(await client.list('')).keys()]).toEqual(['other']);
});

it('adds and recognizes namespaces with keyPrefixSeparator', async () => {
  const { client, open } = await newUnprefixed();
  const openWithSeparator = (namespace: string) => open(namespace, keyvStore(client, { keyPrefixSeparator: '|' }));
  const [users, cache] = [openWithSeparator('users'), openWithSeparator('')];
  await users.set('1', 'Ada');
  await cache.set('a::b', 'x');
  await cache.clear();
  expect([...(await client.list('')).keys()]).toEqual(['keyv:%/users|1']);
  expect(await entriesOf(users)).toEqual({ 1: 'Ada' });
});

async function newDisconnected(options: KeyvStoreOptions) {
  const client = await newLibraryClient();
  await client.close();
  const keyv = new Keyv({ store: keyvStore(client, options) });
  const codes: string[] = [];
  keyv.on('error', ({ code }) => codes.push(code));
  return { keyv, codes };
}

it('emits an error for a failed get, which Keyv reports as a miss', async () => {
  const { keyv, codes } = await newDisconnected({});
  expect([await keyv.get('a'), await keyv.set('a', 1)]).toEqual([undefined, false]);
  expect(codes).toEqual(['NOT_DONE', 'NOT_DONE']);
  await expect(keyv.has('a')).rejects.toMatchObject({ code: 'NOT_DONE' });
});

it('emits one error per call instead of rejecting with throwOnErrors: false', async () => {
  const { keyv, codes } = await newDisconnected({ throwOnErrors: false });
  const keys = ['a', 'b'];
  const reads = await Promise.all([keyv.get('a'), keyv.getMany(keys), keyv.has('a'), keyv.hasMany(keys)]);
  expect(reads).toEqual([undefined, [undefined, undefined], false, [false, false]]);
  const writes = await Promise.all([keyv.set('a', 1), keyv.delete('a'), keyv.deleteMany(keys), keyv.clear()]);
  expect(writes).toEqual([false, false, false, undefined]);
  expect(codes).toEqual(Array(8).fill('NOT_DONE'));
});

it('refuses to clear or list through a store that Keyv instances with different namespaces share', async () => {
  const client = await newLibraryClient();
  const store = keyvStore(client);
  const open = (namespace: string) => new Keyv({ store, namespace, throwOnErrors: true });
  const [pages, carts] = [open('pages'), open('carts')];
  await Promise.all([pages.set('1', 'home'), carts.set('1', 'tea')]);
  await expect(pages.clear()).rejects.toMatchObject({ code: 'REQUEST_INVALID' });
  await expect(entriesOf(pages)).rejects.toMatchObject({ code: 'REQUEST_INVALID' });
  expect(await entriesOf(carts)).toEqual({ 1: 'tea' });
  expect([await pages.get('1'), await carts.get('1')]).toEqual(['home', 'tea']);
});

it('refuses a key whose namespace a shared store cannot know', async () => {
  const { open, users } = await newUnprefixed();
  const orders = open('orders', users.store);
  await expect(orders.set('1', 'tea')).rejects.toMatchObject({ code: 'REQUEST_INVALID' });
  await expect(users.get('1')).rejects.toMatchObject({ code: 'REQUEST_INVALID' });
});

it('clears through a store that had a listener before its Keyv', async () => {
  const store = keyvStore(await newLibraryClient());
  store.on('error', () => {});
  const users = new Keyv({ store, namespace: 'users', throwOnErrors: true });
  await users.set('1', 'Ada');
  await users.clear();
  expect(await users.get('1')).toBeUndefined();
});

it('clears through a store that was serialized before its Keyv, as by a logger', async () => {
  const store = keyvStore(await newLibraryClient());
  JSON.stringify({ store });
  const users = new Keyv({ store, namespace: 'users', throwOnErrors: true });
  await users.set('1', 'Ada');
  await users.clear();
  expect(await users.get('1')).toBeUndefined();
});

it.each(['', 'users'])('leaves the items of a nested namespace to its own Keyv, in namespace "%s"', async (outer) => {
  const client = await newLibraryClient();
  const open = (namespace: string) => new Keyv({ store: keyvStore(client), namespace, throwOnErrors: true });
  const [users, carts] = [open(outer), open('users:carts')];
  await Promise.all([users.set('1', 'Ada'), carts.set('1', 'tea')]);
  expect(Object.values(Object(await entriesOf(users)))).toEqual(['Ada']);
  await users.clear();
  expect([await users.get('1'), await carts.get('1')]).toEqual([undefined, 'tea']);
  await carts.clear();
  expect(await carts.get('1')).toBeUndefined();
});

it('clears a Keyv whose namespace changed after the application added a listener to its store', async () => {
  const { users } = await newNamespaces();
  users.store.on('error', () => {});
  users.namespace = 'people';
  await users.set('1', 'Ada');
  expect(await entriesOf(users)).toEqual({ 1: 'Ada' });
  await users.clear();
  expect(await users.get('1')).toBeUndefined();
});

it('clears through a store that was assigned a namespace before its Keyv', async () => {
  const store = Object.assign(keyvStore(await newLibraryClient()), { namespace: 'app' });
  const keyv = new Keyv({ store, throwOnErrors: true });
  await keyv.set('1', 'Ada');
  await keyv.clear();
  expect(await keyv.get('1')).toBeUndefined();
});

it('leaves the items of a nested namespace to its own Keyv with useKeyPrefix: false', async () => {
  const { open, users } = await newUnprefixed();
  const carts = open('users::carts');
  await Promise.all([users.set('1', 'Ada'), carts.set('1', 'tea')]);
  expect(await entriesOf(users)).toEqual({ 1: 'Ada' });
  await users.clear();
  expect([await users.get('1'), await carts.get('1')]).toEqual([undefined, 'tea']);
});
