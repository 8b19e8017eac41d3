import type { Options } from 'express-rate-limit';
import { Keyv } from 'keyv';
import { keyvStore } from '../../../../src/adapters/keyv.ts';
import { rateLimitStore } from '../../../../src/adapters/rate-limit.ts';
import raftkvDriver from '../../../../src/adapters/unstorage.ts';
import type { Client } from '../../../../src/client/main.ts';
import { collect, type Scene, type Scripts } from './scene.ts';

/** What the adapters' reference promises for express-rate-limit, Keyv and unstorage. */

const LONG_NAME = 'é'.repeat(130);
const NAMES = ['a b', 'a%20b', 'a\r\n', 'dir:1', 'k'.repeat(240), `${LONG_NAME}:a:1`, `${LONG_NAME}:b:1`];

const storedKeys = ({ other }: Scene) => collect(other.keys(''));

function openLimiter(client: Client, windowMs: number) {
  const limiter = rateLimitStore(client, { prefix: 'limit:' });
  limiter.init?.({ windowMs } as Options);
  return limiter;
}

export const adapterScripts: Scripts = {
  async 'a window starts with the first hit, is rounded up, and is never extended'(s) {
    await Promise.all([s.warmUp(), s.warmUp(s.other)]);
    const [mine, theirs] = [openLimiter(s.client, 1_200), openLimiter(s.other, 1_200)];
    const name = s.random.pick(NAMES);
    let endMs = Date.now() + 2_000;
    const hit = async (limiter: typeof mine, expected: number) => {
      const { totalHits, resetTime } = await limiter.increment(name);
      s.equal('the hits', totalHits, expected);
      s.between('how late the reset time is', Number(resetTime) - endMs, -100, 1_250);
    };
    await hit(mine, 1);
    s.equal('the round trips', await s.countRoundTrips(() => hit(mine, 2)), 1);
    await s.sleep(1_200);
    await hit(theirs, 3);
    await s.sleep(800);
    endMs = Date.now() + 2_000;
    for (const hits of [1, 2, 3, 4]) await hit(hits < 4 ? theirs : mine, hits);
  },

  async 'a rate limit can be read, decremented and reset, also by another process'(s) {
    const [mine, theirs] = [openLimiter(s.client, 60_000), openLimiter(s.other, 60_000)];
    await Promise.all([mine.increment('a'), mine.increment('b'), mine.increment('b'), mine.decrement('c')]);
    await mine.decrement('b');
    s.equal('the hits', [(await mine.get?.('b'))?.totalHits, await mine.get?.('d')], [1, undefined]);
    s.between('the TTL after an early decrement', (await s.ttlOf('limit:c')) ?? 0, 59, 60);
    await s.sleep(500);
    await s.random.pick([mine, theirs]).resetKey('a');
    const { totalHits, resetTime } = await mine.increment('a');
    s.equal('the hits after a reset', totalHits, 1);
    s.between('the new window', Number(resetTime) - Date.now(), 59_900, 61_000);
    await Promise.all([mine.resetAll?.(), s.other.set('limits', '1')]);
    s.equal('the keys', await storedKeys(s), ['limits']);
    s.equal('the prefix', mine.prefix, `${s.keyPrefix}limit:`);
  },

  async 'Keyv stores, lists and clears one namespace'(s) {
    const useKeyPrefix = s.random.chance(0.5);
    const open = (namespace: string) => new Keyv({ store: keyvStore(s.client), namespace, useKeyPrefix });
    const [users, others] = [open('users'), open('users2')];
    const keyOf = (namespace: string) => (useKeyPrefix ? `keyv:${namespace}:42` : `keyv:%/${namespace}::42`);
    const setOld = () => useKeyPrefix || s.other.setJson('keyv:42', { value: 'old' });
    await setOld();
    s.equal('an item of 0.2.0', await users.get('42'), useKeyPrefix ? undefined : 'old');
    await Promise.all([users.set('42', 'ada'), others.set('42', 'bob')]);
    s.equal('the keys', await storedKeys(s), [keyOf('users2'), keyOf('users')]);
    await setOld();
    s.equal('the values', await users.getMany(['42', '43']), ['ada', undefined]);
    s.equal('the entries', await collect(users.iterator?.('users')), [['42', 'ada']]);
    await users.clear();
    s.equal('the cleared entries', await collect(users.iterator?.('users')), []);
    s.equal('the other namespace', await others.get('42'), 'bob');
    s.equal('the deletions', [await others.deleteMany(['42', '43']), await others.delete('42')], [true, false]);
    s.equal('what is left', await storedKeys(s), []);
  },

  async 'a second namespace on a Keyv store, and invalid options and keys are rejected'(s) {
    const { client } = s;
    const store = keyvStore(client);
    await new Keyv({ store, namespace: 'a' }).set('1', 1);
    s.equal('the keys', await storedKeys(s), ['keyv:a:1']);
    const calls = [
      () => new Keyv({ store, namespace: 'b' }),
      () => rateLimitStore(client),
      () => raftkvDriver({ client }),
      () => new Keyv({ store: keyvStore(client, { namespace: 'a' }), namespace: 'b' }),
      () => keyvStore(client, { prefix: 'p'.repeat(201 - s.keyPrefix.length) }),
      () => store.set({} as string, '1'),
      () => raftkvDriver({ client, base: 'a', prefix: 'b' }),
      () => raftkvDriver({ base: 'unstorage', client, timeoutMs: 1 }),
      () => rateLimitStore({} as Client, { prefix: 'limit:' }),
    ];
    for (const [index, call] of calls.entries()) await s.ends(`call ${index}`, call, 'REQUEST_INVALID');
  },

  async 'a Keyv store without a namespace skips the others, unless it affects all'(s) {
    const [noNamespaceAffectsAll, keyPrefixSeparator] = [s.random.chance(0.5), s.random.pick([undefined, '/'])];
    const plain = keyvStore(s.client, { noNamespaceAffectsAll, keyPrefixSeparator });
    const users = keyvStore(s.client, { namespace: 'users', keyPrefixSeparator });
    const name = `users${keyPrefixSeparator ?? '::'}42`;
    await Promise.all([plain.set('a', '1'), users.setMany?.([{ key: '42', value: '2', ttl: 5_000 }])]);
    s.equal('the TTL', await s.ttlOf(`keyv:${name}`), 5);
    s.equal('the namespace', await collect(users.iterator?.()), [['42', '2']]);
    const listed = (await collect(plain.iterator?.())).map(([key]) => key);
    s.equal('the names', listed, noNamespaceAffectsAll ? ['a', name] : ['a']);
    await plain.clear();
    s.equal('the deletions', await users.deleteMany?.(['42', '43']), [!noNamespaceAffectsAll, false]);
    await Promise.all([plain.set('users2', '1'), users.set('42', '1')]);
    await users.clear();
    s.equal('what is left', await storedKeys(s), ['keyv:users2']);
  },

  async 'Keyv items expire to the millisecond, and their TTLs are rounded up'(s) {
    const store = keyvStore(s.client);
    for (const [ms, seconds] of [
      [0, null],
      [-5, 1],
      [1_001, 2],
      [3_000, 3],
    ] as const) {
      await store.set('a', 'not JSON', ms);
      s.equal(`the TTL for ${ms} ms`, await s.ttlOf('keyv:a'), seconds);
    }
    s.equal('has without JSON', await store.has?.('a'), true);
    const keyv = new Keyv({ store });
    await Promise.all([keyv.set('b', 1, 300), keyv.set('c', 1)]);
    s.equal('has', await keyv.has('b'), true);
    await s.sleep(310);
    s.equal('hasMany', await keyv.hasMany(['b', 'c', 'd']), [false, true, false]);
  },

  async 'a failed Keyv call rejects or emits, and a partial one has an unknown outcome'(s) {
    await s.grant(['keyv:n::a']);
    const errors: string[] = [];
    const open = (throwOnErrors?: boolean) =>
      keyvStore(s.client, { namespace: 'n', throwOnErrors }).on('error', ({ code }) => errors.push(code));
    const [strict, lenient] = [open(), open(false)] as [ReturnType<typeof keyvStore>, ReturnType<typeof keyvStore>];
    await s.ends('get', strict.get('b'), 'ACCESS_REFUSED');
    await s.ends('a deleteMany that changes nothing', () => strict.deleteMany?.(['a', 'b']), 'ACCESS_REFUSED');
    const entries = s.random
      .pick([
        ['a', 'b'],
        ['b', 'a'],
      ])
      .map((key) => ({ key, value: '1' }));
    await s.ends('setMany', () => strict.setMany?.(entries), 'OUTCOME_UNKNOWN');
    s.equal('the events', errors.splice(0), ['ACCESS_REFUSED']);
    const calls = [lenient.get('b'), lenient.set('b', '1'), lenient.delete('b'), lenient.hasMany?.(['b', 'c'])];
    s.equal('the results', await Promise.all(calls), [undefined, false, false, [false, false]]);
    s.equal('the number of events', errors.length, calls.length);
  },

  async 'unstorage lists, clears and watches any names'(s) {
    const driver = raftkvDriver({ base: 'unstorage', client: s.client });
    const changes: string[] = [];
    const checkChanges = async (event: string, names: readonly string[]) => {
      await s.sleep();
      s.equal('the changes', changes.splice(0).sort(), names.map((name) => `${event} ${name}`).sort());
    };
    await driver.setItem?.('old', '1', {});
    const unwatch = await driver.watch?.((event, name) => changes.push(`${event} ${name}`));
    await Promise.all(NAMES.map((name) => driver.setItem?.(name, name, {})));
    await checkChanges('update', NAMES);
    s.equal('the values', await Promise.all(NAMES.map((name) => driver.getItem(name))), NAMES);
    s.link.limitPages(3);
    s.equal('all names', (await driver.getKeys('', {})).sort(), [...NAMES, 'old'].sort());
    const base = s.random.pick(['dir:', 'a ', `${LONG_NAME}:a:`]);
    const matching = NAMES.filter((name) => name.startsWith(base));
    s.equal('the names under a base', await driver.getKeys(base, {}), matching);
    await driver.clear?.(base, {});
    await checkChanges('remove', matching);
    await (s.random.chance(0.5) ? driver.dispose?.() : unwatch?.());
    s.equal('a call of the shared client', await s.store.delete('unstorage:old'), true);
    await checkChanges('remove', []);
  },

  async "unstorage applies an item's TTL or the default, and closes its own client"(s) {
    const preConnect = s.random.chance(0.5);
    const driver = raftkvDriver({ ...s.options, base: s.random.pick(['app', '/app/']), ttl: 100, preConnect });
    await s.sleep();
    s.equal('whether it has connected', s.link.dialCount > 0, preConnect);
    for (const ttl of [undefined, null, 0, 5]) {
      await driver.setItemRaw?.('a', new Uint8Array([1, 255, 0, 4]).subarray(1, 3), { ttl });
      s.equal(`the metadata for ${ttl}`, await driver.getMeta?.('a', {}), {
        size: 2,
        ...(ttl !== 0 && { ttl: ttl ?? 100 }),
      });
    }
    s.equal('the bytes', await driver.getItemRaw?.('a', {}), Buffer.from([255, 0]));
    s.equal('hasItem', [await driver.hasItem('a', {}), await driver.hasItem('b', {})], [true, false]);
    s.equal('the keys', await storedKeys(s), ['app:a']);
    await driver.dispose?.();
    await s.ends('a call after dispose', () => driver.getItem('a'), 'NOT_DONE');
  },
};
