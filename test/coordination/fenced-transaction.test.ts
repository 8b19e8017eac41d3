import { describe, expect, it, vi } from 'vitest';
import type { Client, Transaction } from '../../src/client/api.ts';
import type { Leadership } from '../../src/coordination/election.ts';
import type { Fenced } from '../../src/coordination/lock.ts';
import { lead, lock } from '../../src/coordination/main.ts';
import { asReleasedWrapper, newStore } from '../client/support.ts';
import { createManualClock } from '../support/manual-clock.ts';
import { awaitCalls, runForLeadership, takeLock } from './support.ts';

const TTL = { ttlSeconds: 100 };

describe("a lock's transaction", () => {
  it('commits while the lock is held, and not after its release', async () => {
    const store = (await newStore()).newClient({ keyPrefix: 'shop:' });
    const held = await lock(store, 'job', TTL);
    const count = () => held.transact(async ({ sum }) => sum('n', 1));
    await count();
    await held.release();
    await expect(count()).rejects.toMatchObject({ code: 'LOCK_LOST' });
    expect([await store.get('n'), held.signal.aborted]).toEqual(['1', false]);
  });

  it('changes nothing if another holder takes over while its function runs', async () => {
    const { store, newClient, advance } = await newStore();
    const held = await takeLock(store, 'job', TTL, createManualClock().clock);
    const committing = held?.transact(async ({ set }) => {
      await advance(101_000);
      await lock(newClient(), 'job', TTL);
      set('report', 'stale');
    });
    await expect(committing).rejects.toMatchObject({ code: 'LOCK_LOST' });
    expect([await store.get('report'), held?.signal.aborted]).toEqual([null, true]);
  });

  it.each([
    ['passes options on', (options: object | undefined) => options],
    ['rebuilds options', () => TTL],
  ])('commits after a renewal through a wrapper that %s', async (_, forward) => {
    const { store } = await newStore();
    const wrapper = asReleasedWrapper({
      ...store,
      cas: (key, value, unique, options) => store.cas(key, value, unique, forward(options)),
    });
    const time = createManualClock();
    const held = await takeLock(wrapper, 'job', TTL, time.clock);
    await awaitCalls(() => time.advance(25_000));
    const work = vi.fn(async ({ set }: Transaction) => set('report', 'done'));
    await held?.transact(work);
    expect([await store.get('report'), work.mock.calls.length]).toEqual(['done', 1]);
  });

  it.each<[string, (transaction: Transaction) => void]>([
    ['deletes', (transaction) => transaction.delete('job')],
    ['overwrites', (transaction) => transaction.set('job', 'done')],
  ])('lets `lock` resolve if it %s the key of the lock, which ends the lock', async (_, end) => {
    const { store } = await newStore();
    const result = await lock(store, 'job', TTL, async (held) => {
      await held.transact(async (transaction) => {
        transaction.set('report', 'done');
        end(transaction);
      });
      await expect(held.transact(async () => {})).rejects.toMatchObject({ code: 'LOCK_LOST' });
      return held.signal.aborted;
    });
    expect({ result, report: await store.get('report') }).toEqual({ result: true, report: 'done' });
  });

  it('does not hide a loss if it keeps the key, or fails to delete it', async () => {
    const { store } = await newStore();
    const running = lock(store, 'job', TTL, async (held) => {
      await held.transact(async ({ set }) => set('report', 'done'));
      const deleting = held.transact(async (transaction) => {
        transaction.delete('job');
        await store.delete('job');
      });
      await expect(deleting).rejects.toMatchObject({ code: 'LOCK_LOST' });
    });
    await expect(running).rejects.toMatchObject({ code: 'LOCK_LOST' });
  });

  it('finishes a leader that deletes its key, even if a poll sees that before the commit is confirmed', async () => {
    const { store } = await newStore();
    const time = createManualClock();
    const transact: typeof store.transact = async (work) => {
      const result = await store.transact(work);
      await awaitCalls(() => time.advance(200));
      return result;
    };
    let terms = 0;
    const work = async (leadership: Leadership) => {
      if (++terms === 1) await (leadership as Leadership & Fenced).transact(async (each) => each.delete('job'));
    };
    await runForLeadership({ ...store, transact } as Client, 'job', TTL, work, time.clock);
    expect(terms).toBe(1);
  });

  it('makes a deposed leader a candidate again, instead of failing its election', async () => {
    const { store } = await newStore();
    let terms = 0;
    await lead(store, 'job', TTL, async ({ transact }) => {
      if (++terms === 1) await store.delete('job');
      await transact(async ({ sum }) => sum('n', terms));
    });
    expect(await store.get('n')).toBe('2');
  });
});
