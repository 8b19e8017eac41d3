import { describe, expect, it, vi } from 'vitest';
import { RaftkvError } from '../../src/base/errors.ts';
import { FIRST_LEVEL } from '../../src/base/versions.ts';
import { internalsOf, renewItem } from '../../src/client/wrappers.ts';
import { newStore } from './support.ts';

async function storeWithoutTransactions() {
  const { store } = await newStore({ level: FIRST_LEVEL });
  await store.set('a', 'x', { ttlSeconds: 10 });
  const item = await store.getItem('a');
  if (item === null) throw new Error('the item was not stored');
  const error: unknown = await store.touch('a', 60, item.unique).catch((reason: unknown) => reason);
  if (!(error instanceof RaftkvError)) throw new Error('the conditional touch did not fail');
  const internals = internalsOf(store);
  if (internals === undefined) throw new Error('the client has no internals');
  return { store, internals, item, error };
}

describe('renewing an item in a cluster without transactions', () => {
  it('rewrites the item however the error is worded', async () => {
    const { store, internals, item, error } = await storeWithoutTransactions();
    expect(error.code).toBe('NOT_DONE');
    vi.spyOn(internals, 'renew').mockRejectedValue(Object.assign(error, { message: 'reworded', remedy: 'Reworded.' }));
    const unique = await renewItem(store, 'a', item, 60);
    expect(unique).not.toBe(item.unique);
    expect((await store.getItem('a'))?.unique).toBe(unique);
  });

  it('passes on another error with the same wording', async () => {
    const { store, internals, item, error } = await storeWithoutTransactions();
    const lookalike = new RaftkvError(error.code, error.message, error.remedy);
    vi.spyOn(internals, 'renew').mockRejectedValue(lookalike);
    await expect(renewItem(store, 'a', item, 60)).rejects.toBe(lookalike);
  });

  it('works with a client from another copy of the library', async () => {
    const { store, item } = await storeWithoutTransactions();
    vi.resetModules();
    const otherCopy = await import('../../src/client/wrappers.ts');
    expect(otherCopy.renewItem).not.toBe(renewItem);
    const unique = await otherCopy.renewItem(store, 'a', item, 60);
    expect((await store.getItem('a'))?.unique).toBe(unique);
  });
});
