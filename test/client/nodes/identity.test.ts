import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { pipeline } from 'node:stream';
import { createServer as createTlsServer } from 'node:tls';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import type { RaftkvError } from '../../../src/base/errors.ts';
import { HANDSHAKE_TIMEOUT_MS, type PortTlsOptions } from '../../../src/base/tls.ts';
import { createClient } from '../../../src/client/client.ts';
import { findTlsMistake, openSocket } from '../../../src/client/nodes/socket.ts';
import { lead } from '../../../src/coordination/main.ts';
import { EXPIRED, newAuthority } from '../../support/certificates.ts';
import { serveStore } from '../../support/client-port.ts';
import { closedPort } from '../../support/closed-port.ts';
import { FakeReplica } from '../../support/fake-replica.ts';

const PATIENCE = { timeout: 60_000 };

/** A client that starts with the first port, and its `error` events. */
function clientOf(ports: readonly number[], options: object = {}) {
  const client = createClient({ nodes: ports.map((port) => `127.0.0.1:${port}`), ...options }, systemClock, () => 0);
  onTestFinished(() => client.close());
  const errors: RaftkvError[] = [];
  client.on('error', (error) => errors.push(error));
  return { client, errors };
}

async function listen(onConnection: (socket: Socket) => void): Promise<number> {
  const server = createServer((socket) => onConnection(socket.on('error', () => {}))).listen(0, '127.0.0.1');
  const sockets: Socket[] = [];
  server.on('connection', (socket) => sockets.push(socket));
  onTestFinished(() => {
    server.close();
    for (const socket of sockets) socket.destroy();
  });
  await once(server, 'listening');
  return (server.address() as AddressInfo).port;
}

async function serveLines(replyTo: (line: string) => string) {
  const received: string[] = [];
  const port = await listen((socket) =>
    socket.on('data', (chunk) => {
      for (const line of chunk.toString().trim().split('\r\n')) {
        received.push(line);
        socket.write(`${replyTo(line)}\r\n`);
      }
    }),
  );
  return { port, received };
}

const FOREIGN_SERVERS: Record<string, (line: string) => string> = {
  memcached: (line) => (line.startsWith('mn') ? 'MN' : line.startsWith('set') ? 'STORED' : 'ERROR'),
  'an old memcached': () => 'ERROR',
  Redis: () => "-ERR unknown command 'mn'",
  'an HTTP server': () => 'HTTP/1.1 400 Bad Request\r\n',
};

describe.each(Object.entries(FOREIGN_SERVERS))('a client whose list includes %s', (_, replyTo) => {
  it.each(['first', 'last'])('skips and reports it if it comes %s', async (position) => {
    const [foreign, node] = [await serveLines(replyTo), await serveStore()];
    const ports = position === 'first' ? [foreign.port, node.port] : [node.port, foreign.port];
    const { client, errors } = clientOf(ports, { user: 'ada', password: 'lovelace' });
    await client.set('a', 'x');
    expect((await client.follow('a')).items.size).toBe(1);
    expect(await clientOf([node.port]).client.get('a')).toBe('x');
    expect(foreign.received.filter((line) => !line.startsWith('mn notice'))).toEqual([]);
    const message = expect.stringContaining(`${foreign.port}: the server is not a raftkv node`);
    await expect
      .poll(() => errors, PATIENCE)
      .toContainEqual(expect.objectContaining({ code: 'CONFIG_INVALID', message }));
  });
});

it('uses only the cluster that the application has named, even if the list starts with another one', async () => {
  const other = await serveStore({}, new FakeReplica(), { cluster: 'blog' });
  const own = await serveStore({}, new FakeReplica(), { cluster: 'shop' });
  const { client, errors } = clientOf([other.port, own.port], { cluster: 'shop' });
  await client.set('a', 'x');
  expect([await clientOf([other.port]).client.get('a'), await clientOf([own.port]).client.get('a')]).toEqual([
    null,
    'x',
  ]);
  expect(errors).toContainEqual(
    expect.objectContaining({ message: expect.stringContaining('cluster blog, not shop') }),
  );
});

describe('a client with the wrong TLS options', async () => {
  const authority = await newAuthority();
  const [identity, own, stranger] = [
    await authority.node(1),
    await authority.client(),
    await (await newAuthority('other CA')).client(),
  ];
  const mutual: PortTlsOptions = { identity, clientCertificates: 'required' };
  const serve = async (tls: PortTlsOptions | null) => (await serveStore({}, new FakeReplica(), { tls })).port;

  const expired = await authority.issue({ commonName: 'client', validity: EXPIRED });
  const caWith = (lineBreak: string) => String(own.ca).replaceAll('\n', lineBreak);

  it.each([
    ['no tls', mutual, undefined, 'requires TLS, but tls is not set'],
    ['no client certificate', mutual, { ca: own.ca }, 'set tls.cert and tls.key'],
    [
      'no tls, where certificates are optional',
      { identity, clientCertificates: 'none' } as const,
      undefined,
      'requires TLS',
    ],
    ['a certificate from another CA', mutual, { ...stranger, ca: own.ca }, 'which is from another CA'],
    ['an expired certificate', mutual, expired, 'the client certificate, which expired on'],
    ['an expired node certificate', { ...mutual, identity: expired }, own, 'or its CA has expired'],
    ['the wrong CA', mutual, { ...own, ca: stranger.ca }, 'check tls.ca'],
    ['a path for the CA', mutual, { ...own, ca: 'certs/ca.crt' }, 'pass the contents of the CA file, not its path'],
    ['escaped line breaks in the CA', mutual, { ...own, ca: caWith('\\n') }, 'tls.ca contains no PEM certificate'],
    ['spaces for line breaks in the CA', mutual, { ...own, ca: caWith(' ') }, 'with real line breaks'],
    [
      'the wrong CA, saved on Windows',
      mutual,
      { ...own, ca: `\ufeff${stranger.ca}`.replaceAll('\n', '\r\n') },
      'check tls.ca',
    ],
    ['TLS for a plain port', null, own, 'does not use TLS'],
  ])('fails before its timeout with %s, also if a node is down', async (_, server, tls, text) => {
    const { client } = clientOf([await serve(server), closedPort()], { ...(tls && { tls }), timeoutMs: 100_000 });
    const expected = { code: 'TLS_REFUSED', message: expect.stringContaining(text) };
    await expect(client.set('a', 'x')).rejects.toMatchObject(expected);
    await expect(client.follow('a')).rejects.toMatchObject(expected);
  });

  it('names a certificate from another CA as a possible cause of timeouts if the server may be a proxy', async () => {
    const proxy = { ...mutual, identity: await authority.issue({ commonName: 'proxy', hosts: ['127.0.0.1'] }) };
    const { client, errors } = clientOf([await serve(proxy)], { tls: { ...stranger, ca: own.ca }, timeoutMs: 300 });
    const message = expect.stringContaining('does not accept the client certificate');
    await expect
      .poll(() => client.get('a').catch((error) => error), PATIENCE)
      .toMatchObject({ code: 'NOT_DONE', message });
    expect(errors).toContainEqual(expect.objectContaining({ message }));
  });

  it('keeps retrying with a certificate that is not valid yet, and says so', async () => {
    const validity = { notBefore: new Date(Date.now() + 3_600_000), notAfter: new Date(Date.now() + 7_200_000) };
    const tls = await authority.issue({ commonName: 'client', validity });
    const { client } = clientOf([await serve(mutual)], { tls, timeoutMs: 300 });
    await expect
      .poll(() => client.get('a').catch((error) => error), PATIENCE)
      .toMatchObject({ code: 'NOT_DONE', message: expect.stringContaining('is not valid before') });
  });

  it('blames its expired certificate, and not the network, if it has connected before', async () => {
    const tls = { ...own };
    const { client } = clientOf([await serve(mutual)], { tls: () => tls, timeoutMs: 1000 });
    await expect.poll(() => client.get('a'), PATIENCE).toBeNull();
    Object.assign(tls, expired);
    // A subscription needs a new connection.
    await expect
      .poll(() => client.follow('a').catch((error) => error), PATIENCE)
      .toMatchObject({
        code: 'NOT_DONE',
        message: expect.stringMatching(/which expired on .*; renew it/),
        remedy: expect.stringContaining('certificate'),
      });
  });

  it('says that the nodes require TLS if they turn it on while it runs, and recovers if they turn it off', async () => {
    const [plain, secure] = [await serve(null), await serve(mutual)];
    let target = plain;
    const sockets: Socket[] = [];
    const port = await listen((socket) => {
      sockets.push(socket);
      pipeline(socket, connect(target, '127.0.0.1'), socket, () => {});
    });
    const { client, errors } = clientOf([port], { timeoutMs: 300, discovery: false });
    const get = () => client.get('a').catch((error) => error);
    await expect.poll(get, PATIENCE).toBeNull();
    target = secure;
    for (const socket of sockets) socket.destroy();
    const message = expect.stringContaining('requires TLS, but tls is not set');
    await expect
      .poll(get, PATIENCE)
      .toMatchObject({ code: 'NOT_DONE', message, remedy: expect.stringContaining('TLS setting') });
    expect(errors).toContainEqual(expect.objectContaining({ message }));
    target = plain;
    await expect.poll(get, PATIENCE).toBeNull();
  });

  it('keeps working if only one node has the wrong settings', async () => {
    const { client } = clientOf([await serve(null), await serve(mutual)], { tls: own });
    await client.set('a', 'x');
    expect(await client.get('a')).toBe('x');
  });

  it('keeps retrying a proxy that hangs up because its node is down', async () => {
    const { client } = clientOf([await listen((socket) => socket.destroy())], { timeoutMs: 300 });
    await expect(client.get('a')).rejects.toMatchObject({ code: 'NOT_DONE' });
  });

  it('names the missing option also if nodeTimeoutMs is Infinity', async () => {
    const { client } = clientOf([await serve(mutual)], { nodeTimeoutMs: Number.POSITIVE_INFINITY });
    await expect(client.get('a')).rejects.toMatchObject({ code: 'TLS_REFUSED' });
  });
});

describe('a client with the right TLS options, whose node is down', async () => {
  const authority = await newAuthority();
  const [identity, own] = [await authority.node(1), await authority.client()];
  const HANDSHAKE_RECORD = 22;
  const INTERNAL_ERROR_ALERT = Buffer.from([21, 3, 3, 0, 2, 2, 80]);

  it('suspects its certificate only if the hangup comes before a handshake can time out', async () => {
    const terminator = createTlsServer({ ...identity, requestCert: true }, (socket) => socket.end());
    const port = await listen((socket) => terminator.emit('connection', socket));
    const now = vi.spyOn(systemClock, 'monotonicMs').mockReturnValue(0);
    onTestFinished(() => now.mockRestore());
    const socket = openSocket({ address: { host: '127.0.0.1', port } }, own);
    await once(socket.resume(), 'close');
    expect(findTlsMistake(socket, null, true)).toMatchObject({ kind: 'tls-suspected' });
    now.mockReturnValue(HANDSHAKE_TIMEOUT_MS);
    expect(findTlsMistake(socket, null, true)).toBeNull();
  });

  it.each([
    { proxy: 'terminates TLS', tls: own },
    { proxy: 'accepts both TLS and plain text' },
    { proxy: 'fails the handshake with an internal error', tls: own, alert: INTERNAL_ERROR_ALERT },
  ])('waits behind a proxy that $proxy', async ({ tls, alert }) => {
    const node = await serveStore();
    let isUp = false;
    const forward = (socket: Socket) => {
      socket.on('error', () => {});
      if (isUp) pipeline(socket, connect(node.port, '127.0.0.1'), socket, () => {});
      else socket.resume().end();
    };
    const terminator = createTlsServer({ ...identity, requestCert: tls !== undefined }, forward);
    const port = await listen((socket) =>
      socket.once('data', (chunk) => {
        if (alert && !isUp) return void socket.end(alert);
        socket.pause().unshift(chunk);
        if (chunk[0] === HANDSHAKE_RECORD) terminator.emit('connection', socket);
        else forward(socket);
      }),
    );
    const { client, errors } = clientOf([port], { ...(tls && { tls }), timeoutMs: 100_000 });
    client.on('error', () => (isUp = errors.length >= 3));
    const [value] = await Promise.all([
      client.get('a'),
      lead(client, 'leader', { ttlSeconds: 60 }, () => client.set('led', 'yes')),
    ]);
    expect([value, await client.get('led')]).toEqual([null, 'yes']);
  });

  it('waits for the other nodes if only one has the wrong settings', async () => {
    const [plain, down] = [await serveStore(), (socket: Socket) => socket.destroy()];
    const { client, errors } = clientOf([plain.port, await listen(down), await listen(down)], {
      tls: own,
      timeoutMs: 300,
    });
    while (errors.length < 6) await expect(client.get('a')).rejects.toMatchObject({ code: 'NOT_DONE' });
  });
});
