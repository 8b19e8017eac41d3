import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { systemClock } from '../../src/base/clock.ts';
import { RaftkvError } from '../../src/base/errors.ts';
import type { Client } from '../../src/client/api.ts';
import { lead, lock, tryLock } from '../../src/coordination/main.ts';
import { newStore } from '../client/support.ts';
import { connectPatiently, newLibraryClient, serveStore } from '../support/client-port.ts';
import { FakeReplica } from '../support/fake-replica.ts';
import { createManualClock } from '../support/manual-clock.ts';
import { awaitWaiters, waitForLock } from './support.ts';

const TTL = { ttlSeconds: 100_000 };

/** Calls through the same client object would queue locally instead of competing in the cluster. */
const asAnotherClient = (store: Client): Client => ({ ...store });

/** Lets each client take the lock `perClient` times in parallel. Returns the tokens in the order of acquisition. */
async function contend(clients: readonly Client[], perClient: number): Promise<bigint[]> {
  const tokens: bigint[] = [];
  let holders = 0;
  const take = async (client: Client) => {
    const held = await waitForLock(client, 'job', TTL, systemClock);
    expect(++holders).toBe(1);
    tokens.push(held.token);
    await client.get('work');
    holders--;
    await held.release();
  };
  await Promise.all(clients.flatMap((client) => Array.from({ length: perClient }, () => take(client))));
  return tokens;
}

describe('a client that waits for a lock', () => {
  it('is woken when the lock is free', async () => {
    const store = await newLibraryClient();
    const released: Promise<void>[] = [];
    let held = await lock(asAnotherClient(store), 'job', TTL);
    for (let i = 0; i < 3; i++) {
      const time = createManualClock();
      const waiting = waitForLock(asAnotherClient(store), 'job', TTL, time.clock);
      // The waiter has seen the item, and would poll again only after a delay that never elapses here.
      await time.until(() => time.pending() > 0);
      released.push(held.release());
      held = await waiting;
    }
    await Promise.all(released);
    await held.release();
  });

  it('keeps waiting although the store accepts no writes', async () => {
    const store = await newLibraryClient();
    const time = createManualClock();
    const first = await lock(asAnotherClient(store), 'job', TTL);
    const diskFull = new RaftkvError('NOT_DONE', 'disk full', '', undefined, 'DISK_FULL');
    const full: Client = { ...store, add: vi.fn(store.add).mockRejectedValueOnce(diskFull) };
    const waiting = waitForLock(full, 'job', TTL, time.clock);
    await Promise.race([waiting, time.until(() => time.pending() > 0)]);
    await first.release();
    await (await time.settle(waiting, 1000)).release();
  });

  it("leaves the lock unchanged, whatever its node's clock shows", async () => {
    const replica = new FakeReplica();
    const wallMs = () => systemClock.wallMs() + 3_600_000;
    const { port } = await serveStore({}, replica, { clock: { ...systemClock, wallMs } });
    const store = connectPatiently({ nodes: [`127.0.0.1:${port}`] });
    onTestFinished(() => store.close());
    const first = await lock(asAnotherClient(store), 'job', TTL);
    const state = () => [replica.get('job')?.cas, replica.get('job')?.expiresAtMs];
    const before = state();
    const time = createManualClock();
    const stop = new AbortController();
    const waiting = waitForLock(store, 'job', { ...TTL, signal: stop.signal }, time.clock).catch(() => {});
    await time.until(() => time.pending() > 0);
    expect(state()).toEqual(before);
    stop.abort();
    await waiting;
    await first.release();
  });

  it('stops waiting when its signal is aborted', async () => {
    const store = await newLibraryClient();
    const time = createManualClock();
    const first = await lock(asAnotherClient(store), 'job', TTL);
    const stop = new AbortController();
    const waiting = waitForLock(store, 'job', { ...TTL, signal: stop.signal }, time.clock);
    await time.until(() => time.pending() > 0);
    stop.abort();
    await expect(waiting).rejects.toBe(stop.signal.reason);
    // A retry in the same event loop iteration would keep the place.
    await new Promise<void>((resolve) => time.clock.endOfIteration(resolve));
    expect(time.pending()).toBe(0);
    await first.release();
  });
});

describe('clients that compete for a lock', () => {
  it('react to their signal while no node responds', async () => {
    const store = await newLibraryClient();
    const stop = new AbortController();
    const hung: Client = { ...store, getItem: () => new Promise(() => {}) };
    const options = { ...TTL, signal: stop.signal };
    const waiting = [lock(hung, 'job', options).catch((error) => error), lead(hung, 'job', options, async () => {})];
    stop.abort();
    expect(await Promise.all(waiting)).toEqual([stop.signal.reason, undefined]);
  });
});

describe('a waiter that cannot subscribe', () => {
  it.each<[string, Client['follow']]>([
    ['hangs', () => new Promise(() => {})],
    ['fails', () => Promise.reject(new RaftkvError('NOT_DONE', 'too many subscriptions'))],
  ])('gets the lock although follow %s', async (_, follow) => {
    const { store } = await newStore();
    await store.set('job', 'held', TTL);
    const time = createManualClock();
    const waiting = waitForLock({ ...store, follow }, 'job', TTL, time.clock);
    await time.until(() => time.pending() > 0);
    await store.delete('job');
    expect((await time.settle(waiting, 1000)).signal.aborted).toBe(false);
  });

  const refuse = () => Promise.reject(new RaftkvError('NOT_DONE', 'too many subscriptions'));

  /** `poll` resolves after the waiter has read the lock several more times. */
  function startPolling(store: Client, add: Client['add']) {
    const time = createManualClock();
    const getItem = vi.fn(store.getItem);
    const outcome = waitForLock({ ...store, add, getItem, follow: refuse }, 'job', TTL, time.clock).catch((e) => e);
    const poll = () => {
      getItem.mockClear();
      return time.advanceUntil(() => getItem.mock.calls.length >= 5, 60_000);
    };
    return { poll, outcome: () => time.settle(outcome, 60_000) };
  }

  it('only reads until the lock goes to someone else, and then tries to take it, so that the leader knows', async () => {
    const { store } = await newStore();
    await store.set('job', 'held', TTL);
    const add = vi.fn(store.add);
    const { poll, outcome } = startPolling(store, add);
    await poll();
    await store.touch('job', TTL.ttlSeconds);
    await poll();
    expect(add).toHaveBeenCalledTimes(1);
    await store.set('job', 'held', TTL);
    await poll();
    expect(add.mock.calls.length).toBeGreaterThanOrEqual(4);
    expect([...(await store.list('job')).keys()]).toEqual(['job']);
    await store.delete('job');
    expect(await outcome()).toHaveProperty('token');
  });

  it('keeps waiting while the disks are full, and fails only once the lock is free', async () => {
    const { store } = await newStore();
    await store.set('job', 'held', TTL);
    const diskFull = new RaftkvError('NOT_DONE', 'disk full', '', undefined, 'DISK_FULL');
    const { poll, outcome } = startPolling(store, () => Promise.reject(diskFull));
    await poll();
    await store.set('job', 'held by another', TTL);
    await poll();
    await store.delete('job');
    expect(await outcome()).toBe(diskFull);
  });
});

describe('200 waiters for one lock', () => {
  it('cost two writes each in one client', { tags: 'long' }, async () => {
    const { store, newClient, writes } = await newStore();
    const first = await tryLock(newClient(), 'job', TTL);
    const follow = vi.spyOn(store, 'follow');
    const before = writes();
    const contending = contend([store], 200);
    await vi.waitUntil(() => follow.mock.calls.length > 0, { timeout: 60_000 });
    await first?.release();
    expect(await contending).toHaveLength(200);
    expect(writes() - before).toBeLessThanOrEqual(410);
  });

  it('cost at most three writes each over 20 clients', { tags: 'long' }, async () => {
    const { store, newClient, writes } = await newStore();
    const tokens = await contend(
      Array.from({ length: 20 }, () => newClient()),
      10,
    );
    expect(tokens).toEqual([...new Set(tokens)].sort((a, b) => Number(a - b)));
    expect(writes()).toBeLessThanOrEqual(620);
    expect(await store.list('job')).toEqual(new Map());
  });
});

describe('the queue of a lock', () => {
  it('serves clients in the order of their arrival, however long the lock is held', async () => {
    const { store, newClient, advance } = await newStore();
    const first = await waitForLock(store, 'job', TTL, systemClock);
    const order: number[] = [];
    const waiters: Promise<void>[] = [];
    for (let i = 1; i <= 5; i++) {
      const waiter = waitForLock(newClient(), 'job', TTL, systemClock).then((held) => {
        order.push(i);
        return held.release();
      });
      waiters.push(waiter);
      await awaitWaiters(store, 'job', i);
      await advance(400_000);
    }
    await Promise.all([first.release(), ...waiters]);
    expect(order).toEqual([1, 2, 3, 4, 5]);
  });

  it('works for the longest key', async () => {
    const { store, newClient } = await newStore();
    const key = 'x'.repeat(250);
    const first = await lock(newClient(), key, TTL);
    const time = createManualClock();
    const waiting = waitForLock(store, key, TTL, time.clock);
    await time.until(() => time.pending() > 0);
    await first.release();
    expect((await waiting).token).toBeGreaterThan(first.token);
  });
});

describe('calls that queue in one client', () => {
  it('continue when one of them is aborted, and when the holder loses the lock', async () => {
    const { store } = await newStore();
    const first = await lock(store, 'job', TTL);
    const stop = new AbortController();
    const [aborted, last] = [lock(store, 'job', { ...TTL, signal: stop.signal }), lock(store, 'job', TTL)];
    stop.abort();
    await expect(aborted).rejects.toBe(stop.signal.reason);
    await store.delete('job');
    expect((await last).token).toBeGreaterThan(first.token);
    await first.release();
    expect(await tryLock(store, 'job', TTL)).toBeNull();
  });

  it('end their subscription once the last one has the lock', async () => {
    const { store, newClient } = await newStore();
    const first = await lock(newClient(), 'job', TTL);
    const follow = vi.spyOn(store, 'follow');
    const waiting = lock(store, 'job', TTL);
    await vi.waitUntil(() => follow.mock.calls.length > 0, { timeout: 60_000 });
    await Promise.all([first.release(), waiting]);
    expect(follow.mock.calls[0]?.[1]?.signal?.aborted).toBe(true);
  });

  it('fail together if no node is reachable, and do not affect later calls', async () => {
    const { store } = await newStore();
    const add = vi.fn(store.add).mockRejectedValueOnce(new RaftkvError('NOT_DONE', 'no node'));
    const flaky = { ...store, add };
    const results = await Promise.allSettled([1, 2, 3].map(() => lock(flaky, 'job', TTL)));
    expect(results).toMatchObject([1, 2, 3].map(() => ({ reason: { code: 'NOT_DONE' } })));
    expect((await lock(flaky, 'job', TTL)).signal.aborted).toBe(false);
  });
});
