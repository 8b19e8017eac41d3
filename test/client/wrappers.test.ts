import { describe, expect, expectTypeOf, it, vi } from 'vitest';
import { rateLimitStore } from '../../src/adapters/rate-limit.ts';
import type { Client, Copy, RaftkvClient, Transaction } from '../../src/client/api.ts';
import { listKeys } from '../../src/client/wrappers.ts';
import { lock } from '../../src/coordination/main.ts';
import type * as released from './released-types.ts';
import { collect, newStore } from './support.ts';

describe('a wrapper written for 0.2.0', () => {
  // `npm run types` checks these.
  it('compiles if it spells out every member', () => {
    expectTypeOf<released.Client>().toExtend<Client>();
    expectTypeOf<released.Transaction>().toExtend<Transaction>();
    expectTypeOf<released.Copy>().toExtend<Copy>();
    expectTypeOf<Client>().toExtend<released.Client>();
    expectTypeOf<RaftkvClient>().toExtend<released.Client>();
  });

  it('works with locks and adapters if it treats every member as a method', async () => {
    const { store } = await newStore();
    const methods = Object.entries(store).map(([name, method]) => [name, (...args: unknown[]) => method(...args)]);
    const wrapper: released.Client = Object.fromEntries(methods);
    await (await lock(wrapper, 'job', { ttlSeconds: 1000 })).release();
    expect(await rateLimitStore(wrapper, { prefix: 'limit:' }).increment('a')).toMatchObject({ totalHits: 1 });
  });

  it('is not bypassed by the newer methods that it inherits', async () => {
    const { store } = await newStore();
    await store.set('a', 'x');
    const list = vi.fn(store.list);
    expect(await collect(listKeys({ ...store, list }, ''))).toEqual(['a']);
    expect(list).toHaveBeenCalled();
  });
});
