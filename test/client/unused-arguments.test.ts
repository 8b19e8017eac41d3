import { EventEmitter } from 'node:events';
import { beforeEach, describe, expect, it } from 'vitest';
import * as keyv from '../../src/adapters/keyv.ts';
import * as rateLimit from '../../src/adapters/rate-limit.ts';
import * as session from '../../src/adapters/session.ts';
import * as unstorage from '../../src/adapters/unstorage.ts';
import * as library from '../../src/library/main.ts';
import { expectArgumentCounts, recordWarnings } from '../support/unused-arguments.ts';
import { newStore } from './support.ts';

let store: library.RaftkvClient;
let warnings: string[];
const signal = AbortSignal.abort();

beforeEach(async () => {
  ({ store } = await newStore());
  warnings = recordWarnings();
});

/** Calls a function as JavaScript would, without type checks. */
const call = async (method: (...args: never) => unknown, ...args: unknown[]) => Reflect.apply(method, undefined, args);

async function write(key: string): Promise<string> {
  await store.set(key, 'x');
  return (await store.getItem(key))?.unique ?? '';
}

describe('one argument too many causes one warning', () => {
  it('in every method of the client', () =>
    expectArgumentCounts(store, {
      1: 'close',
      2: 'get getJson getItem getMany transact list listJson entries keys deleteAll follow followJson watch on once off removeListener',
      3: 'set setJson add delete incr update updateJson',
      4: 'cas touch',
    }));

  it('in every method of a transaction', () =>
    store.transact((transaction) =>
      expectArgumentCounts(transaction, { 1: 'get getJson getItem delete', 3: 'set setJson add incr sum' }),
    ));

  it.each(['follow', 'followJson'] as const)('in the subscription of %s', async (name) =>
    expectArgumentCounts(await store[name]('a'), { 0: 'current' }),
  );

  it('in every exported function', async () => {
    const { RaftkvError: _, ...functions } = library;
    await expectArgumentCounts(
      { ...functions, ...keyv, ...rateLimit, ...session, ...unstorage },
      {
        1: 'connect keyPart startNode startCluster default',
        2: 'keyvStore rateLimitStore sessionStore counter',
        3: 'currentLeader',
        4: 'lock tryLock lead hold',
      },
    );
  });

  it('in every method of a lock and a counter', async () => {
    await expectArgumentCounts(await library.lock(store, 'a', { ttlSeconds: 600 }), { 0: 'release', 2: 'transact' });
    await expectArgumentCounts(library.counter(store, 'b'), { 1: 'total', 2: 'add' });
  });

  it('in every method of the adapters', async () => {
    await store.close();
    await expectArgumentCounts(keyv.keyvStore(store, { namespace: 'a' }), {
      0: 'clear',
      1: 'get getMany setMany has hasMany delete deleteMany iterator',
      2: 'on',
      3: 'set',
    });
    await expectArgumentCounts(rateLimit.rateLimitStore(store), {
      0: 'resetAll',
      1: 'init get increment decrement resetKey',
    });
    await expectArgumentCounts(unstorage.default({ client: store }), {
      0: 'getInstance dispose',
      1: 'watch',
      2: 'hasItem getItem getItemRaw removeItem getMeta getKeys clear',
      3: 'setItem setItemRaw',
    });
    await expectArgumentCounts(
      Object.getPrototypeOf(session.sessionStore(store)),
      { 1: 'all ids length clear', 2: 'createSession get destroy', 3: 'set touch', 4: 'compareAndSet' },
      () => {},
    );
  });
});

describe('options that have no effect', () => {
  const LENIENT = [
    ['get', ['a']],
    ['getJson', ['a']],
    ['getItem', ['a']],
    ['getMany', [['a']]],
    ['delete', ['a', undefined]],
    ['touch', ['a', 5, undefined]],
    ['deleteAll', ['a']],
  ] as const;

  it.each(LENIENT)('cause a warning in %s, which still runs', async (name, args) => {
    for (const options of [{ singal: signal }, signal, { signal: new AbortController() }])
      await call(store[name], ...args, options);
    expect(warnings).toEqual([
      expect.stringContaining('did you mean signal?'),
      expect.stringContaining(`store.${name} ignores argument ${args.length + 1}`),
      expect.stringContaining('must be an AbortSignal'),
    ]);
  });

  it('cause a warning in connect, which does not quote them', async () => {
    const client = await call(library.connect, { nodes: ['127.0.0.1:1'] }, { keyPrefix: 'a:', password: 'secret' });
    await client.close({ drian: true });
    expect(client.keyPrefix).toBe('');
    expect(warnings).toEqual([
      expect.stringContaining('connect(options) ignores argument 2'),
      expect.stringContaining('did you mean drain?'),
    ]);
    expect(warnings.join()).not.toContain('secret');
  });

  it('cause a warning if they are a date', async () => {
    await call(store.set, 'a', 'x', new Date());
    expect(warnings).toEqual([expect.stringContaining('Date')]);
  });
});

it.each(['lock', 'tryLock'] as const)('%s warns that the lock stays held if work is not a function', async (name) => {
  const method = name === 'lock' ? library.lock : library.tryLock;
  const take = (...work: unknown[]) => call(method, store, 'a', { ttlSeconds: 600 }, ...work);
  await take(() => {});
  await (await take()).release();
  expect(warnings).toEqual([]);
  for (const work of [Promise.resolve(), undefined, null]) {
    warnings = recordWarnings();
    const held = await take(work);
    expect(warnings).toEqual([expect.stringMatching(`${name} ignores argument 4 .*must be a function.*held until`)]);
    expect(await store.get('a')).not.toBeNull();
    await held.release();
  }
});

it('lets methods be callbacks and listeners without a warning', async (context) => {
  const keys = ['1', '2'];
  await Promise.all(keys.map(write));
  expect(await Promise.all([...keys.map(store.get), ...Array.from(keys, store.get)])).toEqual(['x', 'x', 'x', 'x']);
  await store.transact(async (transaction) => {
    keys.map(library.keyPart).forEach(transaction.delete);
    new Set(keys).forEach(transaction.delete);
    new Map([['7', '1']]).forEach(transaction.delete);
  });
  expect(await Promise.all(keys.map(store.deleteAll))).toEqual([0, 0]);
  await store.transact(async (transaction) => {
    const deletePrefixed = (key: string, ...rest: unknown[]) =>
      Reflect.apply(transaction.delete, undefined, [`app:${key}`, ...rest]);
    for (const collection of [keys, new Set(keys)]) collection.forEach(deletePrefixed);
  });
  await Promise.all(keys.map((key, ...rest) => call(store.get, `app:${key}`, ...rest)));
  const { add, total } = library.counter(store, 'n');
  expect(await add().then(total)).toBe(1n);
  await add().then((await store.follow('n')).current);
  await store.get('1', new AbortController());
  await call(store.close, context);
  await call(store.close, {}, context.task);
  new EventEmitter().on('stop', store.close).emit('stop', 'SIGTERM', 15);
  expect(warnings).toEqual([]);
  expect([store.get.name, store.get.length]).toEqual(['get', 2]);
});

describe('a condition', () => {
  it('is rejected where ignoring it would destroy data', async () => {
    const unique = await write('a');
    await write('a');
    const deleteInTransaction = (condition: unknown) =>
      store.transact(async (transaction) => (await transaction.get('a')) && call(transaction.delete, 'a', condition));
    const outcomes = await Promise.allSettled([
      call(store.delete, 'a', undefined, { unique }),
      call(store.touch, 'a', 1, undefined, { unique }),
      ...[unique, BigInt(unique), { unique }].map(deleteInTransaction),
      ...[{ limit: 0 }, { after: 'a' }, { exact: true }, { dryRun: true }].map((each) =>
        call(store.deleteAll, 'a', each),
      ),
    ]);
    for (const outcome of outcomes) expect(outcome).toMatchObject({ reason: { code: 'REQUEST_INVALID' } });
    expect(await store.getItem('a')).toMatchObject({ ttlSeconds: null });
  });

  it('is accepted by a transaction that has read that version', async () => {
    await write('a');
    await store.transact(async (transaction) =>
      call(transaction.delete, 'a', (await transaction.getItem('a'))?.unique),
    );
    expect(await store.get('a')).toBeNull();
  });

  it.each([
    ['delete', ['a']],
    ['touch', ['a', 5]],
  ] as const)('can be an option of %s, like the signal', async (name, args) => {
    const [stale, unique] = [await write('a'), await write('a')];
    for (const rest of [[{ signal }], [undefined, { signal }], [{ unique }, { signal }]])
      await expect(call(store[name], ...args, ...rest)).rejects.toMatchObject({ code: 'NOT_DONE', reason: 'ABORTED' });
    expect(await call(store[name], ...args, { unique: stale })).toBe(false);
    expect(await call(store[name], ...args, { unique, signal: new AbortController().signal })).toBe(true);
    expect(warnings).toEqual([]);
  });
});

it('gives advice that fits the mistake', async () => {
  await expect(call(store.add, 'a', { x: 1 })).rejects.toThrow('JSON.stringify');
  await expect(call(store.set, 'a', 'x', { ttl: 60 })).rejects.toThrow('ttlSeconds');
  for (const update of [store.update, store.updateJson]) {
    await expect(call(update, 'a', async () => 'x')).rejects.toThrow('returned a promise');
    await expect(call(update, 'a', () => {})).rejects.toThrow('returned nothing');
  }
});
