import { createHash } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Keyv as Keyv5, type KeyvStoreAdapter } from 'keyv';
import { afterAll, beforeAll, beforeEach, expect, it, vi } from 'vitest';
import { keyvStore } from '../../src/adapters/keyv.ts';
import { RaftkvError } from '../../src/base/errors.ts';
import type { Client } from '../../src/client/main.ts';
import { newLibraryClient } from '../support/client-port.ts';
import { installPackages } from '../support/install-packages.ts';

/** Keyv 6 declares that it needs Node.js 22, so it is installed here and is not a dev dependency. */
interface Keyv6 {
  get(key: string | number): Promise<unknown>;
  set(key: string | number, value: unknown, ttl?: number | null): Promise<boolean>;
  setMany(entries: { key: string; value: unknown; ttl?: number }[]): Promise<boolean[]>;
  getMany(keys: string[]): Promise<unknown[]>;
  on(event: 'error', listener: (error: unknown) => void): void;
  delete(key: string): Promise<boolean>;
  has(key: string): Promise<boolean>;
  deleteMany(keys: string[]): Promise<boolean[]>;
  clear(): Promise<void>;
  iterator(): AsyncGenerator<[string, unknown]>;
}

let folder: string;
let isInstalled = false;
let Keyv: new (options: { store: KeyvStoreAdapter; namespace?: string; checkExpired?: boolean }) => Keyv6;

beforeAll(async () => {
  folder = mkdtempSync(join(tmpdir(), 'raftkv-test-'));
  isInstalled = await installPackages(folder, ['keyv@6.2.0']);
  if (isInstalled) ({ Keyv } = createRequire(join(folder, 'package.json'))('keyv'));
});
afterAll(() => rmSync(folder, { recursive: true, force: true }));
beforeEach(({ skip }) => skip(!isInstalled, 'npm cannot install Keyv 6 here'));

async function entriesOf(keyv: Keyv6): Promise<unknown> {
  const entries: [string, unknown][] = [];
  for await (const entry of keyv.iterator()) entries.push(entry);
  return Object.fromEntries(entries);
}

const keysOf = async (client: Client) => [...(await client.list('keyv:')).keys()];

/** The ways to configure the namespace `users`. */
const USERS = [
  { place: 'the Keyv', open: (client: Client) => new Keyv({ store: keyvStore(client), namespace: 'users' }) },
  { place: 'the store', open: (client: Client) => new Keyv({ store: keyvStore(client, { namespace: 'users' }) }) },
  {
    place: 'both',
    open: (client: Client) => new Keyv({ store: keyvStore(client, { namespace: 'users' }), namespace: 'users' }),
  },
];

it('neither lists nor clears other namespaces for a Keyv without one', async () => {
  const client = await newLibraryClient();
  const users = new Keyv({ store: keyvStore(client), namespace: 'users' });
  const cache = new Keyv({ store: keyvStore(client) });
  await users.set('1', 'Ada');
  await cache.set(7, 'x');
  await cache.set('page:1', 'y');
  expect(await entriesOf(cache)).toEqual({ 7: 'x', 'page:1': 'y' });
  await cache.clear();
  expect(await keysOf(client)).toEqual(['keyv:users::1']);
});

it.for(USERS)('uses the keys of 0.2.0 with the namespace set on $place', async ({ open }) => {
  const client = await newLibraryClient();
  const long = 'x'.repeat(300);
  // As 0.2.0 stored them: the key of a long name ends with a digest, and its value starts with the name.
  const digest = createHash('sha256').update(`users::${long}`, 'utf16le').digest('base64url');
  await client.set(`keyv:users::${'x'.repeat(188)}%~${digest}`, `users::${long}{"value":3}`, { flags: 307 });
  await client.setJson('keyv:users::1', { value: 1 });
  await client.setJson('keyv:users::users::1', { value: 2 });
  await client.setJson('keyv:pages::1', { value: 0 });
  const users = open(client);
  expect(await Promise.all([1, 'users::1', long].map((key) => users.get(key)))).toEqual([1, 2, 3]);
  expect(await entriesOf(users)).toEqual({ 1: 1, 'users::1': 2, [long]: 3 });
  await users.clear();
  await users.set('2', 'new');
  expect(await keysOf(client)).toEqual(['keyv:pages::1', 'keyv:users::2']);
});

it.for(USERS)('reports a result per key with the namespace set on $place', async ({ open }) => {
  const client = await newLibraryClient();
  const users = open(client);
  const entries = [0, -1, 60_500].map((ttl, i) => ({ key: `${i}`, value: i, ttl }));
  expect(await users.setMany(entries)).toEqual([true, true, true]);
  const items = await client.list('keyv:');
  expect([...items.values()].map(({ ttlSeconds }) => ttlSeconds !== null)).toEqual([false, false, true]);
  expect(await users.deleteMany(['0', 'missing', '1'])).toEqual([true, false, true]);
});

it('clears in batches if the store has the namespace', async () => {
  const client = await newLibraryClient();
  const users = new Keyv({ store: keyvStore(client, { namespace: 'users' }) });
  await users.setMany(Array.from({ length: 2000 }, (_, i) => ({ key: `${i}`, value: i })));
  const { delete: deleteOne } = client;
  let [inFlight, inFlightMax] = [0, 0];
  vi.spyOn(client, 'delete').mockImplementation((key) => {
    inFlightMax = Math.max(inFlightMax, ++inFlight);
    return deleteOne(key).finally(() => inFlight--);
  });
  await users.clear();
  expect(inFlightMax).toBe(1000);
  expect(await keysOf(client)).toEqual([]);
});

it('keeps apart the namespaces of Keyv instances that share a store', async () => {
  const client = await newLibraryClient();
  const store = keyvStore(client);
  const keyvs = ['users', 'pages', 'orders'].map((namespace) => new Keyv({ store, namespace }));
  for (const keyv of keyvs) await keyv.set('1', 'x');
  await keyvs[2]?.clear();
  expect(await keysOf(client)).toEqual(['keyv:pages::1', 'keyv:users::1']);
});

it('clears only its own items beside a nested namespace, if the stores have the namespaces', async () => {
  const client = await newLibraryClient();
  const open = (namespace: string) => new Keyv({ store: keyvStore(client, { namespace }) });
  await Promise.all([open('users').set('carts::1', 'Ada'), open('users::carts').set('2', 'tea')]);
  await open('users').clear();
  expect(await keysOf(client)).toEqual(['keyv:users::carts::2']);
});

it.for([1, 300])('keeps its items when a Keyv 5 is cleared, with keys of %i characters', async (length) => {
  const client = await newLibraryClient();
  const key = '1'.repeat(length);
  for (const namespace of ['users', 'users:carts']) {
    const keyv = new Keyv({ store: keyvStore(client), namespace });
    await keyv.set(key, 'tea');
    await new Keyv5({ store: keyvStore(client), namespace: 'users' }).clear();
    expect(await entriesOf(keyv)).toEqual({ [key]: 'tea' });
    await keyv.clear();
    expect(await keysOf(client)).toEqual([]);
  }
});

it.for([
  { key: '::1', namespace: undefined },
  { key: '::1', namespace: '' },
  { key: 'fe80::1', namespace: '' },
])('lists and clears $key without a namespace, if that of the store is $namespace', async ({ key, namespace }) => {
  const client = await newLibraryClient();
  const cache = new Keyv({ store: keyvStore(client, { namespace }) });
  await new Keyv({ store: keyvStore(client), namespace: 'users' }).set('1', 'Ada');
  await cache.set(key, 'x');
  await new Keyv({ store: keyvStore(client), namespace: 'fe80' }).clear();
  expect(await entriesOf(cache)).toEqual({ [key]: 'x' });
  expect(await cache.deleteMany(['missing'])).toEqual([false]);
  await cache.clear();
  expect(await keysOf(client)).toEqual(['keyv:users::1']);
});

it('rejects a namespace if its store was told that there is none', async () => {
  const store = keyvStore(await newLibraryClient(), { namespace: '' });
  expect(() => new Keyv({ store, namespace: 'users' })).toThrow(expect.objectContaining({ code: 'REQUEST_INVALID' }));
});

it.for(USERS)('lists and clears the same items wherever the namespace is set, here on $place', async ({ open }) => {
  const client = await newLibraryClient();
  for (const [index, writer] of USERS.entries()) await writer.open(client).set(index, 'x');
  expect(await entriesOf(open(client))).toEqual({ 0: 'x', 1: 'x', 2: 'x' });
  await open(client).clear();
  expect(await keysOf(client)).toEqual([]);
});

it('reports an expired item as missing if Keyv leaves that to the store', async () => {
  const cache = new Keyv({ store: keyvStore(await newLibraryClient()), checkExpired: false });
  await cache.set('a', 1, 60_100);
  expect(await cache.has('a')).toBe(true);
  vi.spyOn(Date, 'now').mockReturnValue(Date.now() + 60_102);
  expect(await cache.has('a')).toBe(false);
});

/** Every call of a closed client fails at once, as it would after its timeout in an outage. */
async function closedClient(): Promise<Client> {
  const client = await newLibraryClient();
  await client.close();
  return client;
}

it.for([{ place: 'the Keyv' }, { place: 'the store', namespace: 'users' }])(
  'returns a miss or false with throwOnErrors: false, no error listener and the namespace set on $place',
  async ({ namespace }) => {
    const store = keyvStore(await closedClient(), { throwOnErrors: false, namespace });
    const users = new Keyv({ store, namespace: 'users' });
    expect({
      get: await users.get('1'),
      getMany: await users.getMany(['1', '2']),
      has: await users.has('1'),
      set: await users.set('1', 'Ada'),
      setMany: await users.setMany([{ key: '1', value: 'Ada' }]),
      delete: await users.delete('1'),
      deleteMany: await users.deleteMany(['1', '2']),
    }).toEqual({
      get: undefined,
      getMany: [undefined, undefined],
      has: false,
      set: false,
      setMany: [false],
      delete: false,
      deleteMany: [false, false],
    });
  },
);

it('rejects a failed clear with throwOnErrors: false only if Keyv clears through the iterator', async () => {
  const client = await closedClient();
  const open = (namespace?: string) =>
    new Keyv({ store: keyvStore(client, { throwOnErrors: false, namespace }), namespace: 'users' });
  await expect(open('users').clear()).resolves.toBeUndefined();
  await expect(open().clear()).rejects.toThrow(RaftkvError);
});

it('reports a failure to the error listener with throwOnErrors: false', async () => {
  const cache = new Keyv({ store: keyvStore(await closedClient(), { throwOnErrors: false }) });
  const listener = vi.fn();
  cache.on('error', listener);
  expect(await cache.get('1')).toBeUndefined();
  expect(listener).toHaveBeenLastCalledWith(expect.objectContaining({ message: expect.stringContaining('"keyv:1"') }));
});

it('rejects a failed call by default if there is no error listener', async () => {
  const cache = new Keyv({ store: keyvStore(await closedClient()) });
  await expect(cache.get('1')).rejects.toThrow(RaftkvError);
  await expect(cache.set('1', 'x')).rejects.toThrow(RaftkvError);
});

it.for([true, false])(
  'throws no failure once Keyv has an error listener, with throwOnErrors: %s',
  async (throwOnErrors) => {
    const cache = new Keyv({ store: keyvStore(await closedClient(), { throwOnErrors }), namespace: 'users' });
    await expect(entriesOf(cache)).rejects.toThrow(RaftkvError);
    const listener = vi.fn();
    cache.on('error', listener);
    expect(await entriesOf(cache)).toEqual({});
    expect(listener).toHaveBeenCalledWith(expect.any(RaftkvError));
    expect(await cache.set('1', 'Ada')).toBe(false);
    await expect(cache.clear()).resolves.toBeUndefined();
  },
);
