import { describe, expect, it } from 'vitest';
import { newStore } from './support.ts';

describe('followJson', () => {
  it('mirrors the parsed values, and parses each version once', async () => {
    const { store } = await newStore();
    await store.setJson('flag:a', { on: true });
    const flags = await store.followJson<{ on: boolean }>('flag:');
    expect(flags.items.get('flag:a')).toBe(flags.items.get('flag:a'));
    const changes = flags[Symbol.asyncIterator]();
    expect([...(await changes.next()).value]).toEqual([['flag:a', { on: true }]]);
    await store.transact(async (transaction) => {
      transaction.delete('flag:a');
      transaction.setJson('flag:b', { on: false });
    });
    await flags.current();
    expect(Object.fromEntries(flags.items)).toEqual({ 'flag:b': { on: false } });
    expect(Object.fromEntries((await changes.next()).value)).toEqual({ 'flag:a': null, 'flag:b': { on: false } });
  });

  it('throws only on access to a value that is not JSON', async () => {
    const { store } = await newStore();
    await Promise.all([store.set('bad', '{'), store.set('good', '1')]);
    const { items } = await store.followJson('');
    expect([items.get('good'), items.has('bad'), items.get('missing')]).toEqual([1, true, undefined]);
    expect(() => items.get('bad')).toThrow('the value of "bad" is not valid JSON');
  });
});
