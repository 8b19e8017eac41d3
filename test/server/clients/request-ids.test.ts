import { describe, expect, it } from 'vitest';
import { silentLogger } from '../../../src/base/logger.ts';
import { newClient } from '../../support/client-port.ts';
import { ask, type HttpRequest } from '../../support/http-client.ts';
import { createManualClock } from '../../support/manual-clock.ts';
import { turn } from '../../support/text-client.ts';
import { basicAuth, credentialsOf, loginsOf, permissionsOf } from '../../support/users.ts';
import { ABSENT, COUNT, PATIENCE, rawPut, reasonOf, serve, transactionOf } from './request-id-store.ts';

describe('the copies of a write with a request ID', () => {
  it.each([
    [204, 'PUT /items/a?ttl=9999999&', { body: 'new' }],
    [204, 'PUT /items/a?keepTtl=true&', { body: 'new', headers: { 'if-match': '"1"' } }],
    [204, 'PUT /items/b?', { body: 'x'.repeat(900_000), headers: ABSENT }],
    [204, 'DELETE /items/a?', {}],
    [204, 'DELETE /items/a?', { headers: { 'if-match': '"1"' } }],
    [404, 'DELETE /items/b?', {}],
    [412, 'PUT /items/a?', { body: 'new', headers: ABSENT }],
    [412, 'PUT /items/b?', { body: 'new', headers: { 'if-match': '*' } }],
    [412, 'DELETE /items/a?', { headers: { 'if-match': '"2"' } }],
    [412, 'PUT /items/a?', { body: 'new', headers: { 'if-match': 'W/"1"' } }],
    [412, 'DELETE /items/a?', { headers: { 'if-match': '"0"' } }],
    [200, 'POST /transactions?', transactionOf({ op: 'sumup', key: 'b', by: 7 }, { op: 'delete', key: 'a' })],
    [409, 'POST /transactions?', transactionOf({ op: 'delete', key: 'a' }, { op: 'incr', key: 'b' })],
  ])('all get the %i of `%s`, and use up their ID', async (status, what, request) => {
    const { send, pass, replica, port, server } = await serve();
    await send('PUT /items/a', { body: 'old' });
    const copy = () => send(`${what}requestId=7`, request);
    const [first, concurrent] = await Promise.all([copy(), copy()]);
    expect([first.status, concurrent]).toEqual([status, first]);
    await send('DELETE /items/a');
    await send('PUT /items/b', { body: '1' });
    pass(600);
    expect(await copy()).toEqual(first);
    expect((await ask(port, `${what}requestId=7`, request)).headers['idempotent-replayed']).toBe('true');
    expect(server.counters.replayed_request_ids).toBe(3);
    expect((await send('DELETE /items/other?requestId=7')).status).toBe(422);
    expect([...replica.machine.entries()].map(([key, { value }]) => key + value)).toEqual(['b1']);
  });

  it('may differ in their wait and their percent-encoding, and in nothing else', async () => {
    const { send, server } = await serve();
    const request = { body: 'v', headers: ABSENT };
    const first = await send('PUT /items/a:b?ttl=60&requestId=x', request);
    expect(await send('PUT /items/a%3Ab?requestId=%78&waitMs=5000&waitedMs=1&ttl=60', request)).toEqual(first);
    const others = [
      await send('PUT /items/other?ttl=60&requestId=x', request),
      await send('PUT /items/a:b?ttl=61&requestId=x', request),
      await send('PUT /items/a:b?ttl=60&requestId=x', { ...request, body: 'w' }),
      await send('PUT /items/a:b?ttl=60&requestId=x', { body: 'v' }),
      await send('DELETE /items/a:b?requestId=x'),
      await send('POST /transactions?requestId=x', COUNT),
    ];
    expect(others.map(reasonOf)).toEqual(others.map(() => '422 REQUEST_ID_REUSED'));
    expect(await send('GET /items/a:b')).toMatchObject({ etag: first.etag });
    expect(server.counters.refused_request_ids.requestIdReused).toBe(others.length);
  });

  it('keep their 507 after the store or the quota has space again, but never get it after a success', async () => {
    const credentials = credentialsOf({ anonymous: { write: [''] } }, true, { 'q:': 300 });
    const { send } = await serve({ credentials }, { storeBytesMax: 10_000 });
    const copies = () =>
      Promise.all([
        send('PUT /items/q:2?requestId=2', { body: 'v' }),
        send('POST /transactions?requestId=3', transactionOf({ op: 'set', key: 'q:3', value: 'v' })),
        send('PUT /items/large?requestId=4', { body: 'x'.repeat(9_700) }),
      ]);
    const stored = await send('PUT /items/q:1?requestId=1', { body: 'v' });
    const first = await copies();
    expect(first.map(({ status, body }) => `${status} ${JSON.parse(body).code}`)).toEqual([
      '507 QUOTA_EXCEEDED',
      '507 QUOTA_EXCEEDED',
      '507 REQUEST_REFUSED',
    ]);
    expect((await send('DELETE /items/q:1?requestId=5')).status).toBe(204);
    expect(await copies()).toEqual(first);
    await send('PUT /items/q:other', { body: 'v' });
    expect(await send('PUT /items/q:1?requestId=1', { body: 'v' })).toEqual(stored);
  });

  it('run again without a request ID, whatever their Idempotency-Key, which is logged once', async () => {
    const warnings: object[] = [];
    const { send, server, pass } = await serve({
      logger: { ...silentLogger, warn: (fields) => warnings.push(fields) },
    });
    for (let i = 0; i < 2; i++) await send('POST /transactions', { ...COUNT, headers: { 'idempotency-key': 'x' } });
    expect([(await send('GET /items/n')).body, server.requestIds.count]).toEqual(['2', 0]);
    pass(60);
    for (const what of ['GET /items/n', 'DELETE /items/n?requestId=1'])
      expect((await send(what, { headers: { 'idempotency-key': 'x' } })).status).toBeLessThan(300);
    expect(warnings).toMatchObject([{ code: 'IDEMPOTENCY_KEY_IGNORED' }]);
  });

  it('are marked as replays, also for a web page, but the first is not', async () => {
    const origin = 'https://shop.example';
    const { port } = await serve({ http: { host: '127.0.0.1', port: 0, ownHost: '127.0.0.1', origins: [origin] } });
    const headersOf = async (query: string) =>
      (await ask(port, `POST /transactions${query}`, { ...COUNT, headers: { origin } })).headers;
    const all = [await headersOf('?requestId=1'), await headersOf('?requestId=1'), await headersOf('')];
    expect(all.map((headers) => headers['idempotent-replayed'])).toEqual([undefined, 'true', undefined]);
    expect(all[1]?.['access-control-expose-headers']).toContain('idempotent-replayed');
  });
});

describe('a request ID', () => {
  it('must have 1 to 255 bytes, and belong to a write', async () => {
    const { send, replica } = await serve();
    for (const query of ['requestId', 'requestId=', `requestId=${'x'.repeat(256)}`, 'requestId=1&requestId=1'])
      expect((await send(`POST /transactions?${query}`, COUNT)).status).toBe(400);
    expect((await send('GET /items/n?requestId=1')).status).toBe(400);
    expect(replica.machine.items).toBe(0);
    expect((await send(`POST /transactions?requestId=${'%FF'.repeat(255)}`, COUNT)).status).toBe(200);
  });

  it('is not used up by an invalid or denied request, and permissions are checked for every copy', async () => {
    const users = { ann: { write: ['n'] } };
    const credentials = credentialsOf(users);
    const { send } = await serve({ credentials });
    const copy = (request: HttpRequest) =>
      send('POST /transactions?requestId=1', { ...request, headers: basicAuth('ann') });
    expect((await copy({ body: '{' })).status).toBe(400);
    expect((await copy(transactionOf({ op: 'sumup', key: 'other' }))).status).toBe(403);
    expect((await copy(COUNT)).status).toBe(200);
    credentials.replace(loginsOf(users), permissionsOf({ ann: { read: ['n'] } }));
    expect((await copy(COUNT)).status).toBe(403);
  });

  it('stays fresh on a busy connection that the node pauses during every request', async () => {
    const { port, pass } = await serve({ limits: { heldInputBytesMax: 1, shutdownGraceMs: 0 } });
    const client = await newClient(port);
    for (let i = 0; i < 60; i++) {
      client.send(rawPut(`/items/lock${i}?waitMs=1&requestId=${i}`, 'If-None-Match: *\r\n'));
      expect(await client.reply('\n')).toMatch(/^HTTP\/1.1 204/);
      await turn();
      await turn();
      pass(1);
    }
  });

  it('belongs to its user, also while only some nodes have logins', async () => {
    const { send, addNode } = await serve();
    const everything = { write: [''] };
    const secured = await addNode({
      credentials: credentialsOf({ anonymous: everything, ann: everything, bob: everything }),
    });
    const sums: string[] = [];
    for (const headers of [{}, basicAuth('ann'), basicAuth('bob')])
      for (const node of [send, secured.send])
        sums.push(JSON.parse((await node('POST /transactions?requestId=1', { ...COUNT, headers })).body).results[0]);
    expect(sums).toEqual(['1', '1', '2', '2', '3', '3']);
  });

  it('has the hashes that every release must compute, even for a TTL that depends on the clock', async () => {
    const { send, replica, pass } = await serve();
    const headers = { ...basicAuth('zoë'), ...ABSENT };
    await send('PUT /items/a%20%FF?ttl=9999999&requestId=id%C3%A9', { body: 'v', headers });
    pass(5);
    await send('PUT /items/b?keepTtl=true&requestId=2', { body: '', headers: { 'if-match': '"1"' } });
    await send('DELETE /items/b?requestId=3');
    await send('POST /transactions?requestId=4', COUNT);
    const hex = (text: string) => Buffer.from(text, 'latin1').toString('hex');
    const records = [...replica.machine.requestRecords.store.entries()];
    expect(records.map(([id, { value }]) => `${value.slice(8)} ${hex(id)} ${hex(value.slice(0, 8))}`).sort()).toEqual([
      'committed 1 43049f3f8edecc5c4883a7583883e338 5e7cd85b489ca748',
      'notFound d972eb1577a5ba446b4dd365664f9112 e7230aa34618de1d',
      'notFound e2e83a161796d56fc4dd7bed363fba39 b7c064759fba375a',
      'stored 5c6f1792ce50d59eb1c628b7c037a24b 66d6a899af0324d5',
    ]);
  });

  it('is refused while the table is full, which loses nothing and leaves other writes alone', async () => {
    const { send, server, pass } = await serve({ storeBytesMax: 2_000 }, { storeBytesMax: 2_000 });
    const copy = (id: number) => send(`POST /transactions?requestId=${id}`, COUNT);
    const responses = [await copy(1), await copy(2), await copy(3)];
    expect(reasonOf(await copy(4))).toBe('503 REQUEST_IDS_FULL');
    expect(server.requestIds).toMatchObject({ count: 3, usage: expect.toSatisfy((usage) => usage >= 1) });
    expect([await copy(1), await copy(2), await copy(3)]).toEqual(responses);
    expect((await send('POST /transactions', COUNT)).body).toContain('["4"]');
    pass(720);
    expect((await copy(4)).body).toContain('["5"]');
  });
});

describe('a PUT with a request ID that waits for a lock', () => {
  async function serveLock() {
    const store = await serve();
    await store.send('PUT /items/lock?requestId=holder', { body: 'held' });
    const wait = (id: string, waitMs: number) =>
      store.send(`PUT /items/lock?waitMs=${waitMs}&requestId=${id}`, { body: 'v', headers: ABSENT });
    return { ...store, wait };
  }

  it('gives its token to every copy, however long they have waited', async () => {
    const { send, wait, hasWaiters, pass } = await serveLock();
    const copies = [wait('1', 3_600_000), wait('1', 3_600_000)];
    await hasWaiters(2);
    pass(1800);
    await send('DELETE /items/lock');
    const first = await Promise.race(copies);
    pass(5);
    expect(first).toMatchObject({ status: 204, etag: (await send('GET /items/lock')).etag });
    void wait('other', 3_600_000).catch(() => {});
    expect([...(await Promise.all(copies)), await wait('1', 3_600_000)]).toEqual([first, first, first]);
  });

  it('never takes the lock after one copy has got 412', async () => {
    const { send, wait, hasWaiters, pass } = await serveLock();
    const [short, long] = [wait('1', 1_000), wait('1', 3_600_000)];
    await hasWaiters(2);
    pass(1);
    const refusal = await short;
    await send('DELETE /items/lock');
    expect([refusal.status, await long, await wait('1', 0)]).toEqual([412, refusal, refusal]);
    expect((await send('GET /items/lock')).status).toBe(404);
  });

  it("never takes the lock after it has slept through its record's life", async () => {
    const { send, wait, addNode, pass } = await serveLock();
    const frozen = createManualClock();
    const sleeper = await addNode({ clock: frozen.clock });
    const slept = sleeper.send('PUT /items/lock?waitMs=3600000&requestId=1', { body: 'v', headers: ABSENT });
    await sleeper.hasWaiters(1);
    expect((await wait('1', 0)).status).toBe(412);
    pass(720);
    frozen.advance(720_000);
    await send('DELETE /items/lock');
    expect([reasonOf(await slept), (await send('GET /items/lock')).status]).toEqual(['503 REQUEST_DELAYED', 404]);
  });

  it('stays open for a retry when its client disconnects', async () => {
    const { port, send, wait, hasWaiters } = await serveLock();
    const client = await newClient(port);
    client.send(rawPut('/items/lock?waitMs=3600000&requestId=1', 'If-None-Match: *\r\n'));
    await hasWaiters(1);
    client.end('');
    expect(await client.rest()).toMatch(/^HTTP\/1.1 503/);
    await send('DELETE /items/lock');
    expect((await wait('1', 3_600_000)).status).toBe(204);
  });

  it('makes a copy that is pipelined behind it late, even if more bytes arrive', async () => {
    const { port, server, send, hasWaiters, pass } = await serveLock();
    const client = await newClient(port);
    client.send(rawPut('/items/lock?waitMs=3600000', 'If-None-Match: *\r\n') + rawPut('/items/a?requestId=1'));
    await hasWaiters(1);
    await send('PUT /items/a?requestId=1', { body: 'v' });
    await send('DELETE /items/a');
    pass(720);
    const bytesRead = server.counters.bytes_read;
    client.send('GET');
    await expect.poll(() => server.counters.bytes_read, PATIENCE).toBe(bytesRead + 3);
    await send('DELETE /items/lock');
    expect(await client.reply('}\n')).toMatch(/^HTTP\/1.1 204.*HTTP\/1.1 503.*REQUEST_DELAYED/s);
    expect((await send('GET /items/a')).status).toBe(404);
  });
});
