import { createHash } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { keyPart, lock, RaftkvError } from '../../src/library/main.ts';
import { awaitWaiters } from '../coordination/support.ts';
import { storeRawKeys } from './raw-keys.ts';
import { collect, newStore } from './support.ts';

const CHARACTERS = [...Array.from({ length: 160 }, (_, code) => String.fromCharCode(code)), ...'\u2028\ufeff\ufffd😀'];
const INVALID = { code: 'REQUEST_INVALID' };

describe('keyPart', () => {
  it('keeps its format, on which stored data depends', () => {
    const texts = ['zoë@example.org', 'a b:c/d%\n', 'a.waiting', 'x'.repeat(64), 42, 42n];
    expect(texts.map(keyPart)).toEqual(['zoë@example.org', 'a%20b%3Ac%2Fd%25%0A', 'a%2Ewaiting', texts[3], '42', '42']);
    const long = '名'.repeat(22);
    expect(keyPart(long)).toBe(`名名名名名名%~${createHash('sha256').update(long, 'utf16le').digest('base64url')}`);
  });

  it('gives each text an item of its own', async () => {
    const store = (await newStore()).newClient({ keyPrefix: 'p'.repeat(250 - 64) });
    const plain = ['', '\ud800', '\ud801', ...CHARACTERS, ...CHARACTERS.map((last) => '😀'.repeat(99) + last)];
    const texts = [...new Set([...plain, ...plain.map(keyPart)])];
    expect(await Promise.all(texts.map((text) => store.add(keyPart(text), '')))).not.toContain(false);
  });

  it('makes a lock key of three parts and 45 other bytes', async () => {
    const { store, newClient } = await newStore();
    const key = keyPart('My Report.pdf'.repeat(30)).repeat(3);
    const acquire = () => lock(newClient({ keyPrefix: 'p'.repeat(45) }), key, { ttlSeconds: 100 });
    const first = await acquire();
    const waiting = acquire();
    await awaitWaiters(store, 'p'.repeat(45) + key);
    await first.release();
    expect((await waiting).token).toBeGreaterThan(first.token);
  });

  it('is the remedy for an invalid key', async () => {
    const { store } = await newStore();
    for (const key of ['a b', 'x'.repeat(251), ''])
      await expect(store.incr(key)).rejects.toMatchObject({ ...INVALID, remedy: expect.stringContaining('keyPart') });
  });
});

describe.each(['', 'ä:'])('a listed key under the keyPrefix %j', (keyPrefix) => {
  const keys = [...CHARACTERS, 'city:New York', 'a\r\nflush_all', 'noreply', ' '.repeat(247)];
  const values = keys.map((_, index) => `${index}`);
  const forAll = <Result>(call: (key: string) => Promise<Result>) => Promise.all(keys.map((key) => call(key)));
  async function newFilledStore() {
    const { port, newClient } = await newStore();
    await storeRawKeys(
      port,
      keys.map((key) => keyPrefix + key),
    );
    return newClient({ keyPrefix });
  }

  it('can be read and deleted', async () => {
    const store = await newFilledStore();
    expect(new Set(await collect(store.keys('')))).toEqual(new Set(keys));
    expect([...(await store.getMany(['not there', ...keys]))]).toEqual(keys.map((key, i) => [key, values[i]]));
    const results = await Promise.all([
      forAll(store.get),
      forAll(store.delete),
      forAll(store.get),
      forAll(store.delete),
    ]);
    expect(results).toEqual([values, ...[true, null, false].map((result) => keys.map(() => result))]);
  });

  it('can be deleted conditionally', async () => {
    const store = await newFilledStore();
    expect(await forAll((key) => store.delete(key, '99999999999'))).not.toContain(true);
    expect(await forAll(async (key) => store.delete(key, (await store.getItem(key))?.unique ?? ''))).not.toContain(
      false,
    );
  });
});

describe('getMany of keys with spaces', () => {
  it('reads them before later writes', async () => {
    const { store, port } = await newStore({ longWorkMs: 0 });
    const keys = Array.from({ length: 1000 }, (_, i) => (i % 2 === 0 ? `city ${i}` : `city${i}`));
    await storeRawKeys(port, keys);
    const [found] = await Promise.all([store.getMany(keys), store.delete('city 998')]);
    expect([...found]).toEqual(keys.map((key, i) => [key, `${i}`]));
  });

  it('continues beyond the bounds of a snapshot', async () => {
    const { store, port } = await newStore();
    const large = ['a', 'b', 'c', 'd'];
    const small = Array.from({ length: 1500 }, (_, i) => `city ${i}`);
    await storeRawKeys(port, small);
    for (const key of large) await store.set(key, 'x'.repeat(700_000));
    expect([...(await store.getMany([...large, 'not there', ...small])).keys()]).toEqual([...large, ...small]);
  });
});

it('rejects a key with spaces in a transaction or lock, even if the item exists', async () => {
  const { store, port } = await newStore();
  await storeRawKeys(port, ['a b']);
  await expect(store.transact(({ get }) => get('a b'))).rejects.toMatchObject(INVALID);
  await expect(lock(store, 'a b', { ttlSeconds: 1 })).rejects.toMatchObject(INVALID);
});

it('deletes everything under a keyPrefix only with allowEmptyPrefix', async () => {
  const { store, port, newClient } = await newStore();
  const app = newClient({ keyPrefix: 'test1:' });
  await storeRawKeys(port, ['test1:a', 'test1:a b', Buffer.from('test1:\xff', 'latin1'), 'test2:a']);
  await expect(app.deleteAll('')).rejects.toThrow('every item under the keyPrefix "test1:"');
  await expect(app.deleteAll('', JSON.parse('{"allowEmptyPrefix":"false"}'))).rejects.toMatchObject(INVALID);
  expect(await app.deleteAll('', { allowEmptyPrefix: true })).toBe(3);
  expect(await Promise.all(['test1:', 'test2:'].map(store.deleteAll))).toEqual([0, 1]);
});

it('escapes terminal controls in error messages', async () => {
  const { store } = await newStore();
  const text = 'a\u009b\u202e\u2028';
  await store.set(text, text);
  await expect(store.getJson(text)).rejects.toThrow(/^getJson "a\\u009b\\u202e\\u2028"[ -~]+$/);
  expect(new RaftkvError('NOT_DONE', `replies:\n${text}`).message).toBe('replies:\na\\u009b\\u202e\\u2028');
});
