import { EventEmitter } from 'node:events';
import { beforeEach, describe, expect, it } from 'vitest';
import * as library from '../../src/library/main.ts';
import { expectArgumentCounts } from '../support/unused-arguments.ts';
import { newStore } from './support.ts';

let store: library.RaftkvClient;
const signal = AbortSignal.abort();
const INVALID = { code: 'REQUEST_INVALID' };

beforeEach(async () => {
  ({ store } = await newStore());
});

/** Calls a function as JavaScript would, without type checks. */
const call = async (method: (...args: never) => unknown, ...args: unknown[]) => Reflect.apply(method, undefined, args);

async function write(key: string): Promise<string> {
  await store.set(key, 'x');
  return (await store.getItem(key))?.unique ?? '';
}

describe('one argument too many is refused', () => {
  it('in every method of the client', () =>
    expectArgumentCounts(store, {
      cleanup: 'close',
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
      {
        ...functions,
        connect: (_: unknown, ...rest: unknown[]) => call(library.connect, 'raftkv://127.0.0.1:1', ...rest),
      },
      {
        1: 'keyPart parseJson stringifyJson startNode startCluster',
        2: 'connect counter',
        3: 'currentLeader runOnce',
        4: 'lock tryLock lead hold charge runEveryPeriod',
      },
    );
  });

  it('in every method of a lock and a counter', async () => {
    await expectArgumentCounts(await library.lock(store, 'a', { ttlSeconds: 600 }), {
      cleanup: 'release',
      2: 'transact',
    });
    await expectArgumentCounts(library.counter(store, 'b'), { 1: 'total', 2: 'add' }, { signal });
  });
});

describe('options that cannot be honored', () => {
  const CALLS = [
    ['get', ['a']],
    ['getJson', ['a']],
    ['getItem', ['a']],
    ['getMany', [['a']]],
    ['delete', ['a', undefined]],
    ['touch', ['a', 5, undefined]],
    ['deleteAll', ['a']],
  ] as const;

  it.each(CALLS)('make %s reject, and change nothing', async (name, args) => {
    await write('a');
    for (const options of [{ singal: signal }, { match: '*:tmp' }, signal, { signal: new AbortController() }, 'all'])
      await expect(Reflect.apply(store[name], undefined, [...args, options])).rejects.toMatchObject(INVALID);
    expect(await store.getItem('a')).toMatchObject({ ttlSeconds: null });
  });

  it.each(CALLS)('do not include absent values, or the rest of a controller, in %s', async (name, args) => {
    for (const options of [null, { signal: null }, { match: undefined }, new AbortController()])
      await expect(call(store[name], ...args, options)).resolves.toBeDefined();
  });

  it('make connect throw, without quoting them', async () => {
    const nodes = ['127.0.0.1:1'];
    for (const args of [[{ nodes }, { keyPrefix: 'a:', password: 's3cret' }], [{ nodes, password: 's3cret' }]]) {
      const error = await call(library.connect, ...args).catch((thrown) => thrown);
      expect(error).toMatchObject({ code: 'CONFIG_INVALID', message: expect.not.stringContaining('s3cret') });
    }
    await library.connect({ nodes, password: '' }).close();
  });

  it('include a date', async () => {
    await expect(call(store.set, 'a', 'x', new Date())).rejects.toMatchObject(INVALID);
    expect(await store.get('a')).toBeNull();
  });
});

it.each(['lock', 'tryLock'] as const)('%s takes no lock if work is not a function', async (name) => {
  const method = name === 'lock' ? library.lock : library.tryLock;
  for (const work of [Promise.resolve(), undefined, null]) {
    await expect(call(method, store, 'a', { ttlSeconds: 600 }, work)).rejects.toThrow('work must be a function');
    expect(await store.get('a')).toBeNull();
  }
});

it('cleans up whatever the arguments are', async (context) => {
  for (const args of [['SIGTERM', 15], [context], [{ signal }], [{ exitCode: 1 }], [() => {}]]) {
    await call((await library.lock(store, 'a', { ttlSeconds: 600 })).release, ...args);
    expect(await store.get('a')).toBeNull();
    const client = library.connect({ nodes: ['127.0.0.1:1'] });
    await call(client.close, ...args);
    expect(client.closeSignal.aborted).toBe(true);
  }
});

it.each([
  [{ drian: true }, 'did you mean drain?'],
  [{ drain: 'yes' }, 'drain must be true or false'],
])('names an option that close ignored in the errors of the calls that it ended: %o', async (options, mistake) => {
  await store.get('a');
  const outcomes = Promise.allSettled([store.set('a', 'x'), store.get('b'), store.update('c', () => 'x')]);
  await call(store.close, options);
  for (const outcome of await outcomes)
    expect(outcome).toMatchObject({ reason: { message: expect.stringContaining(mistake) } });
});

it('chains the methods for events', () => {
  const listener = () => {};
  const last = store.on('error', listener).once('connect', listener).off('error', listener);
  expect(last.removeListener('connect', listener)).toBe(store);
});

it('lets methods be callbacks and listeners', async (context) => {
  const keys = ['1', '2'];
  await Promise.all(keys.map(write));
  expect(await Reflect.apply(store.get, undefined, ['2', 1, keys.length])).toBe('x');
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
  expect(await store.updateJson('flat', () => ({ a: 1 })).then(total)).toBe(2n);
  await store.get('1', new AbortController());
  await call(store.close, context);
  await call(store.close, {}, context.task);
  new EventEmitter().on('stop', store.close).emit('stop', 'SIGTERM', 15);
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

  it.each([
    ['delete', ['a']],
    ['touch', ['a', 5]],
  ] as const)('can be an option of %s, like the signal', async (name, args) => {
    const [stale, unique] = [await write('a'), await write('a')];
    for (const rest of [[{ signal }], [undefined, { signal }], [{ unique }, { signal }]])
      await expect(call(store[name], ...args, ...rest)).rejects.toMatchObject({ code: 'NOT_DONE', reason: 'ABORTED' });
    expect(await call(store[name], ...args, { unique: stale })).toBe(false);
    expect(await call(store[name], ...args, { unique, signal: new AbortController().signal })).toBe(true);
  });
});

it('gives advice that fits the mistake', async () => {
  await expect(call(store.add, 'a', { x: 1 })).rejects.toThrow('stringifyJson');
  await expect(call(store.set, 'a', 'x', { ttl: 60 })).rejects.toThrow('ttlSeconds');
  for (const update of [store.update, store.updateJson]) {
    await expect(call(update, 'a', async () => 'x')).rejects.toThrow('returned a promise');
    await expect(call(update, 'a', () => {})).rejects.toThrow('returned nothing');
  }
});
