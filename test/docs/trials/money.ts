/** The trials of the functions for money, stock and quota (docs/guides/counters.md, docs/guides/transactions.md). */
import { spawnSync } from 'node:child_process';
import { expect, vi } from 'vitest';
import { counter, keyPart, type RaftkvClient, runOnce, type TransactionContext } from '../../../src/library/main.ts';
import { freezeWallClock } from '../../support/frozen-wall-clock.ts';
import { hasPython } from '../../support/python.ts';
import { CHARGERS, type Charge, nullIfOutOfBounds } from './charges.ts';
import { recipes } from './shown.ts';
import { LARGE_ID, type Table, type Trials, USER_TEXT } from './trial.ts';

const { transfer, placeOrder, useQuota, refundQuota } = recipes;

const INT64_MAX = 2n ** 63n - 1n;
const MINUTE = { ttlSeconds: 60 };
const OUT_OF_BOUNDS = { code: 'REQUEST_REFUSED', reason: 'OUT_OF_BOUNDS' };
const INVALID_AMOUNTS = [-1, -1n, 0.5, Number.NaN, 2 ** 53, '1', undefined];
const QUOTA = { name: 'exports', limit: 10, seconds: 60 };

const times = <Each>(count: number, make: (i: number) => Each) => Array.from({ length: count }, (_, i) => make(i));
const valuesOf = async (store: RaftkvClient, prefix: string) =>
  Object.fromEntries([...(await store.list(prefix))].map(([key, { value }]) => [key, `${value}`]));
const setAll = (store: RaftkvClient, items: Record<string, unknown>) =>
  Promise.all(Object.entries(items).map(([key, value]) => store.set(key, `${value}`)));
const once = <Result>(store: RaftkvClient, id: string, work: (transaction: TransactionContext) => Result) =>
  runOnce(store, { scope: 'ada', id, ...MINUTE }, work);
/** Returns whether the transfer has committed. */
const pay = (store: RaftkvClient, ...args: unknown[]) =>
  store
    .transact((each) => transfer(each, ...args))
    .then(
      () => true,
      (error) => nullIfOutOfBounds(error) ?? false,
    );
const buy = (store: RaftkvClient, order: object) => store.transact((each) => placeOrder(each, order));
const totalOf = async (store: RaftkvClient, prefix: string) =>
  Object.values(await valuesOf(store, prefix)).reduce((total, value) => total + BigInt(value), 0n);
const orderOf = (id: unknown, count: unknown, product = 'tea') => ({ id, lines: [{ product, count }] });
const usedQuota = async (store: RaftkvClient) => Object.values(await valuesOf(store, 'quota:'));

function chargeTrials(language: keyof typeof CHARGERS): Trials {
  const charge = CHARGERS[language];
  const THIRTY: Charge = { account: 'account', amount: 30, id: 'first' };
  return {
    async repeats(context) {
      // The repetition must succeed although the balance could not pay for it.
      await context.store.set('account', '50');
      const balances = await context.repeat((store) => charge(context, THIRTY, store));
      expect(new Set(balances)).toEqual(new Set([20n]));
      expect(await charge(context, { ...THIRTY, id: 'second' })).toBeNull();
      expect(Object.values(await valuesOf(context.store, ''))).toEqual(['20', '30']);
    },
    async expires(context) {
      await context.store.set('account', '100');
      await charge(context, THIRTY);
      // Whether or not the marker ends first, the charge is paid, and its result is the balance.
      const balance = await charge(context, THIRTY, context.slow(61));
      expect([70n, 40n]).toContain(balance);
      expect(await context.store.get('account')).toBe(`${balance}`);
      context.pass(61);
      expect(await context.store.list('charged:')).toEqual(new Map());
      expect(await charge(context, THIRTY)).toBe(BigInt(balance ?? 0) - 30n);
    },
    async grows(context) {
      const count = language === 'node' ? 2000 : 6;
      await context.store.set('account', `${30 * (count / 2)}`);
      const balances = await Promise.all(
        times(count, (i) => charge(context, { ...THIRTY, id: `${i}` }, context.store)),
      );
      expect(balances.filter((balance) => balance !== null)).toHaveLength(count / 2);
      expect(await context.store.get('account')).toBe('0');
    },
    async inputs(context) {
      const { store } = context;
      await setAll(store, { 'app:-é"': INT64_MAX, 'app:other': 9, victim: 1 });
      const large = { account: '-é"', amount: INT64_MAX - 5n, id: USER_TEXT, prefix: 'app:' };
      expect(await charge(context, large)).toBe(5n);
      expect(await CHARGERS.node(context, large), 'the same keys').toBe(5n);
      expect(await charge(context, { ...large, account: 'other', amount: 4 }), 'an equal id').toBe(5n);
      expect(await charge(context, { ...large, amount: 0, id: LARGE_ID })).toBe(5n);
      await counter(store, 'app:other').add(-35);
      expect(await charge(context, { ...large, account: 'other', amount: 4 }), 'a repetition in debt').toBe(-30n);
      expect(await charge(context, { ...large, account: 'other', amount: 1, id: 'new' })).toBeNull();
      const before = await valuesOf(store, '');
      const invalid = [{ amount: -1 }, { amount: 0.5 }, { id: '' }, { ttlSeconds: 0 }];
      for (const change of invalid) await expect(charge(context, { ...THIRTY, ...change })).rejects.toThrow();
      await charge(context, { ...THIRTY, account: "a' 0\ndelete victim" }).catch(() => {});
      expect(await valuesOf(store, '')).toEqual(before);
    },
  };
}

export const MONEY: Table = {
  'raftkv runOnce': {
    async repeats({ store, repeat }) {
      const work = async ({ incr }: TransactionContext) => ({ number: await incr('orders'), date: new Date(0) });
      for (const result of await repeat((client) => once(client, 'key', work)))
        expect(result).toEqual({ number: 1, date: '1970-01-01T00:00:00.000Z' });
      expect(await store.get('orders')).toBe('1');
    },
    async expires({ store, slow, pass }) {
      const work = ({ incr }: TransactionContext) => incr('orders');
      await once(store, 'key', work);
      const result = await once(slow(61), 'key', work);
      expect(await store.get('orders')).toBe(`${result}`);
      pass(61);
      expect(await once(store, 'key', work)).toBe(Number(result) + 1);
    },
    async grows({ store }) {
      const work = ({ sum }: TransactionContext) => [sum('paid', 1), 'x'.repeat(2 ** 21)];
      await expect(once(store, 'large', work)).rejects.toMatchObject({ reason: 'TOO_LARGE' });
      await Promise.all(times(3000, (i) => once(store, `${i % 1500}`, ({ sum }) => sum('paid', 1))));
      expect(await store.get('paid')).toBe('1500');
    },
    async inputs({ store }) {
      const names = [
        ['a:b', 'c'],
        ['a', 'b:c'],
        ['', 'c'],
        [USER_TEXT, USER_TEXT],
        [USER_TEXT, `${USER_TEXT}.`],
      ];
      for (const [i, [scope = '', id = '']] of names.entries())
        expect(await runOnce(store, { scope, id, ...MINUTE }, () => LARGE_ID + BigInt(i))).toBe(LARGE_ID + BigInt(i));
      const work = vi.fn();
      const ids = [undefined, '', {}, Number.NaN, Promise.resolve('id')];
      for (const change of [...ids.map((id) => ({ id })), { ttlSeconds: undefined }]) {
        const options = Object.assign({ scope: 'ada', id: 'key', ...MINUTE }, change);
        await expect(runOnce(store, options, work)).rejects.toMatchObject({ code: 'REQUEST_INVALID' });
      }
      expect(work).not.toHaveBeenCalled();
    },
  },

  'docs/guides/transactions.md transfer': {
    async repeats({ store, repeat }) {
      await store.set('account:a', '100');
      await repeat((client) => once(client, 'pay', (each) => transfer(each, 'account:a', 'account:b', 30)));
      expect(await valuesOf(store, 'account:')).toEqual({ 'account:a': '70', 'account:b': '30' });
      const overdraw = () => once(store, 'more', (each) => transfer(each, 'account:a', 'account:b', 80));
      await expect(overdraw()).rejects.toMatchObject({ ...OUT_OF_BOUNDS, key: 'account:a' });
      await store.incr('account:a', 10);
      await expect(overdraw(), 'a refusal leaves no marker').resolves.toBeUndefined();
      expect(await valuesOf(store, 'account:')).toEqual({ 'account:a': '0', 'account:b': '110' });
    },
    async expires({ store, slow }) {
      await store.set('voucher', '50', MINUTE);
      const isPaid = await pay(slow(61), 'voucher', 'shop', 30);
      expect(await store.get('shop')).toBe(isPaid ? '30' : null);
    },
    async grows({ store }) {
      await store.set('payer', '2000');
      const payAll = (count: number) =>
        store.transact((each) => Promise.all(times(count, (i) => transfer(each, 'payer', `payee:${i}`, 1))));
      await expect(payAll(1500)).rejects.toMatchObject({ reason: 'TOO_LARGE' });
      await payAll(900);
      expect([await store.get('payer'), await totalOf(store, 'payee:')]).toEqual(['1100', 900n]);
    },
    async inputs({ store }) {
      await setAll(store, { a: INT64_MAX, c: 5 });
      for (const amount of INVALID_AMOUNTS) await expect(pay(store, 'a', 'b', amount)).rejects.toThrow(RangeError);
      expect([await pay(store, 'c', 'c', 5), await pay(store, 'c', 'c', 6)]).toEqual([true, false]);
      await expect(once(store, 'self', (each) => transfer(each, 'c', 'c', 6))).rejects.toMatchObject(OUT_OF_BOUNDS);
      expect(await pay(store, 'a', 'b', INT64_MAX - 1n)).toBe(true);
      await expect(store.transact((each) => transfer(each, 'c', 'b', 2))).rejects.toMatchObject({
        ...OUT_OF_BOUNDS,
        key: 'b',
      });
      // The caller's transaction commits although the transfer has thrown.
      await store.transact((each) => expect(transfer(each, 'c', USER_TEXT, 1)).rejects.toThrow('key'));
      await expect(transfer(store, 'c', 'b', 1), 'a client is no transaction').rejects.toThrow(TypeError);
      expect(await valuesOf(store, '')).toEqual({ a: '1', b: `${INT64_MAX - 1n}`, c: '5' });
    },
  },

  'docs/guides/transactions.md placeOrder': {
    async repeats({ store, repeat }) {
      await store.set('stock:tea', '3');
      expect(await repeat((client) => buy(client, orderOf('7', 2)))).toContain(false);
      await repeat((client) => once(client, 'buy', (each) => placeOrder(each, orderOf('8', 1))));
      expect(await store.get('stock:tea')).toBe('0');
      const soldOut = once(store, 'late', (each) => placeOrder(each, orderOf('9', 1)));
      await expect(soldOut).rejects.toMatchObject({ ...OUT_OF_BOUNDS, key: 'stock:tea' });
      expect([...(await store.getMany(['order:9', 'done:ada:late']))]).toEqual([]);
    },
    async expires({ store, slow }) {
      // The order itself has no TTL, and outlasts the marker.
      await store.set('stock:tea', '10');
      for (const client of [store, slow(61)]) await once(client, 'buy', (each) => placeOrder(each, orderOf('7', 2)));
      expect(await store.get('stock:tea')).toBe('8');
    },
    async grows({ store }) {
      await Promise.all(times(1200, (i) => store.set(`stock:${i}`, '2')));
      const lines = times(1200, (i) => ({ product: `${i}`, count: 1 }));
      await expect(buy(store, { id: 'a', lines })).rejects.toMatchObject({ reason: 'TOO_LARGE' });
      expect(await buy(store, { id: 'a', lines: lines.slice(300) })).toBe(true);
      expect(await totalOf(store, 'stock:')).toBe(1500n);
    },
    async inputs({ store }) {
      const stock = `stock:${keyPart(USER_TEXT)}`;
      await store.set(stock, `${LARGE_ID}`);
      for (const count of INVALID_AMOUNTS) await expect(buy(store, orderOf('a', count))).rejects.toThrow(RangeError);
      const line = { product: USER_TEXT, count: LARGE_ID - 1n };
      await expect(buy(store, { id: '', lines: [line] })).rejects.toThrow(RangeError);
      const unnamed = { id: LARGE_ID, lines: [line, { count: 1 }] };
      await store.transact((each) => expect(placeOrder(each, unnamed)).rejects.toThrow('keyPart'));
      const unstorable = { id: LARGE_ID, lines: [line], toJSON: () => expect.unreachable() };
      await store.transact((each) => expect(placeOrder(each, unstorable)).rejects.toThrow('JSON'));
      await expect(buy(store, { id: USER_TEXT, lines: [line, line] })).rejects.toMatchObject({
        ...OUT_OF_BOUNDS,
        key: stock,
      });
      await expect(placeOrder(store, { id: LARGE_ID, lines: [line] }), 'a client is no transaction').rejects.toThrow(
        TypeError,
      );
      expect(await buy(store, { id: LARGE_ID, lines: [line] })).toBe(true);
      expect(await buy(store, orderOf(LARGE_ID + 1n, 1, USER_TEXT))).toBe(true);
      expect(await store.getJson(`order:${LARGE_ID}`)).toEqual({ id: LARGE_ID, lines: [line] });
      expect(await store.get(stock)).toBe('0');
    },
  },

  'raftkv charge': chargeTrials('node'),
  'examples/charge.py': { ...chargeTrials('python'), lacks: !hasPython && 'Python' },
  'examples/charge.sh': {
    ...chargeTrials('shell'),
    lacks: spawnSync('openssl', ['version']).status !== 0 && 'openssl',
  },

  'docs/guides/counters.md useQuota': {
    async repeats({ store, repeat }) {
      freezeWallClock();
      expect(new Set(await repeat((client) => useQuota(client, QUOTA, 'ada', 'job', 6)))).toEqual(new Set([true]));
      expect(await useQuota(store, QUOTA, 'ada', 'other', 6)).toBe(false);
      for (const cost of [0, 16, 1000])
        await expect(useQuota(store, QUOTA, 'ada', 'job', cost)).rejects.toThrow('another cost');
      expect(await usedQuota(store)).toEqual(['6']);
    },
    async expires({ store, slow, pass }) {
      freezeWallClock();
      await useQuota(store, QUOTA, 'ada', 'first', 4);
      expect(await useQuota(slow(121), QUOTA, 'ada', 'second', 4)).toBe(true);
      pass(121);
      expect(await valuesOf(store, ''), 'nothing is left without a TTL').toEqual({});
    },
    async grows({ store }) {
      freezeWallClock();
      const answers = await Promise.all(
        times(2000, (i) => useQuota(store, { ...QUOTA, limit: 1500 }, 'ada', `${i}`, 1)),
      );
      expect(answers.filter(Boolean)).toHaveLength(1500);
    },
    async inputs({ store }) {
      freezeWallClock();
      for (const cost of INVALID_AMOUNTS)
        await expect(useQuota(store, QUOTA, 'ada', 'a', cost)).rejects.toThrow(RangeError);
      for (const limit of [undefined, null, -1, 0.5, '10'])
        await expect(useQuota(store, { ...QUOTA, limit }, 'ada', 'a', 1), `${limit}`).rejects.toThrow();
      expect(await useQuota(store, { ...QUOTA, name: 'unlimited', limit: Infinity }, 'ada', 'a', 99)).toBe(true);
      await expect(useQuota(store, QUOTA, 'ada', '', 1)).rejects.toThrow(RangeError);
      const large = { name: USER_TEXT, limit: LARGE_ID, seconds: 60 };
      expect(await useQuota(store, large, USER_TEXT, USER_TEXT, LARGE_ID)).toBe(true);
      expect(await useQuota(store, large, USER_TEXT, 'more', 1)).toBe(false);
      expect(await useQuota(store, large, 'another user', USER_TEXT, LARGE_ID + 1n), 'an equal id').toBe(false);
    },
  },

  'docs/guides/counters.md refundQuota': {
    async repeats({ store, repeat }) {
      freezeWallClock();
      await Promise.all([useQuota(store, QUOTA, 'ada', 'kept', 5), useQuota(store, QUOTA, 'ada', 'failed', 3)]);
      await repeat((client) => refundQuota(client, QUOTA, 'ada', 'failed'));
      expect(await usedQuota(store)).toEqual(['5']);
    },
    async expires({ store, slow, pass }) {
      const now = vi.spyOn(Date, 'now').mockReturnValue(0);
      await useQuota(store, QUOTA, 'ada', 'first', 1);
      // This marker outlasts the counter by 50 seconds.
      pass(50);
      await Promise.all([useQuota(store, QUOTA, 'ada', 'failed', 9), useQuota(store, QUOTA, 'ada', 'free', 0)]);
      pass(10);
      now.mockReturnValue(60_000);
      await useQuota(store, QUOTA, 'ada', 'next', 10);
      await refundQuota(slow(61), QUOTA, 'ada', 'failed');
      await refundQuota(store, QUOTA, 'ada', 'free');
      expect(await useQuota(store, QUOTA, 'ada', 'more', 1), 'the next window gains nothing').toBe(false);
      pass(121);
      expect(await valuesOf(store, ''), 'nothing is left without a TTL').toEqual({});
    },
    async grows({ store }) {
      freezeWallClock();
      const quota = { ...QUOTA, limit: 1500 };
      await Promise.all(times(1500, (i) => useQuota(store, quota, 'ada', `${i}`, 1)));
      await Promise.all(times(1200, (i) => refundQuota(store, quota, 'ada', `${i}`)));
      expect(await usedQuota(store)).toEqual(['300']);
    },
    async inputs({ store }) {
      freezeWallClock();
      const large = { name: USER_TEXT, limit: INT64_MAX, seconds: 60 };
      const costs = { kept: 1, free: 0, exact: LARGE_ID, [USER_TEXT]: 1234567890123456800n };
      for (const [id, cost] of Object.entries(costs)) await useQuota(store, large, USER_TEXT, id, cost);
      for (const id of ['unknown', 'free', 'exact', USER_TEXT]) await refundQuota(store, large, USER_TEXT, id);
      expect(await usedQuota(store)).toEqual(['1']);
    },
  },
};
