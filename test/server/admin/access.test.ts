import { once } from 'node:events';
import { type ClientRequestArgs, type IncomingMessage, request } from 'node:http';
import { request as requestTls } from 'node:https';
import { connect, type Socket } from 'node:net';
import { text } from 'node:stream/consumers';
import { afterEach, beforeAll, describe, expect, it } from 'vitest';
import { operatorUri } from '../../../src/base/node-names.ts';
import type { TlsIdentity } from '../../../src/base/tls.ts';
import { createCredentials } from '../../../src/server/access/credentials.ts';
import {
  type AdminPort,
  type AdminPortOptions,
  openAdminPort,
  openProbePort,
} from '../../../src/server/admin/admin-port.ts';
import { adminPortOptions } from '../../support/admin-port.ts';
import { newAuthority, type TestAuthority } from '../../support/certificates.ts';

/** Tests access control on the admin port, and that probes always get a response. */

const HOST = '127.0.0.1';
const CLUSTER = 'demo';
/** More than the port's connection limit. */
const CONNECTION_COUNT = 100;

const opened: AdminPort[] = [];
const sockets: Socket[] = [];
afterEach(async () => {
  for (const socket of sockets.splice(0)) socket.destroy();
  await Promise.all(opened.splice(0).map((port) => port.close()));
});

async function open(changes: Partial<AdminPortOptions> = {}, openPort = openAdminPort): Promise<AdminPort> {
  const port = await openPort({ ...adminPortOptions(), ...changes });
  opened.push(port);
  return port;
}

async function sendRequest({ port }: AdminPort, path: string, options: ClientRequestArgs & Partial<TlsIdentity> = {}) {
  const requestFn = options.ca === undefined ? request : requestTls;
  const clientRequest = requestFn({ host: HOST, port, path, agent: false, ...options });
  clientRequest.end();
  const [response] = (await once(clientRequest, 'response')) as [IncomingMessage];
  return { status: response.statusCode, headers: response.headers, body: await text(response) };
}

const statusOf = async (...args: Parameters<typeof sendRequest>) => (await sendRequest(...args)).status;
const basic = (user: string) => ({
  headers: { authorization: `Basic ${Buffer.from(user, 'latin1').toString('base64')}` },
});

describe('a web page', () => {
  it.each(['evil.example', 'evil.example:13211', 'localhost.evil.example', '1.2.3.4.evil.example', '[::1].evil'])(
    'cannot read anything by rebinding the DNS name "%s"',
    async (host) => {
      const port = await open();
      for (const path of ['/status', '/members', '/snapshot'])
        expect(await statusOf(port, path, { headers: { host } })).toBe(403);
    },
  );

  it.each(['cross-site', 'same-site'])('is rejected if it is on another site (%s), for any method', async (site) => {
    const port = await open();
    for (const method of ['GET', 'HEAD', 'POST'])
      expect(await statusOf(port, '/snapshot', { method, headers: { 'sec-fetch-site': site } })).toBe(403);
  });

  it('may link to the HTML pages, but may not fetch them, frame them or link to other routes', async () => {
    const port = await open();
    const link = { 'sec-fetch-site': 'cross-site', 'sec-fetch-mode': 'navigate', 'sec-fetch-dest': 'document' };
    for (const page of ['/', '/learn']) expect(await statusOf(port, page, { headers: link })).toBe(200);
    for (const other of [
      { 'sec-fetch-mode': 'cors' },
      { 'sec-fetch-dest': 'iframe' },
      { origin: 'http://evil.example' },
    ]) {
      expect(await statusOf(port, '/', { headers: { ...link, ...other } })).toBe(403);
    }
    expect(await statusOf(port, '/', { method: 'POST', headers: link })).toBe(403);
    for (const path of ['/status', '/snapshot', '/events'])
      expect(await statusOf(port, path, { headers: link })).toBe(403);
  });
});

it.each(['127.0.0.1', '10.1.2.3:80', '[::1]:13211', 'localhost', 'LOCALHOST:1', 'Node-2.example:5'])(
  'the port accepts the Host header %s',
  async (host) => {
    const port = await open({ listedNodes: [{ id: 2, host: 'node-2.example', adminPort: 1 }] });
    expect(await statusOf(port, '/status', { headers: { host } })).toBe(200);
  },
);

it('a user who types the URL into a browser can see the status', async () => {
  expect(await statusOf(await open(), '/status', { headers: { 'sec-fetch-site': 'none' } })).toBe(200);
});

describe('with passwords and without certificates', () => {
  const credentials = createCredentials([{ user: 'ada', password: 'love:lace' }]);

  it('every route except the probes requires a username and password', async () => {
    const port = await open({ credentials });
    for (const path of [
      '/status',
      '/slowlog',
      '/clients',
      '/members',
      '/snapshot',
      '/snapshot/stored',
      '/log',
      '/check',
      '/upgrade',
      '/',
    ]) {
      const response = await sendRequest(port, path);
      expect([response.status, response.headers['www-authenticate']]).toEqual([401, expect.stringMatching(/^Basic /)]);
    }
    expect(await statusOf(port, '/status', basic('ada:love:lace'))).toBe(200);
    for (const path of ['/livez', '/readyz']) expect(await statusOf(port, path)).toBe(200);
  });

  it('distinguishes a wrong login from a missing one', async () => {
    const port = await open({ credentials });
    expect(JSON.stringify(await sendRequest(port, '/status'))).toContain('requires a username and password');
    for (const login of ['ada:wrong', 'nobody:love:lace'])
      expect(JSON.stringify(await sendRequest(port, '/status', basic(login)))).toContain(
        'username or password is wrong',
      );
  });

  it.each(['ada:lovelace', 'ada:', ':love:lace', 'ada love:lace', 'ada'])(
    'rejects the credentials %s',
    async (user) => {
      expect(await statusOf(await open({ credentials }), '/status', basic(user))).toBe(401);
    },
  );
});

describe('with certificates', () => {
  let testCa: TestAuthority;
  let node: TlsIdentity;
  beforeAll(async () => {
    testCa = await newAuthority();
    node = await testCa.node(2, CLUSTER);
  });
  const openTls = (changes: Partial<AdminPortOptions> = {}) =>
    open({ tls: { identity: node, clientCertificates: 'requested' }, ...changes });

  it("only operators and the cluster's own nodes are allowed", async () => {
    const port = await openTls({ credentials: createCredentials([]) });
    const issueWithUris = (...uris: string[]) => testCa.issue({ commonName: 'x', uris });
    const { ca } = node;
    expect(await statusOf(port, '/status', await issueWithUris(operatorUri(CLUSTER)))).toBe(200);
    expect(await statusOf(port, '/status', await testCa.node(3, CLUSTER))).toBe(200);
    const others = [
      { ca },
      await testCa.client(),
      await issueWithUris(operatorUri('other')),
      await issueWithUris(`${operatorUri(CLUSTER)}/x`),
      await testCa.node(2, 'other'),
      { ...(await (await newAuthority('test CA')).issue({ commonName: 'x', uris: [operatorUri(CLUSTER)] })), ca },
    ];
    for (const identity of others) expect(await statusOf(port, '/status', identity)).toBe(403);
    for (const path of ['/livez', '/readyz']) expect(await statusOf(port, path, { ca })).toBe(200);
  });

  it('probes succeed no matter how many connections are held open', async () => {
    const port = await openTls();
    await holdConnections(port, '');
    expect(await statusOf(port, '/livez', { ca: node.ca })).toBe(200);
  });
});

it('the probe port serves only probes and metrics, to anyone, for any Host header and without TLS', async () => {
  const port = await open({}, openProbePort);
  const headers = { host: 'metrics.example' };
  for (const path of ['/livez', '/readyz']) expect(await statusOf(port, path, { headers })).toBe(200);
  expect((await sendRequest(port, '/metrics', { headers })).body).toContain('\nraftkv_ready 1\n');
  for (const path of [
    '/status',
    '/slowlog',
    '/clients',
    '/members',
    '/snapshot',
    '/snapshot/stored',
    '/log',
    '/check',
    '/upgrade',
    '/',
  ]) {
    for (const method of ['GET', 'POST']) expect(await statusOf(port, path, { method })).toBe(404);
  }
});

/** Opens many connections, sends `payload` on each, and leaves them open. */
async function holdConnections({ port }: AdminPort, payload: string): Promise<void> {
  for (let i = 0; i < CONNECTION_COUNT; i++) {
    const socket = connect(port, HOST).on('error', () => {});
    sockets.push(socket);
    await once(socket, 'connect');
    socket.write(payload);
  }
}

describe('a probe succeeds', () => {
  it.each([
    ['silent', ''],
    ['kept alive after a probe', 'GET /livez HTTP/1.1\r\nhost: x\r\n\r\n'],
    ['in the middle of a request', 'GET /livez HTTP/1.1\r\nho'],
  ])('while others hold connections that are %s', async (_what, payload) => {
    const port = await open();
    await holdConnections(port, payload);
    expect(await statusOf(port, '/livez')).toBe(200);
  });

  it('while slow requests have reached the concurrency limit', async () => {
    const port = await open({ getReplica: () => ({ ...UNUSED_REPLICA, check: () => new Promise(() => {}) }) });
    await holdConnections(port, 'POST /check HTTP/1.1\r\nhost: 127.0.0.1\r\ncontent-length: 0\r\n\r\n');
    expect(await statusOf(port, '/readyz')).toBe(200);
    expect(await statusOf(port, '/status')).toBe(503);
    for (const socket of sockets.splice(0)) socket.destroy();
    while ((await statusOf(port, '/status')) !== 200);
  });
});

const unexpected = () => {
  throw new Error('unexpected');
};
const UNUSED_REPLICA = {
  members: unexpected,
  changeMembers: unexpected,
  status: unexpected,
  backup: unexpected,
  logExport: { bounds: unexpected, read: unexpected, storedSnapshot: unexpected },
  raiseLevel: unexpected,
};
