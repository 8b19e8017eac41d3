import { getEventListeners } from 'node:events';
import { describe, expect, it } from 'vitest';
import type { CallOptions, RaftkvClient } from '../../src/client/api.ts';
import { collect, newStore } from './support.ts';

type Calls = Record<string, (store: RaftkvClient, options: CallOptions) => Promise<unknown>>;

const PATIENCE = { timeout: 60_000, interval: 5 };
const NOT_DONE = { code: 'NOT_DONE', reason: 'ABORTED' };
const UNKNOWN = { code: 'OUTCOME_UNKNOWN', reason: 'ABORTED' };

const CALLS_THAT_READ_FIRST: Calls = {
  get: (store, options) => store.get('a', options),
  getJson: (store, options) => store.getJson('a', options),
  getItem: (store, options) => store.getItem('a', options),
  getMany: (store, options) => store.getMany(['a'], options),
  list: (store, options) => store.list('a', options),
  listJson: (store, options) => store.listJson('a', options),
  entries: (store, options) => collect(store.entries('a', options)),
  keys: (store, options) => collect(store.keys('a', options)),
  update: (store, options) => store.update('a', () => '2', options),
  updateJson: (store, options) => store.updateJson('a', () => 2, options),
  deleteAll: (store, options) => store.deleteAll('a', options),
};
const WRITES: Calls = {
  set: (store, options) => store.set('a', '2', options),
  setJson: (store, options) => store.setJson('a', 2, options),
  add: (store, options) => store.add('a', '2', options),
  cas: (store, options) => store.cas('a', '2', '1', options),
  incr: (store, options) => store.incr('a', 1, options),
  touch: (store, options) => store.touch('a', 5, undefined, options),
  delete: (store, options) => store.delete('a', undefined, options),
};
const ALL_CALLS = { ...CALLS_THAT_READ_FIRST, ...WRITES };

/** A connected client, whose node holds all further responses back. */
async function newStalledStore() {
  const { store, replica, writes } = await newStore();
  await store.set('a', '1');
  await Promise.all([store.get('a'), store.list('a')]);
  replica.hold = true;
  const controller = new AbortController();
  const { signal } = controller;
  const writesBefore = writes();
  const startAll = (calls: Calls) => Object.values(calls).map((call) => outcomeOf(call(store, { signal })));
  return { store, replica, controller, signal, startAll, newWrites: () => writes() - writesBefore };
}

const outcomeOf = (call: Promise<unknown>) => call.catch((error: unknown) => error);
const append = (suffix: string) => (text: string | null) => text + suffix;

describe('an aborted call', () => {
  it.each([
    ['before it is made', ALL_CALLS, (_: RaftkvClient, controller: AbortController) => controller.abort('stop')],
    ['while it reads', CALLS_THAT_READ_FIRST, () => {}],
    ['behind a read', WRITES, (store: RaftkvClient) => store.get('a')],
    ['behind an update', ALL_CALLS, (store: RaftkvClient) => outcomeOf(store.update('a', () => JSON.parse('')))],
  ])('is not done, and never writes, if aborted %s', async (_, calls, prepare) => {
    const { store, replica, controller, startAll, newWrites } = await newStalledStore();
    const earlier = prepare(store, controller);
    const outcomes = startAll(calls);
    controller.abort('stop');
    expect(await Promise.all(outcomes)).toMatchObject(outcomes.map(() => ({ ...NOT_DONE, cause: 'stop' })));
    replica.release();
    await Promise.all([earlier, store.list('a')]);
    await store.get('a');
    expect([await store.incr('a'), newWrites()]).toEqual([2n, 1]);
  });

  it('does not send the write that it has blocked, if both have the same signal', async () => {
    const { store, replica, controller, signal } = await newStalledStore();
    const read = store.get('b');
    const blocked = store.transact(async ({ set }) => ['a', 'b'].map((key) => set(key, 'x')), { signal });
    await expect.poll(() => replica.pendingReads, PATIENCE).toBe(1);
    const outcomes = [blocked, store.incr('a', 1, { signal })].map(outcomeOf);
    controller.abort('stop');
    expect(await Promise.all(outcomes)).toMatchObject(['stop', NOT_DONE]);
    replica.release();
    expect([await read, await store.get('a')]).toEqual([null, '1']);
  });

  it('has an unknown outcome once its write is sent', async () => {
    const { controller, startAll } = await newStalledStore();
    const outcomes = startAll(WRITES);
    controller.abort();
    expect(await Promise.all(outcomes)).toMatchObject(outcomes.map(() => UNKNOWN));
  });

  it('leaves the other writes of a backlog in order, each applied once', async () => {
    const { store, replica, controller, signal } = await newStalledStore();
    const calls = Array.from({ length: 300 }, (_, i) => outcomeOf(store.incr('a', 1, i % 2 ? {} : { signal })));
    controller.abort();
    replica.release();
    let total = 1n;
    const codes = new Set();
    for (const outcome of await Promise.all(calls)) {
      const { code } = Object(outcome);
      if (code !== 'NOT_DONE') total++;
      if (code === undefined) expect(outcome).toBe(total);
      else codes.add(code);
    }
    expect([...codes]).toEqual(['OUTCOME_UNKNOWN', 'NOT_DONE']);
  });

  it('is part of a batch of updates only if its function has run', async () => {
    const { store, replica, controller, signal } = await newStalledStore();
    const abortAndAppend = (text: string | null) => {
      controller.abort();
      return `${text}c`;
    };
    const calls = [
      store.update('a', append('a')),
      store.update('a', append('b'), { signal }),
      store.update('a', abortAndAppend),
      store.update('a', append('d'), { signal }),
      store.incr('a', 1, { signal }),
      store.update('a', append('e')),
    ].map(outcomeOf);
    replica.release();
    expect(await Promise.all(calls)).toMatchObject(['1a', UNKNOWN, '1abc', NOT_DONE, NOT_DONE, '1abce']);
    expect(await store.get('a')).toBe('1abce');
  });
});

it('calls leave no listener on a signal that outlives them, whether they succeed or fail', async () => {
  const { store, replica, signal, startAll } = await newStalledStore();
  const outcomes = startAll(ALL_CALLS);
  expect(getEventListeners(signal, 'abort')).toHaveLength(1);
  replica.release();
  expect((await Promise.all(outcomes)).filter((outcome) => outcome instanceof Error)).toEqual([]);
  await Promise.all([...startAll(ALL_CALLS), store.close()]);
  expect(getEventListeners(signal, 'abort')).toEqual([]);
});

it('reads can be wrapped, and passed to `map`', async () => {
  const { store } = await newStore();
  const wrapper: RaftkvClient = { ...store, get: (...args) => store.get(...args) };
  expect(await Promise.all(['a', 'b'].map(wrapper.get))).toEqual([null, null]);
});
