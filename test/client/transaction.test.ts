import { getEventListeners } from 'node:events';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { systemClock } from '../../src/base/clock.ts';
import { RaftkvError } from '../../src/base/errors.ts';
import type { RaftkvClient, RaftkvTransaction, TransactionContext } from '../../src/client/api.ts';
import { createClient } from '../../src/client/client.ts';
import { newLibraryClient, serveStore } from '../support/client-port.ts';
import { createManualClock } from '../support/manual-clock.ts';
import { clientOf, fakeNode, holds } from './fake-node.ts';
import { newStore } from './support.ts';

const setBoth = (store: RaftkvClient) =>
  store.transact(async (transaction) => {
    transaction.set('a', '1');
    transaction.set('b', '2');
  });

describe('the transactions of a client', () => {
  it('are each sent as one request', async () => {
    const node = await fakeNode(holds);
    const client = clientOf([node]);
    const calls = [setBoth(client), client.set('c', 'x'), setBoth(client)];
    const transaction = 'begin\r\nset a 0 0 1 keepold\r\n1\r\nset b 0 0 1 keepold\r\n2\r\ncommit\r\n';
    await node.received(transaction + transaction);
    const requests = node.requests.join('');
    expect(requests).toBe(`set c 0 0 1 keepold\r\nx\r\n${transaction}${transaction}`);
    const committed = 'OK\r\nSTORED\r\nSTORED\r\nCOMMITTED 7';
    node.answer('set c', `STORED\r\n${committed}\r\nOK\r\nNOT_COMMITTED 2 SERVER_ERROR out of memory storing object`);
    expect(await Promise.allSettled(calls)).toMatchObject([
      { status: 'fulfilled' },
      { status: 'fulfilled' },
      { reason: { code: 'REQUEST_REFUSED', message: expect.stringContaining('because of "b"') } },
    ]);
  });

  it('have an unknown outcome if their node dies and they have no sequence number', async () => {
    const dies = await fakeNode((socket) => socket.destroy());
    await expect(setBoth(clientOf([dies]))).rejects.toMatchObject({ code: 'OUTCOME_UNKNOWN' });
  });
});

/** Moves an amount from `a` to `b`. */
const move = (store: RaftkvClient, amount: number) =>
  store.transact(async (transaction) => {
    const [a, b] = [Number(await transaction.get('a')), Number(await transaction.get('b'))];
    if (a < amount) throw new Error(`${a} is not enough`);
    transaction.set('a', `${a - amount}`);
    transaction.set('b', `${b + amount}`);
    return a + b;
  });

describe('a transaction', () => {
  it('reads its own writes, and shows them to other clients atomically', async () => {
    const store = await newLibraryClient();
    await store.set('old', 'x', { flags: 7 });
    const result = store.transact(async (transaction) => {
      transaction.setJson('new', { n: 1 }, { flags: 5, ttlSeconds: 60 });
      transaction.delete('old');
      expect(await transaction.getJson('new')).toEqual({ n: 1 });
      expect(await transaction.getItem('new')).toMatchObject({ unique: '', flags: 5, ttlSeconds: 60 });
      expect([await transaction.get('old'), await transaction.get('missing')]).toEqual([null, null]);
      expect(await store.getMany(['new', 'old'])).toEqual(new Map([['old', 'x']]));
      return 'done';
    });
    expect(await result).toBe('done');
    const buffer = Buffer.from('before');
    await store.transact(async (transaction) => {
      for (const key of ['x', 'y']) transaction.set(key, buffer);
      buffer.write('behind');
    });
    expect(await store.get('x')).toBe('before');
    expect(await store.getMany(['new', 'old'])).toEqual(new Map([['new', '{"n":1}']]));
    expect(await store.getItem('new')).toMatchObject({ flags: 5 });
  });

  it('is retried if an item that it read has changed, even if it threw', async () => {
    const store = await newLibraryClient();
    await Promise.all([store.set('a', '5'), store.set('b', '0')]);
    expect(await Promise.all(Array.from({ length: 5 }, () => move(store, 1)))).toEqual([5, 5, 5, 5, 5]);
    await expect(move(store, 1)).rejects.toThrow('0 is not enough');
    let runs = 0;
    const torn = store.transact(async (transaction) => {
      const a = Number(await transaction.get('a'));
      if (++runs === 1) await Promise.all([store.set('a', '2'), store.set('b', '3')]);
      const sum = a + Number(await transaction.get('b'));
      if (sum !== 5) throw new Error(`the sum is ${sum}`);
      transaction.delete('a');
    });
    await torn;
    expect([runs, await store.get('a')]).toEqual([2, null]);
  });

  it('is ordered among other calls when its function returns', async () => {
    const store = await newLibraryClient();
    let results: Promise<unknown>[] = [];
    await store.transact(async (transaction) => {
      transaction.set('a', 'transaction');
      transaction.set('b', 'transaction');
      results = [store.set('a', 'before'), store.get('b')];
    });
    results.push(store.get('a'));
    expect(await Promise.all(results)).toEqual([undefined, null, 'transaction']);
  });

  it('changes nothing if a write is rejected, if it is aborted, or after it has finished', async () => {
    const store = await newLibraryClient();
    await Promise.all([store.set('a', '1'), store.set('b', '1')]);
    const large = Buffer.alloc(2 ** 21);
    const refused = store.transact(async (transaction) => {
      transaction.delete('a');
      transaction.set('b', large);
    });
    await expect(refused).rejects.toMatchObject({ code: 'REQUEST_REFUSED' });
    const stop = new AbortController();
    const stopped = store.transact(
      async (transaction) => {
        transaction.delete('a');
        stop.abort();
      },
      { signal: stop.signal },
    );
    await expect(stopped).rejects.toBe(stop.signal.reason);
    let write = () => {};
    await store.transact(async (transaction) => {
      write = () => transaction.delete('a');
    });
    expect(write).toThrow(expect.objectContaining({ code: 'REQUEST_INVALID' }));
    expect(await store.getMany(['a', 'b'])).toEqual(
      new Map([
        ['a', '1'],
        ['b', '1'],
      ]),
    );
  });

  it('is aborted while its commit waits for an earlier call', async () => {
    const node = await fakeNode(() => {});
    const client = clientOf([node]);
    client.get('a').catch(() => {});
    const controller = new AbortController();
    const blocked = client.transact(async ({ set }) => set('a', '1'), { signal: controller.signal });
    await node.received('get a');
    controller.abort('late');
    await expect(blocked).rejects.toBe('late');
  });

  it('shares a signal with any number of other transactions, and leaves no listener on it', async () => {
    const store = await newLibraryClient();
    const { signal } = new AbortController();
    const warning = vi.spyOn(process, 'emitWarning');
    onTestFinished(() => warning.mockRestore());
    const listeners = () => getEventListeners(signal, 'abort').length;
    const count = async (transaction: RaftkvTransaction) => {
      await transaction.get('a');
      return listeners();
    };
    const counts = await Promise.all(Array.from({ length: 12 }, () => store.transact(count, { signal })));
    expect([Math.max(...counts), listeners()]).toEqual([1, 0]);
    const stop = new AbortController();
    await Promise.all([store.follow('a', { signal: stop.signal }), store.follow('b', { signal: stop.signal })]);
    stop.abort();
    expect(getEventListeners(stop.signal, 'abort')).toEqual([]);
    expect(warning).not.toHaveBeenCalled();
  });

  it('gives up after repeated conflicts, and reports that nothing was changed', async () => {
    const { port } = await serveStore();
    const timeoutMs = 1e6;
    let skippedMs = 0;
    const clock = { ...systemClock, monotonicMs: () => systemClock.monotonicMs() + skippedMs };
    const store = createClient({ nodes: [`127.0.0.1:${port}`], timeoutMs, nodeTimeoutMs: Infinity }, clock, () => 0);
    onTestFinished(() => store.close());
    const losing = store.transact(async (transaction) => {
      const text = await transaction.get('a');
      await store.set('a', `${Number(text) + 1}`);
      transaction.set('a', 'never');
      transaction.set('b', 'never');
      skippedMs += timeoutMs / 3;
    });
    await expect(losing).rejects.toMatchObject({ code: 'NOT_DONE', reason: 'CONTENTION' });
    expect(await store.get('b')).toBeNull();
  });
});

describe('add and incr in a transaction', () => {
  it('return their results, and commit with the other writes', async () => {
    const { store } = await newStore();
    await store.set('stock', '10', { ttlSeconds: 100, flags: 7 });
    const results = await store.transact(async ({ add, incr, get }) => [
      await incr('stock', -1),
      await incr('orders', 5, { ttlSeconds: 60 }),
      await incr('orders'),
      await incr('floor', -1),
      await add('order:1', 'paid'),
      await add('order:1', 'again'),
      await add('stock', 'x'),
      await get('stock'),
      await store.get('stock'),
    ]);
    expect(results).toEqual([9n, 5n, 6n, 0n, true, false, false, '9', '10']);
    expect(await store.getItem('stock')).toMatchObject({ value: Buffer.from('9'), ttlSeconds: 100, flags: 7 });
    expect(await store.getItem('orders')).toMatchObject({ value: Buffer.from('6'), ttlSeconds: 60 });
    expect(await store.get('order:1')).toBe('paid');
  });

  it('take effect in order even if they are not awaited', async () => {
    const { store } = await newStore();
    await store.transact(async (transaction) => {
      void transaction.incr('a');
      void transaction.incr('a');
      void transaction.add('b', 'x');
      transaction.set('b', '10');
      void transaction.incr('b');
    });
    expect([await store.get('a'), await store.get('b')]).toEqual(['2', '11']);
  });

  it('count exactly and add once under contention', async () => {
    const { store } = await newStore();
    const work = async ({ incr, add }: RaftkvTransaction) => [await incr('n'), await add('first', 'x')];
    const results = await Promise.all(Array.from({ length: 5 }, () => store.transact(work)));
    expect(results.toSorted()).toEqual([1n, 2n, 3n, 4n, 5n].map((n) => [n, n === 1n]));
  });

  it.each(['text', '-1', '', `${2n ** 64n}`])('change nothing if the counter is %j', async (value) => {
    const { store } = await newStore();
    await store.set('n', value);
    const failing = store.transact(async (transaction) => {
      transaction.set('other', 'x');
      void transaction.incr('n');
    });
    await expect(failing).rejects.toMatchObject({ code: 'REQUEST_REFUSED', message: expect.stringContaining('"n"') });
    expect(await store.get('other')).toBeNull();
  });
});

describe('update', () => {
  const increment = (text: string | null) => `${Number(text) + 1}`;

  it('runs 100 parallel calls for one key in order, with one attempt each', async () => {
    const { store } = await newStore();
    const change = vi.fn(increment);
    const results = await Promise.all(Array.from({ length: 100 }, () => store.update('n', change)));
    expect(results).toEqual(results.map((_, i) => `${i + 1}`));
    expect(change).toHaveBeenCalledTimes(100);
    expect(await store.update('n', () => null)).toBeNull();
    expect(await store.getItem('n')).toBeNull();
  });

  it('retries when another client was faster', async () => {
    const { store, newClient } = await newStore();
    await Promise.all(Array.from({ length: 10 }, () => newClient().update('n', increment)));
    expect(await store.get('n')).toBe('10');
  });

  it('continues with the queued calls after one has failed', async () => {
    const { store } = await newStore();
    const error = new RaftkvError('REQUEST_REFUSED', 'thrown by the application');
    const failing = store.update('n', () => {
      throw error;
    });
    const next = store.update('n', increment);
    await expect(failing).rejects.toBe(error);
    expect(await next).toBe('1');
  });

  it('limits the time that a call waits in the queue', async () => {
    const node = await fakeNode(holds);
    const time = createManualClock();
    const client = clientOf([node], time.clock);
    const updates = Promise.allSettled([1, 2, 3].map(() => client.update('n', increment)));
    await node.received('mg n');
    time.advance(15_000);
    expect(await updates).toMatchObject([1, 2, 3].map(() => ({ reason: { code: 'NOT_DONE' } })));
  });

  it('has a JSON variant that keeps the TTL and deletes on null', async () => {
    const { store } = await newStore();
    const append = (list: number[] | null) => [...(list ?? []), 1];
    expect(await store.updateJson<number[]>('k', append, { ttlSeconds: 60 })).toEqual([1]);
    expect(await store.updateJson<number[]>('k', append)).toEqual([1, 1]);
    expect(await store.getItem('k')).toMatchObject({ value: Buffer.from('[1,1]'), ttlSeconds: 60 });
    await store.updateJson('k', () => null);
    expect(await store.getItem('k')).toBeNull();
  });
});

describe('a write after the function has returned', () => {
  const LATE = { code: 'REQUEST_INVALID', message: expect.stringContaining('"stock" is written after') };

  it('fails a transaction that is waiting for an operation which was not awaited', async () => {
    const { store } = await newStore();
    let placing: Promise<unknown> | undefined;
    const placeOrder = async (transaction: TransactionContext) => {
      if (await transaction.add('order', 'x')) transaction.sum('stock', -1, { min: 0 });
    };
    const ordering = store.transact(async (transaction) => {
      placing = placeOrder(transaction).catch((error) => error);
    });
    await expect(ordering).rejects.toMatchObject(LATE);
    expect(await placing).toMatchObject(LATE);
    expect(await store.get('order')).toBeNull();
  });

  it.each([
    ['its connection', () => {}],
    ['an update of its key', (store: RaftkvClient) => void store.update('order', (text) => text)],
  ])('fails a transaction whose commit is waiting for %s', async (_, delayCommit) => {
    const { store } = await newStore();
    delayCommit(store);
    let writeLate = () => {};
    const ordering = store.transact((transaction) => {
      transaction.set('order', 'x');
      writeLate = () => transaction.sum('stock', -1);
    });
    // These run before any response can arrive.
    for (let microtask = 0; microtask < 100; microtask++) await Promise.resolve();
    expect(writeLate).toThrow(expect.objectContaining(LATE));
    await expect(ordering).rejects.toMatchObject(LATE);
    expect(await store.get('order')).toBeNull();
  });

  it('only throws once the commit has been sent', async () => {
    const { store } = await newStore();
    await store.set('session', 'open');
    let writeLate = () => {};
    const ordering = store.transact((transaction) => {
      transaction.set('order', 'x');
      writeLate = () => transaction.sum('stock', -1);
    });
    for (let microtask = 0; microtask < 100; microtask++) await Promise.resolve();
    expect(writeLate).toThrow(expect.objectContaining(LATE));
    await ordering;
    expect(await store.get('order')).toBe('x');
  });
});
