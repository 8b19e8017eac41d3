import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { keyPart } from '../../../../src/client/main.ts';
import { counter, hold, lead, lock } from '../../../../src/coordination/main.ts';
import { collect, range, type Scripts } from './scene.ts';

/** The sections "Keys from user text", "Methods", "Errors" and "Tracing" of the client's reference. */

const TEXT_PIECES = ['', 'a', ' ', '%20', '%', ':', '/', '\n', 'é', '\ud800', '\ud801', '.waiting', 'é'.repeat(31)];

export const methodScripts: Scripts = {
  async 'listings are in key order, and continue after a key'(s) {
    const { store, random } = s;
    const keys = range(3 + random.below(5)).map((i) => `p:${i}é`);
    await Promise.all(['p', 'q', ...keys].map((key) => store.setJson(key, key, { flags: 3, ttlSeconds: 100 })));
    const [start, limit] = [1 + random.below(keys.length), 1 + random.below(3)];
    const [after, rest] = [keys[start - 1], keys.slice(start)];
    s.equal('a page', [...(await store.listJson('p:', { after, limit })).values()], rest.slice(0, limit));
    s.equal('the keys', await collect(store.keys('p:', { after })), rest);
    const items = await Promise.all(rest.map(async (key) => [key, await store.getItem(key)]));
    s.equal('the entries', await collect(store.entries('p:', { after })), items);
    s.equal('the count of deleteAll', await store.deleteAll('p:'), keys.length);
    await s.ends('deleteAll without a prefix', store.deleteAll(''), 'REQUEST_INVALID');
    s.equal('what is left', [...(await store.list('')).keys()], ['p', 'q']);
    s.equal('the count without a prefix', await store.deleteAll('', { allowEmptyPrefix: true }), 2);
  },

  async 'iterators and deleteAll cover all pages'(s) {
    const keys = range(4).map((i) => `p:${i}`);
    await Promise.all(keys.map((key) => s.other.set(key, 'x'.repeat(1_000))));
    s.link.limitPages(1 + s.random.below(3));
    s.equal('the entries', [...new Map(await collect(s.store.entries('p:'))).keys()], keys);
    s.link.receivedBytes = 0;
    s.equal('the keys', await collect(s.store.keys('p:')), keys);
    s.between('the bytes received for the keys', s.link.receivedBytes, 0, 1_000);
    s.equal('the count of deleteAll', await s.store.deleteAll('p:'), keys.length);
  },

  async 'deleteAll deletes an item that is rewritten meanwhile, and reports a missing permission'(s) {
    await Promise.all([s.other.set('p:a', '1'), s.other.set('p:b', '1'), s.store.list('p:'), s.warmUp()]);
    s.link.roundTripMs = 200;
    const deleting = s.store.deleteAll('p:');
    await s.sleep(200);
    await s.other.set('p:b', '2');
    s.equal('the count', await deleting, 2);
    s.equal('the rewritten item', await s.other.get('p:b'), null);
    await Promise.all([s.other.set('p:a', '1'), s.other.set('p:b', '1'), s.grant(['p:a'], [''])]);
    await s.ends('a partly denied deleteAll', s.store.deleteAll('p:'), 'ACCESS_REFUSED');
  },

  async 'any bytes, the longest key and many keys can be read back'(s) {
    const { store, random } = s;
    const key = 'k'.repeat(250 - s.keyPrefix.length);
    const value = random.pick([Buffer.alloc(0), Buffer.from(range(256)), Buffer.from('é\r\nEND\r\nEN\r\n')]);
    await Promise.all([store.set(key, value), store.set('é', 'ü\r\n'), store.set('empty', '')]);
    s.equal('the bytes', (await store.getItem(key))?.value, value);
    s.equal('the texts', await Promise.all([store.get('é'), store.get('empty')]), ['ü\r\n', '']);
    const missing = range(random.pick([0, 98, 99, 100, 199])).map(String);
    const found = await store.getMany([...missing, 'é', 'empty', 'a b', 'é']);
    s.equal('getMany', Object.fromEntries(found), { é: 'ü\r\n', empty: '' });
    s.equal('getMany without keys', await store.getMany([]), new Map());
    s.equal('the delete of a key with a space', await store.delete('é b'), false);
    s.equal('an update to empty text', [await store.update('é', () => ''), await store.get('é')], ['', '']);
    s.equal('an update of empty text', await store.update('empty', (text) => `${text}!`), '!');
  },

  async 'touch keeps the version, and cas replaces the TTL unless it keeps it'(s) {
    const { store } = s;
    await store.set('a', '1');
    const unique = (await store.getItem('a'))?.unique ?? '';
    const keepTtl = s.random.chance(0.5);
    s.equal('touch', await store.touch('a', 100, unique), true);
    s.equal('cas', await store.cas('a', '2', unique, { keepTtl, flags: 5 }), true);
    const stale = [store.touch('a', 5, unique), store.cas('a', '3', unique), store.delete('a', unique)];
    s.equal('the stale writes', await Promise.all(stale), [false, false, false]);
    const item = await store.getItem('a');
    s.equal('the item', [`${item?.value}`, item?.flags, item?.ttlSeconds], ['2', 5, keepTtl ? 100 : null]);
  },

  async 'update, incr and keepTtl keep the exact expiration time'(s) {
    const { store } = s;
    await Promise.all(['a', 'b', 'c', 'd'].map((key) => store.set(key, '1', { ttlSeconds: 1 })));
    await s.sleep(600);
    await Promise.all([store.update('a', () => '2'), store.set('b', '2', { keepTtl: true })]);
    const pipeline = [store.update('d', String), store.update('d', String), store.incr('d'), store.update('d', String)];
    await Promise.all([store.transact(({ incr }) => incr('c')), ...pipeline]);
    await s.sleep(600);
    s.equal('the items', await store.getMany(['a', 'b', 'c', 'd']), new Map());
  },

  async 'an invalid argument is rejected before anything is written'(s) {
    const { store } = s;
    const wrong = (value: unknown) => value as never;
    const keys = ['', 'a b', 'a\nb', 'a\rb', '\ud800', 'é'.repeat(125), 'k'.repeat(251 - s.keyPrefix.length)];
    const options = [{ ttlSeconds: 0 }, { ttlSeconds: 1.5 }, { flags: 2 ** 32 }, { flags: -1 }, wrong({ ttl: 1 })];
    const calls = [
      ...keys.flatMap((key) => [() => store.set(key, '1'), () => store.update(key, () => '1')]),
      ...options.flatMap((each) => [() => store.set('a', '1', each), () => store.add('a', '1', each)]),
      ...[undefined, new Map()].map((value) => () => store.setJson('a', value)),
      ...[0.5, 2n ** 64n, -(2n ** 64n)].map((by) => () => store.incr('a', by)),
      ...[0, 1.5].map((limit) => () => store.list('a', { limit })),
      ...['', '0', '1 2'].map((unique) => () => store.cas('a', '1', unique)),
      () => store.set('a', '1', { keepTtl: true, ttlSeconds: 1 }),
      () => store.set('a', wrong(1)),
      () => store.getMany('ab'),
      () => store.update('a', () => wrong(undefined)),
      () => store.transact(({ get }) => get('a b')),
      () => store.on(wrong('eror'), () => {}),
      () => keyPart(Number.NaN),
      () => counter(store, 'a').add(0.5),
      () => lock(store, 'a', wrong({})),
      () => hold(store, 'a', wrong(1), { ttlSeconds: 1 }),
      () => lead(store, 'a', { ttlSeconds: 1, value: 'é'.repeat(513) }, async () => {}),
    ];
    for (const [index, call] of calls.entries()) await s.ends(`call ${index}`, call, 'REQUEST_INVALID');
    s.equal('the items', await store.list(''), new Map());
  },

  async 'keyPart gives different texts different, short and valid keys'(s) {
    const texts = new Set(range(80).map(() => s.random.pick(TEXT_PIECES) + s.random.pick(TEXT_PIECES)));
    const parts = [...texts].map((text) => keyPart(text));
    s.equal('the number of results', new Set(parts).size, texts.size);
    const isInvalid = (part: string) => /^$|[\s:/\p{Cs}]|\.waiting/u.test(part) || Buffer.byteLength(part) > 64;
    s.equal('the invalid results', parts.filter(isInvalid), []);
    s.equal('short texts', ['a@b c', 4, 5n, 'x'.repeat(64)].map(keyPart), ['a@b%20c', '4', '5', 'x'.repeat(64)]);
    s.equal('the start of a long text', keyPart('x'.repeat(65)).slice(0, 21), `${'x'.repeat(19)}%~`);
  },

  async 'traces and errors name the call, and traces contain no values'(s) {
    const { store, keyPrefix } = s;
    const traces: unknown[] = [];
    const record = (message: unknown) => {
      const { operation, key, result, error } = Object(message);
      if (Object(message).keyPrefix === keyPrefix)
        traces.push([operation, key, error?.code, `${result}${error}`.includes('secret')]);
    };
    subscribe('tracing:raftkv:call:asyncEnd', record);
    s.stage.cleanups.push(() => unsubscribe('tracing:raftkv:call:asyncEnd', record));
    await store.update('a', () => 'secret');
    const message = await store.getJson<string>('a').catch((error: Error) => error.message);
    s.equal('the start of the message', message?.slice(0, 11), 'getJson "a"');
    await s.sleep(0);
    s.equal('the traces', traces, [
      ['update', 'a', undefined, false],
      ['getJson', 'a', 'REQUEST_REFUSED', false],
    ]);
  },
};
