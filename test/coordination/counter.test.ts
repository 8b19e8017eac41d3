import { describe, expect, it } from 'vitest';
import type { Client } from '../../src/client/api.ts';
import { counter } from '../../src/coordination/main.ts';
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
    await store.set('n', '7 one:3 other:12');
    const [one, other] = [counter(store, 'n'), counter(store, 'n')];
    expect(await one.total()).toBe(7n);
    await Promise.all(Array.from({ length: 50 }, (_, i) => (i % 2 === 0 ? one : other).add(-1)));
    expect(await store.get('n')).toBe('-43 one:3 other:12');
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
