import fc from 'fast-check';
import { describe, expect, it, vi } from 'vitest';
import type { RaftkvClient, TransactionContext } from '../../src/client/api.ts';
import { counter } from '../../src/coordination/main.ts';
import { SEED } from '../support/seed.ts';
import { newStore } from './support.ts';

const INT64_MAX = 2n ** 63n - 1n;
const UINT64_MAX = 2n ** 64n - 1n;
const outOfBounds = (key: string) => ({ code: 'REQUEST_REFUSED', reason: 'OUT_OF_BOUNDS', key });

type Addition = readonly [by: number | bigint, options?: { min?: number | bigint; max?: number | bigint }];

/** The stored value, the additions, and the value afterward. Undefined stands for a refusal. */
const CASES: readonly (readonly [string | null, readonly Addition[], string | undefined])[] = [
  ['10', [[-10, { min: 0 }]], '0'],
  ['10', [[-11, { min: 0 }]], undefined],
  ['3  ', [[-1, { min: 2 }]], '2'],
  ['3', [[-2, { min: 2 }]], undefined],
  ['3', [[2, { max: 5 }]], '5'],
  ['3', [[3, { max: 5 }]], undefined],
  [null, [[-1, { min: 0 }]], undefined],
  [null, [[5, { max: 5 }]], '5'],
  [null, [[6, { max: 5 }]], undefined],
  // A bound stops only a change in its direction.
  ['1', [[1, { min: 5 }]], '2'],
  ['9', [[-1, { max: 5 }]], '8'],
  ['9', [[0, { min: 0, max: 5 }]], '9'],
  ['1', [[-5, { max: 5 }]], '0'],
  // No wrapping.
  [`${INT64_MAX}`, [[1, { min: 0 }]], undefined],
  [`${INT64_MAX - 1n}`, [[1, { max: UINT64_MAX }]], `${INT64_MAX}`],
  // A decrease that has stopped at 0 is not netted against what follows.
  ['3', [[-8], [5, { max: 10 }]], '5'],
  ['3', [[-8, { max: 10 }], [5]], '5'],
  ['3', [[-200], [100, { max: 10 }]], undefined],
  ['2', [[-5], [4], [-1, { min: 0 }]], '3'],
  ['0', [[5], [-8], [2, { min: 0 }]], '2'],
  [null, [[-5], [3, { max: 3 }]], '3'],
];

/** Only `sum` combines its calls. The net change counts, under every bound. */
const NET_CASES: typeof CASES = [
  ['2', [[-5, { min: 0 }], [3]], '0'],
  ['20', [[-20], [15, { max: 10 }]], '15'],
  [`${UINT64_MAX - 4n}`, [[8], [-8]], `${UINT64_MAX - 4n}`],
  // A min keeps the whole net change from stopping at 0.
  ['2', [[-5], [-1, { min: 0 }], [10]], '6'],
  ['2', [[-1, { min: 0 }], [-2]], undefined],
  [
    '5',
    [
      [-1, { min: 3 }],
      [-2, { min: 0 }],
    ],
    undefined,
  ],
  ['0', [[9, { max: 5 }], [-4]], '5'],
  ['0', [[UINT64_MAX, { min: 0 }], [2]], undefined],
  [`${INT64_MAX}`, [[-UINT64_MAX, { min: 0 }], [-1]], undefined],
];

const WAYS: Record<string, (transaction: TransactionContext, additions: readonly Addition[]) => unknown> = {
  sums: ({ sum }, additions) => additions.map(([by, options]) => sum('n', by, options)),
  async 'sums after a read'({ get, sum }, additions) {
    await get('n');
    for (const [by, options] of additions) sum('n', by, options);
  },
  async 'sums between reads'({ get, sum }, additions) {
    for (const [by, options] of additions) {
      sum('n', by, options);
      await get('n');
    }
  },
  'unawaited increments': ({ incr }, additions) => additions.map(([by, options]) => incr('n', by, options)),
};

describe('a bound', () => {
  it.each(Object.entries(WAYS))('holds for %s in a transaction, which changes all or nothing', async (way, add) => {
    const { store } = await newStore();
    for (const [before, additions, after] of way.startsWith('sums') ? [...CASES, ...NET_CASES] : CASES) {
      await Promise.all([store.delete('order'), before === null ? store.delete('n') : store.set('n', before)]);
      const done = store.transact(async (transaction) => {
        transaction.set('order', 'x');
        await add(transaction, additions);
      });
      if (after === undefined) await expect(done).rejects.toMatchObject(outOfBounds('n'));
      else await done;
      const stored = { n: await store.get('n'), order: await store.get('order') };
      expect(stored, `${before} ${additions}`).toEqual({ n: after ?? before, order: after ? 'x' : null });
    }
  });

  it('holds for incr, which returns the count', async () => {
    const store = (await newStore()).newClient({ keyPrefix: 'shop:' });
    for (const [before, [[by, options] = [], ...others], after] of CASES) {
      if (others.length > 0) continue;
      await (before === null ? store.delete('n') : store.set('n', before));
      if (after === undefined) await expect(store.incr('n', by, options)).rejects.toMatchObject(outOfBounds('n'));
      else expect(await store.incr('n', by, options)).toBe(BigInt(after));
      expect(await store.get('n')).toBe(after ?? before);
    }
  });

  it('holds for a counter that the transaction overwrites before or afterward', async () => {
    const { store } = await newStore();
    const run = (work: (transaction: TransactionContext) => unknown) => store.transact(async (each) => work(each));
    await store.set('n', '1');
    await expect(run(({ sum, set }) => [sum('n', -2, { min: 0 }), set('n', '9')])).rejects.toMatchObject(
      outOfBounds('n'),
    );
    await expect(run(({ sum, set }) => [set('n', '0'), sum('n', -1, { min: 0 })])).rejects.toMatchObject(
      outOfBounds('n'),
    );
    await run(({ sum, set }) => [sum('n', -1, { min: 0 }), set('n', '9'), sum('n', -9, { min: 0 })]);
    expect(await store.get('n')).toBe('0');
  });

  it('sells exactly the stock, runs each function once, and does not halt the calls behind a refusal', async () => {
    const { store, newClient } = await newStore();
    await store.set('stock', '25');
    const buy = vi.fn(async ({ sum }: TransactionContext) => sum('stock', -1, { min: 0 }));
    const clients = [store, newClient(), newClient(), newClient()];
    const outcomes = await Promise.allSettled(
      clients.flatMap((client) => Array.from({ length: 10 }, () => client.transact(buy))),
    );
    expect(outcomes.filter(({ status }) => status === 'fulfilled')).toHaveLength(25);
    expect(buy).toHaveBeenCalledTimes(40);
    const take = () => store.incr('stock', -1, { min: 0 }).catch(({ reason }) => reason);
    const calls = [take(), store.update('stock', (text) => `${Number(text) + 1}`), take(), take(), store.incr('stock')];
    expect(await Promise.all(calls)).toEqual(['OUT_OF_BOUNDS', '1', 0n, 'OUT_OF_BOUNDS', 1n]);
  });

  it.each([false, true])(
    'gives way to a conflict, so that the function runs again (reads the counter: %s)',
    async (reads) => {
      const { store } = await newStore();
      await Promise.all([store.set('stock', '1'), store.set('count', '2')]);
      await store.transact(async ({ get, sum }) => {
        const count = Number(await get('count'));
        if (reads) await get('stock');
        if (count === 2) await store.set('count', '1');
        sum('stock', -count, { min: 0 });
      });
      expect(await store.get('stock')).toBe('0');
    },
  );

  it('sees the debt that counter has stored, and names the limit that holds', async () => {
    const { store } = await newStore();
    const balance = counter(store, 'n');
    await Promise.all([store.set('n', '100'), balance.add(-130)]);
    await expect(store.incr('n', -5000, { min: 0 })).rejects.toMatchObject(outOfBounds('n'));
    await store.transact(async ({ sum }) => sum('n', 50, { min: 0 }));
    expect(await balance.total()).toBe(20n);
    await expect(store.incr('n', INT64_MAX, { min: 0 })).rejects.toThrow(`above ${INT64_MAX}`);
  });

  it('is predicted for the updates that wait behind it, as is a counter that stays missing', async () => {
    const { store } = await newStore();
    await counter(store, 'debt').add(-30);
    const change = vi.fn((text: string | null) => text);
    await Promise.allSettled([
      ...[store.update('debt', change), store.incr('debt', -1, { min: 0 }), store.update('debt', change)],
      ...[store.update('n', change), store.incr('n', -1), store.update('n', change)],
      ...[store.transact(async ({ sum }) => sum('n', -1)), store.update('n', change)],
    ]);
    const debt = `${2n ** 64n - 30n}`;
    expect(change.mock.calls.flat().sort()).toEqual([debt, debt, null, null, null]);
  });

  it('does not hide that the item is not a number', async () => {
    const { store } = await newStore();
    await store.set('n', 'x');
    await expect(store.incr('n', -1, { min: 0 })).rejects.toMatchObject({ reason: 'NOT_A_NUMBER' });
  });

  it('must be valid, or nothing is sent', async () => {
    const { store, writes } = await newStore();
    const invalid = [-1, 0.5, Number.NaN, 2 ** 53, UINT64_MAX + 1n, '1', null].flatMap((each) => [
      { min: each },
      { max: each },
    ]);
    for (const options of [...invalid, { min: 2, max: 1 }, { min: Infinity }, { max: -Infinity }] as object[]) {
      await expect(store.incr('n', 1, options)).rejects.toMatchObject({ code: 'REQUEST_INVALID' });
      await expect(store.transact(async ({ sum }) => sum('n', 1, options))).rejects.toMatchObject({
        code: 'REQUEST_INVALID',
      });
    }
    expect(writes()).toBe(0);
  });
});

describe('transaction.incr', () => {
  it('rejects at its bound, and fails the transaction even if the function goes on', async () => {
    const { store } = await newStore();
    await store.set('promo', '0');
    const errors: unknown[] = [];
    const done = store.transact(async ({ incr, set, sum }) => {
      await incr('promo', -1, { min: 0 }).catch((error) => errors.push(error));
      sum('promo', 5);
      set('order', 'x');
    });
    await expect(done).rejects.toMatchObject(outOfBounds('promo'));
    expect(errors).toMatchObject([outOfBounds('promo')]);
    expect(await store.getMany(['promo', 'order'])).toEqual(new Map([['promo', '0']]));
  });

  it('does not make up for an earlier sum, nor lend its bound to a later one', async () => {
    const { store } = await newStore();
    await store.set('n', '2');
    const done = store.transact(async ({ incr, sum }) => [sum('n', -5, { min: 0 }), await incr('n', 3)]);
    await expect(done).rejects.toMatchObject(outOfBounds('n'));
    await store.transact(async ({ incr, sum }) => [await incr('n', 1, { max: 3 }), sum('n', 5)]);
    expect(await store.get('n')).toBe('8');
  });

  it('runs again if it was refused on an outdated count', async () => {
    const { store } = await newStore();
    await store.set('price', '1');
    const left = await store.transact(async ({ get, incr }) => {
      await Promise.all([get('price'), get('n')]);
      await store.add('n', '5');
      return incr('n', -1, { min: 0 });
    });
    expect(left).toBe(4n);
  });
});

describe('random additions in one transaction', () => {
  const bound = fc.option(fc.integer({ min: 0, max: 6 }), { nil: undefined, freq: 2 });
  const addition = fc.tuple(
    fc.integer({ min: -8, max: 8 }),
    fc.record({ min: bound, max: bound.map((max) => max && max + 6), ttlSeconds: fc.constantFrom(undefined, 60, 90) }),
  ) as fc.Arbitrary<Addition>;
  const program = fc.record({
    before: fc.constantFrom(null, '0', '3', '9', `${2n ** 64n - 5n}`, `${2n ** 64n - 20n}`),
    additions: fc
      .array(addition, { minLength: 1, maxLength: 5 })
      .map((all) => all.filter(([, { min, max } = {}]) => !(Number(min) > Number(max)))),
  });

  /** Checks that all the ways give one result, and leave one item. */
  async function expectAgreement(
    ...ways: ((store: RaftkvClient, additions: readonly Addition[]) => Promise<unknown>)[]
  ): Promise<void> {
    const { store } = await newStore();
    const property = fc.asyncProperty(program, async ({ before, additions }) => {
      const outcomes = [];
      for (const way of ways) {
        await (before === null ? store.delete('n') : store.set('n', before));
        const item = async () => ({ ...(await store.getItem('n')), unique: '' });
        outcomes.push(
          await way(store, additions).then(
            async (result) => ({ result, item: await item() }),
            ({ reason }) => reason,
          ),
        );
      }
      for (const outcome of outcomes) expect(outcome).toEqual(outcomes[0]);
    });
    await fc.assert(property, { seed: SEED, numRuns: 300 });
  }

  it('give the same counts with incr as outside a transaction', async () => {
    const addAll = async ({ incr }: Pick<TransactionContext, 'incr'>, additions: readonly Addition[]) => {
      const counts = [];
      for (const [by, options] of additions) counts.push(await incr('n', by, options));
      return counts;
    };
    await expectAgreement(addAll, (store, additions) => store.transact((each) => addAll(each, additions)));
  });

  it('store the same item with sum, whether or not the counter is read', async () => {
    const ways = Object.entries(WAYS).filter(([name]) => name.startsWith('sums'));
    await expectAgreement(
      ...ways.map(
        ([, add]) =>
          (store: RaftkvClient, additions: readonly Addition[]) =>
            store.transact(async (transaction) => void (await add(transaction, additions))),
      ),
    );
  });
});

it('a decrease leaves a missing counter for the rest of its transaction to create', async () => {
  const { store } = await newStore();
  await store.transact(async ({ add, sum }) => [sum('n', -5), await add('n', '7'), sum('n', -1, { max: 9 })]);
  expect(await store.get('n')).toBe('6');
});

it('a counter that gets shorter is stored without padding', async () => {
  const { store } = await newStore();
  await Promise.all([store.incr('n', 10), store.incr('n', -10)]);
  expect(await store.get('n')).toBe('0');
});
