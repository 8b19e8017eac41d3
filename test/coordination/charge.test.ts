import { describe, expect, it } from 'vitest';
import { type Client, charge, connect, counter, type RaftkvClient, RaftkvError } from '../../src/library/main.ts';
import { asReleasedWrapper, newStore } from '../client/support.ts';
import { closedPort } from '../support/closed-port.ts';
import { recordCalls } from './support.ts';

const REQUEST = { id: 'order 7', ttlSeconds: 60 };
/** Applications in other languages compute it too. */
const MARKER = 'charged:57fc813080170bcbb3fe2befefb3b276';
const ID_REUSED = { code: 'REQUEST_REFUSED', reason: 'ID_REUSED' };
const OUT_OF_BOUNDS = { code: 'REQUEST_REFUSED', reason: 'OUT_OF_BOUNDS', key: 'account' };

describe.each([
  { through: 'a client', wrap: (store: RaftkvClient): Client => store },
  { through: 'a wrapper', wrap: asReleasedWrapper },
])('through $through', ({ wrap }) => {
  async function newAccount(balance: number | bigint) {
    const context = await newStore();
    await context.store.set('account', `${balance}`);
    const client = wrap(context.store);
    const pay = (amount: number | bigint, options = {}) =>
      charge(client, 'account', amount, { ...REQUEST, ...options });
    return { ...context, pay, balance: () => context.store.get('account') };
  }

  it('takes the amount once, and lets a repetition pass on an empty account', async () => {
    const { store, pay, advance } = await newAccount(30);
    expect(await Promise.all([pay(30), pay(30n), pay(30)])).toEqual([0n, 0n, 0n]);
    expect(await store.getItem(MARKER)).toMatchObject({ value: Buffer.from('30'), ttlSeconds: 60 });
    await advance(61_000);
    await expect(pay(30)).rejects.toMatchObject(OUT_OF_BOUNDS);
  });

  it('does not remember a charge that it has refused', async () => {
    const { store, pay } = await newAccount(20);
    await expect(pay(30)).rejects.toMatchObject({
      ...OUT_OF_BOUNDS,
      message: expect.stringMatching(/^charge "account"/),
    });
    await store.incr('account', 10);
    expect(await pay(30)).toBe(0n);
  });

  it.each([
    [0, 30],
    [30, 0],
    [30, 31],
    [30, 2n ** 63n],
  ])('refuses an id that was used for %s for %s', async (first, second) => {
    const { pay, balance } = await newAccount(100);
    await pay(first);
    await expect(pay(second)).rejects.toMatchObject(ID_REUSED);
    expect(await pay(first)).toBe(100n - BigInt(first));
    expect(await balance()).toBe(`${100 - first}`);
  });

  it('finds too little for 2^63, and takes one less', async () => {
    const { pay } = await newAccount(2n ** 63n - 1n);
    await expect(pay(2n ** 63n)).rejects.toMatchObject(OUT_OF_BOUNDS);
    expect(await pay(2n ** 63n - 1n)).toBe(0n);
  });

  it.each(['030', '30.0'])('takes the stored amount %s for 30', async (stored) => {
    const { store, pay } = await newAccount(70);
    await store.set(MARKER, stored);
    expect(await pay(30)).toBe(70n);
  });

  it.each([0, 0n])('creates no account for %o, and returns a debt as negative', async (amount) => {
    const { store, pay, balance } = await newAccount(0);
    await store.delete('account');
    expect({ result: await pay(amount), stored: await balance() }).toEqual({ result: 0n, stored: null });
    await counter(store, 'account').add(-5);
    expect(await pay(amount, { id: 8 })).toBe(-5n);
    await expect(pay(1, { id: 9 })).rejects.toMatchObject(OUT_OF_BOUNDS);
  });

  it('changes nothing if the account is not a counter', async () => {
    const { store, pay } = await newAccount(0);
    await store.set('account', 'closed');
    await expect(pay(30)).rejects.toMatchObject({ code: 'REQUEST_REFUSED', reason: 'NOT_A_NUMBER' });
    expect(await store.get(MARKER)).toBeNull();
  });

  it('obeys its signal', async () => {
    const { pay, balance } = await newAccount(100);
    await expect(pay(30, { signal: AbortSignal.abort() })).rejects.toMatchObject({
      code: 'NOT_DONE',
      reason: 'ABORTED',
    });
    expect(await balance()).toBe('100');
  });

  it('never says that nothing was changed after it has taken the money, whenever it is aborted or closed', async () => {
    const { store, newClient } = await newStore();
    const interruptions = [
      (stop: AbortController) => stop.abort(),
      (_: AbortController, client: RaftkvClient) => client.close({ drain: true }),
      (_: AbortController, client: RaftkvClient) => client.close(),
    ];
    const outcomes = new Set<string>();
    for (const [kind, interrupt] of interruptions.entries()) {
      for (let iterations = 0, outcome = ''; outcome !== 'paid'; iterations++) {
        const [account, client, stop] = [`account:${kind}:${iterations}`, newClient(), new AbortController()];
        await client.set(account, '100');
        const charging = charge(wrap(client), account, 30, { ...REQUEST, signal: stop.signal });
        const settled = charging.then(
          () => 'paid',
          (error) => error.code,
        );
        for (let i = 0; i < iterations; i++) await new Promise(setImmediate);
        await interrupt(stop, client);
        outcome = await settled;
        outcomes.add(outcome);
        await client.close({ drain: true });
        if (outcome !== 'OUTCOME_UNKNOWN') expect(await store.get(account)).toBe(outcome === 'paid' ? '70' : '100');
      }
    }
    expect(outcomes).toContain('OUTCOME_UNKNOWN');
  });

  it('keeps its marker under the keyPrefix', async () => {
    const { store, newClient } = await newStore();
    await store.set('shop:account', '100');
    expect(await charge(wrap(newClient({ keyPrefix: 'shop:' })), 'account', 30, REQUEST)).toBe(70n);
    expect([...(await store.list('')).keys()]).toEqual(['shop:account', `shop:${MARKER}`]);
  });

  it('is traced', async () => {
    const { pay } = await newAccount(50);
    const calls = recordCalls('charge');
    await pay(30);
    await pay(30, { id: 8 }).catch(() => {});
    const expected = [{ key: 'account', attempts: 1 }, { error: { reason: 'OUT_OF_BOUNDS' } }];
    await expect.poll(() => calls).toMatchObject(expected);
  });
});

it('returns the balance while its client drains', async () => {
  const { store } = await newStore();
  await store.set('account', '100');
  const [balance] = await Promise.all([charge(store, 'account', 30, REQUEST), store.close({ drain: true })]);
  expect(balance).toBe(70n);
});

it('leaves no request behind that would delay a drain after an abort', async () => {
  const store = connect({ nodes: [`127.0.0.1:${closedPort()}`], timeoutMs: Infinity });
  const stop = new AbortController();
  const charging = charge(store, 'account', 30, { ...REQUEST, signal: stop.signal });
  stop.abort();
  await expect(charging).rejects.toMatchObject({ code: 'NOT_DONE', reason: 'ABORTED' });
  await store.close({ drain: true });
});

it('has an unknown outcome if only the read of the balance fails', async () => {
  const { store } = await newStore();
  await store.set('account', '100');
  const failing = { ...store, getMany: () => Promise.reject(new RaftkvError('NOT_DONE', 'no node answers')) };
  await expect(charge(failing, 'account', 30, REQUEST)).rejects.toMatchObject({
    code: 'OUTCOME_UNKNOWN',
    remedy: expect.stringContaining('same id'),
  });
  expect(await charge(store, 'account', 30, REQUEST)).toBe(70n);
});

it('charges again if the marker expires before its amount has been compared', async () => {
  const { store, advance } = await newStore();
  await store.set('account', '100');
  await charge(store, 'account', 30, REQUEST);
  let delayMs = 61_000;
  const getMany: Client['getMany'] = async (keys) => {
    await advance(delayMs);
    delayMs = 0;
    return store.getMany(keys);
  };
  expect(await charge({ ...store, getMany }, 'account', 50, REQUEST)).toBe(20n);
});

it("refuses a wrapper whose transaction has only the base type's methods", async () => {
  const { store } = await newStore();
  const transact: Client['transact'] = (work) => store.transact(({ sum: _, ...transaction }) => work(transaction));
  await expect(charge({ ...store, transact }, 'account', 0, REQUEST)).rejects.toMatchObject({
    code: 'REQUEST_INVALID',
  });
});
