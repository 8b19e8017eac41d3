import { describe, expect, it, vi } from 'vitest';
import { systemClock } from '../../src/base/clock.ts';
import { RaftkvError } from '../../src/base/errors.ts';
import type { Client } from '../../src/client/api.ts';
import { counter, hold, lead, lock, tryLock } from '../../src/coordination/main.ts';
import { newStore } from '../client/support.ts';

const LEASE = { ttlSeconds: 600 };
const PATIENCE = { timeout: 60_000, interval: 5 };

const CALLS: Record<string, (client: Client, signal: AbortSignal) => Promise<unknown>> = {
  'counter.add': (client, signal) => counter(client, 'a').add(1, { signal }),
  hold: (client, signal) => hold(client, 'a', 'up', { ...LEASE, signal }),
  lock: (client, signal) => lock(client, 'a', { ...LEASE, signal }),
  tryLock: (client, signal) => tryLock(client, 'a', { ...LEASE, signal }),
  lead: (client, signal) => lead(client, 'a', { ...LEASE, signal }, async () => {}),
};

describe.each([
  ['the client', (store: Client) => store],
  ['a wrapper', (store: Client) => ({ ...store })],
])('through %s', (_, wrap) => {
  it.each(Object.entries(CALLS))('%s never writes if it is aborted in a backlog', async (_, call) => {
    const { store, replica, writes } = await newStore();
    await Promise.all([store.get('b'), store.transact(async (transaction) => transaction.set('b', '1'))]);
    const writesBefore = writes();
    replica.hold = true;
    const backlog = Array.from({ length: 300 }, () => store.set('b', '1'));
    const controller = new AbortController();
    const calling = call(wrap(store), controller.signal).catch(() => {});
    let hasRead = false;
    void store.get('c').then(() => (hasRead = true));
    await expect.poll(() => replica.deliverReads() ?? hasRead, PATIENCE).toBe(true);
    controller.abort();
    await calling;
    replica.release();
    await Promise.all(backlog);
    expect([await store.get('a'), writes() - writesBefore]).toEqual([null, backlog.length]);
  });
});

it('a lock can be taken after an aborted call, although fake timers have stopped setImmediate', async () => {
  const { store, newClient } = await newStore();
  const held = await lock(newClient(), 'a', LEASE);
  const controller = new AbortController();
  const aborted = lock(store, 'a', { ...LEASE, signal: controller.signal });
  await store.get('a');
  await store.get('a');
  vi.spyOn(systemClock, 'endOfIteration').mockImplementation((callback) => {
    // The node in this process shares the clock, and must keep working.
    if (!new Error().stack?.includes('coordination/lock')) setImmediate(callback);
  });
  controller.abort('stop');
  await expect(aborted).rejects.toBe('stop');
  await held.release();
  expect(await lock(store, 'a', LEASE, () => 'taken')).toBe('taken');
});

it('an aborted hold deletes its item although the write has timed out', async () => {
  const { store } = await newStore();
  const controller = new AbortController();
  const set: Client['set'] = async (...args) => {
    await store.set(...args);
    controller.abort('stop');
    throw new RaftkvError('OUTCOME_UNKNOWN', 'no answer');
  };
  await expect(hold({ ...store, set }, 'a', 'up', { ...LEASE, signal: controller.signal })).rejects.toBe('stop');
  await expect.poll(() => store.get('a'), PATIENCE).toBeNull();
});
