import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { RaftkvError } from '../../src/base/errors.ts';
import type { CallTrace, Client } from '../../src/client/api.ts';
import { hold, tryLock } from '../../src/coordination/main.ts';
import { newStore } from '../client/support.ts';
import { newLibraryClient } from '../support/client-port.ts';
import { createManualClock } from '../support/manual-clock.ts';
import { awaitCalls, takeLock, waitForLock } from './support.ts';

const TTL = { ttlSeconds: 100 };
const RENEWAL_MS = 25_000;

/** A lock on a manual clock. */
async function newLock(store: Client) {
  const time = createManualClock();
  const lock = await takeLock(store, 'job', TTL, time.clock);
  if (lock === null) throw new Error('the lock is taken');
  return {
    lock,
    time,
    renew: () => awaitCalls(() => time.advance(RENEWAL_MS)),
  };
}

describe('a lock', () => {
  it('has one holder, and gives each a larger token than the one before', async () => {
    const store = await newLibraryClient();
    const first = await tryLock(store, 'job', TTL);
    expect(await tryLock(store, 'job', TTL)).toBeNull();
    await first?.release();
    const second = await tryLock(store, 'job', TTL);
    expect(second?.token).toBeGreaterThan(first?.token ?? 0n);
    await first?.release();
    expect(await tryLock(store, 'job', TTL)).toBeNull();
    await second?.release();
    expect(await store.get('job')).toBeNull();
  });

  it('costs one request to take, one to renew and one to release', async () => {
    const { store } = await newStore();
    const time = createManualClock();
    const calls: string[] = [];
    const record = (trace: unknown) => (trace as CallTrace).key && calls.push((trace as CallTrace).operation);
    subscribe('tracing:raftkv:call:start', record);
    onTestFinished(() => void unsubscribe('tracing:raftkv:call:start', record));
    const lock = await waitForLock(store, 'job', TTL, time.clock);
    time.advance(RENEWAL_MS);
    await lock.release();
    expect(calls).toEqual(['add', 'touch', 'delete']);
  });

  it('reports a loss that only its release discovers', async () => {
    const { store } = await newStore();
    const { lock } = await newLock(store);
    await store.set('job', 'another holder');
    await lock.release();
    expect([lock.signal.reason?.code, await store.get('job')]).toEqual(['LOCK_LOST', 'another holder']);
  });

  it('reports a loss right after synchronous work that outlasted its TTL', async () => {
    const { store } = await newStore();
    let nowMs = 0;
    const lock = await waitForLock(store, 'job', TTL, { ...createManualClock().clock, monotonicMs: () => nowMs });
    nowMs = 100_000;
    expect(lock.signal.reason).toMatchObject({ code: 'LOCK_LOST' });
  });

  it('is released without waiting for a node once it is lost', async () => {
    const { store, replica } = await newStore();
    const { lock, time } = await newLock(store);
    replica.hold = true;
    time.advance(90_000);
    await lock.release();
    expect(lock.signal.reason).toMatchObject({ code: 'LOCK_LOST' });
  });

  it.each([
    ['tryLock', (client: Client) => tryLock(client, 'job', TTL)],
    ['hold', (client: Client) => hold(client, 'job', 'here', TTL)],
  ])('has an unknown outcome, and is removed, if %s cannot read it back', async (_, take) => {
    const { store } = await newStore();
    const failure = new RaftkvError('NOT_DONE', 'no node');
    const getItem = vi.fn(store.getItem).mockRejectedValueOnce(failure);
    await expect(take({ ...store, getItem })).rejects.toMatchObject({ code: 'OUTCOME_UNKNOWN' });
    while ((await store.get('job')) !== null);
  });

  it('leaves the lock to the next holder if it is released twice', async () => {
    const store = await newLibraryClient();
    const first = await tryLock(store, 'job', TTL);
    await first?.release();
    const second = await tryLock(store, 'job', TTL);
    await first?.release();
    expect(first?.signal.aborted).toBe(false);
    expect(await store.get('job')).not.toBeNull();
    await second?.release();
  });

  it('is renewed by one write that keeps its token and notifies no subscriber', async () => {
    const { store, replica, writes, advance } = await newStore();
    const { lock, renew, time } = await newLock(store);
    const mirror = await store.follow('job');
    const item = mirror.items.get('job');
    // The first write of a client and its first transaction also set up its session.
    await advance(0);
    await renew();
    const before = writes();
    for (let i = 0; i < 8; i++) {
      await advance(RENEWAL_MS);
      await renew();
    }
    await mirror.current();
    expect(mirror.items.get('job')).toBe(item);
    expect([writes() - before, lock.signal.aborted]).toEqual([8, false]);
    expect(await store.getItem('job')).toMatchObject({ unique: `${lock.token}`, ttlSeconds: 100 });
    await lock.release();
    expect([replica.get('job'), time.pending()]).toEqual([undefined, 0]);
  });

  it('is renewed and released through a wrapper that drops the options of cas', async () => {
    const { store, advance } = await newStore();
    const { lock, renew } = await newLock({
      ...store,
      cas: (key, value, unique, { ttlSeconds } = {}) => store.cas(key, value, unique, { ttlSeconds }),
    });
    for (let i = 0; i < 8; i++) {
      await advance(RENEWAL_MS);
      await renew();
    }
    expect([lock.signal.aborted, (await store.getItem('job'))?.ttlSeconds]).toEqual([false, 100]);
    await lock.release();
    expect(await store.get('job')).toBeNull();
  });

  it('is lost when its item is gone or belongs to another holder', async () => {
    const store = await newLibraryClient();
    const { lock, renew } = await newLock(store);
    await store.set('job', 'another holder');
    await renew();
    expect(lock.signal.reason).toMatchObject({ code: 'LOCK_LOST' });
    await lock.release();
    expect(await store.get('job')).toBe('another holder');
  });

  it('is lost before the item expires if no node responds', async () => {
    const store = await newLibraryClient();
    const unreachable = { ...store };
    const { lock, renew, time } = await newLock(unreachable);
    unreachable.cas = () => Promise.reject(new RaftkvError('NOT_DONE', 'no node'));
    for (let i = 0; i < 3; i++) await renew();
    expect(lock.signal.aborted).toBe(false);
    time.advance(15_000);
    expect(lock.signal.reason).toMatchObject({ code: 'LOCK_LOST', cause: { code: 'NOT_DONE' } });
    expect(time.pending()).toBe(0);
  });

  it('does not blame its loss on a failed renewal that a later one made up for', async () => {
    const store = await newLibraryClient();
    const flaky = { ...store };
    const { lock, renew } = await newLock(flaky);
    flaky.cas = () => Promise.reject(new RaftkvError('NOT_DONE', 'no node'));
    await renew();
    flaky.cas = store.cas;
    await renew();
    await store.delete('job');
    await renew();
    expect([lock.signal.reason.code, lock.signal.reason.cause]).toEqual(['LOCK_LOST', undefined]);
  });

  it('is renewed in time after a write that took most of its TTL', async () => {
    const store = await newLibraryClient();
    const time = createManualClock();
    const slow: Client = { ...store, add: (...args) => store.add(...args).finally(() => time.advance(70_000)) };
    const lock = await takeLock(slow, 'job', TTL, time.clock);
    for (let i = 0; i < 4; i++) await awaitCalls(() => time.advance(10_000));
    expect(lock?.signal.aborted).toBe(false);
    await lock?.release();
  });

  describe('whose write takes its whole TTL', () => {
    async function tryWithSlowWrites(slowCount: number) {
      const store = await newLibraryClient();
      const time = createManualClock();
      let writeCount = 0;
      const slow: Client = {
        ...store,
        async add(...args) {
          const isStored = await store.add(...args);
          if (++writeCount <= slowCount) time.advance(90_000);
          return isStored;
        },
      };
      return { store, taking: takeLock(slow, 'job', TTL, time.clock) };
    }

    it('is taken again, instead of being reported as held by someone else', async () => {
      const { taking } = await tryWithSlowWrites(1);
      expect((await taking)?.signal.aborted).toBe(false);
    });

    it('twice in a row is not returned, and leaves no item', async () => {
      const { store, taking } = await tryWithSlowWrites(2);
      await expect(taking).rejects.toMatchObject({ code: 'OUTCOME_UNKNOWN' });
      expect(await store.get('job')).toBeNull();
    });
  });

  it('is held if its write times out, and takes effect only just before the next write', async () => {
    const store = await newLibraryClient();
    const add = vi.fn(store.add).mockImplementationOnce(async (...delayed) => {
      add.mockImplementationOnce((...next) => store.add(...delayed).then(() => store.add(...next)));
      throw new RaftkvError('OUTCOME_UNKNOWN', 'no answer');
    });
    const lock = await tryLock({ ...store, add }, 'job', TTL);
    expect(lock).not.toBeNull();
    await lock?.release();
    expect(await store.get('job')).toBeNull();
  });

  it.each(['has', 'has not'])('is held after an unknown outcome of a write that %s taken effect', async (effect) => {
    const store = await newLibraryClient();
    const add = vi.fn(store.add).mockImplementationOnce(async (...args) => {
      if (effect === 'has') await store.add(...args);
      throw new RaftkvError('OUTCOME_UNKNOWN', 'the node died');
    });
    const unsure: Client = { ...store, add };
    const lock = await tryLock(unsure, 'job', TTL);
    expect(lock).not.toBeNull();
    await lock?.release();
    await expect(tryLock(store, 'job', { ttlSeconds: 0 })).rejects.toMatchObject({ code: 'REQUEST_INVALID' });
  });
});

it('`tryLock` rejects with the reason of its signal, and leaves the lock free', async () => {
  const store = await newLibraryClient();
  await expect(tryLock(store, 'job', { ...TTL, signal: AbortSignal.abort('early') })).rejects.toBe('early');
  expect(await store.get('job')).toBeNull();

  const controller = new AbortController();
  const taking = tryLock(store, 'job', { ...TTL, signal: controller.signal });
  controller.abort('late');
  await expect(taking).rejects.toBe('late');
  await vi.waitFor(async () => expect(await store.get('job')).toBeNull(), 60_000);
});
