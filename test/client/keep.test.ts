import { describe, expect, it, onTestFinished } from 'vitest';
import { systemRandom } from '../../src/base/clock.ts';
import type { Client, SetOptions } from '../../src/client/api.ts';
import { connectPatiently, serveStore } from '../support/client-port.ts';
import { FakeReplica } from '../support/fake-replica.ts';
import { createManualClock } from '../support/manual-clock.ts';

const START_MS = 1_800_000_000_000;
const NEVER = Number.POSITIVE_INFINITY;
const ITEM_BYTES_MAX = 2000;
const STORE_BYTES_MAX = 1000;

/** A small store on a manual clock. */
async function newStore() {
  const { clock, advance } = createManualClock();
  advance(START_MS);
  const replica = new FakeReplica({ clock, itemBytesMax: ITEM_BYTES_MAX, storeBytesMax: STORE_BYTES_MAX });
  const { port } = await serveStore({ itemBytesMax: ITEM_BYTES_MAX }, replica, { clock });
  const client = connectPatiently({ nodes: [`127.0.0.1:${port}`] }, systemRandom, replica.realTimerClock);
  onTestFinished(() => client.close());
  /** In milliseconds from the start of the test. */
  const expiry = (key = 'k') => (replica.get(key)?.expiresAtMs ?? Number.NaN) - START_MS;
  return { client, replica, advance, expiry };
}

type Writer = (client: Client, value: string, options: SetOptions) => Promise<unknown>;

/** Every way to replace the value of `k`. */
const WRITERS: [string, Writer][] = [
  ['set', (client, value, options) => client.set('k', value, options)],
  ['setJson', (client, value, options) => client.setJson('k', value, options)],
  ['cas', async (client, value, options) => client.cas('k', value, (await client.getItem('k'))?.unique ?? '', options)],
  [
    'a blind set in a transaction',
    (client, value, options) => client.transact(async (t) => t.set('k', value, options)),
  ],
  [
    'a transaction that reads the item',
    (client, value, options) =>
      client.transact(async (transaction) => {
        await transaction.get('k');
        transaction.set('k', value, options);
      }),
  ],
  [
    'a transaction on two items',
    (client, value, options) =>
      client.transact(async (transaction) => {
        await transaction.get('k');
        transaction.setJson('k', value, options);
        transaction.delete('other');
      }),
  ],
];

describe.each([
  ['the store is full', 'x'.repeat(STORE_BYTES_MAX), 'out of memory'],
  ['the value is too large', 'x'.repeat(ITEM_BYTES_MAX), 'too large'],
])('a write that is rejected because %s', (_, value, reason) => {
  const update: Writer = (client, value) => client.update('k', () => value);

  it.each([...WRITERS, ['update', update] as const])('changes nothing: %s', async (_, write) => {
    const { client } = await newStore();
    await client.set('k', 'old', { ttlSeconds: 100, flags: 7 });
    const before = await client.getItem('k');
    for (const options of [{}, { keepTtl: true }]) {
      const refusal = { code: 'REQUEST_REFUSED', message: expect.stringContaining(reason) };
      await expect(write(client, value, options)).rejects.toMatchObject(refusal);
      expect(await client.getItem('k')).toEqual(before);
    }
  });
});

describe('keepTtl', () => {
  it.each(WRITERS)('keeps the exact expiration time: %s', async (_, write) => {
    const { client, advance, expiry } = await newStore();
    await client.set('k', 'old', { ttlSeconds: 100 });
    advance(1234);
    await write(client, 'new', { keepTtl: true });
    expect([await client.get('k'), expiry()]).toEqual([expect.stringContaining('new'), 100_000]);
    await write(client, 'new', { keepTtl: false });
    expect(expiry()).toBe(NEVER);
  });

  it('gives a new item no expiry, also in place of an expired one', async () => {
    const { client, advance, expiry } = await newStore();
    await client.set('k', 'old', { ttlSeconds: 1 });
    advance(1000);
    for (const key of ['k', 'new']) await client.set(key, 'x', { keepTtl: true });
    expect([expiry(), expiry('new')]).toEqual([NEVER, NEVER]);
  });

  it('does not make cas succeed on a changed or missing item', async () => {
    const { client } = await newStore();
    await client.set('k', 'old');
    for (const key of ['k', 'missing']) expect(await client.cas(key, 'x', '999', { keepTtl: true })).toBe(false);
    expect(await client.get('k')).toBe('old');
  });

  it('keeps the TTL that earlier writes of the same transaction left', async () => {
    const { client, expiry } = await newStore();
    const keys = ['a', 'b', 'c'];
    for (const key of keys) await client.set(key, 'old', { ttlSeconds: 100 });
    const seen = await client.transact(async (transaction) => {
      transaction.set('a', 'x', { ttlSeconds: 5 });
      transaction.delete('b');
      for (const key of [...keys, ...keys]) transaction.set(key, 'y', { keepTtl: true });
      return Promise.all(keys.map(async (key) => (await transaction.getItem(key))?.ttlSeconds));
    });
    expect(seen).toEqual([5, null, 100]);
    expect(keys.map((key) => expiry(key))).toEqual([5000, NEVER, 100_000]);
  });
});

describe('update', () => {
  it('lets an item expire on time although it is updated ten times per second', async () => {
    const { client, advance } = await newStore();
    await client.set('k', '', { ttlSeconds: 2 });
    for (let i = 0; i < 19; i++) {
      advance(100);
      await client.update('k', (text) => `${text}x`);
    }
    expect(await client.get('k')).toBe('x'.repeat(19));
    advance(100);
    await client.set('tick', '');
    expect(await client.get('k')).toBeNull();
  });

  it.each([100, undefined])('does not undo a touch between its read and its write (TTL: %s)', async (ttlSeconds) => {
    const { client, expiry } = await newStore();
    await client.set('k', 'old', ttlSeconds === undefined ? {} : { ttlSeconds });
    let touched = Promise.resolve(false);
    await client.update('k', () => {
      touched = client.touch('k', 500);
      return 'new';
    });
    expect([await touched, await client.get('k'), expiry()]).toEqual([true, 'new', 500_000]);
  });

  it('keeps the flags and the TTL unless its options set them', async () => {
    const { client } = await newStore();
    await client.set('k', 'x', { ttlSeconds: 100, flags: 7 });
    const steps = [
      [{}, { ttlSeconds: 100, flags: 7 }],
      [{ flags: 0 }, { ttlSeconds: 100, flags: 0 }],
      [{ flags: 3 }, { ttlSeconds: 100, flags: 3 }],
      [{ ttlSeconds: 5 }, { ttlSeconds: 5, flags: 3 }],
      [{ ttlSeconds: 0 }, { ttlSeconds: null, flags: 3 }],
    ] as const;
    for (const [options, item] of steps) {
      await client.update('k', (text) => `${text}y`, options);
      expect(await client.getItem('k')).toMatchObject(item);
    }
  });
});
