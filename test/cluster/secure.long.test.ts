import { once } from 'node:events';
import { chmodSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { get } from 'node:http';
import { connect as connectPlain } from 'node:net';
import { join } from 'node:path';
import { type ConnectionOptions, connect as connectTls } from 'node:tls';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { nodeUri } from '../../src/base/node-names.ts';
import { issueKeyPair } from '../../src/cli/certificates/certificate-authority.ts';
import { loadConfig } from '../../src/config/load.ts';
import { readOperatorTls } from '../../src/config/tls-files.ts';
import type { ClusterView } from '../../src/server/feed/types.ts';
import { newAuthority } from '../support/certificates.ts';
import { type Cluster, showLogOfFailure, startCluster, until } from '../support/cluster.ts';
import { runCommandInProcess } from '../support/command-in-process.ts';
import { PASSWORD, USER } from '../support/secure-cluster.ts';
import { TextClient } from '../support/text-client.ts';

/**
 * Tests a cluster with TLS on every port and a password, with authorized and unauthorized clients. Unauthorized clients
 * try only node 1, which runs as a process: the others have the same code and settings.
 */

const HOST = '127.0.0.1';
const SERVED = /VERSION|STORED|VALUE|ERROR|STAT|HTTP\/1|"live"/;
const login = (password: string) => `set x 0 0 ${USER.length + 1 + password.length}\r\n${USER} ${password}\r\n`;
const httpGet = (path: string) => `GET ${path} HTTP/1.1\r\nHost: ${HOST}\r\nConnection: close\r\n\r\n`;
const WORDS = ['version\r\n', 'set a 0 0 1\r\nx\r\n', login(PASSWORD), 'GET /livez HTTP/1.1\r\nHost: x\r\n\r\n'];

let cluster: Cluster;
let member: ConnectionOptions;
showLogOfFailure(() => cluster);
beforeAll(async () => {
  cluster = await startCluster({ secure: true, inProcess: (id) => id !== 1 });
  const { config } = loadConfig({ file: cluster.file, environment: {} });
  if (config.tls === undefined) throw new Error('no tls');
  member = { ...readOperatorTls(config.tls, config) };
});
afterAll(() => cluster?.stop());

/** Returns everything received until the server closes. Connection errors are ignored. */
function hear(port: number, text: string, tls: ConnectionOptions | null): Promise<string> {
  const address = { host: HOST, port, allowHalfOpen: true };
  const socket = tls === null ? connectPlain(address) : connectTls({ ...address, ...tls, rejectUnauthorized: false });
  const talker = new TextClient(socket);
  talker.end(text);
  return talker.rest().finally(() => talker.destroy());
}

async function expectHealthy(): Promise<void> {
  for (const { id } of cluster.nodes) {
    const client = await cluster.connect(id);
    expect(await client.set(`healthy${id}`, 'yes')).toBe('STORED');
    expect((await cluster.status(id))?.leader).toBeGreaterThan(0);
    client.destroy();
  }
}

describe('a cluster with TLS everywhere and a password', () => {
  it('serves authorized clients through every node, even when its leader is killed', async () => {
    await expectHealthy();
    const leader = await cluster.leader();
    const [other = 0] = cluster.running().filter((id) => id !== leader);
    const client = await cluster.connect(other);
    expect(await client.set('a', 'before')).toBe('STORED');
    await cluster.kill(leader);
    expect(await client.set('b', 'after')).toBe('STORED');
    expect(await client.get('a')).toBe('before');
    await cluster.start(leader);
    await cluster.serving(leader);
    await expectHealthy();
  });

  it('shows its status to an operator with a certificate', async () => {
    const { stdout } = await cluster.command('status', '--json');
    const status = JSON.parse(stdout);
    expect(status.serves).toBe(true);
    expect(status.nodes.map((node: { reachable: boolean }) => node.reachable)).toEqual([true, true, true]);
  });

  it('shows the whole cluster to an operator through any node', async () => {
    const socket = connectTls({ host: HOST, port: cluster.node(2).adminPort, ...member });
    socket.setEncoding('utf8').write(httpGet('/events'));
    // On a busy machine the first view arrives before the other nodes have responded.
    let text = '';
    let view: ClusterView | null = null;
    for await (const chunk of socket) {
      text += chunk;
      view = JSON.parse([...text.matchAll(/^data: (.*)\n/gm)].at(-1)?.[1] ?? 'null');
      if (view?.nodes.every(({ sample }) => sample?.ready)) break;
    }
    expect(view).toMatchObject({ cluster: 'test', seenBy: 2, voters: [1, 2, 3] });
    // Test certificates are valid for one day.
    const expiring = [1, 2, 3].map((id) => expect.stringContaining(`the certificate of node ${id} expires in`));
    expect(view?.healthProblems).toEqual(expiring);
  });

  const outsiders: readonly [who: string, tls: () => Promise<ConnectionOptions | null>][] = [
    ['plain text', async () => null],
    ['no certificate', async () => ({})],
    ['a certificate of another authority', async () => ({ ...(await (await newAuthority('other')).node(2)) })],
  ];
  it('serves `raftkv cli`, which takes its certificate and its password from the configuration', async () => {
    // The command's timeout is fixed, and a slow machine can exceed it.
    const cli = (file: string, ...words: string[]) =>
      until('`raftkv cli` to finish within its timeout', async () => {
        const result = await runCommandInProcess(['cli', ...words, '--config', file]);
        return /NOT_DONE|OUTCOME_UNKNOWN/.test(result.stderr) ? undefined : result;
      });
    expect(await cli(cluster.operatorFile, 'set', 'cli', 'two words', '--ttl', '60')).toMatchObject({
      code: 0,
      stdout: 'stored\n',
    });
    expect(await cli(cluster.operatorFile, 'get', 'cli')).toEqual({ code: 0, stdout: 'two words', stderr: '' });
    expect(await cli(cluster.operatorFile, 'get', 'missing')).toEqual({ code: 1, stdout: '', stderr: 'not found\n' });
    // 127.0.0.1 as an IPv6 address, which no certificate contains.
    const moved = join(cluster.folder, 'moved.json');
    writeFileSync(moved, readFileSync(cluster.operatorFile, 'utf8').replaceAll('"127.0.0.1"', '"::ffff:127.0.0.1"'));
    expect(await cli(moved, 'get', 'cli')).toMatchObject({
      code: 0,
      stdout: 'two words',
    });
  });

  it('accepts `raftkv bench` with the same credentials', async () => {
    const options = ['--seconds', '1', '--warmup', '0', '--rate', '100', '--keys', '100', '--json'];
    const { code, stdout, stderr } = await cluster.command('bench', ...options);
    expect([code, stderr]).toEqual([0, '']);
    const { total, warnings } = JSON.parse(stdout);
    expect(total).toMatchObject({ errors: 0, misses: 0 });
    // The other warnings are about the speed of the machine.
    expect(warnings).not.toContainEqual(expect.stringContaining('could not be removed'));
  });

  it('accepts `raftkv copy` with the same credentials, as source and as destination', async () => {
    const source = `127.0.0.1:${cluster.node(1).clientPort}`;
    const access = ['--from-tls', '--from-auth-file', join(cluster.folder, 'passwords')];
    // The command detects this only by writing through one end and reading through the other.
    expect(await cluster.command('copy', '--from', source, ...access)).toEqual({
      code: 2,
      stdout: '',
      stderr: `raftkv: ${source} belongs to cluster test itself\n`,
    });
  });

  it.each(outsiders)('serves only probes to a client with %s', async (_, identity) => {
    const tls = await identity();
    const { clientPort, peerPort, adminPort } = cluster.node(1);
    for (const port of [clientPort, peerPort, ...(tls === null ? [adminPort] : [])]) {
      for (const words of WORDS) expect(await hear(port, words, tls)).not.toMatch(SERVED);
    }
    if (tls !== null) {
      // Orchestrators present no certificate.
      expect(await hear(adminPort, httpGet('/readyz'), tls)).toMatch(/^HTTP\/1.1 200 .*"ready":true/s);
      for (const path of ['/status', '/events', '/members', '/snapshot', '/check', '/'])
        expect(await hear(adminPort, httpGet(path), tls)).toMatch(/^HTTP\/1.1 403 .*certificate of an operator/s);
    }
    expect(cluster.lines().join('\n')).toMatch(/TLS_REFUSED/);
    await expectHealthy();
  });

  it('reveals nothing on the admin port to a client certificate', async () => {
    const pem = (name: string) => readFileSync(join(cluster.folder, 'certs', name));
    const client = { ca: pem('ca.crt'), cert: pem('client.crt'), key: pem('client.key') };
    expect(await hear(cluster.node(1).clientPort, login(PASSWORD), client)).toBe('STORED\r\n');
    expect(await hear(cluster.node(1).adminPort, httpGet('/snapshot'), client)).toMatch(/^HTTP\/1.1 403 /);
    expect(await hear(cluster.node(1).adminPort, httpGet('/status'), member)).toMatch(/^HTTP\/1.1 200 /);
  });

  it('opens no debugger on SIGUSR1', async () => {
    process.kill(cluster.pid(1), 'SIGUSR1');
    await expectHealthy();
    expect(cluster.lines().join('\n')).not.toMatch(/Debugger/);
  });

  it('keeps its files private', async () => {
    const openOnes = readdirSync(cluster.directory(1), { recursive: true, encoding: 'utf8' })
      .map((name) => join(cluster.directory(1), name))
      .filter((path) => (statSync(path, { throwIfNoEntry: false })?.mode ?? 0) & 0o077);
    expect(openOnes).toEqual([]);
    await cluster.kill(2);
    chmodSync(cluster.directory(2), 0o755);
    await cluster.start(2);
    await cluster.serving(2);
    expect(cluster.lines().join('\n')).toMatch(
      /dataDir: \S+node-2 is readable by every user on this machine; chmod 700 it/,
    );
  });

  it('serves nothing to a client with a valid certificate but a missing or wrong password', async () => {
    const { clientPort } = cluster.node(1);
    expect(await hear(clientPort, 'get a\r\n', member)).toBe('CLIENT_ERROR unauthenticated\r\n');
    expect(await hear(clientPort, `${login('wrong')}get a\r\n`, member)).toBe(
      'CLIENT_ERROR authentication failure\r\nCLIENT_ERROR unauthenticated\r\n',
    );
  });

  it('reveals nothing to a client that connects to the peer port', async () => {
    for (const words of WORDS) expect(await hear(cluster.node(1).peerPort, words, member)).not.toMatch(SERVED);
    await expectHealthy();
  });

  it('serves no plain HTTP on any port', async () => {
    for (const { clientPort, peerPort, adminPort } of cluster.nodes) {
      for (const port of [clientPort, peerPort, adminPort]) {
        const answered = await new Promise((resolve) => {
          const request = get({ host: HOST, port, path: '/status', agent: false, timeout: 3000 }, () => resolve(true));
          request.on('timeout', () => request.destroy());
          request.on('error', () => resolve(false));
        });
        expect(answered).toBe(false);
      }
    }
  });

  it('reloads its certificate when the files change', async () => {
    const file = (name: string) => join(cluster.folder, 'certs', name);
    const validity = { notBefore: new Date(Date.now() - 60_000), notAfter: new Date(Date.now() + 3_600_000) };
    const authority = { cert: readFileSync(file('ca.crt'), 'utf8'), key: readFileSync(file('ca.key'), 'utf8') };
    const request = { commonName: 'renewed', uris: [nodeUri('test', 1)], hosts: [HOST] };
    const { cert, key } = await issueKeyPair(authority, request, validity);
    writeFileSync(file('node-1.key'), key);
    writeFileSync(file('node-1.crt'), cert);
    const nameShown = async () => {
      const socket = connectTls({ host: HOST, port: cluster.node(1).adminPort, ...member });
      await once(socket, 'secureConnect');
      const { CN } = socket.getPeerCertificate().subject;
      socket.destroy();
      return CN;
    };
    await until('the new certificate', async () => (await nameShown()) === 'renewed' || undefined);
    await expectHealthy();
  });

  it('reloads its password on SIGHUP, and keeps the old one if the file is invalid', async () => {
    const { clientPort } = cluster.node(1);
    const file = join(cluster.folder, 'passwords');
    writeFileSync(file, 'no colon\n');
    process.kill(cluster.pid(1), 'SIGHUP');
    await until('the warning', async () => /AUTH_FILE_INVALID/.test(cluster.lines().join('\n')) || undefined);
    expect(cluster.lines().join('\n')).not.toMatch(/no colon\b.*no colon\b/);
    expect(await hear(clientPort, login(PASSWORD), member)).toBe('STORED\r\n');
    writeFileSync(file, `${USER}:countess\n`);
    process.kill(cluster.pid(1), 'SIGHUP');
    await until(
      'the new password',
      async () => (await hear(clientPort, login('countess'), member)) === 'STORED\r\n' || undefined,
    );
    expect(await hear(clientPort, login(PASSWORD), member)).toBe('CLIENT_ERROR authentication failure\r\n');
    writeFileSync(file, `${USER}:${PASSWORD}\n`);
    process.kill(cluster.pid(1), 'SIGHUP');
    await until(
      'the old password',
      async () => (await hear(clientPort, login(PASSWORD), member)) === 'STORED\r\n' || undefined,
    );
  });
});
