import { Socket } from 'node:net';
import { Keyv } from 'keyv';
import { describe, expect, it, vi } from 'vitest';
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

it.each([
  ['pages', 'carts'],
  ['', 'carts'],
  ['pages', ''],
])('refuses a second namespace, and keeps serving the first: "%s", then "%s"', async (first, second) => {
  const store = keyvStore(await newLibraryClient());
  const keyv = new Keyv({ store, namespace: first, throwOnErrors: true });
  await keyv.set('1', 'home');
  expect(() => new Keyv({ store, namespace: second })).toThrow(expect.objectContaining({ code: 'REQUEST_INVALID' }));
  expect(Object.values(Object(await entriesOf(keyv)))).toEqual(['home']);
  await keyv.clear();
  expect(await keyv.get('1')).toBeUndefined();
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

describe.each([
  { outer: 'users', inner: 'users:carts', innerPrefix: 'carts:', useKeyPrefix: true },
  { outer: '', inner: 'users', innerPrefix: 'users:', useKeyPrefix: true },
  { outer: 'users', inner: 'users::carts', innerPrefix: 'carts::', useKeyPrefix: false },
  { outer: '', inner: 'users:', innerPrefix: 'users::', useKeyPrefix: true },
])('the Keyvs "$outer" and "$inner"', ({ outer, inner, innerPrefix, useKeyPrefix }) => {
  it.each([
    { where: 'one process', length: 1 },
    { where: 'two processes', length: 1 },
    { where: 'two processes', length: 300 },
  ])('list and clear only their own items, in $where, with keys of $length characters', async ({ where, length }) => {
    const client = await newLibraryClient();
    const open = (namespace: string) => {
      const store = keyvStore(where === 'one process' ? client : { ...client });
      return new Keyv({ store, namespace, useKeyPrefix, throwOnErrors: true });
    };
    const items = [
      { keyv: open(outer), key: innerPrefix + '1'.repeat(length), value: 'Ada' },
      { keyv: open(inner), key: '2'.repeat(length), value: 'tea' },
    ];
    for (const cleared of items) {
      for (const { keyv, key, value } of items) await keyv.set(key, value);
      expect(Object.values(Object(await entriesOf(cleared.keyv)))).toEqual([cleared.value]);
      await cleared.keyv.clear();
      for (const item of items) expect(await item.keyv.get(item.key)).toBe(item === cleared ? undefined : item.value);
    }
  });
});

it.each([0, 2])('lists and clears the items with the flags %i that start with its namespace', async (flags) => {
  const { client, users } = await newNamespaces();
  for (const key of ['users:1', 'users:carts:1', 'pages:1']) await client.set(`keyv:${key}`, '{"value":1}', { flags });
  expect(await entriesOf(users)).toEqual({ 1: 1, 'carts:1': 1 });
  await users.clear();
  expect([...(await client.list('')).keys()]).toEqual(['keyv:pages:1']);
});

it('does not take the item of a Keyv without a namespace for its own with useKeyPrefix: false', async () => {
  const { open, users } = await newUnprefixed();
  const cache = open('');
  await cache.set('1', 'page');
  expect(await users.get('1')).toBeUndefined();
  await users.set('1', 'Ada');
  expect([await users.delete('1'), await users.delete('1'), await cache.get('1')]).toEqual([true, false, 'page']);
});

it.each(['{"value":1}', 'not JSON}\t', '{}\t', '7'])('returns %j unchanged under an overlong key', async (value) => {
  const { users } = await newNamespaces();
  const key = `users:${'x'.repeat(300)}`;
  await users.store.set(key, value);
  expect(await users.store.get(key)).toBe(value);
  await users.clear();
  expect(await users.store.get(key)).toBeUndefined();
});

it('clears without transferring the values', async () => {
  const { client, users } = await newNamespaces();
  const value = 'x'.repeat(100_000);
  await users.set('1', value);
  const written = vi.spyOn(Socket.prototype, 'write');
  await users.clear();
  const bytes = written.mock.calls.reduce((sum, [chunk]) => sum + chunk.length, 0);
  expect(bytes).toBeGreaterThan(0);
  expect(bytes).toBeLessThan(value.length);
  expect(await client.list('')).toEqual(new Map());
});

it('clears through a wrapped client in pages, the first of which has at most 32 values', async () => {
  const client = await newLibraryClient();
  // `clear` lists two prefixes at once, whose pages arrive in any order.
  const firstPageSizes: Record<string, number> = {};
  const list: typeof client.list = async (prefix, options) => {
    const page = await client.list(prefix, options);
    firstPageSizes[prefix] ??= page.size;
    return page;
  };
  const open = (namespace: string) =>
    new Keyv({ store: keyvStore({ ...client, list }), namespace, throwOnErrors: true });
  const [users, carts] = [open('users'), open('users:carts')];
  await Promise.all(Array.from({ length: 100 }, (_, id) => users.set(`${id}`, 'Ada')));
  await carts.set('1', 'tea');
  await users.clear();
  expect([...(await client.list('')).keys()]).toEqual(['keyv:users:carts:1']);
  expect(firstPageSizes).toEqual({ 'keyv:users:': 32, 'keyv:%/users::': 0 });
});
