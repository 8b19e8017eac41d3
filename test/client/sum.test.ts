import { setImmediate as nextIteration } from 'node:timers/promises';
import { describe, expect, expectTypeOf, it, vi } from 'vitest';
import type { RaftkvTransaction, Transaction, TransactionContext } from '../../src/client/api.ts';
import { newStore } from './support.ts';

const UINT64_MAX = 2n ** 64n - 1n;

describe('sum in a transaction', () => {
  it.each([[['a']], [['a', 'b', 'c']]])(
    'counts once and never reruns while clients race to create %j',
    async (keys) => {
      const { store, newClient } = await newStore();
      const work = vi.fn(async ({ sum, set }: TransactionContext) => {
        set('order', 'x');
        for (const key of keys) sum(key, 2);
      });
      const clients = [1, 2, 3].map(() => newClient({ keyPrefix: 'shop:' }));
      await Promise.all(clients.flatMap((client) => [1, 2, 3, 4].map(() => client.transact(work))));
      for (const key of keys) expect(await store.get(`shop:${key}`)).toBe('24');
      expect(work).toHaveBeenCalledTimes(12);
    },
  );

  it('is pipelined with others that also set one key, in order, even if the counter is deleted meanwhile', async () => {
    const { store, replica } = await newStore();
    const order = (i: number) =>
      store.transact(async ({ set, sum }) => {
        set('last', `${i}`);
        sum('n', 1);
      });
    const propose = replica.propose.bind(replica);
    let inFlightMax = 0;
    vi.spyOn(replica, 'propose').mockImplementation((...args) => {
      propose(...args);
      inFlightMax = Math.max(inFlightMax, replica.pendingWrites);
    });
    await Promise.all(Array.from({ length: 50 }, (_, i) => order(i)));
    expect([await store.get('n'), await store.get('last'), inFlightMax > 10]).toEqual(['50', '49', true]);

    const first = order(0);
    await nextIteration();
    await Promise.all([first, store.delete('n'), ...[1, 2, 3].map(order)]);
    expect(await store.get('n')).toBe('3');
  });

  it('is pipelined with sums of the other sign and with reads, in order, also on a new counter', async () => {
    const { store, replica } = await newStore();
    await store.transact(async ({ sum }) => sum('other', 1));
    replica.hold = true;
    const calls: Promise<unknown>[] = [];
    for (let i = 0; i < 40; i++) {
      calls.push(store.transact(async ({ sum }) => sum('n', i % 2 ? 2 : -3)));
      await nextIteration();
      calls.push(store.get('n').then(Number));
    }
    const propose = replica.propose.bind(replica);
    let inFlightMax = 0;
    vi.spyOn(replica, 'propose').mockImplementation((...args) => {
      propose(...args);
      inFlightMax = Math.max(inFlightMax, replica.pendingWrites);
    });
    replica.hold = false;
    replica.release();
    const reads = (await Promise.all(calls)).filter((result) => result !== undefined);
    expect(reads).toEqual(Array.from({ length: 40 }, (_, i) => (i % 2 ? 2 : 0)));
    expect(inFlightMax).toBeGreaterThan(10);
  });

  it('takes one commit, however many counters are missing', async () => {
    const { store, writes } = await newStore();
    const work = async ({ sum }: TransactionContext) => {
      for (let i = 0; i < 20; i++) sum(`n${i}`, 1);
    };
    await store.transact(async ({ sum }) => sum('n7', 1));
    const before = writes();
    await store.transact(work);
    expect(writes() - before).toBe(1);
    await store.transact(work);
    expect(writes() - before).toBe(2);
    expect([await store.get('n7'), await store.get('n19')]).toEqual(['3', '2']);
  });

  it('keeps the TTL and flags of a counter, and creates it again after it expires', async () => {
    const { store, advance } = await newStore();
    const count = () => store.transact(async ({ sum }) => sum('n', 2, { ttlSeconds: 60 }));
    await store.set('n', '1', { ttlSeconds: 10, flags: 7 });
    await count();
    expect(await store.getItem('n')).toMatchObject({ value: Buffer.from('3'), ttlSeconds: 10, flags: 7 });
    await advance(11_000);
    await count();
    expect(await store.getItem('n')).toMatchObject({ value: Buffer.from('2'), ttlSeconds: 60, flags: 0 });
  });

  it('creates nothing in a run that conflicts or throws', async () => {
    const { store } = await newStore();
    const failing = store.transact(async ({ sum, get }) => {
      sum('n', 1);
      if ((await get('closed')) !== null) throw new Error('closed');
      await store.set('closed', 'x');
    });
    await expect(failing).rejects.toThrow('closed');
    expect(await store.get('n')).toBeNull();
  });

  it('changes nothing if a counter is not a number', async () => {
    const { store } = await newStore();
    await store.set('text', 'x');
    const failing = store.transact(async ({ sum, set }) => {
      set('other', 'x');
      sum('new', 1);
      sum('text', 1);
    });
    await expect(failing).rejects.toMatchObject({
      code: 'REQUEST_REFUSED',
      message: expect.stringContaining('"text"'),
    });
    expect(await store.getMany(['other', 'new'])).toEqual(new Map());
  });

  it('rejects invalid arguments, and calls after the transaction has ended', async () => {
    const { store } = await newStore();
    const invalid = expect.objectContaining({ code: 'REQUEST_INVALID' });
    const lateSum = await store.transact(async ({ sum }) => {
      expect(() => sum('n', 0.5)).toThrow(invalid);
      expect(() => sum('a b', 1)).toThrow(invalid);
      expect(() => sum('n', 1, { ttlSeconds: -1 })).toThrow(invalid);
      return sum;
    });
    expect(() => lateSum('n', 1)).toThrow(invalid);
  });

  it.each([
    [UINT64_MAX, '3'],
    [-UINT64_MAX, '0'],
  ])('combines amounts that exceed 64 bits: twice %s', async (by, expected) => {
    const { store } = await newStore();
    await store.set('n', '5');
    await store.transact(async ({ sum }) => [sum('n', by), sum('n', by)]);
    expect(await store.get('n')).toBe(expected);
  });

  it('nets an increase and a decrease before the counter can wrap around', async () => {
    const { store } = await newStore();
    await store.set('n', `${UINT64_MAX}`);
    await store.transact(async ({ sum }) => [sum('n', 1), sum('n', -1)]);
    expect(await store.get('n')).toBe(`${UINT64_MAX}`);
  });

  type Operations = Pick<TransactionContext, 'sum' | 'incr' | 'add' | 'get' | 'set' | 'delete'>;
  const steps = Object.entries<(on: Operations, key: string) => unknown>({
    up: async (on, key) => void (await on.sum(key, 3, { ttlSeconds: 60 })),
    down: async (on, key) => void (await on.sum(key, -5)),
    incr: (on, key) => on.incr(key),
    add: (on, key) => on.add(key, '8'),
    get: async (on, key) => (await on.get(key))?.trim(),
    set: (on, key) => on.set(key, '7'),
    keep: (on, key) => on.set(key, '6', { keepTtl: true }),
    delete: async (on, key) => void (await on.delete(key)),
  });
  const sequences = steps.flatMap((a) => steps.flatMap((b) => steps.map((c) => [a, b, c])));

  it.each([null, '1'])('composes with other calls as `incr` does outside a transaction, from %j', async (start) => {
    const { store } = await newStore();
    const observe = async (key: string, run: (key: string) => Promise<unknown>) => {
      if (start !== null) await store.set(key, start, { ttlSeconds: 100, flags: 7 });
      const results = await run(key);
      const item = await store.getItem(key);
      return [results, item?.value.toString().trim(), item?.ttlSeconds, item?.flags];
    };
    const comparisons = sequences.map(async (sequence) => {
      const name = sequence.map(([step]) => step).join();
      if (!/up|down/.test(name)) return;
      const play = (on: Operations, key: string) => Promise.all(sequence.map(([, step]) => step(on, key)));
      const expected = await observe(`plain:${name}`, async (key) => {
        const results = [];
        for (const [, step] of sequence) results.push(await step({ ...store, sum: store.incr }, key));
        return results;
      });
      expect(await observe(name, (key) => store.transact((on) => play(on, key))), name).toEqual(expected);
    });
    await Promise.all(comparisons);
  });

  // `npm run types` checks this.
  it('is not required of test doubles written for 0.3.0', () => {
    expectTypeOf<keyof RaftkvTransaction>().toEqualTypeOf<keyof Transaction | 'add' | 'incr'>();
  });
});
