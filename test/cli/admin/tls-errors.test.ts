import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer as createHttpsServer, get } from 'node:https';
import { type AddressInfo, createServer as createTcpServer, type Server } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { createServer } from 'node:tls';
import { beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import type { PortTlsOptions, TlsIdentity } from '../../../src/base/tls.ts';
import { createClient } from '../../../src/client/client.ts';
import { openAdminPort } from '../../../src/server/admin/admin-port.ts';
import { adminPortOptions } from '../../support/admin-port.ts';
import { newAuthority } from '../../support/certificates.ts';
import { serveStore } from '../../support/client-port.ts';
import { closedPort } from '../../support/closed-port.ts';
import { runCommandInProcess } from '../../support/command-in-process.ts';
import { FakeReplica } from '../../support/fake-replica.ts';
import { hasOpenssl } from '../../support/openssl.ts';

/** What the commands and the client library report when TLS fails. Each test runs in a directory with `certs`. */

const run = (line: string) => runCommandInProcess(line.split(' '));

beforeEach(async () => {
  const [previous, directory] = [process.cwd(), mkdtempSync(join(tmpdir(), 'raftkv-tls-errors-'))];
  process.chdir(directory);
  onTestFinished(() => {
    vi.unstubAllEnvs();
    process.chdir(previous);
    rmSync(directory, { recursive: true });
  });
  configure(closedPort(1), closedPort(2));
  await run('certs');
});

function configure(clientPort: number, adminPort: number): void {
  const nodes = [{ id: 2, host: '127.0.0.1', clientPort, adminPort, peerPort: closedPort(3) }];
  const tls = {
    ca: 'certs/ca.crt',
    cert: 'certs/node-{id}.crt',
    key: 'certs/node-{id}.key',
    clientCert: 'certs/admin.crt',
    clientKey: 'certs/admin.key',
  };
  writeFileSync('cluster.json', JSON.stringify({ cluster: 'demo', nodes, tls }));
}

function removeTlsSetting(): void {
  const config = JSON.parse(readFileSync('cluster.json', 'utf8'));
  writeFileSync('cluster.json', JSON.stringify({ ...config, tls: undefined }));
}

async function serveAsAdminPort(server: Server): Promise<void> {
  onTestFinished(() => void server.close());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  configure(closedPort(1), (server.address() as AddressInfo).port);
}

function identityOf(name: string): TlsIdentity {
  const read = (file: string) => readFileSync(join('certs', file));
  return { ca: read('ca.crt'), cert: read(`${name}.crt`), key: read(`${name}.key`) };
}

/** Serves both ports of the configured node, and returns the client port. */
async function serveNode(security: 'mutual' | 'encrypted' | 'plain'): Promise<number> {
  const identity = identityOf('node-2');
  const tlsOf = (mutual: PortTlsOptions['clientCertificates']): PortTlsOptions | null =>
    security === 'plain' ? null : { identity, clientCertificates: security === 'mutual' ? mutual : 'none' };
  const { port } = await serveStore({}, new FakeReplica(), { cluster: 'demo', tls: tlsOf('required') });
  const admin = await openAdminPort({ ...adminPortOptions(), tls: tlsOf('requested') });
  onTestFinished(() => admin.close());
  configure(port, admin.port);
  return port;
}

function clientOf(port: number, timeoutMs = 100_000) {
  const options = { nodes: [`127.0.0.1:${port}`], tls: identityOf('admin'), timeoutMs };
  const client = createClient(options, systemClock, () => 0);
  onTestFinished(() => client.close());
  return client;
}

describe.skipIf(!hasOpenssl)("the operator's certificate", () => {
  const CAUSE = 'whose extended key usage lacks client authentication';
  const FOR_SERVERS = '-addext extendedKeyUsage=serverAuth';

  function reissue(...extensions: string[]): void {
    writeFileSync('certs/empty', '');
    const args = [
      'req -x509 -config empty -subj /CN=operator -days 1 -key admin.key -out admin.crt -CA ca.crt -CAkey ca.key',
      '-addext subjectAltName=URI:raftkv://demo/admin',
      ...extensions,
    ];
    execFileSync('openssl', args.join(' ').split(' '), { cwd: 'certs', stdio: 'pipe' });
  }

  it.each(['status', 'cli get a', 'usage'])('is named by `%s` if it is only for servers', async (line) => {
    await serveNode('mutual');
    reissue(FOR_SERVERS);
    const { stdout, stderr } = await run(line);
    expect(stdout + stderr).toContain(CAUSE);
    expect(stdout + stderr).not.toMatch(/password|not responding|network/);
  });

  it('is named by the client library if it is only for servers', async () => {
    const port = await serveNode('mutual');
    reissue(FOR_SERVERS);
    const expected = { code: 'TLS_REFUSED', message: expect.stringContaining(CAUSE) };
    await expect(clientOf(port).get('a')).rejects.toMatchObject(expected);
  });

  it.each([
    { kind: 'without an extended key usage', security: 'mutual', extensions: [] },
    { kind: 'for servers, if the port asks for none', security: 'encrypted', extensions: [FOR_SERVERS] },
  ] as const)('works $kind', async ({ security, extensions }) => {
    const port = await serveNode(security);
    reissue(...extensions);
    await clientOf(port).set('a', 'x');
    expect(await run('cli get a')).toMatchObject({ code: 0, stdout: expect.stringContaining('x') });
    expect(JSON.stringify(await run('status'))).not.toMatch(/certificate|TLS/);
  });

  it('is not blamed for the hangups of a server that asks for none', async () => {
    reissue(FOR_SERVERS);
    let hangUps = 0;
    const proxy = createServer(identityOf('node-2'), (socket) => {
      hangUps++;
      socket.on('error', () => {});
      socket.resume().end();
    });
    onTestFinished(() => void proxy.close());
    await once(proxy.listen(0, '127.0.0.1'), 'listening');
    const client = clientOf((proxy.address() as AddressInfo).port, 300);
    while (hangUps < 4) await expect(client.get('a')).rejects.toMatchObject({ code: 'NOT_DONE' });
  });
});

const ADMIN_COMMANDS = ['status --wait 5', 'member list', 'changes', 'export --at latest'];

it.each(ADMIN_COMMANDS)('`%s` is denied at once with a certificate of a new CA', async (line) => {
  await serveNode('mutual');
  await run('certs --new-authority');
  await run('certs --renew');
  const { stderr } = await run(line);
  expect(stderr).toMatch(/from another CA.*ACCESS_REFUSED/s);
  expect(stderr).not.toMatch(/Gave up|handshake|password/);
});

it('during a CA rotation, a certificate of the new CA is not blamed for hangups', async () => {
  await run('certs --new-authority');
  let hangUps = 0;
  const node = createServer({ ...identityOf('node-2'), requestCert: true }, (socket) => {
    hangUps++;
    socket.on('error', () => {});
    socket.resume().end();
  });
  onTestFinished(() => void node.close());
  await once(node.listen(0, '127.0.0.1'), 'listening');
  await run('certs --renew');
  const client = clientOf((node.address() as AddressInfo).port, 300);
  while (hangUps < 4) await expect(client.get('a')).rejects.toMatchObject({ code: 'NOT_DONE' });
});

it('`status` says that the nodes require TLS if the configuration lacks tls', async () => {
  await serveNode('mutual');
  removeTlsSetting();
  const { stdout, stderr } = await run('status');
  expect(stderr).toMatch(/the node requires TLS, but tls is not set.*TLS_REFUSED/s);
  expect(stdout + stderr).not.toMatch(/connection lost|no leader/);
});

it('a command on the client port says that the nodes require TLS if the configuration lacks tls', async () => {
  await serveNode('mutual');
  removeTlsSetting();
  expect((await run('usage')).stderr).toMatch(/the node requires TLS, but tls is not set.*TLS_REFUSED/s);
});

it('`status` does not ask for TLS if a proxy accepts both TLS and plain text, and its node is down', async () => {
  const HANDSHAKE_RECORD = 22;
  const terminator = createServer(identityOf('node-2'), (socket) =>
    socket
      .on('error', () => {})
      .resume()
      .end(),
  );
  const proxy = createTcpServer((socket) =>
    socket.once('data', (chunk) => {
      socket.pause().unshift(chunk);
      if (chunk[0] === HANDSHAKE_RECORD) terminator.emit('connection', socket);
      else socket.destroy();
    }),
  );
  await serveAsAdminPort(proxy);
  removeTlsSetting();
  const { stdout, stderr } = await run('status');
  expect(stdout + stderr).toContain('connection lost');
  expect(stdout + stderr).not.toContain('TLS');
});

describe('a denial by the admin port', () => {
  function deny(body: object): Promise<void> {
    const text = JSON.stringify({ code: '', remedy: '', ...body });
    return serveAsAdminPort(
      createHttpsServer(identityOf('node-2'), (_, response) => response.writeHead(403).end(text)),
    );
  }

  it.each(ADMIN_COMMANDS)('is blamed on the certificate by `%s` for its reason, in any words', async (line) => {
    await deny({ error: 'operators only', reason: 'OPERATOR_CERTIFICATE_REQUIRED' });
    const { stderr } = await run(line);
    expect(stderr).toMatch(/operators only.*tls\.clientCert.*ACCESS_REFUSED/s);
    expect(stderr).not.toMatch(/Gave up|password/);
  });

  it('is shown as it is if it has no reason', async () => {
    await deny({ error: 'this port requires the certificate of an operator' });
    expect((await run('status')).stderr).toMatch(/requires the certificate of an operator.*ACCESS_REFUSED/s);
  });

  it('has a reason if the request has no certificate', async () => {
    const tls = { identity: identityOf('node-2'), clientCertificates: 'requested' } as const;
    const admin = await openAdminPort({ ...adminPortOptions(), tls });
    onTestFinished(() => admin.close());
    const request = get(`https://127.0.0.1:${admin.port}/status`, { ca: tls.identity.ca, agent: false });
    const [response] = await once(request, 'response');
    expect(await json(response)).toMatchObject({ reason: 'OPERATOR_CERTIFICATE_REQUIRED' });
  });
});

it('`status` says that nodes which have not restarted with tls do not use it', async () => {
  await serveNode('plain');
  const { stdout, stderr } = await run('status');
  expect(stdout + stderr).toMatch(/the server does not use TLS.*restart the nodes/s);
  expect(stdout + stderr).not.toMatch(/SSL routines|renew/i);
});

it.each([
  { where: 'beside a configuration', hasConfig: true },
  { where: 'without a configuration', hasConfig: false },
])('an untrusted node of RAFTKV_URL is blamed on RAFTKV_TLS_CA, $where', async ({ hasConfig }) => {
  const tls = { identity: await (await newAuthority()).node(1), clientCertificates: 'none' } as const;
  const { port } = await serveStore({}, new FakeReplica(), { tls });
  if (!hasConfig) rmSync('cluster.json');
  vi.stubEnv('RAFTKV_URL', `raftkvs://127.0.0.1:${port}`);
  vi.stubEnv('RAFTKV_TLS_CA', 'certs/ca.crt');
  for (const [line, code] of [
    ['cli get a', 65],
    ['usage', 1],
  ] as const) {
    const result = await run(line);
    expect(result, line).toMatchObject({ code, stderr: expect.stringContaining('not trusted; check RAFTKV_TLS_CA') });
    expect(result.stderr).not.toMatch(/not responding|tls\.ca|renew/i);
  }
});
