import { describe, expect, it, vi } from 'vitest';
import type { Client } from '../../src/client/api.ts';
import { counter } from '../../src/coordination/main.ts';
import { newStore } from '../client/support.ts';
import { newLibraryClient } from '../support/client-port.ts';

describe('a counter', () => {
  it('adds with one write, can go below 0, and works with `incr`', async () => {
    const store = await newLibraryClient();
    const writing: Client = { ...store, cas: () => Promise.reject(new Error('a second write')) };
    const n = counter(writing, 'n');
    expect(await n.total()).toBe(0n);
    const additions = Array.from({ length: 200 }, (_, i) => n.add(i % 2 === 0 ? 3 : -5));
    expect((await Promise.all(additions)).at(-1)).toBe(-200n);
    expect(await n.total()).toBe(-200n);
    expect(await n.add(207n)).toBe(7n);
    expect(await store.incr('n')).toBe(8n);
    expect(await n.add()).toBe(9n);
  });

  it('keeps its TTL and stays a number when a new handle meets a padded value', async () => {
    const store = await newLibraryClient();
    await store.set('n', '9 ', { ttlSeconds: 600 });
    expect(await counter(store, 'n').add(-11)).toBe(-2n);
    expect((await store.getItem('n'))?.ttlSeconds).toBeGreaterThan(0);
    expect(await store.incr('n', 3)).toBe(1n);
  });

  it.each(['-5', '-5 '])('converts %j at its first addition, and keeps its TTL and flags', async (text) => {
    const store = await newLibraryClient();
    await store.set('n', text, { ttlSeconds: 600, flags: 3 });
    const totals = await Promise.all([1, 1, 1].map((by) => counter(store, 'n').add(by)));
    expect(totals).toEqual([-4n, -3n, -2n]);
    expect(await store.getItem('n')).toMatchObject({ flags: 3, ttlSeconds: expect.any(Number) });
    await store.transact(async (transaction) => transaction.sum('n', 6));
    expect(await counter(store, 'n').total()).toBe(4n);
  });

  it('wraps around at the ends of the signed 64-bit range', async () => {
    const n = counter(await newLibraryClient(), 'n');
    await n.add(2n ** 62n);
    expect(await n.add(2n ** 62n)).toBe(-(2n ** 63n));
    expect(await n.add(-1)).toBe(2n ** 63n - 1n);
  });

  it('keeps the order of a new handle, pipelines its additions, and lets them drain', async () => {
    const { store, newClient, replica } = await newStore();
    const propose = replica.propose.bind(replica);
    let inFlightMax = 0;
    vi.spyOn(replica, 'propose').mockImplementation((...args) => {
      propose(...args);
      inFlightMax = Math.max(inFlightMax, replica.pendingWrites);
    });
    const pairs = Array.from({ length: 50 }, () => Promise.all([counter(store, 'n').add(), store.get('n')]));
    await store.close({ drain: true });
    expect(await Promise.all(pairs)).toEqual(pairs.map((_, i) => [BigInt(i + 1), `${i + 1}`]));
    expect([await newClient().get('n'), inFlightMax > 10]).toEqual(['50', true]);
  });

  it('may outgrow 64 bits', async () => {
    const store = await newLibraryClient();
    const n = counter(store, 'n');
    await n.add(600);
    expect(await n.add(-(2n ** 70n))).toBe(600n - 2n ** 70n);
    expect(await n.add()).toBe(601n - 2n ** 70n);
    expect(await n.total()).toBe(601n - 2n ** 70n);
  });

  it('stays compatible with applications that use the counter format of the first release', async () => {
    const store = await newLibraryClient();
    await store.set('n', '7 one:3 other:12', { ttlSeconds: 600 });
    const [one, other] = [counter(store, 'n'), counter(store, 'n')];
    expect(await one.total()).toBe(7n);
    await Promise.all(Array.from({ length: 50 }, (_, i) => (i % 2 === 0 ? one : other).add(-1)));
    expect(await store.get('n')).toBe('-43 one:3 other:12');
    expect((await store.getItem('n'))?.ttlSeconds).toBeGreaterThan(0);
  });

  it('keeps counting after its total has outgrown 64 bits', async () => {
    const { add } = counter(await newLibraryClient(), 'n');
    await add(1);
    await add(2n ** 63n);
    expect(await add(1)).toBe(2n ** 63n + 2n);
  });

  it('rejects a non-integer amount, and an item that is not a counter', async () => {
    const store = await newLibraryClient();
    await store.set('text', 'hello');
    await expect(counter(store, 'text').add()).rejects.toMatchObject({ code: 'REQUEST_REFUSED' });
    await expect(counter(store, 'n').add(0.5)).rejects.toMatchObject({ code: 'REQUEST_INVALID' });
    await expect(counter(store, 'a b').add()).rejects.toMatchObject({ code: 'REQUEST_INVALID' });
  });
});
