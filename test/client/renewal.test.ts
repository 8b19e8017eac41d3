import { expect, it } from 'vitest';
import type { Client } from '../../src/client/api.ts';
import { renewItem } from '../../src/client/wrappers.ts';
import { newStore } from './support.ts';

it('a renewal through a wrapper that drops the options of cas returns the new cas unique', async () => {
  const { store } = await newStore();
  await store.set('a', 'x', { ttlSeconds: 10 });
  const item = await store.getItem('a');
  const wrapper: Client = { ...store, cas: (key, value, unique) => store.cas(key, value, unique) };
  const unique = item && (await renewItem(wrapper, 'a', item, 60));
  expect(unique).not.toBe(item?.unique);
  expect((await store.getItem('a'))?.unique).toBe(unique);
});
