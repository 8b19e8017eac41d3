import { describe, expect, it } from 'vitest';
import { counter, currentLeader, hold, lead, lock, tryLock } from '../../src/coordination/main.ts';
import { awaitWaiters } from '../coordination/support.ts';
import { collect, newStore } from './support.ts';

const PREFIX = 'äpp(1):';
const TTL = { ttlSeconds: 100 };

async function newPrefixedStore() {
  const { store: root, newClient } = await newStore();
  return { root, app: newClient({ keyPrefix: PREFIX }) };
}

describe('keyPrefix', () => {
  it('applies to every call on an item', async () => {
    const { root, app } = await newPrefixedStore();
    await app.set('a', '1');
    await app.setJson('b', 2, { keepTtl: true });
    await app.add('c', '3');
    await app.incr('d', 4);
    await app.update('e', () => '5');
    await app.updateJson('f', () => 6);
    await counter(app, 'g').add(7);
    const { unique = '' } = (await app.getItem('a')) ?? {};
    const changed = [app.touch('b', 5), app.touch('a', 5, unique), app.cas('a', '8', unique), app.delete('c')];
    expect(await Promise.all(changed)).toEqual([true, true, true, true]);
    expect([await app.get('a'), await app.getJson('b')]).toEqual(['8', 2]);
    expect(await app.getMany(['d', 'missing'])).toEqual(new Map([['d', '4']]));
    expect(await collect(root.keys(''))).toEqual([...'abdefg'].map((key) => PREFIX + key));
  });

  it('applies to transactions', async () => {
    const { root, app } = await newPrefixedStore();
    await Promise.all([app.set('read', 'x'), app.set('old', 'x'), root.set('old', 'x')]);
    await app.transact(async (transaction) => {
      transaction.set('copy', `${await transaction.get('read')}`);
      transaction.delete('old');
      await transaction.incr('n');
    });
    expect(await collect(root.keys(''))).toEqual(['old', ...['copy', 'n', 'read'].map((key) => PREFIX + key)]);
  });

  it('confines listings and deleteAll, and is removed from the keys', async () => {
    const { root, app } = await newPrefixedStore();
    await Promise.all([root.set('a1', '0'), root.set(PREFIX, '0'), app.set('a1', '1'), app.set('a2', '2')]);
    expect([...(await app.list('')).keys()]).toEqual(['a1', 'a2']);
    expect(await app.listJson('a', { after: 'a1' })).toEqual(new Map([['a2', 2]]));
    expect((await collect(app.entries(''))).map(([key]) => key)).toEqual(['a1', 'a2']);
    await expect(app.deleteAll('')).rejects.toMatchObject({ code: 'REQUEST_INVALID' });
    expect(await app.deleteAll('a')).toBe(2);
    expect(await collect(root.keys(''))).toEqual(['a1', PREFIX]);
  });

  it('confines follow', async () => {
    const { root, app } = await newPrefixedStore();
    await Promise.all([root.set('a', 'outside'), root.set(PREFIX, 'x'), app.set('a', 'inside')]);
    const [mirror, exact] = await Promise.all([app.follow(''), app.follow('a', { exact: true })]);
    expect([mirror.items.size, mirror.items.has('a'), mirror.status]).toEqual([1, true, 'connected']);
    expect(`${exact.items.get('a')?.value}`).toBe('inside');
    const changes = mirror[Symbol.asyncIterator]();
    expect([...(await changes.next()).value.keys()]).toEqual(['a']);
    await app.delete('a');
    expect([...(await changes.next()).value]).toEqual([['a', null]]);
    const pending = changes.next();
    await changes.return?.();
    expect((await pending).done).toBe(true);
  });

  it('confines watch', async () => {
    const { root, app } = await newPrefixedStore();
    const keys = new Set<string>();
    const stop = new AbortController();
    const watching = app.watch(({ key }) => keys.add(key), stop.signal);
    while (keys.size === 0) await app.set('a/b', 'x');
    await root.set('outside', 'x');
    while (!keys.has('last')) await app.set('last', 'x');
    stop.abort();
    await watching;
    expect([...keys]).toEqual(['a%2Fb', 'last']);
  });

  it('applies to locks, elections and holds', async () => {
    const { root, app } = await newPrefixedStore();
    const outside = await tryLock(root, `${PREFIX}job`, TTL);
    const waiting = lock(app, 'job', TTL);
    await awaitWaiters(root, `${PREFIX}job`);
    await outside?.release();
    await waiting;
    await hold(app, 'service', 'x', TTL);
    await lead(app, 'leader', { ...TTL, value: 'me' }, async () => {
      expect(await currentLeader(app, 'leader')).toBe('me');
      expect(await collect(root.keys(''))).toEqual(['job', 'leader', 'service'].map((key) => PREFIX + key));
    });
  });

  it('counts toward the length of a key, and does not make the empty key valid', async () => {
    const { app } = await newPrefixedStore();
    await app.set('x'.repeat(242), 'fits');
    await expect(app.set('x'.repeat(243), 'x')).rejects.toThrow('at most 250 bytes, including keyPrefix');
    await expect(app.get('')).rejects.toMatchObject({ code: 'REQUEST_INVALID' });
  });
});
