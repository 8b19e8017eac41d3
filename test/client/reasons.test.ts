import { expect, it } from 'vitest';
import type { ErrorReason } from '../../src/base/errors.ts';
import { newStore } from './support.ts';

async function expectReason(reason: ErrorReason, calls: readonly Promise<unknown>[]): Promise<void> {
  expect(await Promise.allSettled(calls)).toMatchObject(calls.map(() => ({ reason: { reason } })));
}

it('says why a request was refused', async () => {
  const { store } = await newStore();
  await store.set('a', 'text');
  const large = 'x'.repeat(2 ** 19 + 2 ** 18);
  const setAll = (keys: string, value: string) =>
    store.transact(async (transaction) => {
      for (const key of keys) transaction.set(key, value);
    });
  await expectReason('TOO_LARGE', [
    store.set('b', large + large),
    store.update('c', () => large + large),
    setAll('d', large + large),
    setAll('efg', large),
  ]);
  await expectReason('NOT_A_NUMBER', [
    store.incr('a'),
    store.transact(({ incr }) => incr('a')),
    store.transact(async ({ sum }) => sum('a', 1)),
  ]);
  await expectReason('INVALID_JSON', [store.getJson('a'), store.listJson('a'), store.updateJson('a', () => 1)]);
});

it('tells pending and later calls that the client is closed', async () => {
  const { store } = await newStore();
  await store.set('a', '1');
  const start = () => [
    store.get('a'),
    store.set('b', '1'),
    store.update('c', () => '1'),
    store.incr('c'),
    store.transact(({ get }) => get('d')),
    store.list(''),
    store.follow('a'),
  ];
  await Promise.all([expectReason('CLOSED', start()), store.close(), expectReason('CLOSED', start())]);
});
