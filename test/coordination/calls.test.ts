/** The arguments, results, errors and warnings of the coordination functions. */

import { AsyncLocalStorage } from 'node:async_hooks';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { RaftkvError } from '../../src/base/errors.ts';
import type { CallTrace, Client } from '../../src/client/api.ts';
import { counter, currentLeader, hold, type Lock, lock, tryLock } from '../../src/coordination/main.ts';
import { newStore } from '../client/support.ts';
import { awaitWaiters } from './support.ts';

const TTL = { ttlSeconds: 600 };

it('tryLock calls its function only if the lock is free', async () => {
  const { store } = await newStore();
  const work = vi.fn(() => currentLeader(store, 'job'));
  expect(await lock(store, 'job', TTL, () => tryLock(store, 'job', TTL, work))).toBeNull();
  expect(work).not.toHaveBeenCalled();
  expect(await tryLock(store, 'job', { ...TTL, value: 'ada' }, work)).toBe('ada');
  expect(await store.get('job')).toBeNull();
});

describe.each([
  { name: 'lock', take: (client: Client) => lock(client, 'job', { ttlSeconds: 1 }) },
  { name: 'hold', take: (client: Client) => hold(client, 'job', 'ada', { ttlSeconds: 1 }) },
])('the renewals of $name', ({ take }) => {
  const requests = new AsyncLocalStorage<string>();
  const takeInRequest = (client: Client) => requests.run<Promise<AsyncDisposable>>('checkout', () => take(client));

  it.each([
    { through: 'a client', wrap: (store: Client) => store, renewal: 'touch' },
    { through: 'a wrapper', wrap: (store: Client) => ({ ...store }), renewal: 'cas' },
  ])('are not traced as a part of the request that took it, through $through', async ({ wrap, renewal }) => {
    const { store } = await newStore();
    const requestsByOperation = new Map<string, string | undefined>();
    const onStart = (trace: unknown) => requestsByOperation.set((trace as CallTrace).operation, requests.getStore());
    subscribe('tracing:raftkv:call:start', onStart);
    onTestFinished(() => void unsubscribe('tracing:raftkv:call:start', onStart));
    const held = await takeInRequest(wrap(store));
    expect(new Set(requestsByOperation.values())).toEqual(new Set(['checkout']));
    await expect.poll(() => requestsByOperation.has(renewal)).toBe(true);
    expect(requestsByOperation.get(renewal)).toBeUndefined();
    await held[Symbol.asyncDispose]();
  });

  it("reach a wrapper in that request's context, from which it may take a tenant", async () => {
    const { store } = await newStore();
    const tenants: unknown[] = [];
    const cas: Client['cas'] = (...args) => {
      tenants.push(requests.getStore());
      return store.cas(...args);
    };
    const held = await takeInRequest({ ...store, cas });
    await expect.poll(() => tenants[0]).toBe('checkout');
    await held[Symbol.asyncDispose]();
  });
});

describe.each(['lock', 'tryLock'] as const)('%s with a function', (name) => {
  const run = (client: Client, work: (held: Lock) => unknown) =>
    name === 'lock' ? lock(client, 'job', TTL, work) : tryLock(client, 'job', TTL, work);

  it('rejects if another client has taken the lock meanwhile, and leaves that lock alone', async () => {
    const { store, newClient } = await newStore();
    const takeOver = async () => {
      await store.delete('job');
      await tryLock(newClient(), 'job', { ...TTL, value: 'other' });
    };
    await expect(run(store, takeOver)).rejects.toMatchObject({ code: 'LOCK_LOST' });
    expect(await currentLeader(store, 'job')).toBe('other');
  });

  it('rejects if the function returns because of the signal', async () => {
    const { store } = await newStore();
    const running = run(store, ({ signal }) => Promise.all([once(signal, 'abort'), store.delete('job')]));
    await expect(running).rejects.toMatchObject({ code: 'LOCK_LOST' });
  });

  it("prefers the function's own error to the loss", async () => {
    const { store } = await newStore();
    const own = new Error('the work failed');
    await expect(run(store, () => store.delete('job').then(() => Promise.reject(own)))).rejects.toBe(own);
  });

  it('resolves if the function has released the lock, even if another client has taken it since', async () => {
    const { store, newClient } = await newStore();
    const releaseEarly = async (held: Lock) => {
      await held.release();
      await lock(newClient(), 'job', TTL);
      return 'done';
    };
    expect(await run(store, releaseEarly)).toBe('done');
  });
});

it('a failed automatic release is an error event', async () => {
  const { store } = await newStore();
  const onError = vi.fn();
  store.on('error', onError);
  const broken = { ...store, delete: (key: string) => store.delete(key, undefined, { signal: AbortSignal.abort() }) };
  expect(await lock(broken, 'job', TTL, () => 'done')).toBe('done');
  expect(onError.mock.calls).toMatchObject([[{ code: 'NOT_DONE', remedy: expect.stringContaining('do not repeat') }]]);
});

it("errors name the application's call, and its own errors are unchanged", async () => {
  const { store } = await newStore();
  const own = new RaftkvError('NOT_DONE', 'get "job": no answer');
  await expect(lock(store, 'job', TTL, () => Promise.reject(own))).rejects.toBe(own);
  await expect(lock(store, 'job', { ...TTL, signal: AbortSignal.abort(own) })).rejects.toBe(own);
  const held = await lock(store, 'job', TTL);
  await store.close();
  await expect(held.release()).rejects.toThrow(/^release "job": nothing/);
  await expect(tryLock(store, 'job', TTL)).rejects.toThrow(/^tryLock "job": nothing/);
  await expect(hold(store, 'job', '', TTL)).rejects.toThrow(/^hold "job": nothing/);
});

it('a waiter warns once about an item that never expires', async () => {
  const { store, newClient } = await newStore();
  const warn = vi.spyOn(process, 'emitWarning').mockImplementation(() => {});
  onTestFinished(() => warn.mockRestore());
  await Promise.all([lock(newClient(), 'held', TTL), store.set('account:1', '{}'), store.set('account:2', '{}')]);
  for (const key of ['held', 'account:1', 'account:2']) {
    const waiting = lock(store, key, TTL);
    await awaitWaiters(store, key);
    await Promise.all([store.delete(key), waiting]);
  }
  expect(warn.mock.calls).toEqual([[expect.stringContaining('"account:1"'), { code: 'RAFTKV_LOCK_NEVER_EXPIRES' }]]);
});

it.each(['a client', 'a wrapper'])('a signal aborts counters and currentLeader through %s', async (kind) => {
  const { store } = await newStore();
  const client = kind === 'a client' ? store : { ...store };
  const { add, total } = counter(client, 'visits');
  const controller = new AbortController();
  const options = { signal: controller.signal };
  const aborted = { code: 'NOT_DONE', reason: 'ABORTED' };
  const first = add(1, options);
  controller.abort();
  await expect(first).rejects.toMatchObject(aborted);
  expect(
    await Promise.all([1, 2].map(add))
      .then(() => add())
      .then(total),
  ).toBe(4n);
  const calls = [add(1, options), add(2n ** 70n, options), total(options), currentLeader(client, 'job', options)];
  expect(await Promise.allSettled(calls)).toMatchObject(calls.map(() => ({ reason: aborted })));
  expect(await total()).toBe(4n);
});

it('a counter refuses a TTL', async () => {
  const { store } = await newStore();
  const adding = counter(store, 'visits').add(1, { signal: new AbortController().signal, ...TTL });
  await expect(adding).rejects.toMatchObject({ code: 'REQUEST_INVALID' });
  expect(await store.get('visits')).toBeNull();
});

it('an aborted hold leaves no item', async () => {
  const { store } = await newStore();
  const controller = new AbortController();
  const holding = hold(store, 'service', 'up', { ...TTL, signal: controller.signal });
  controller.abort('late');
  await expect(holding).rejects.toBe('late');
  await expect.poll(() => store.get('service'), { timeout: 60_000 }).toBeNull();
});

it('a counter gives a reason for refusing text', async () => {
  const { store } = await newStore();
  await store.set('name', 'ada');
  await expect(counter(store, 'name').add()).rejects.toMatchObject({ code: 'REQUEST_REFUSED', reason: 'NOT_A_NUMBER' });
});
