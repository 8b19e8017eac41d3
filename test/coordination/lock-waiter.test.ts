import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { type Clock, systemClock } from '../../src/base/clock.ts';
import { RaftkvError } from '../../src/base/errors.ts';
import type { Client } from '../../src/client/api.ts';
import { connect } from '../../src/client/main.ts';
import { lead, lock, tryLock } from '../../src/coordination/main.ts';
import { advanceQueue, joinQueue, readQueue } from '../../src/coordination/tickets.ts';
import { newStore } from '../client/support.ts';
import { newLibraryClient, serveStore } from '../support/client-port.ts';
import { FakeReplica } from '../support/fake-replica.ts';
import { createManualClock } from '../support/manual-clock.ts';
import { takeLock, waitForLock } from './support.ts';

const TTL = { ttlSeconds: 100_000 };
/** Timers fire, but no deadline passes, so no ticket is skipped however slow the machine is. */
const patientClock: Clock = { ...systemClock, monotonicMs: () => 0 };

/** Calls through the same client object would queue locally instead of competing in the cluster. */
const asAnotherClient = (store: Client): Client => ({ ...store });

/** Lets each client take the lock `perClient` times in parallel. Returns the tokens in the order of acquisition. */
async function contend(clients: readonly Client[], perClient: number): Promise<bigint[]> {
  const tokens: bigint[] = [];
  let holders = 0;
  const take = async (client: Client) => {
    const held = await waitForLock(client, 'job', TTL, patientClock);
    expect(++holders).toBe(1);
    tokens.push(held.token);
    await client.get('work');
    holders--;
    await held.release();
  };
  await Promise.all(clients.flatMap((client) => Array.from({ length: perClient }, () => take(client))));
  return tokens;
}

async function queueLength(store: Client): Promise<number> {
  const { issued, served } = await readQueue(store, 'job');
  return issued - served;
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

  it('is noticed by the previous holder, however briefly it holds the lock', async () => {
    const store = await newLibraryClient();
    const [time, own] = [createManualClock(), createManualClock()];
    const first = await takeLock(store, 'job', TTL, time.clock);
    const passing = waitForLock(store, 'job', TTL, own.clock).then((second) => second.release());
    await own.until(() => own.pending() > 0);
    const released = first?.release();
    await passing;
    // It would wait for half a second if it had missed the handoff.
    await time.settle(released, 250);
    expect(await store.get('job')).toBeNull();
  });

  it('delays the release of a tryLock by half a second if it has given up', async () => {
    const store = await newLibraryClient();
    const time = createManualClock();
    const held = await takeLock(store, 'job', TTL, time.clock);
    await joinQueue(store, 'job');
    await time.settle(held?.release(), 1000);
    expect(time.clock.monotonicMs()).toBeGreaterThan(250);
    expect(await store.get('job.waiting')).toBeNull();
  });

  it('keeps waiting although the store accepts no writes', async () => {
    const store = await newLibraryClient();
    const time = createManualClock();
    const first = await lock(asAnotherClient(store), 'job', TTL);
    const full: Client = { ...store, incr: () => Promise.reject(new RaftkvError('NOT_DONE', 'disk full')) };
    const waiting = waitForLock(full, 'job', TTL, time.clock);
    await Promise.race([waiting, time.until(() => time.pending() > 0)]);
    await first.release();
    await (await time.settle(waiting, 1000)).release();
  });

  it("leaves the lock unchanged, whatever its node's clock shows", async () => {
    const replica = new FakeReplica();
    const wallMs = () => systemClock.wallMs() + 3_600_000;
    const { port } = await serveStore({}, replica, { clock: { ...systemClock, wallMs } });
    const store = connect({ nodes: [`127.0.0.1:${port}`] });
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

describe('a slow waiter', () => {
  /** Frees the lock, and checks that a later client still leaves it to the queue after `ms`. */
  async function expectPatience(store: Client, ms: number): Promise<void> {
    await store.delete('job');
    const time = createManualClock();
    const get = vi.fn(store.get);
    const rival = waitForLock({ ...store, get }, 'job', TTL, time.clock).then(() => 'overtook');
    await time.until(() => time.pending() > 0);
    time.advance(ms);
    const waitsAgain = time.until(() => get.mock.calls.length > 0).then(() => 'waits');
    expect(await Promise.race([rival, waitsAgain])).toBe('waits');
    expect(await store.get('job')).toBeNull();
  }

  /** A waiter without subscriptions, which reacts only when its clock advances. */
  async function newSlowWaiter(roundTripMs: number) {
    const { store, advance } = await newStore();
    await store.set('job', 'held');
    const time = createManualClock();
    const slow: Client = {
      ...store,
      follow: () => new Promise(() => {}),
      getItem: (key) => store.getItem(key).finally(() => key === 'job' && time.advance(roundTripMs)),
      incr: (...args) => store.incr(...args).finally(() => time.advance(roundTripMs)),
    };
    const waiting = waitForLock(slow, 'job', TTL, time.clock);
    const isIdle = () => time.pending() > 0;
    await time.until(isIdle);
    const poll = () => {
      time.advanceToNextTimer();
      return time.until(isIdle);
    };
    return { store, advance, waiting, poll };
  }

  it('keeps its place for several of its own round trips', async () => {
    const { store, waiting, poll } = await newSlowWaiter(80);
    await expectPatience(store, 300);
    await Promise.all([poll(), waiting]);
    expect(await store.get('job.waiting.slow')).toBeNull();
  });

  it('gets twice the time whenever it was skipped', async () => {
    const { store, waiting, poll } = await newSlowWaiter(0);
    for (let i = 0; i < 3; i++) {
      const queue = await readQueue(store, 'job');
      await advanceQueue(store, 'job', queue, queue.issued);
      await poll();
    }
    await expectPatience(store, 750);
    await Promise.all([poll(), waiting]);
  });

  it('keeps its place however long the lock is held', async () => {
    const { store, advance, waiting, poll } = await newSlowWaiter(0);
    const { issued } = await readQueue(store, 'job');
    for (let i = 0; i < 3; i++) {
      await advance(400_000);
      await poll();
      expect(await readQueue(store, 'job')).toMatchObject({ issued });
    }
    await store.delete('job');
    await Promise.all([poll(), waiting]);
  });

  it('polls when its subscriptions have ended, and subscribes again', async () => {
    const { store } = await newStore();
    await store.set('job', 'held');
    const time = createManualClock();
    const revoked = new AbortController();
    const follow = vi.fn((key: string) => store.follow(key, { exact: true, signal: revoked.signal }));
    const waiting = waitForLock({ ...store, follow }, 'job', TTL, time.clock);
    await time.advanceUntil(
      () => follow.mock.settledResults.filter(({ type }) => type === 'fulfilled').length === 2,
      0,
    );
    revoked.abort();
    await time.advanceUntil(() => follow.mock.calls.length >= 4, 60_000);
    await store.delete('job');
    await time.settle(waiting, 1000);
  });
});

describe('200 waiters for one lock', () => {
  it('cost two writes each in one client, and share their subscriptions', { tags: 'long' }, async () => {
    const { store, newClient, writes } = await newStore();
    const first = await tryLock(newClient(), 'job', TTL);
    const follow = vi.spyOn(store, 'follow');
    const before = writes();
    const contending = contend([store], 200);
    await vi.waitUntil(() => follow.mock.calls.length > 0, { timeout: 60_000 });
    await first?.release();
    expect(await contending).toHaveLength(200);
    expect(writes() - before).toBeLessThanOrEqual(410);
    expect(follow.mock.calls.map(([key]) => key)).toEqual(['job', 'job.waiting']);
  });

  it('cost at most five writes each over 20 clients', { tags: 'long' }, async () => {
    const { store, newClient, writes } = await newStore();
    const tokens = await contend(
      Array.from({ length: 20 }, () => newClient()),
      10,
    );
    expect(tokens).toEqual([...new Set(tokens)].sort((a, b) => Number(a - b)));
    expect(writes()).toBeLessThanOrEqual(1000);
    expect(await store.list('job')).toEqual(new Map());
  });
});

describe('the queue of a lock', () => {
  it('serves clients in the order of their arrival', async () => {
    const { store, newClient } = await newStore();
    const first = await waitForLock(store, 'job', TTL, patientClock);
    const order: number[] = [];
    const waiters: Promise<void>[] = [];
    for (let i = 1; i <= 5; i++) {
      const waiter = waitForLock(newClient(), 'job', TTL, patientClock).then((held) => {
        order.push(i);
        return held.release();
      });
      waiters.push(waiter);
      while ((await queueLength(store)) < i);
    }
    await Promise.all([first.release(), ...waiters]);
    expect(order).toEqual([1, 2, 3, 4, 5]);
  });

  it('skips 500 abandoned tickets within a second', async () => {
    const { store } = await newStore();
    await Promise.all(Array.from({ length: 500 }, () => joinQueue(store, 'job')));
    const time = createManualClock();
    const waiting = waitForLock(store, 'job', TTL, time.clock);
    await time.until(() => time.pending() > 0);
    expect(await store.get('job')).toBeNull();
    time.advance(1000);
    await (await waiting).release();
    expect(await store.get('job.waiting')).toBeNull();
  });

  it.each(['', 'text', `${5n << 32n}`])('restarts if its item contains %j', async (value) => {
    const { store } = await newStore();
    await store.set('job.waiting', value);
    await joinQueue(store, 'job');
    expect(await queueLength(store)).toBe(1);
    expect((await store.getItem('job.waiting'))?.ttlSeconds).toBe(600);
  });

  it('is not needed, so a lock can have the longest key', async () => {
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
    const getItem = vi.fn(store.getItem).mockRejectedValueOnce(new RaftkvError('NOT_DONE', 'no node'));
    const flaky = { ...store, getItem };
    const results = await Promise.allSettled([1, 2, 3].map(() => lock(flaky, 'job', TTL)));
    expect(results).toMatchObject([1, 2, 3].map(() => ({ reason: { code: 'NOT_DONE' } })));
    expect((await lock(flaky, 'job', TTL)).signal.aborted).toBe(false);
  });
});
