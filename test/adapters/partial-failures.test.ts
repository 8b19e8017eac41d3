import type { KeyvStoreAdapter } from 'keyv';
import { expect, it, vi } from 'vitest';
import { type KeyvStoreOptions, keyvStore } from '../../src/adapters/keyv.ts';
import { rateLimitStore } from '../../src/adapters/rate-limit.ts';
import { RaftkvError } from '../../src/base/errors.ts';
import { newLibraryClient } from '../support/client-port.ts';

const NOT_DONE = new RaftkvError('NOT_DONE', 'no quorum');
const DENIED = new RaftkvError('ACCESS_REFUSED', 'permission denied');

interface Setup {
  /** The client method whose next call fails. */
  readonly fails: 'set' | 'getItem' | 'delete';
  readonly options?: KeyvStoreOptions;
  /** As Keyv 5 assigns it with `useKeyPrefix: false`. */
  readonly namespace?: string;
}

/** Returns a Keyv store with the items `a` and `b`. */
async function newKeyvStore({ fails, options, namespace }: Setup) {
  const client = await newLibraryClient();
  const store = keyvStore(client, options);
  if (namespace !== undefined) store.namespace = namespace;
  await Promise.all([store.set('a', '1'), store.set('b', '2')]);
  vi.spyOn(client, fails).mockRejectedValueOnce(NOT_DONE);
  return store;
}

const ENTRIES = ['a', 'b'].map((key) => ({ key, value: 'new' }));
const namespace = 'users';

it.each<[string, Setup, (store: KeyvStoreAdapter) => unknown, (string | undefined)[]]>([
  ['clear', { fails: 'delete' }, (store) => store.clear(), ['1', undefined]],
  ['deleteMany', { fails: 'delete' }, (store) => store.deleteMany?.(['a', 'b']), ['1', undefined]],
  ['setMany', { fails: 'set', options: { namespace } }, (store) => store.setMany?.(ENTRIES), ['1', 'new']],
  ['set', { fails: 'getItem', namespace }, (store) => store.set('a', 'new'), ['new', '2']],
  ['delete', { fails: 'getItem', namespace }, (store) => store.delete('a'), [undefined, '2']],
  ['clear of a namespace', { fails: 'delete', namespace }, (store) => store.clear(), ['1', undefined]],
])('reports an unknown outcome if a Keyv %s fails halfway', async (_name, setup, call, remaining) => {
  const store = await newKeyvStore(setup);
  await expect(call(store)).rejects.toMatchObject({ code: 'OUTCOME_UNKNOWN', cause: NOT_DONE });
  expect(await store.getMany?.(['a', 'b'])).toEqual(remaining);
});

it('reports that nothing was changed if the other deletions found no item', async () => {
  const store = await newKeyvStore({ fails: 'delete' });
  await expect(store.deleteMany?.(['a', 'missing'])).rejects.toBe(NOT_DONE);
});

it.each([NOT_DONE, DENIED])('reports an unknown outcome if a hit was counted, and then: $message', async (cause) => {
  const client = await newLibraryClient();
  const store = rateLimitStore(client, { prefix: 'login:' });
  vi.spyOn(client, 'getItem').mockRejectedValueOnce(cause);
  await expect(store.increment('ada')).rejects.toMatchObject({ code: 'OUTCOME_UNKNOWN', cause });
  expect(await client.get('login:ada')).toBe('1');
});

it('prefers the unknown outcome of a write to an earlier error of a read', async () => {
  const client = await newLibraryClient();
  const unknown = new RaftkvError('OUTCOME_UNKNOWN', 'the connection was lost');
  vi.spyOn(client, 'getItem').mockRejectedValueOnce(NOT_DONE);
  vi.spyOn(client, 'incr').mockImplementationOnce(() => new Promise((_, reject) => setImmediate(reject, unknown)));
  await expect(rateLimitStore(client, { prefix: 'limit:' }).increment('ada')).rejects.toBe(unknown);
});
