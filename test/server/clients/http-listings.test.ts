import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { connect } from 'node:net';
import { text as readText } from 'node:stream/consumers';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { lockIdOf } from '../../../src/base/lock-id.ts';
import { encodeKey } from '../../../src/memcached/items.ts';
import type { ClientPortOptions } from '../../../src/server/clients/connection-host.ts';
import { SEARCHED_KEYS_MAX } from '../../../src/server/requests/listing-survey.ts';
import { Slot } from '../../../src/server/requests/slots.ts';
import { newClient, serveStore } from '../../support/client-port.ts';
import { FakeReplica } from '../../support/fake-replica.ts';
import { ask, type HttpRequest } from '../../support/http-client.ts';
import { createManualClock } from '../../support/manual-clock.ts';
import { Random } from '../../support/random.ts';
import { SEED } from '../../support/seed.ts';
import { basicAuth, credentialsOf } from '../../support/users.ts';

const range = (length: number) => Array.from({ length }, (_, i) => i);
const toBase64 = (text: string) => Buffer.from(text, 'latin1').toString('base64');
const fromBase64 = (text: string) => Buffer.from(text, 'base64').toString('latin1');
const fieldOf = (entry: Record<string, string>, name: string) =>
  entry[name] ?? fromBase64(entry[`${name}Base64`] ?? '');
const lockValue = (label: string) => `${lockIdOf(randomUUID())}${label && ` ${label}`}`;

/** All strings are latin1, and so compare as bytes do. */
async function serve(options: Partial<ClientPortOptions> = {}) {
  const time = createManualClock();
  const readDataPage = () => Buffer.from('<!doctype html>');
  const http = { host: '127.0.0.1', port: 0, ownHost: 'localhost', origins: [], readDataPage };
  const clock = { ...systemClock, wallMs: time.clock.wallMs };
  const { server, port, replica } = await serveStore({}, new FakeReplica({ clock }), { http, clock, ...options });
  const send = (what: string, request?: HttpRequest) => ask(server.httpPort ?? 0, what, request);
  const get = async (path: string) => JSON.parse((await send(`GET ${path}`)).body);
  async function store(items: readonly { key: string; value?: string; ttl?: number | undefined; flags?: number }[]) {
    const all = items.map(({ key, value = '', ...rest }) => ({ op: 'set', keyBase64: toBase64(key), value, ...rest }));
    while (all.length > 0) {
      const body = JSON.stringify({ operations: all.splice(0, 1000) });
      expect((await send('POST /transactions', { body })).status).toBe(200);
    }
  }
  async function pagesOf(path: string) {
    const pages = [await get(path)];
    while (pages.at(-1).next) pages.push(await get(pages.at(-1).next));
    return pages;
  }
  return { time, httpPort: server.httpPort ?? 0, port, replica, send, get, store, pagesOf };
}

it('lists a TTL of 1 for an item or lock that the cluster has not expired yet, and accepts that item back', async () => {
  const { time, send, get, store } = await serve();
  await store([{ key: 'a', value: lockValue(''), ttl: 1 }]);
  time.advance(1000);
  const [{ items }, { locks }] = [await get('/items'), await get('/locks')];
  expect({ items, locks }).toMatchObject({ items: [{ ttl: 1 }], locks: [{ ttl: 1 }] });
  const body = JSON.stringify({ operations: [{ ...items[0], op: 'set', cas: undefined }] });
  expect((await send('POST /transactions', { body })).status).toBe(200);
});

it.each(range(4))('listings agree with a model of random keys (%i)', async (run) => {
  const random = new Random(SEED, run);
  const { time, store, pagesOf } = await serve();
  const textOf = (length: number) =>
    range(length)
      .map(() => random.pick(['a', 'b', ':', ':', ';', '/', '\xff', '\0', '+', '"', '\xc3\xa9']))
      .join('');
  const keys = [...new Set(range(run === 0 ? 2_500 : 200).map(() => textOf(1 + random.below(6))))].sort();
  const items = keys.map((key) => {
    const label = random.pick([null, null, '', 'web 1']);
    const value = label === null ? 'x'.repeat(random.below(50)) : lockValue(label);
    return { key, value, label, ttl: random.pick([undefined, 1, 62]), flags: random.pick([0, 2, 2 ** 32 - 1]) };
  });
  await store(items.map(({ label, ...item }) => item));
  time.advance(2_000);
  // This advances the cluster's time, but removes only a few of the expired items.
  await store([{ key: 'z' }]);
  const live = [...items, { key: 'z', value: '', label: null, ttl: undefined, flags: 0 }]
    .filter(({ ttl }) => ttl !== 1)
    .sort((a, b) => (a.key < b.key ? -1 : 1));

  for (const _ of range(15)) {
    const [prefix, separator] = [textOf(random.below(3)), random.pick(['', ':', '/', '::', '\xff'])];
    const [limit, values] = [random.pick(run === 0 ? [100, 5_000] : [1, 3, 50]), random.chance(0.5)];
    const check = async (query: string, expected: typeof live, folders: string[]) => {
      const pages = await pagesOf(`/items?${query}&limit=${limit}&values=${values}`);
      const prefixes = pages.map((page) =>
        [...(page.prefixes ?? []), ...(page.prefixesBase64 ?? []).map(fromBase64)].sort(),
      );
      const listed = pages.flatMap((page) => page.items);
      expect(listed.map((item) => [fieldOf(item, 'key'), item.value, item.size, item.ttl, item.flags])).toEqual(
        expected.map(({ key, value, ttl, flags }) => [
          key,
          values ? value : undefined,
          value.length,
          ttl ? 60 : null,
          flags,
        ]),
      );
      expect(prefixes.flat()).toEqual(folders);
      const sizes = pages.map((page, i) => page.items.length + prefixes[i]?.length);
      expect(sizes.pop()).toBeLessThanOrEqual(limit);
      expect(sizes).toEqual(sizes.map(() => Math.min(limit, 1000)));
    };
    const selected = live.filter(({ key }) => key.startsWith(prefix));
    const isDeeper = ({ key }: { key: string }) => separator !== '' && key.slice(prefix.length).includes(separator);
    const folders = selected
      .filter(isDeeper)
      .map(({ key }) => prefix + key.slice(prefix.length).split(separator)[0] + separator);
    const query = `prefix=${encodeKey(prefix)}${separator && `&separator=${encodeKey(separator)}`}`;
    await check(
      query,
      selected.filter((item) => !isDeeper(item)),
      [...new Set(folders)],
    );

    const parts = range(1 + random.below(4)).map(() => textOf(random.below(2)));
    const match = parts.join('*') || '*';
    const model = new RegExp(`^${match.replaceAll('+', '\\+').replaceAll('*', '.*')}$`, 's');
    const isMatch = ({ key }: { key: string }) => model.test(key);
    await check(`match=${encodeKey(match)}`, live.filter(isMatch), []);
    await check(`prefix=${encodeKey(prefix)}&match=${encodeKey(match)}`, selected.filter(isMatch), []);

    const names = range(8).map(() => random.pick([random.pick(keys), textOf(1)]));
    const named = [...new Set(names)].flatMap((name) => live.filter(({ key }) => key === name));
    await check(names.map((name) => `key=${encodeKey(name)}`).join('&'), named, []);

    const locks = (await pagesOf(`/locks?prefix=${encodeKey(prefix)}&limit=${limit}`)).flatMap((page) => page.locks);
    expect(locks.map((lock) => [fieldOf(lock, 'key'), lock.label])).toEqual(
      selected.filter(({ label, ttl }) => label !== null && ttl).map(({ key, label }) => [key, label]),
    );
  }
});

describe('a listing', () => {
  it('visits as many keys for a large folder as for a small one', async () => {
    const { replica, store, get } = await serve();
    await store(
      [...range(5).map((i) => `a:x:${i}`), ...range(3_000).map((i) => `b:x:${i}`), 'c'].map((key) => ({ key })),
    );
    const items = replica.view.store;
    const forEach = items.forEachInKeyOrder.bind(items);
    let count = 0;
    vi.spyOn(items, 'forEachInKeyOrder').mockImplementation((from, visit) =>
      forEach(from, (item) => ++count > 0 && visit(item)),
    );
    await get('/items?prefix=a:&separator=:');
    const small = count;
    expect(await get('/items?prefix=b:&separator=:')).toEqual({ items: [], prefixes: ['b:x:'], next: null });
    expect(count).toBe(2 * small);
  });

  it('with a pattern ends a page after a bounded number of keys, and skips those outside its start', async () => {
    const { store, pagesOf } = await serve();
    await store([...range(SEARCHED_KEYS_MAX).map((i) => ({ key: `a${i}` })), { key: 'b:cart:1' }]);
    const sizesOf = async (query: string) => (await pagesOf(`/items?${query}`)).map(({ items }) => items.length);
    expect(await sizesOf('match=*:cart:*')).toEqual([0, 1]);
    expect(await sizesOf('match=b*:1')).toEqual([1]);
    await store([{ key: 'a' }]);
    expect([await sizesOf('prefix=a&match=b*'), await sizesOf('match=a')]).toEqual([[0], [1]]);
  });

  it('rejects its `next` as a parameter, but pages through keys that look like one', async () => {
    const { store, get, pagesOf } = await serve();
    await store(['u1', 'u2', '/items?prefix=&from=1', '/items?prefix=&from=2'].map((key) => ({ key })));
    const { next } = await get('/items?prefix=u&limit=1');
    for (const name of ['from', 'position', 'cursor'])
      expect((await get(`/items?prefix=u&${name}=${encodeURIComponent(next)}`)).remedy).toContain('`next`');
    expect((await pagesOf('/items?limit=1')).map(({ items }) => items.length)).toEqual([1, 1, 1, 1]);
    expect((await get(`/items?limit=${2n ** 64n}`)).items).toHaveLength(4);
    expect((await get('/items/?prefix=u')).remedy).toContain('/items?prefix=');
  });

  it('of named items is one page for what a transaction can write, and continues beyond that', async () => {
    const { store, pagesOf } = await serve();
    const query = range(100)
      .map((i) => `key=k:${i}`)
      .join('&');
    const pageSizesOf = async (path: string) => (await pagesOf(path)).map(({ items }) => items.length);
    await store(range(100).map((i) => ({ key: `k:${i}`, value: 'x'.repeat(11_000) })));
    expect(await pageSizesOf(`/items?${query}`)).toEqual([100]);
    expect(await pageSizesOf(`/items?${query}&limit=60`)).toEqual([60, 40]);
    await store([{ key: 'k:3', value: 'x'.repeat(1_000_000) }]);
    expect(await pageSizesOf(`/items?${query}`)).toEqual([12, 88]);
  });

  it.each([
    'limit=0',
    'limit=-1',
    'limit=',
    'values=no',
    'separator=',
    'key=',
    'key=a&prefix=',
    'key=a&separator=:',
    'match=',
    'match=*&key=a',
    'match=*&separator=:',
  ])('rejects %s', async (query) =>
    expect(await (await serve()).get(`/items?${query}`)).toMatchObject({ code: 'REQUEST_INVALID' }),
  );

  it('counts its named keys toward the memory of its connection', async () => {
    const { httpPort, replica } = await serve();
    const query = range(900)
      .map((i) => `key=${i}`)
      .join('&');
    const charge = vi.spyOn(Slot.prototype, 'chargeMemory');
    onTestFinished(() => charge.mockRestore());
    replica.hold = true;
    (await newClient(httpPort)).send(`GET /items?${query} HTTP/1.1\r\nHost: localhost\r\n\r\n`);
    await expect.poll(() => replica.pendingReads).toBe(1);
    replica.release();
    // A `Buffer` takes about 100 bytes.
    expect(charge.mock.calls.reduce((sum, [bytes]) => sum + bytes, 0)).toBeGreaterThan(900 * 100);
  });

  it('stops its scan if the client closes the connection, but not if it only half-closes', async () => {
    const { httpPort, port, replica } = await serve();
    const endlessScan = vi.spyOn(replica.view.store, 'buildKeyOrder').mockReturnValue(false);
    const request = 'GET /items HTTP/1.1\r\nHost: localhost\r\n\r\n';
    const stats = await newClient(port);
    const leaving = connect(httpPort, '127.0.0.1');
    leaving.write(request);
    await expect.poll(() => endlessScan.mock.calls.length).toBeGreaterThan(0);
    leaving.destroy();
    const readStats = () => {
      stats.send('stats\r\n');
      return stats.reply('END\r\n');
    };
    await expect.poll(readStats).toContain('curr_connections 1\r');

    const staying = connect(httpPort, '127.0.0.1').end(request.repeat(2));
    await once(staying, 'readable');
    endlessScan.mockRestore();
    expect(await readText(staying)).toMatch(/^(HTTP\/1.1 200 OK\r\n([a-z-]+: .*\r\n)+\r\n\{"items".*\n){2}$/);
  });

  it('is not streamed with a parameter that a stream would ignore', async () => {
    const { send } = await serve();
    expect((await send('GET /items?key=a', { headers: { accept: 'text/event-stream' } })).status).toBe(400);
  });

  it.each([
    ['/items?key=shop:a&key=shop:b', 200],
    ['/items?key=shop:a&key=bank:b', 403],
    ['/items?key=bank:a&key=shop:b', 403],
    ['/items?separator=:', 403],
    ['/items?prefix=shop:&separator=:', 200],
    ['/items?match=*cart*', 403],
    ['/items?match=shop*', 403],
    ['/items?match=shop:*cart*', 200],
    ['/items?prefix=shop:&match=*cart*', 200],
    ['/locks', 403],
    ['/locks?prefix=shop:', 200],
    ['/data', 200],
  ])('answers %s of a confined user with %i', async (path, status) => {
    const { send } = await serve({ credentials: credentialsOf({ shop: { read: ['shop:'] } }) });
    expect((await send(`GET ${path}`, { headers: basicAuth('shop') })).status).toBe(status);
    expect((await send(`GET ${path}`)).status).toBe(401);
  });
});

it('locks far apart are listed in one page, with their tokens and waiters, in both protocols', async () => {
  const { port, send, store, get } = await serve();
  const { etag = '' } = (await send('PUT /items/a?ttl=30', { body: lockValue('web') })).headers;
  const last = { key: 'z', value: lockValue(''), ttl: 9 };
  await store([last, ...range(3_000).map((i) => ({ key: `m${i}`, ttl: 60 }))]);
  for (const _ of range(2)) (await newClient(port)).send('add a 0 30 1 wait=60000\r\nx\r\n');
  const first = { key: 'a', token: JSON.parse(etag), label: 'web', ttl: 30, waiters: 2 };
  await expect.poll(() => get('/locks')).toMatchObject({ locks: [first, { key: 'z', waiters: 0 }], next: null });
  const client = await newClient(port);
  client.send('list * l t L1\r\nlist * l Aa\r\n');
  expect(await client.reply('EN\r\n')).toMatch(/^HD ka c\d+ t30 w2\r\nEN m\r\nHD kz c\d+ w0\r\nEN\r\n$/);
});

describe('the flags of a write', () => {
  it.each([
    ['', {}],
    ['&keepTtl=true', {}],
    ['&waitMs=1000', { 'if-none-match': '*' }],
  ])('reach memcached clients (%s)', async (query, headers) => {
    const { port, send } = await serve();
    await send(`PUT /items/a?flags=4294967295${query}`, { body: 'x', headers });
    const client = await newClient(port);
    client.send('get a\r\n');
    expect(await client.reply('END\r\n')).toBe('VALUE a 4294967295 1\r\nx\r\nEND\r\n');
  });

  it.each([-1, 2 ** 32, 1.5, null, ''])('cannot be %j', async (flags) => {
    const { send } = await serve();
    const body = JSON.stringify({ operations: [{ op: 'set', key: 'a', value: '', flags }] });
    expect((await send(`PUT /items/a?flags=${flags}`, { body: '' })).status).toBe(400);
    expect((await send('POST /transactions', { body })).status).toBe(400);
  });

  it('must be the same in all copies of a request', async () => {
    const { send } = await serve();
    const put = async (flags: number) => (await send(`PUT /items/a?requestId=r1&flags=${flags}`, { body: '' })).status;
    expect([await put(1), await put(1), await put(2)]).toEqual([204, 204, 422]);
  });
});

it('a wrong path has a reason, and a missing item has none', async () => {
  const { get } = await serve();
  const errors = await Promise.all(['//items/a', '/item/a', '/items/a'].map(get));
  expect(errors.map(({ reason }) => reason)).toEqual(['UNKNOWN_ROUTE', 'UNKNOWN_ROUTE', undefined]);
});

it.each(['/', '/data/'])('%s leads a browser to the data page, also under a subpath', async (path) => {
  const { send } = await serve();
  const { status, headers } = await send(`GET ${path}`, { headers: { accept: 'text/html,*/*' } });
  expect([status, new URL(`${headers.location}`, `http://localhost/kv${path}`).pathname]).toEqual([302, '/kv/data']);
  expect((await send(`GET ${path}`)).status).toBe(404);
});

it('touch removes a TTL, and keeps the value and flags', async () => {
  const { send, store, get } = await serve();
  await store([{ key: 'a', value: 'x', ttl: 5, flags: 2 }]);
  await send('POST /transactions', { body: JSON.stringify({ operations: [{ op: 'touch', key: 'a', ttl: 'never' }] }) });
  expect((await get('/items')).items).toMatchObject([{ value: 'x', ttl: null, flags: 2 }]);
});

it('another site can link to the data page, but neither frame nor fetch it', async () => {
  const { send } = await serve();
  const load = (dest: string) =>
    send('GET /data', { headers: { 'sec-fetch-site': 'cross-site', 'sec-fetch-dest': dest } });
  expect(await load('document')).toMatchObject({
    status: 200,
    headers: { 'content-security-policy': "frame-ancestors 'none'" },
  });
  expect([(await load('iframe')).status, (await load('empty')).status]).toEqual([403, 403]);
});

it('the data page asks for a login although there is an anonymous user', async () => {
  const { send } = await serve({ credentials: credentialsOf({ anonymous: { read: [''] }, shop: {} }) });
  expect([(await send('GET /items')).status, (await send('GET /data')).status]).toEqual([200, 401]);
});
