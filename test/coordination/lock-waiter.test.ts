import { describe, expect, it, vi } from 'vitest';
import { type Clock, systemClock } from '../../src/base/clock.ts';
import { RaftkvError } from '../../src/base/errors.ts';
import type { Client } from '../../src/client/api.ts';
import { lock, tryLock } from '../../src/coordination/main.ts';
import { advanceQueue, joinQueue, readQueue } from '../../src/coordination/tickets.ts';
import { newStore } from '../client/support.ts';
import { createManualClock } from '../support/manual-clock.ts';
import { waitForLock } from './support.ts';

const TTL = { ttlSeconds: 100_000 };
/** Timers fire, but no deadline passes, so no ticket is skipped however slow the machine is. */
const patientClock: Clock = { ...systemClock, monotonicMs: () => 0 };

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

describe('a slow waiter', () => {
  /** Frees the lock, and checks that a later client still leaves it to the queue after `ms`. */
  async function expectPatience(store: Client, ms: number): Promise<void> {
    await store.delete('job');
    const time = createManualClock();
    const get = vi.fn(store.get);
    const rival = waitForLock({ ...store, get }, 'job', TTL, time.clock).then(() => 'overtook');
    await time.until(() => time.scheduled.includes(100));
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
      time.advance(250);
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
    await time.until(() => time.scheduled.includes(5000));
    revoked.abort();
    await time.until(() => time.scheduled.at(-1) === 250 && time.pending() === 3);
    await store.delete('job');
    time.advance(10_000);
    await waiting;
    expect(follow).toHaveBeenCalledTimes(4);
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
