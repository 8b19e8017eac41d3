import { AsyncLocalStorage } from 'node:async_hooks';
import { setImmediate as nextIteration } from 'node:timers/promises';
import fc from 'fast-check';
import { describe, expect, it, onTestFinished } from 'vitest';
import { type Clock, systemClock } from '../../src/base/clock.ts';
import { createClient } from '../../src/client/client.ts';
import { createManualClock } from '../support/manual-clock.ts';
import { clientOf, fakeNode } from './fake-node.ts';
import { newStore } from './support.ts';

const increment = (text: string | null) => `${Number(text) + 1}`;
const OVERSIZED = 'x'.repeat(2 ** 20 + 1);
const CHANGES = {
  append: (text: string | null) => `${text ?? ''}1`,
  shrink: (text: string | null) => `${text?.length}`,
  large: () => '2'.repeat(2000),
  empty: () => '',
  malformed: () => '\ud800',
  oversized: () => OVERSIZED,
  invalid: () => undefined as unknown as string,
  delete: () => null,
  throw: (text: string | null) => {
    throw new Error(`saw ${text?.length}`);
  },
};

describe('queued updates', () => {
  it('have the same outcomes and leave the same item as sequential ones', { tags: 'long' }, async () => {
    const { store } = await newStore();
    const anyCall = fc.record({
      method: fc.constantFrom('update', 'update', 'updateJson'),
      name: fc.constantFrom(...(Object.keys(CHANGES) as (keyof typeof CHANGES)[])),
      options: fc.record({ ttlSeconds: fc.constantFrom(0, 50, 70), flags: fc.nat(3) }, { requiredKeys: [] }),
    });
    const property = fc.asyncProperty(fc.array(anyCall, { minLength: 3, maxLength: 8 }), async (calls) => {
      const run = async (isSequential: boolean) => {
        await store.set('k', '1', { ttlSeconds: 100, flags: 9 });
        const outcomes: Promise<unknown>[] = [];
        for (const { method, name, options } of calls) {
          const call = (store[method] as typeof store.update)('k', CHANGES[name], options);
          outcomes.push(call.then((text) => [text?.length, text?.slice(0, 20)], String));
          if (isSequential) await outcomes.at(-1);
        }
        return [await Promise.all(outcomes), { ...(await store.getItem('k')), unique: '' }];
      };
      expect(await run(false)).toEqual(await run(true));
    });
    await fc.assert(property, { numRuns: 100, endOnFailure: true });
  });

  it('are refused near a limit exactly when sequential ones are', { tags: 'long' }, async () => {
    const { store } = await newStore({ itemBytesMax: 1024 });
    const calls = {
      append: (length: number) => store.update('k', (text) => `${text}${'x'.repeat(length)}`),
      resize: (length: number) => store.update('k', () => 'y'.repeat(3 * length)),
      set: (length: number) => store.set('k', 'z'.repeat(3 * length)),
      touch: () => store.touch('k', 100),
      get: () => store.get('k'),
    };
    const anyCall = fc.tuple(fc.constantFrom(calls.append, calls.append, ...Object.values(calls)), fc.nat(400));
    const property = fc.asyncProperty(fc.array(anyCall, { minLength: 4, maxLength: 10 }), async (sequence) => {
      const run = async (isSequential: boolean) => {
        await store.set('k', 'x'.repeat(800));
        const outcomes: Promise<unknown>[] = [];
        for (const [call, length] of sequence) {
          outcomes.push(call(length).catch(({ code }) => code));
          if (isSequential) await outcomes.at(-1);
        }
        return Promise.all(outcomes);
      };
      expect(await run(false)).toEqual(await run(true));
    });
    const appends = [1, 300, 250, 60].map((length): [typeof calls.append, number] => [calls.append, length]);
    await fc.assert(property, { numRuns: 60, endOnFailure: true, examples: [[appends]] });
  });

  it("share one write, and run in their caller's async context", async () => {
    const { store, writes } = await newStore();
    await store.set('k', '');
    const before = writes();
    const storage = new AsyncLocalStorage<string>();
    const append = () => store.update('k', (text) => `${text}${storage.getStore()}`);
    expect(await Promise.all([...'abcd'].map((id) => storage.run(id, append)))).toEqual(['a', 'ab', 'abc', 'abcd']);
    expect(writes() - before).toBe(2);
  });

  it('share their writes although they alternate with reads, which see each value', async () => {
    const { store, writes } = await newStore();
    await store.set('n', '0');
    const before = writes();
    const pairs = Array.from({ length: 100 }, () => Promise.all([store.update('n', increment), store.get('n')]));
    expect(await Promise.all(pairs)).toEqual(pairs.map((_, i) => [`${i + 1}`, `${i + 1}`]));
    expect(writes() - before).toBe(2);
  });

  it('are not repeated if the outcome of their shared write is unknown', async () => {
    const node = await fakeNode((socket, text) => (text.startsWith('mg') ? socket.write('EN\r\n') : socket.destroy()));
    const client = clientOf([node]);
    const outcomes = await Promise.allSettled([1, 2, 3].map(() => client.update('n', increment)));
    expect(outcomes).toMatchObject([1, 2, 3].map(() => ({ reason: { code: 'OUTCOME_UNKNOWN' } })));
    expect(node.requests.filter((request) => request.startsWith('add'))).toHaveLength(2);
  });

  it('do not make a later read outlast its timeout', async () => {
    const time = createManualClock();
    const node = await fakeNode(() => {});
    const client = createClient(
      { nodes: [node.address], timeoutMs: 4000, nodeTimeoutMs: Infinity },
      time.clock,
      () => 0,
    );
    onTestFinished(() => void client.close());
    for (let i = 0; i < 2; i++) client.update('n', increment).catch(() => {});
    await node.received('mg n');
    time.advance(200);
    let code = '';
    client.get('n').catch((error) => (code = error.code));
    for (let ms = 0; ms < 4000; ms += 100) {
      expect(code).toBe('');
      time.advance(100);
      await nextIteration();
    }
    time.advance(0);
    await nextIteration();
    expect(code).toBe('NOT_DONE');
  });

  it('each have their own timeout for conflicts', async () => {
    const time = createManualClock();
    const node = await fakeNode((socket, text) => socket.write(text.startsWith('mg') ? 'EN\r\n' : 'NOT_STORED\r\n'));
    const clock: Clock = {
      ...time.clock,
      after: (ms, callback) => (ms === 0 ? systemClock : time.clock).after(ms, callback),
    };
    const client = createClient({ nodes: [node.address], timeoutMs: 1000, nodeTimeoutMs: Infinity }, clock, () => 0);
    onTestFinished(() => client.close());
    const timeOfFailure = (change: () => string) =>
      client.update('n', change).catch(({ code }) => [code, clock.monotonicMs()]);
    const slow = () => {
      time.advance(100);
      return 'x';
    };
    const [first, second] = await Promise.all([timeOfFailure(slow), timeOfFailure(slow)]);
    expect([first, second]).toEqual([
      ['NOT_DONE', 1100],
      ['NOT_DONE', 1200],
    ]);
  });
});

it('an update uses its options as they were at the call', async () => {
  const { store } = await newStore();
  const options = { ttlSeconds: 100 };
  const updating = Promise.all([
    store.update('a', () => 'x', options),
    store.transact(async ({ incr }) => void incr('n', 1, options)),
  ]);
  options.ttlSeconds = 5;
  await updating;
  for (const key of ['a', 'n']) expect(await store.getItem(key)).toMatchObject({ ttlSeconds: 100 });
});
