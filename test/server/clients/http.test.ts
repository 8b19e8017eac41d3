import { gzipSync } from 'node:zlib';
import { describe, expect, it } from 'vitest';
import { createCredentials } from '../../../src/server/access/credentials.ts';
import type { ClientPortOptions } from '../../../src/server/clients/connection-host.ts';
import type { ClientLimits } from '../../../src/server/sharing/limits.ts';
import { newClient, serveStore } from '../../support/client-port.ts';
import { FakeReplica } from '../../support/fake-replica.ts';
import { ask, decodeChunks, type HttpRequest } from '../../support/http-client.ts';
import { hasPythonRequests, readWithRequests } from '../../support/python-requests.ts';

const HOST = 'Host: localhost\r\n';
const WAIT = { timeout: 60_000 };
const ABOUT_9000 = expect.stringMatching(/^(9000|8\d{3})$/);
const SHOP = 'https://shop.example';

async function serveHttp(
  options: Partial<ClientPortOptions> = {},
  replica = new FakeReplica(),
  limits: Partial<ClientLimits> = {},
) {
  const http = { host: '127.0.0.1', port: 0, ownHost: 'node-1', origins: [SHOP, 'http://kv.example:8080'] };
  const { server, port: clientPort } = await serveStore(limits, replica, { http, ...options });
  const port = server.httpPort ?? 0;
  return { port, clientPort, server, replica, ask: (what: string, request?: HttpRequest) => ask(port, what, request) };
}

describe('an item over HTTP', () => {
  it('is stored, read and deleted, whatever its bytes', async () => {
    const { ask } = await serveHttp();
    const body = Buffer.from([0, 13, 10, 255, 13, 10, 13, 10]);
    const stored = await ask('PUT /items/a%20%00b', { body });
    expect(stored).toMatchObject({ status: 204, headers: { etag: '"1"' } });
    const read = await ask('GET /items/a%20%00b');
    expect(read).toMatchObject({ status: 200, body: body.toString('latin1'), headers: { etag: '"1"' } });
    expect(read.headers).toMatchObject({ 'content-type': 'application/octet-stream', 'cache-control': 'no-store' });
    const head = await ask('HEAD /items/a%20%00b');
    expect(head).toMatchObject({ status: 200, body: '', headers: { 'content-length': '8' } });
    expect((await ask('DELETE /items/a%20%00b')).status).toBe(204);
    expect((await ask('DELETE /items/a%20%00b')).status).toBe(404);
    const missing = await ask('GET /items/a%20%00b');
    expect(JSON.parse(missing.body)).toMatchObject({ code: 'NOT_FOUND' });
    expect((await ask('HEAD /items/a%20%00b')).body).toBe('');
  });

  it('may not be stored by a cache, because another cluster can have the same ETag', async () => {
    const { ask } = await serveHttp();
    await ask('PUT /items/a', { body: 'green' });
    for (const method of ['GET', 'HEAD'])
      for (const [path, headers, status] of [
        ['/items/a', {}, 200],
        ['/items/a', { 'if-none-match': '"1"' }, 304],
        ['/items/a', { 'if-match': '"9"' }, 412],
        ['/items/missing', {}, 404],
        ['/items?key=a', {}, 200],
        ['/items', {}, 200],
        ['/locks', {}, 200],
      ] as const)
        expect(await ask(`${method} ${path}`, { headers }), `${method} ${path}`).toMatchObject({
          status,
          headers: { 'cache-control': 'no-store' },
        });
  });

  it('is shared with the other protocols', async () => {
    const { ask, clientPort } = await serveHttp();
    const client = await newClient(clientPort);
    await ask('PUT /items/a', { body: 'hello' });
    client.send('gets a\r\nset b 0 0 1\r\n7\r\n');
    expect(await client.reply('STORED\r\n')).toBe('VALUE a 0 5 1\r\nhello\r\nEND\r\nSTORED\r\n');
    expect((await ask('GET /items/b')).body).toBe('7');
  });

  it('changes only if the precondition holds', async () => {
    const { ask } = await serveHttp();
    const put = async (headers: Record<string, string>) => (await ask('PUT /items/a', { body: '1', headers })).status;
    expect(await put({ 'if-match': '*' })).toBe(412);
    expect(await put({ 'if-match': '"1"' })).toBe(412);
    expect(await put({ 'if-none-match': '*' })).toBe(204);
    expect(await put({ 'if-none-match': '*' })).toBe(412);
    const { etag = '' } = (await ask('GET /items/a')).headers;
    expect(await put({ 'if-match': etag })).toBe(204);
    expect(await put({ 'if-match': etag })).toBe(412);
    expect(await put({ 'if-match': etag.replaceAll('"', '') })).toBe(400);
    expect(await put({ 'if-match': etag, 'if-none-match': '*' })).toBe(400);
    const remove = async (condition: string) => ask('DELETE /items/a', { headers: { 'if-match': condition } });
    expect((await remove(etag)).status).toBe(412);
    const now = (await ask('HEAD /items/a')).headers.etag ?? '';
    expect((await remove(now)).status).toBe(204);
    expect((await remove('*')).status).toBe(412);
  });

  it('is not sent to a client that already has its ETag', async () => {
    const { ask } = await serveHttp();
    await ask('PUT /items/a', { body: '1' });
    const read = async (headers: Record<string, string>) => ask('GET /items/a', { headers });
    expect(await read({ 'if-none-match': '"7", W/"1"' })).toMatchObject({
      status: 304,
      body: '',
      headers: { etag: '"1"' },
    });
    expect((await read({ 'if-none-match': '"7"' })).status).toBe(200);
    expect((await read({ 'if-match': '"7"' })).status).toBe(412);
    expect((await read({ 'if-match': '"7", "1"' })).status).toBe(200);
  });

  it('has the same size limit as in the other protocols', async () => {
    const { ask } = await serveHttp();
    const body = 'x'.repeat(1024 * 1024 - 60);
    expect((await ask('PUT /items/a', { body })).status).toBe(204);
    expect((await ask('GET /items/a')).body).toBe(body);
    expect((await ask('PUT /items/a', { body: `${body}x` })).status).toBe(413);
    expect((await ask('HEAD /items/a')).headers['content-length']).toBe(`${body.length}`);
  });

  it('can be uploaded line by line, and only a body of too many chunks is rejected as such', async () => {
    const { ask, port } = await serveHttp();
    const put = async (data: string, count: number) => {
      const client = await newClient(port);
      const chunks = `${data.length.toString(16)}\r\n${data}\r\n`.repeat(count);
      client.end(`PUT /items/a HTTP/1.1\r\n${HOST}Transfer-Encoding: chunked\r\n\r\n${chunks}0\r\n\r\n`);
      return client.rest();
    };
    const line = `${'x'.repeat(19)}\n`;
    expect(await put(line, 50_000)).toMatch(/^HTTP\/1.1 204/);
    for (const count of [120_000, 400_000]) expect(await put('x', count)).toMatch(/^HTTP\/1.1 413.*too many chunks/s);
    for (const count of [53_000, 80_000]) expect(await put(line, count)).toMatch(/^HTTP\/1.1 413.*itemBytesMax/s);
    expect((await ask('GET /items/a')).body === line.repeat(50_000)).toBe(true);
  });

  it('is stored as it was sent, whatever its Content-Encoding', async () => {
    const { ask } = await serveHttp();
    const body = gzipSync('hello');
    expect((await ask('PUT /items/a', { body, headers: { 'content-encoding': 'gzip' } })).status).toBe(204);
    expect((await ask('GET /items/a')).body).toBe(body.toString('latin1'));
  });

  it('is not written or deleted by a rejected request', async () => {
    const { ask, replica } = await serveHttp({}, new FakeReplica(), { itemBytesMax: 1024 });
    await ask('PUT /items/a', { body: 'old' });
    replica.proposals = [];
    const rejected: readonly (readonly [status: number, what: string, request: HttpRequest])[] = [
      [413, 'PUT /items/a', { body: 'x'.repeat(2000) }],
      [413, 'PUT /items/a', { body: 'x'.repeat(1024 - 59) }],
      [400, 'PUT /items/a?ttl=0', { body: 'new' }],
      [400, 'PUT /items/a', { body: 'new', headers: { 'content-range': 'bytes 0-2/9' } }],
      [400, 'PUT /items/a', { body: 'new', headers: { 'if-match': '"1", "2"' } }],
      [400, 'DELETE /items/a', { body: 'x' }],
    ];
    for (const [status, what, request] of rejected) expect((await ask(what, request)).status, what).toBe(status);
    expect(replica.proposals).toEqual([]);
    expect((await ask('GET /items/a')).body).toBe('old');
  });

  it('is sent only to the client that requested it, however busy the node is', async () => {
    const { port, clientPort, ask } = await serveHttp({}, new FakeReplica({ longWorkMs: 0 }));
    const body = 'x'.repeat(1_000_000);
    for (let i = 0; i < 8; i++) await ask(`PUT /items/a${i}`, { body });
    const follower = await newClient(port);
    follower.send(`GET /items HTTP/1.1\r\n${HOST}Accept: text/event-stream\r\n\r\n`);
    const other = await newClient(clientPort);
    let received = '';
    while (received.length < 8 * body.length) {
      other.send('get none\r\n');
      expect((await other.bytes(1)) === 'END\r\n').toBe(true);
      received += follower.take();
    }
  });

  it('expires', async () => {
    let nowMs = 1.7e12;
    const clock = { ...(await import('../../../src/base/clock.ts')).systemClock, wallMs: () => nowMs };
    const { ask } = await serveHttp({ clock }, new FakeReplica({ clock }));
    await ask('PUT /items/short?ttl=60', { body: '1' });
    await ask('PUT /items/long?ttl=2592060', { body: '1' });
    for (const [afterMs, found] of [
      [59_000, [200, 200]],
      [61_000, [404, 200]],
      [2_592_059_000, [404, 200]],
      [2_592_062_000, [404, 404]],
    ] as const) {
      nowMs = 1.7e12 + afterMs;
      await ask('PUT /items/clock', { body: '1' });
      expect([(await ask('GET /items/short')).status, (await ask('GET /items/long')).status]).toEqual(found);
    }
  });
});

describe('a listing over HTTP', () => {
  it('returns all items in linked pages', async () => {
    const { ask } = await serveHttp();
    const keys = Array.from({ length: 2100 }, (_, i) => `a:${1000 + i}`);
    for (let at = 0; at < keys.length; at += 700) {
      const operations = keys.slice(at, at + 700).map((key) => ({ op: 'set', key, value: 'é"\n' }));
      await ask('POST /transactions', { body: JSON.stringify({ operations }) });
    }
    await ask('PUT /items/b', { body: '1' });
    const found: string[] = [];
    for (let next: string | null = '/items?prefix=a%3A'; next !== null; ) {
      const response = await ask(`GET ${next}`);
      const page = JSON.parse(Buffer.from(response.body, 'latin1').toString());
      for (const { key, value } of page.items) found.push(`${key}${value}`);
      expect(page.items.length).toBeLessThanOrEqual(1000);
      next = page.next;
    }
    expect(found).toEqual(keys.map((key) => `${key}é"\n`));
  });

  it('encodes binary data as base64', async () => {
    const { ask } = await serveHttp();
    await ask('PUT /items/%FF', { body: Buffer.of(0) });
    const { body } = await ask('GET /items');
    expect(JSON.parse(body)).toEqual({
      items: [{ keyBase64: '/w==', cas: '1', valueBase64: 'AA==', size: 1, ttl: null, flags: 0 }],
      next: null,
    });
  });

  it('shows text as it is, and control characters in base64', async () => {
    const { ask } = await serveHttp();
    const long = ['"12345\u00e9'.repeat(20_000), 'x'.repeat(100_000)];
    const texts = ['"\\/\t\r\n', '\u00a0\u0142\u00c5', '\u2028\u{1f600}', '\u{1f600}'.repeat(5000), ...long];
    const others = ['\x7f', '\x1b[0m', 'a\u0085', '\u009f', `\x1b${'x'.repeat(100_000)}`];
    for (const value of [...texts, ...others]) {
      await ask('PUT /items/a%C3%A9', { body: value });
      const { items } = JSON.parse(Buffer.from((await ask('GET /items')).body, 'latin1').toString());
      const shown = texts.includes(value) ? { value } : { valueBase64: Buffer.from(value).toString('base64') };
      expect(items).toEqual([
        { key: 'a\u00e9', cas: expect.any(String), ...shown, size: Buffer.byteLength(value), ttl: null, flags: 0 },
      ]);
    }
  });
});

describe('a stream over HTTP', () => {
  const stream = (fields = '') => `GET /items?prefix=a HTTP/1.1\r\n${HOST}Accept: text/event-stream\r\n${fields}\r\n`;
  /** HTTP/1.0 gets the events without chunk framing. */
  const plainStream = (fields = '') => stream(fields).replace('HTTP/1.1', 'HTTP/1.0');
  const position = (text: string) => /id: (\S+-\S+)\n/.exec(text)?.[1] ?? '';

  it('sends all items, and then each change', async () => {
    const { ask, port } = await serveHttp();
    await ask('PUT /items/a1', { body: 'two\nlines' });
    const client = await newClient(port);
    // Anything after the request is ignored.
    client.send(`${plainStream()}GET /items/a1 HTTP/1.1\r\n${HOST}\r\nnonsense\r\n`);
    let all = '';
    while (!all.includes('current')) all += await client.reply('\n\n');
    expect(all).toMatch(
      /^HTTP\/1.1 200 OK\r\n[\s\S]*connection: close\r\ncontent-type: text\/event-stream; charset=utf-8\r\n/,
    );
    expect(all.split('\r\n\r\n')[1]).toBe(
      'retry: 1000\n\nevent: reset\nid: none\ndata: reset\n\n' +
        'data: {"key":"a1","cas":"1","value":"two\\nlines"}\n\n' +
        `event: current\nid: ${position(all)}\ndata: ${position(all)}\n\n`,
    );
    await ask('PUT /items/b', { body: '1' });
    await ask('DELETE /items/a1');
    expect(await client.reply('\n\n')).toMatch(/^data: {"key":"a1","cas":null}\n\nevent: current\nid: /);
  });

  it('is sent in chunks over HTTP/1.1, up to a last chunk, also next to a subscriber without chunks', async () => {
    const { ask, port } = await serveHttp();
    const [chunked, plain] = [await newClient(port), await newClient(port)];
    // The 100 Continue for the pipelined request must not end up between the chunks.
    chunked.send(`${stream()}PUT /items/a HTTP/1.1\r\n${HOST}Expect: 100-continue\r\nContent-Length: 1\r\n\r\n`);
    plain.send(plainStream());
    await expect.poll(() => [chunked, plain].every(({ received }) => received.includes('current')), WAIT).toBe(true);
    await ask('PUT /items/a1', { body: 'x'.repeat(300_000) });
    for (const client of [chunked, plain]) client.end();
    const [response, plainResponse] = [await chunked.rest(), await plain.rest()];
    expect(response).toContain('\r\ntransfer-encoding: chunked\r\n');
    expect(plainResponse).not.toContain('transfer-encoding');
    expect(decodeChunks(response)).toContain(`"value":"${'x'.repeat(300_000)}"`);
    expect(decodeChunks(response)).toBe(plainResponse.split('\r\n\r\n')[1]);
  });

  it('ends with a last chunk when the node stops', async () => {
    const { port, server } = await serveHttp();
    const client = await newClient(port);
    client.send(stream());
    await expect.poll(() => client.received, WAIT).toContain('current');
    await server.stop();
    expect(decodeChunks(await client.rest())).toContain('event: current');
  });

  it.skipIf(!hasPythonRequests)("reaches Python's requests event by event, with its text intact", async () => {
    const { ask, port, server } = await serveHttp();
    const values = ['größe Åland', 'a\u2028"b"\u2029\u2027'];
    await ask('PUT /items/a', { body: values[0] ?? '' });
    const reader = readWithRequests(`http://127.0.0.1:${port}/items`);
    expect(JSON.parse(await reader.next('data: {')).value).toBe(values[0]);
    await ask('PUT /items/a', { body: values[1] ?? '' });
    expect(JSON.parse(await reader.next('data: {')).value).toBe(values[1]);
    await server.stop();
    expect(await reader.exitCode).toBe(0);
  });

  it('resumes from Last-Event-ID or the position parameter', async () => {
    const { ask, port } = await serveHttp();
    await ask('PUT /items/a1', { body: '1' });
    const first = await newClient(port);
    first.end(stream());
    const at = position(await first.rest());
    await ask('PUT /items/a2', { body: '2' });
    for (const request of [
      stream(`Last-Event-ID: ${at}\r\n`),
      stream().replace('prefix=a', `prefix=a&position=${at}`),
      stream(`Last-Event-ID: ${at}\r\n`).replace('prefix=a', 'prefix=a&position=0-0'),
    ]) {
      const next = await newClient(port);
      next.end(request);
      const events = decodeChunks(await next.rest()).split('retry: 1000\n\n')[1];
      expect(events).toMatch(/^data: {"key":"a2","cas":"2","value":"2"}\n\nevent: current\nid: \S+\ndata: \S+\n\n$/);
    }
    const stranger = await newClient(port);
    stranger.end(stream('Last-Event-ID: 00000000-1\r\n'));
    expect(await stranger.rest()).toMatch(/event: reset\nid: none\n[\s\S]*"a1"[\s\S]*"a2"/);
  });

  it('ends if the node cannot serve, so that browsers reconnect', async () => {
    const { port, replica, server } = await serveHttp();
    replica.hold = true;
    const client = await newClient(port);
    client.send(stream());
    while (replica.pendingReads === 0) await new Promise(setImmediate);
    replica.fail('timeout');
    expect(await client.rest()).toMatch(/^HTTP\/1.1 200 [\s\S]*retry: 1000\n\n$/);
    const late = await newClient(port);
    late.send(`GET /nothing HTTP/1.1\r\n${HOST}\r\n`);
    await late.reply('}\n');
    const stopped = server.stop();
    late.send(stream());
    expect(await late.rest()).toMatch(/^HTTP\/1.1 200 [\s\S]*retry: 1000\n\n$/);
    await stopped;
  });
});

describe('a transaction over HTTP', () => {
  const post = (port: number, operations: unknown) =>
    ask(port, 'POST /transactions', { body: JSON.stringify({ operations }) });

  it('is atomic, and reports why it failed', async () => {
    const { ask, port } = await serveHttp();
    await ask('PUT /items/stock', { body: '7' });
    const order = [
      { op: 'check', key: 'paid', cas: '0' },
      { op: 'decr', key: 'stock', by: 2 },
      { op: 'add', key: 'order', value: 'ada', ttl: 60 },
    ];
    const done = await post(port, order);
    expect(JSON.parse(done.body)).toEqual({ cas: '2', results: ['ok', '5', 'stored'] });
    expect((await ask('GET /items/order')).headers.etag).toBe('"2"');
    const refused = await post(port, order);
    expect(refused.status).toBe(409);
    expect(JSON.parse(refused.body)).toMatchObject({ code: 'NOT_COMMITTED', operation: 3, reason: 'notStored' });
    expect((await ask('GET /items/stock')).body).toBe('5');
    const twice = await post(port, [order[1], order[1]]);
    expect(JSON.parse(twice.body)).toMatchObject({ reason: 'writtenTwice', remedy: 'Write each item once.' });
  });

  it('is rejected if it is malformed', async () => {
    const { port, replica } = await serveHttp();
    replica.proposals = [];
    const wrong = [
      [],
      [{ op: 'append', key: 'a', value: 'b' }],
      [{ op: 'toString', key: 'a' }],
      [{ op: 'set', key: '', value: 'b' }],
      [{ op: 'set', key: 'a' }],
      [{ op: 'set', key: 'a', value: 'b', valueBase64: 'YQ==' }],
      [{ op: 'set', key: 'a', value: 'b', ttl: 0 }],
      [{ op: 'delete', key: 'a', ttl: 5 }],
      [{ op: 'cas', key: 'a', value: 'b' }],
      [{ op: 'incr', key: 'a', by: -1 }],
      [null],
      'set',
      Array.from({ length: 1001 }, (_, i) => ({ op: 'delete', key: `${i}` })),
      Array.from({ length: 9000 }, () => ({})),
    ];
    for (const operations of wrong) {
      const { status, body } = await post(port, operations);
      expect(status, JSON.stringify(operations).slice(0, 80)).toBe(400);
      expect(JSON.parse(body).code).toBe('REQUEST_INVALID');
    }
    expect(replica.proposals).toEqual([]);
  });

  it('is rejected if it is compressed, with an error that says so', async () => {
    const { ask } = await serveHttp();
    const body = gzipSync(JSON.stringify({ operations: [{ op: 'delete', key: 'a' }] }));
    const response = await ask('POST /transactions', { body, headers: { 'content-encoding': 'gzip' } });
    expect(response).toMatchObject({ status: 400, body: expect.stringContaining('Content-Encoding') });
  });

  it('creates a counter with sumup, or with sumdown and a ttl, and gives only a new one its TTL', async () => {
    const { port, ask } = await serveHttp();
    await post(port, [
      { op: 'sumup', key: 'a', by: 5, ttl: 9000 },
      { op: 'sumdown', key: 'b', ttl: 'never' },
    ]);
    await post(port, [
      { op: 'sumdown', key: 'a', by: 2 },
      { op: 'sumup', key: 'b', ttl: 9000 },
    ]);
    expect(await ask('GET /items/a')).toMatchObject({ body: '3', headers: { 'raftkv-ttl': ABOUT_9000 } });
    expect(await ask('GET /items/b')).toMatchObject({ body: '1', headers: { 'raftkv-ttl': '-1' } });
  });

  it('keeps a TTL with keepTtl, as PUT does', async () => {
    const { port, ask } = await serveHttp();
    await ask('PUT /items/a?ttl=9000', { body: '1' });
    await ask('PUT /items/a?keepTtl=true', { body: '2' });
    await ask('PUT /items/a?keepTtl=true', { body: '3', headers: { 'if-match': '"2"' } });
    await post(port, [{ op: 'set', key: 'a', value: '4', keepTtl: true }]);
    await post(port, [{ op: 'cas', key: 'a', value: '5', cas: '4', keepTtl: true }]);
    expect((await ask('PUT /items/a?keepTtl=true', { body: 'x', headers: { 'if-match': '"2"' } })).status).toBe(412);
    expect((await post(port, [{ op: 'cas', key: 'a', value: 'x', cas: '4', keepTtl: true }])).status).toBe(409);
    expect(await ask('GET /items/a', { headers: { 'if-none-match': '"5"' } })).toMatchObject({
      status: 304,
      headers: { 'raftkv-ttl': ABOUT_9000 },
    });
    await ask('PUT /items/a?keepTtl=false', { body: '6' });
    expect((await ask('HEAD /items/a')).headers['raftkv-ttl']).toBe('-1');
  });

  it('rejects a keepTtl that it cannot honor, as PUT does', async () => {
    const { port, ask } = await serveHttp();
    const responses = await Promise.all([
      ...[{ ttl: 5 }, { keepTtl: 'true' }, { op: 'replace' }].map((fields) =>
        post(port, [{ op: 'set', key: 'a', value: '', keepTtl: true, ...fields }]),
      ),
      ...['', '=1', '=true&ttl=5'].map((rest) => ask(`PUT /items/a?keepTtl${rest}`, { body: '1' })),
      ...['if-match', 'if-none-match'].map((name) =>
        ask('PUT /items/a?keepTtl=true', { body: '1', headers: { [name]: '*' } }),
      ),
    ]);
    expect(responses.map(({ status }) => status)).toEqual(Array(8).fill(400));
  });
});

describe('a response over HTTP', () => {
  it('says whether a request that failed may have had an effect', async () => {
    const { ask, replica } = await serveHttp();
    const failing = async (what: string, failure: Parameters<FakeReplica['fail']>[0]) => {
      replica.hold = true;
      const asked = ask(what, what.startsWith('P') ? { body: '{"operations":[{"op":"delete","key":"a"}]}' } : {});
      while (replica.pendingReads + replica.pendingWrites === 0) await new Promise(setImmediate);
      replica.fail(failure);
      const { status, body } = await asked;
      return `${status} ${JSON.parse(body).code}`;
    };
    for (const what of ['GET /items/a', 'GET /items']) expect(await failing(what, 'timeout')).toBe('503 NOT_DONE');
    for (const what of ['PUT /items/a', 'DELETE /items/a', 'POST /transactions']) {
      expect(await failing(what, 'timeout')).toBe('504 OUTCOME_UNKNOWN');
      expect(await failing(what, 'stopping')).toBe('504 OUTCOME_UNKNOWN');
      expect(await failing(what, 'diskFull')).toBe('503 NOT_DONE');
    }
  });

  it('accounts for all memory that it holds while it is pending', async () => {
    const { port, server, replica } = await serveHttp();
    replica.hold = true;
    const client = await newClient(port);
    const request = `GET /items/a HTTP/1.1\r\n${HOST}If-None-Match: "${'x'.repeat(5000)}"\r\n\r\n`;
    client.send(request.repeat(100));
    while (server.heldBytes < 500_000) await new Promise(setImmediate);
  });

  it('is sent in request order, and keeps the connection open', async () => {
    const { port } = await serveHttp();
    const client = await newClient(port);
    client.send(`PUT /items/a HTTP/1.1\r\n${HOST}Content-Length: 1\r\n\r\n1GET /items/a HTTP/1.1\r\n${HOST}\r\n`);
    client.send(`PUT /items/a HTTP/1.1\r\n${HOST}Content-Length: 1\r\n\r\n2GET /items/a HTTP/1.1\r\n${HOST}\r\n`);
    client.send(`GET /nothing HTTP/1.1\r\n${HOST}\r\nGET /items/a HTTP/1.1\r\n${HOST}Connection: close\r\n\r\nGET /`);
    const responses = (await client.rest()).split('HTTP/1.1 ').slice(1);
    const shown = responses.map((response) => `${response.slice(0, 3)} ${response.split('\r\n\r\n')[1]?.slice(0, 1)}`);
    expect(shown).toEqual(['204 ', '200 1', '204 ', '200 2', '404 {', '200 2']);
  });

  it('ends the connection of HTTP/1.0', async () => {
    const { port } = await serveHttp();
    const client = await newClient(port);
    client.send('GET /items/a HTTP/1.0\r\n\r\n');
    expect(await client.rest()).toContain('connection: close');
  });

  it('is preceded by exactly one 100 Continue if the client expects it', async () => {
    const { port } = await serveHttp();
    const client = await newClient(port);
    client.send(`PUT /items/a HTTP/1.1\r\n${HOST}Content-Length: 3\r\nExpect: 100-continue\r\n\r\n`);
    expect(await client.reply('\r\n\r\n')).toBe('HTTP/1.1 100 Continue\r\n\r\n');
    client.send('a');
    client.send('bc');
    expect(await client.reply('\r\n\r\n')).toMatch(/^HTTP\/1.1 204/);
    client.send(`PUT /items/a HTTP/1.1\r\n${HOST}Content-Length: 3000000\r\nExpect: 100-continue\r\n\r\n`);
    expect(await client.rest()).toMatch(/^HTTP\/1.1 413/);
  });

  it('reports a shutdown, and that nothing was changed', async () => {
    const { port, server, replica } = await serveHttp();
    const client = await newClient(port);
    client.send(`GET /items/a HTTP/1.1\r\n${HOST}\r\n`);
    await client.reply('}\n');
    const stopped = server.stop();
    client.send(`PUT /items/a HTTP/1.1\r\n${HOST}Content-Length: 1\r\n\r\n1`);
    expect(await client.rest()).toMatch(/HTTP\/1.1 503[\s\S]*connection: close/);
    await stopped;
    expect(replica.get('a')).toBeUndefined();
  });
});

describe('access over HTTP', () => {
  const pages: readonly (readonly [what: string, headers: Record<string, string>, status: number])[] = [
    ['a program', {}, 200],
    ['a person who has typed the address', { 'sec-fetch-site': 'none' }, 200],
    ['a page that the configuration names', { origin: SHOP, 'sec-fetch-site': 'cross-site' }, 200],
    ['any other page', { origin: 'https://evil.example' }, 403],
    ['a page without an origin', { origin: 'null' }, 403],
    ['an image on any page', { 'sec-fetch-site': 'cross-site' }, 403],
    [
      'a page that has given this port its own name',
      { host: 'evil.example:15211', 'sec-fetch-site': 'same-origin' },
      403,
    ],
    ['a program that uses the name of the node', { host: 'node-1:15211' }, 200],
    ['a program that uses a name of the configuration', { host: 'shop.example' }, 200],
    ['a proxy that drops the port of a configured name', { host: 'kv.example' }, 200],
    ['a proxy that serves a configured name at another port', { host: 'KV.example:9090' }, 200],
    ['a name that only begins with a configured one', { host: 'kv.example.evil.example:8080' }, 403],
    ['a name that only ends with a configured one', { host: 'evil-kv.example' }, 403],
    ['a page at another port of a configured name', { host: 'kv.example', origin: 'http://kv.example:9090' }, 403],
    ['the data page', { host: 'localhost:15211', origin: 'https://localhost:15211' }, 200],
    ['a page at another port of the node', { host: 'localhost:15211', origin: 'http://localhost:3000' }, 403],
    ["a page at a proxy's default port", { host: '10.0.0.1', origin: 'http://10.0.0.1' }, 403],
    ['a rebound page that writes', { host: 'evil.example:15211', origin: 'http://evil.example:15211' }, 403],
    [
      'a page with another scheme',
      { host: 'node-1:1', origin: 'http://node-1:1', 'sec-fetch-site': 'cross-site' },
      403,
    ],
    ['a link from another site', { 'sec-fetch-site': 'cross-site', 'sec-fetch-dest': 'document' }, 403],
    ['an image on a page at another port', { host: 'kv.example', 'sec-fetch-site': 'same-site' }, 403],
  ];
  for (const [what, headers, status] of pages) {
    it(`is ${status === 200 ? 'given to' : 'refused to'} ${what}`, async () => {
      const { ask } = await serveHttp();
      const response = await ask('GET /items', { headers });
      expect(response.status).toBe(status);
      const allowed = headers['origin'] === SHOP ? SHOP : undefined;
      expect(response.headers['access-control-allow-origin']).toBe(allowed);
    });
  }

  it('answers CORS preflight requests', async () => {
    const { ask } = await serveHttp({ credentials: createCredentials([{ user: 'ada', password: 'lovelace' }]) });
    const headers = { origin: SHOP, 'access-control-request-method': 'PUT' };
    expect(await ask('OPTIONS /items/a', { headers })).toMatchObject({
      status: 204,
      headers: {
        'access-control-allow-origin': SHOP,
        'access-control-allow-methods': 'GET, PUT, DELETE',
        'access-control-allow-headers': expect.stringMatching(/authorization.* if-match.* last-event-id/),
      },
    });
    expect((await ask('OPTIONS /items/a', { headers: { origin: 'null' } })).status).toBe(403);
  });

  it('counts a delete whose condition fails as a miss', async () => {
    const { ask, server } = await serveHttp();
    await ask('PUT /items/a', { body: '1' });
    expect((await ask('DELETE /items/a', { headers: { 'if-match': '"99"' } })).status).toBe(412);
    expect(server.counters).toMatchObject({ delete_hits: 0, delete_misses: 1 });
  });

  it('needs a password with each request if there are users', async () => {
    const credentials = createCredentials([{ user: 'ada', password: 'love:lace' }]);
    const { ask, port, server } = await serveHttp({ credentials });
    const login = (text: string) => ({ authorization: `Basic ${Buffer.from(text).toString('base64')}` });
    const refused = await ask('PUT /items/a', { body: '1' });
    expect(refused).toMatchObject({ status: 401, headers: { 'www-authenticate': /^Basic/, connection: 'close' } });
    expect((await ask('GET /items/a', { headers: login('ada:love') })).status).toBe(401);
    expect((await ask('GET /items/a', { headers: login('ada:love:lace') })).status).toBe(404);
    expect(server.counters).toMatchObject({ auth_cmds: 3, auth_errors: 2 });
    const client = await newClient(port);
    client.send(`GET /items/a HTTP/1.1\r\n${HOST}Authorization: ${login('ada:love:lace').authorization}\r\n\r\n`);
    client.send(`GET /items/a HTTP/1.1\r\n${HOST}\r\n`);
    expect((await client.rest()).match(/HTTP\/1.1 \d+/g)).toEqual(['HTTP/1.1 404', 'HTTP/1.1 401']);
  });

  it('refuses a wrong password without a challenge if the request asks for no prompt', async () => {
    const { ask } = await serveHttp({ credentials: createCredentials([{ user: 'ada', password: 'lovelace' }]) });
    const authorization = `Basic ${btoa('ada:outdated')}`;
    const { status, headers } = await ask('GET /whoami', { headers: { authorization, 'raftkv-no-prompt': '1' } });
    expect({ status, challenge: headers['www-authenticate'] }).toEqual({ status: 401, challenge: undefined });
  });

  it('times out for a client that never completes its headers', async () => {
    const { port } = await serveHttp({}, new FakeReplica(), { loginMsMax: 50 });
    const client = await newClient(port);
    client.send('GET /items/a HTTP/1.1\r\n');
    expect(await client.rest()).toBe('');
  });

  it('fails to start if the port is in use', async () => {
    const { port } = await serveHttp();
    const http = { host: '127.0.0.1', port, ownHost: 'node-1', origins: [] };
    await expect(serveStore({}, new FakeReplica(), { http })).rejects.toMatchObject({
      code: 'PORT_UNAVAILABLE',
      message: expect.stringContaining('HTTP port'),
    });
  });

  it('shares the connection limit of the client port', async () => {
    const { port, clientPort } = await serveHttp({}, new FakeReplica(), { connectionsMax: 1, reservedSilenceMsMax: 1 });
    const first = await newClient(clientPort);
    first.send('mn\r\n');
    await first.reply('\r\n');
    expect(await (await newClient(port)).rest()).toMatch(/^HTTP\/1.1 503/);
  });
});
