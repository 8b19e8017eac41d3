/** The trials of the recipes that cache the rows of a database. */
import { expect, vi } from 'vitest';
import { recipes } from '../shown.ts';
import { LARGE_ID, type Table, USER_TEXT } from '../trial.ts';
import { captureErrors } from './support.ts';

const { readCached, changeCached } = recipes;

export const CACHE_ASIDE: Table = {
  'docs/guides/caching-and-rate-limiting.md readCached': {
    async repeats({ store, repeat }) {
      captureErrors();
      expect(await repeat((client) => readCached(client, 'row', () => 'loaded'))).toEqual(['loaded', 'loaded']);
      expect(await readCached(store, 'row', () => 'not cached')).toBe('loaded');
    },
    async expires({ store, slow }) {
      const loadWhileItChanges = async () => {
        await changeCached(store, 'row', () => {});
        // Another reader has added a placeholder of its own.
        await store.add('row', '', { ttlSeconds: 60 });
        return 'old';
      };
      expect(await readCached(slow(61), 'row', loadWhileItChanges)).toBe('old');
      expect(await readCached(store, 'row', () => 'new')).toBe('new');
    },
    async grows({ store }) {
      captureErrors();
      const large = 'x'.repeat(3_000_000);
      expect((await readCached(store, 'row', () => large)) === large).toBe(true);
      expect(await readCached(store, 'row', () => 'small')).toBe('small');
    },
    async inputs({ store }) {
      const logged = captureErrors();
      for (const [i, value] of ['', null, 0, -1, LARGE_ID, USER_TEXT].entries())
        for (const load of [() => value, () => 'not cached']) expect(await readCached(store, `${i}`, load)).toBe(value);
      const loadRow = () => ({ expiresAt: new Date(0), count: 5n });
      const asJson = { expiresAt: '1970-01-01T00:00:00.000Z', count: 5 };
      for (const read of ['a miss', 'a hit']) expect(await readCached(store, 'row', loadRow), read).toEqual(asJson);
      expect(logged).not.toHaveBeenCalled();
      expect(await readCached(store, USER_TEXT, loadRow), 'a failed read').toEqual(asJson);
      const circular: unknown[] = [];
      circular.push(circular);
      for (const value of [circular, new Map([['a', 1]]), new (class Row {})()])
        expect(await readCached(store, 'refused', () => value)).toBe(value);
      expect(await readCached(store, USER_TEXT, () => 'loaded')).toBe('loaded');
      await store.set('text', 'not JSON');
      expect(await readCached(store, 'text', () => 'loaded')).toBe('loaded');
    },
  },
  'docs/guides/caching-and-rate-limiting.md changeCached': {
    async repeats({ store, repeat }) {
      await readCached(store, 'row', () => 'old');
      const results = await repeat((client) => changeCached(client, 'row', () => 'written', vi.fn()));
      expect(results).toEqual(['written', 'written']);
      expect(await readCached(store, 'row', () => 'new')).toBe('new');
    },
    async expires({ store, slow }) {
      await readCached(store, 'row', () => 'old');
      expect(await changeCached(slow(3601), 'row', () => 'written')).toBe('written');
      expect(await readCached(store, 'row', () => 'new')).toBe('new');
    },
    grows: 'It deletes one key, whatever the size of its value.',
    async inputs({ store }) {
      const onStale = vi.fn();
      expect(await changeCached(store, USER_TEXT, () => LARGE_ID, onStale)).toBe(LARGE_ID);
      expect(onStale.mock.calls).toEqual([[expect.objectContaining({ code: 'REQUEST_INVALID' })]]);
    },
  },
};
