import { describe, expect, expectTypeOf, it, vi } from 'vitest';
import { type Client, RaftkvError, runOnce, type TransactionContext } from '../../src/library/main.ts';
import { asReleasedWrapper, newStore } from '../client/support.ts';
import { recordCalls } from './support.ts';

const REQUEST = { scope: 'ada', id: 'order 7', ttlSeconds: 60 };
const MARKER = 'done:ada:order%207';
const ID_REUSED = { code: 'REQUEST_REFUSED', reason: 'ID_REUSED', remedy: expect.stringContaining('id of its own') };
const takeNumber = ({ incr }: TransactionContext) => incr('orders');

it('commits once for each scope and id, until the TTL has passed', async () => {
  const { store, newClient, advance } = await newStore();
  const clients = [store, store, newClient(), newClient()];
  expect(await Promise.all(clients.map((client) => runOnce(client, REQUEST, takeNumber)))).toEqual([1, 1, 1, 1]);
  expect(await runOnce(store, { ...REQUEST, scope: 'grace' }, takeNumber)).toBe(2);
  for (const id of [7, 7n, '7']) expect(await runOnce(store, { ...REQUEST, id }, takeNumber)).toBe(3);
  await advance(61_000);
  expect(await runOnce(store, REQUEST, takeNumber)).toBe(4);
});

describe('the result', () => {
  it('is what JSON makes of it, as its type says, in the first call too', async () => {
    const { store } = await newStore();
    class Receipt {
      at = new Date(0);
      small = 5n;
      large = 2n ** 64n;
      lines = [{ at: new Date(0) }, undefined];
      tags = new Set(['a']);
      print() {}
    }
    const at = '1970-01-01T00:00:00.000Z';
    for (const _ of ['first', 'repeated']) {
      const receipt = await runOnce(store, REQUEST, () => new Receipt());
      expect(receipt).toStrictEqual({ at, small: 5, large: 2n ** 64n, lines: [{ at }, null], tags: {} });
      expectTypeOf(receipt).toEqualTypeOf<{
        at: string;
        small: number | bigint;
        large: number | bigint;
        lines: ({ at: string } | null)[];
        tags: Record<never, never>;
      }>();
    }
  });

  it.each([undefined, null, false, 0, ''])('may be %j', async (result) => {
    const { store } = await newStore();
    const work = vi.fn(() => result);
    expect([await runOnce(store, REQUEST, work), await runOnce(store, REQUEST, work)]).toEqual([result, result]);
    expect(work).toHaveBeenCalledOnce();
  });

  it('is refused before the commit if JSON would lose it', async () => {
    const { store } = await newStore();
    const running = runOnce(store, REQUEST, async (transaction) => new Map([['a', await takeNumber(transaction)]]));
    await expect(running).rejects.toMatchObject({ code: 'REQUEST_INVALID' });
    expect(await store.list('')).toEqual(new Map());
  });
});

describe('a fingerprint', () => {
  it('refuses a repetition with other data, and is stored only as a hash', async () => {
    const { store } = await newStore();
    const send = (fingerprint: string) => runOnce(store, { ...REQUEST, fingerprint }, takeNumber);
    expect([await send('tea\ud800'), await send('tea\ud800')]).toEqual([1, 1]);
    for (const other of ['milk', '', 'tea\ud801']) await expect(send(other)).rejects.toMatchObject(ID_REUSED);
    expect(await store.get('orders')).toBe('1');
    expect(await store.get(MARKER)).toMatch(/^{"result":1,"fingerprint":"[\w-]{43}"}$/);
  });

  it('lets one of two concurrent requests with different data commit', async () => {
    const { newClient } = await newStore();
    const sending = ['tea', 'milk'].map((fingerprint) => runOnce(newClient(), { ...REQUEST, fingerprint }, takeNumber));
    const outcomes = await Promise.all(sending.map((each) => each.catch((error) => error.reason)));
    expect(outcomes.sort()).toEqual([1, 'ID_REUSED']);
  });

  it('matches a request that has none', async () => {
    const { store } = await newStore();
    await store.set(MARKER, '{"result":"earlier"}');
    expect(await runOnce(store, { ...REQUEST, fingerprint: 'tea' }, takeNumber)).toBe('earlier');
    await runOnce(store, { ...REQUEST, id: 8, fingerprint: 'tea' }, takeNumber);
    expect(await runOnce(store, { ...REQUEST, id: 8 }, takeNumber)).toBe(1);
  });
});

it('stores nothing after a failure, and passes on the very error of its function', async () => {
  const { store } = await newStore();
  const error = new RaftkvError('NOT_DONE', 'from the application');
  await expect(runOnce(store, REQUEST, () => Promise.reject(error))).rejects.toBe(error);
  await expect(runOnce(store, REQUEST, ({ sum }) => sum('stock', -1, { min: 0 }))).rejects.toMatchObject({
    reason: 'OUT_OF_BOUNDS',
    key: 'stock',
    message: expect.stringMatching(/^runOnce "done:ada:/),
  });
  const signal = AbortSignal.abort();
  await expect(runOnce(store, { ...REQUEST, signal }, takeNumber)).rejects.toBe(signal.reason);
  expect(await store.list('')).toEqual(new Map());
});

it('says to repeat the call after an unknown outcome', async () => {
  const { store } = await newStore();
  const losing: Client = { ...store, transact: () => Promise.reject(new RaftkvError('OUTCOME_UNKNOWN', 'lost')) };
  await expect(runOnce(losing, REQUEST, () => 1)).rejects.toMatchObject({
    code: 'OUTCOME_UNKNOWN',
    remedy: expect.stringContaining('same id'),
  });
});

it('works with a keyPrefix and through a wrapper, but not in a transaction', async () => {
  const { store, newClient } = await newStore();
  const prefixed = newClient({ keyPrefix: 'shop:' });
  expect(await runOnce(asReleasedWrapper(prefixed), REQUEST, () => 'first')).toBe('first');
  expect(await runOnce(prefixed, REQUEST, () => 'second')).toBe('first');
  expect([...(await store.list('')).keys()]).toEqual([`shop:${MARKER}`]);
  const nested = store.transact((transaction) => Reflect.apply(runOnce, undefined, [transaction, REQUEST, () => 1]));
  await expect(nested).rejects.toMatchObject({ code: 'REQUEST_INVALID', remedy: expect.stringContaining('client') });
});

it('is traced without its result or fingerprint', async () => {
  const { store } = await newStore();
  const calls = recordCalls('runOnce');
  await runOnce(store, { ...REQUEST, fingerprint: 'secret' }, () => 'secret');
  await runOnce(store, { ...REQUEST, fingerprint: 'other' }, () => 'secret').catch(() => {});
  await expect.poll(() => calls).toMatchObject([{ key: MARKER, attempts: 1 }, { error: { reason: 'ID_REUSED' } }]);
  expect(JSON.stringify(calls)).not.toContain('secret');
});
