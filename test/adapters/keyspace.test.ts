import fc from 'fast-check';
import { expect, it, onTestFinished, vi } from 'vitest';
import { cacheTtlOptions, type Keyspace, openKeyspace, ttlOptions } from '../../src/adapters/keyspace.ts';
import type { Client } from '../../src/client/main.ts';
import { connectPatiently, newLibraryClient, serveStore } from '../support/client-port.ts';

async function entriesOf(items: Keyspace, namePrefix = ''): Promise<Record<string, string>> {
  const entries: Record<string, string> = {};
  for await (const { name, item } of items.entries(namePrefix)) entries[name] = item.value.toString();
  return entries;
}

async function newClients(keyPrefix: string) {
  const nodes = [`127.0.0.1:${(await serveStore()).port}`];
  const [plain, prefixed] = [connectPatiently({ nodes }), connectPatiently({ nodes, keyPrefix })];
  for (const client of [plain, prefixed]) onTestFinished(() => client.close());
  return { plain, prefixed };
}

it.each([0, 60])(
  'accepts any string as a name and keeps prefixes separate (keyPrefix: %i bytes)',
  { tags: 'long' },
  async (bytes) => {
    const { plain, prefixed } = await newClients('p'.repeat(bytes || 1));
    const client = bytes === 0 ? plain : prefixed;
    const part = fc.constantFrom('a', ':', ' ', '%', '%~', '%20', '\r\n', 'ö', '😀', 'x'.repeat(99), '漢'.repeat(66));
    const name = fc.array(part, { minLength: 1, maxLength: 5 }).map((parts) => parts.join(''));
    let runs = 0;
    const check = fc.asyncProperty(fc.uniqueArray(name, { maxLength: 9 }), name, async (names, namePrefix) => {
      const items = openKeyspace(client, `${++runs}:one:`);
      const others = openKeyspace(client, `${runs}:two:`);
      await Promise.all(names.map((text) => items.set(text, `value of ${text}`, {})));
      await others.set(namePrefix, 'other', {});
      const expected = (kept: string[]) => Object.fromEntries(kept.map((text) => [text, `value of ${text}`]));
      expect(await entriesOf(items)).toEqual(expected(names));
      expect(await entriesOf(items, namePrefix)).toEqual(expected(names.filter((text) => text.startsWith(namePrefix))));
      expect((await items.names(namePrefix)).sort()).toEqual(
        names.filter((text) => text.startsWith(namePrefix)).sort(),
      );
      for (const text of names) expect((await items.get(text))?.value.toString()).toBe(`value of ${text}`);
      await items.clear(namePrefix);
      expect(await entriesOf(items)).toEqual(expected(names.filter((text) => !text.startsWith(namePrefix))));
      await items.clear('');
      expect(await entriesOf(items)).toEqual({});
      expect(await entriesOf(others)).toEqual({ [namePrefix]: 'other' });
    });
    await fc.assert(check, { numRuns: 50 });
  },
);

it.each([false, true])('clears items that others keep changing (wrapped: %s)', async (isWrapped) => {
  const { plain } = await newClients('other:');
  const wrapper: Client = { ...plain, deleteAll: (prefix) => plain.deleteAll(prefix) };
  const items = openKeyspace(isWrapped ? wrapper : plain, 'busy:');
  const names = Array.from({ length: 30 }, (_, index) => `${index}`);
  await Promise.all(names.map((name) => items.set(name, '', {})));
  let isCleared = false;
  const keepChanging = async (name: string) => {
    while (!isCleared) await plain.update(items.keyOf(name), (value) => (value === null ? null : `${value}x`));
  };
  const writers = Promise.all(names.map(keepChanging));
  await items.clear('').finally(() => {
    isCleared = true;
  });
  await writers;
  expect(await entriesOf(items)).toEqual({});
});

it("passes only the prefix to a wrapper's deleteAll", async () => {
  const { plain } = await newClients('other:');
  const { signal } = new AbortController();
  const wrapper: Client = { ...plain, deleteAll: (...args) => plain.deleteAll(...args, { signal }) };
  const items = openKeyspace(wrapper, 'wrapped:');
  await items.set('a', 'value', {});
  await items.clear('');
  expect(await entriesOf(items)).toEqual({});
});

it.each([
  { valueBytes: 100, laterLimit: 1000 },
  { valueBytes: 512 * 1024, laterLimit: 64 },
])('lists $laterLimit values of $valueBytes bytes per call through a wrapper', async ({ valueBytes, laterLimit }) => {
  const { plain } = await newClients('other:');
  const list = vi.fn(plain.list);
  const items = openKeyspace({ ...plain, list }, 'paged:');
  // The largest value is in the first page, and still counts for the third.
  await items.set('a', 'x'.repeat(valueBytes), {});
  await Promise.all(Array.from({ length: 40 }, (_, index) => items.set(`b${index}`, 'x', {})));
  expect(Object.keys(await entriesOf(items))).toHaveLength(41);
  expect(list.mock.calls.map(([, options]) => options?.limit)).toEqual([32, laterLimit, laterLimit]);
});

it('finishes clearing while its client drains', async () => {
  const { plain, prefixed } = await newClients('other:');
  const items = openKeyspace(prefixed, 'drained:');
  await items.set('a', 'value', {});
  await Promise.all([items.clear(''), prefixed.close({ drain: true })]);
  expect(await plain.get('other:drained:a')).toBeNull();
});

it('clears items with overlong names without reading them', async () => {
  const { plain } = await newClients('other:');
  const getItem = vi.fn(plain.getItem);
  const items = openKeyspace({ ...plain, getItem }, 'long:');
  await items.set('x'.repeat(300), 'value', {});
  await items.clear('');
  expect({ left: await entriesOf(items), reads: getItem.mock.calls }).toEqual({ left: {}, reads: [] });
});

it('lists and clears items across several pages', { tags: 'long' }, async () => {
  const items = openKeyspace(await newLibraryClient(), 'many:');
  const names = Array.from({ length: 1100 }, (_, i) => `${i}`);
  await Promise.all(names.map((name) => items.set(name, '', {})));
  expect(Object.keys(await entriesOf(items))).toHaveLength(1100);
  expect(await items.names('')).toHaveLength(1100);
  await items.clear('', (name) => name !== '7');
  expect(await items.names('')).toEqual(['7']);
});

it('stores ordinary names unescaped, so other clients can read them', async () => {
  const client = await newLibraryClient();
  await openKeyspace(client, 'session:').set('größe/1', 'text', {});
  expect(await client.get('session:größe/1')).toBe('text');
});

it('rejects an empty, invalid or overlong prefix', async () => {
  const client = await newLibraryClient();
  const invalid = expect.objectContaining({ code: 'REQUEST_INVALID' });
  expect(() => openKeyspace(client, '')).toThrow(/the prefix must not be empty/);
  expect(() => openKeyspace(client, '')).toThrow(
    expect.objectContaining({ remedy: expect.stringContaining("'sess:'") }),
  );
  for (const prefix of ['', 'a b', 'x'.repeat(201)]) expect(() => openKeyspace(client, prefix)).toThrow(invalid);
});

it('converts keys that are not strings, and rejects objects without a string form', async () => {
  const client = await newLibraryClient();
  const items = openKeyspace(client, 'p:');
  const long = new URL(`https://example.org/${'x'.repeat(300)}`);
  const keys = [42, 7n, undefined, long] as unknown as string[];
  for (const key of keys) await items.set(key, 'x', {});
  expect(await entriesOf(items)).toEqual({ 42: 'x', 7: 'x', undefined: 'x', [long.href]: 'x' });
  expect(await Promise.all(keys.map(items.delete))).toEqual([true, true, true, true]);
  await expect(items.set({ id: 1 } as unknown as string, 'x', {})).rejects.toMatchObject({ code: 'REQUEST_INVALID' });
});

it('rounds a deadline up to whole seconds, and to at least one', () => {
  expect([-5, 0, 0.5, 1000, 1001].map(ttlOptions)).toEqual([1, 1, 1, 1, 2].map((ttlSeconds) => ({ ttlSeconds })));
});

it('treats a cache TTL of zero, null or infinity as no expiry', () => {
  expect([undefined, null, 0, Number.POSITIVE_INFINITY].map(cacheTtlOptions)).toEqual([{}, {}, {}, {}]);
  expect([-5, 0.5, 1001].map(cacheTtlOptions)).toEqual([1, 1, 2].map((ttlSeconds) => ({ ttlSeconds })));
});

it('keeps an item whose TTL is a century or longer', async () => {
  const items = openKeyspace(await newLibraryClient(), 'p:');
  for (const ms of [100 * 365 * 86_400_000, Number.MAX_SAFE_INTEGER]) {
    await items.set(`${ms}`, 'x', ttlOptions(ms));
    expect((await items.get(`${ms}`))?.value.toString()).toBe('x');
  }
});

it("treats the client's keyPrefix as part of its prefix", async () => {
  const { plain, prefixed } = await newClients('tenant:');
  const items = openKeyspace(prefixed, 'p:');
  const changed: string[] = [];
  await items.follow((name) => changed.push(name), new AbortController().signal);
  // The longest name that fits into a key, and the shortest that does not.
  const names = ['x'.repeat(241), 'x'.repeat(242)];
  for (const name of names) await items.set(name, 'value', {});
  const equivalent = openKeyspace(plain, 'tenant:p:');
  for (const name of names) expect((await equivalent.get(name))?.value.toString()).toBe('value');
  await vi.waitFor(() => expect(changed.toSorted()).toEqual(names), { timeout: 60_000 });
  expect(() => openKeyspace(prefixed, 'x'.repeat(194))).toThrow('longer than 200 bytes');
});

it('lists and renews through a wrapper that has only the methods of 0.2.0', async () => {
  const client = await newLibraryClient();
  const { getItem, set, cas, list } = client;
  const touch: Client['touch'] = (key, ttlSeconds) => client.touch(key, ttlSeconds);
  const items = openKeyspace({ getItem, set, cas, list, touch } as Client, 'p:');
  const name = 'x'.repeat(300);
  await items.set(name, 'value', {});
  const item = await items.get(name);
  if (item !== null) await items.renew(name, item, { ttlSeconds: 600 });
  expect(await items.get(name)).toMatchObject({ value: Buffer.from('value'), ttlSeconds: expect.closeTo(600, -2) });
  expect(await items.names('')).toEqual([name]);
});
