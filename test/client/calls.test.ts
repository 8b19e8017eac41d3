import { AsyncLocalStorage } from 'node:async_hooks';
import { tracingChannel } from 'node:diagnostics_channel';
import { inspect } from 'node:util';
import { describe, expect, it, onTestFinished } from 'vitest';
import { RaftkvError } from '../../src/base/errors.ts';
import type { CallTrace } from '../../src/client/api.ts';
import { collect, newStore } from './support.ts';

describe('the error of a call', () => {
  it('names the operation and the key, and has the caller in its stack trace', async () => {
    const { store } = await newStore();
    await store.set('visits', 'text');
    async function countVisit() {
      await store.incr('visits');
    }
    await expect(countVisit()).rejects.toMatchObject({
      code: 'REQUEST_REFUSED',
      message: expect.stringMatching(/^incr "visits": .*non-numeric/),
      stack: expect.stringContaining('countVisit'),
    });
  });

  it('escapes and shortens the key', async () => {
    const { store } = await newStore();
    await store.close();
    const error = await store.get(`\x1b[2J${'x'.repeat(200)}`).catch((thrown) => thrown);
    expect(error.message).toMatch(/^get "\\u001b\[2Jx{50}…: nothing was changed/);
  });

  it('is a separate object when several calls fail for the same reason', async () => {
    const { store } = await newStore();
    const calls = [store.get('a'), store.update('b', () => 'x'), store.transact(({ get }) => get('c'))];
    const results = Promise.allSettled([...calls, collect(store.keys('d'))]);
    void store.close();
    const names = (await results).map((result) => result.status === 'rejected' && result.reason.message.split(':')[0]);
    expect(names).toEqual(['get "a"', 'update "b"', 'transact', 'keys "d"']);
  });

  it('is passed on unchanged if it comes from the application', async () => {
    const { store } = await newStore();
    const error = new RaftkvError('NOT_DONE', 'thrown by the application');
    await expect(store.transact(() => Promise.reject(error))).rejects.toBe(error);
    const reason = new RaftkvError('LOCK_LOST', 'the reason of a signal');
    await expect(store.transact(async () => {}, { signal: AbortSignal.abort(reason) })).rejects.toBe(reason);
  });
});

describe('the tracing channel', () => {
  const channel = tracingChannel<string, CallTrace>('raftkv:call');

  function record() {
    const events: [string, CallTrace][] = [];
    const listener = (name: string) => (trace: CallTrace) => void events.push([name, trace]);
    const [start, asyncEnd, error] = [listener('start'), listener('asyncEnd'), listener('error')];
    const subscribers = { start, asyncEnd, error, end() {}, asyncStart() {} };
    channel.subscribe(subscribers);
    onTestFinished(() => channel.unsubscribe(subscribers));
    return events;
  }

  it('reports the start and the outcome of each call', async () => {
    const store = (await newStore()).newClient({ keyPrefix: 'app:' });
    const events = record();
    await store.set('a', 'text');
    await store.incr('a').catch(() => {});
    await store.close();
    expect(events.map(([name, { operation }]) => `${operation} ${name}`)).toEqual([
      'set start',
      'set asyncEnd',
      'incr start',
      'incr error',
      'incr asyncEnd',
    ]);
    expect(events.at(-1)?.[1]).toMatchObject({ key: 'a', keyPrefix: 'app:', error: { code: 'REQUEST_REFUSED' } });
  });

  it('never contains values, results or the password, even in errors', async () => {
    const store = (await newStore()).newClient({ user: 'ada', password: 'hunter2' });
    const events = record();
    await store.set('a', 'hunter2');
    expect(await store.get('a')).toBe('hunter2');
    await expect(store.getJson('a')).rejects.toThrow('hunter2');
    await expect(store.transact(() => Promise.reject(new Error('hunter2')))).rejects.toThrow('hunter2');
    await store.close();
    expect(events).toHaveLength(10);
    expect(inspect(events, { depth: null, showHidden: true })).not.toContain('hunter2');
  });

  it('propagates a bound store into the call', async () => {
    const { store } = await newStore();
    const storage = new AsyncLocalStorage<string>();
    channel.start.bindStore(storage, ({ operation }) => operation);
    onTestFinished(() => void channel.start.unbindStore(storage));
    expect(await store.transact(async () => storage.getStore())).toBe('transact');
  });
});
