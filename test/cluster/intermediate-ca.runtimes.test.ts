import { X509Certificate } from 'node:crypto';
import { mkdirSync, writeFileSync } from 'node:fs';
import { get } from 'node:https';
import { join } from 'node:path';
import { type ConnectionOptions, connect as connectTls } from 'node:tls';
import { afterEach, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { systemClock } from '../../src/base/clock.ts';
import { nodeUri, operatorUri } from '../../src/base/node-names.ts';
import { withTrustAnchors } from '../../src/base/trust-anchors.ts';
import { issueKeyPair, type KeyPair } from '../../src/cli/certificates/certificate-authority.ts';
import { openSocket } from '../../src/client/nodes/socket.ts';
import { loadConfig } from '../../src/config/load.ts';
import { createTlsSockets } from '../../src/transport/sockets.ts';
import { connectPatiently } from '../support/client-port.ts';
import { type Cluster, createCluster, showLogOfFailure } from '../support/cluster.ts';
import { createCompanyCas } from '../support/company-cas.ts';
import { hasOpenssl } from '../support/openssl.ts';

const IDS = [1, 2];
const DAY_MS = 24 * 3600 * 1000;
const TLS = {
  ca: 'certs/ca.crt',
  cert: 'certs/node-{id}.crt',
  key: 'certs/node-{id}.key',
  clientCert: 'certs/admin.crt',
  clientKey: 'certs/admin.key',
};

let cas: ReturnType<typeof createCompanyCas>;
let cluster: Cluster;
showLogOfFailure(() => cluster);

const clusterName = () => loadConfig({ file: cluster.file, environment: {} }).config.cluster;

/** The certificate comes with its whole chain, as a company's CA delivers it. */
async function issue(ca: KeyPair, uri = operatorUri(clusterName())): Promise<KeyPair> {
  const validity = { notBefore: new Date(Date.now() - DAY_MS), notAfter: new Date(Date.now() + 90 * DAY_MS) };
  const { cert, key } = await issueKeyPair(ca, { commonName: 'test', uris: [uri], hosts: ['127.0.0.1'] }, validity);
  return { cert: cert + ca.cert + cas.root.cert, key };
}

async function writeCertificates(trusted: readonly KeyPair[], issuer: KeyPair): Promise<void> {
  const pairs = new Map([['admin', await issue(issuer)]]);
  for (const id of IDS) pairs.set(`node-${id}`, await issue(issuer, nodeUri(clusterName(), id)));
  const write = (name: string, text: string) =>
    writeFileSync(join(cluster.folder, 'certs', name), text, { mode: 0o600 });
  write('ca.crt', trusted.map(({ cert }) => cert).join(''));
  for (const [name, { cert, key }] of pairs) {
    write(`${name}.crt`, cert);
    write(`${name}.key`, key);
  }
}

async function create(trusted: readonly KeyPair[], issuer = cas.ours): Promise<void> {
  cluster = await createCluster({ nodes: IDS.length, inProcess: true, httpOrigins: [], settings: { tls: TLS } });
  mkdirSync(join(cluster.folder, 'certs'));
  await writeCertificates(trusted, issuer);
}

async function start(trusted: readonly KeyPair[], issuer = cas.ours): Promise<void> {
  await create(trusted, issuer);
  await Promise.all(IDS.map((id) => cluster.start(id)));
  await Promise.all(IDS.map((id) => cluster.serving(id)));
}

function respondsToText(options: ConnectionOptions): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connectTls(options, () => socket.end('version\r\n'));
    socket.on('data', () => resolve(true)).on('error', () => {});
    socket.on('close', () => resolve(false));
  });
}

function respondsToHttp(options: ConnectionOptions, path: string): Promise<boolean> {
  return new Promise((resolve) => {
    const request = get({ ...options, path, agent: false }, (response) =>
      resolve(response.resume().statusCode === 200),
    );
    request.on('error', () => resolve(false));
  });
}

/** Which of node 1's ports serve an operator whose certificate is from `ca`. */
async function portsOpenTo(ca: KeyPair): Promise<string[]> {
  const { clientPort, httpPort, adminPort } = cluster.node(1);
  const options = { host: '127.0.0.1', ca: cas.root.cert, ...(await issue(ca)) };
  const results = {
    client: await respondsToText({ ...options, port: clientPort }),
    http: await respondsToHttp({ ...options, port: httpPort }, '/items'),
    admin: await respondsToHttp({ ...options, port: adminPort }, '/status'),
  };
  return Object.entries(results).flatMap(([name, isOpen]) => (isOpen ? [name] : []));
}
const ALL_PORTS = ['client', 'http', 'admin'];

async function connectTrusting(ca: ConnectionOptions['ca'], timeoutMs = 60_000) {
  const client = connectPatiently({ nodes: cluster.addresses, timeoutMs, tls: { ca, ...(await issue(cas.ours)) } });
  client.on('error', () => {});
  onTestFinished(() => client.close());
  return client;
}

/** Whether the client library's socket accepts the certificate of node 1. */
function trustsNode(tls: ConnectionOptions): Promise<boolean> {
  const socket = openSocket({ address: { host: '127.0.0.1', port: cluster.node(1).clientPort } }, tls);
  return new Promise<boolean>((resolve) => {
    socket.on('secureConnect', () => resolve(true)).on('error', () => resolve(false));
  }).finally(() => socket.destroy());
}

const startOf = ({ cert }: KeyPair) => Date.parse(new X509Certificate(cert).validFrom);

/** Sets the time for raftkv, but not for OpenSSL. */
function setWallClock(nowMs: number): void {
  const clock = vi.spyOn(Date, 'now').mockReturnValue(nowMs);
  onTestFinished(() => clock.mockRestore());
}

describe.runIf(hasOpenssl)('a cluster whose CA is an intermediate', () => {
  beforeAll(() => {
    cas = createCompanyCas();
  });
  afterEach(() => cluster.stop());

  it('serves clients and commands that trust only that CA', async () => {
    await start([cas.ours]);
    for (const ca of [cas.ours.cert, Buffer.from(cas.ours.cert), [cas.next.cert, Buffer.from(cas.ours.cert)]])
      await (await connectTrusting(ca)).set('a', 'one');
    expect(await cluster.command('cli', 'get', 'a')).toMatchObject({ code: 0, stdout: expect.stringContaining('one') });
    const save = ['snapshot', 'save', join(cluster.folder, 'backup')];
    const bench = ['bench', '--seconds', '1', '--warmup', '0', '--connections', '2', '--keys', '10', '--rate', '20'];
    for (const command of [save, bench]) expect(await cluster.command(...command)).toMatchObject({ code: 0 });
  });

  it("admits no certificate of a sibling CA, and is not trusted by that CA's clients", async () => {
    await start([cas.ours]);
    expect(await portsOpenTo(cas.ours)).toEqual(ALL_PORTS);
    expect(await portsOpenTo(cas.sibling)).toEqual([]);
    expect(await portsOpenTo(cas.root)).toEqual([]);

    const peer = await issue(cas.sibling, nodeUri(clusterName(), 2));
    await respondsToText({ host: '127.0.0.1', port: cluster.node(1).peerPort, ca: cas.root.cert, ...peer });
    await expect.poll(() => cluster.log()).toMatch(/refused a connection to the peer port.*certificate was rejected/);

    const client = await connectTrusting(cas.sibling.cert);
    await expect(client.get('a')).rejects.toThrow(/certificate is not trusted/);
  });

  it('rotates to another intermediate without a restart', async () => {
    await start([cas.ours]);
    await writeCertificates([cas.next, cas.ours], cas.ours);
    await expect.poll(() => portsOpenTo(cas.next)).toEqual(ALL_PORTS);
    expect(await portsOpenTo(cas.ours)).toEqual(ALL_PORTS);
    await writeCertificates([cas.next], cas.next);
    await expect.poll(() => portsOpenTo(cas.ours)).toEqual([]);
    expect(await portsOpenTo(cas.next)).toEqual(ALL_PORTS);
    expect(await portsOpenTo(cas.sibling)).toEqual([]);
    // Node 2 can serve again only after a new handshake on the peer port.
    await cluster.kill(2);
    await cluster.start(2);
    await cluster.serving(2);
  });

  it('is not trusted by a client for which the CA has expired', async () => {
    await start([cas.ours]);
    const options = {
      host: '127.0.0.1',
      port: cluster.node(1).clientPort,
      ca: cas.ours.cert,
      ...(await issue(cas.ours)),
    };
    expect(await respondsToText(withTrustAnchors(options))).toBe(true);
    const later = vi.spyOn(Date, 'now').mockReturnValue(Date.now() + 31 * DAY_MS);
    const expired = withTrustAnchors(options);
    later.mockRestore();
    expect(await respondsToText(expired)).toBe(false);
  });

  it.each([
    ['serverAuth', []],
    ['emailProtection', []],
    ['clientAuth', ALL_PORTS],
    ['anyExtendedKeyUsage', ALL_PORTS],
  ])('admits the clients of another CA for %s to the ports %j', async (purposes, ports) => {
    const other = createCompanyCas(purposes).next;
    await start([cas.ours, other]);
    expect(await portsOpenTo(other)).toEqual(ports);
    expect(await portsOpenTo(cas.ours)).toEqual(ALL_PORTS);
  });

  it('serves if that CA may issue for servers and clients', async () => {
    const { ours } = createCompanyCas('serverAuth,clientAuth');
    await start([ours], ours);
    expect(await cluster.command('cli', 'set', 'a', 'one')).toMatchObject({ code: 0 });
  });

  it('does not start if that CA may issue only for servers', async () => {
    const { ours } = createCompanyCas('serverAuth');
    await create([ours], ours);
    await expect(cluster.start(1)).rejects.toThrow(/extended key usage of CN=ours lacks client authentication/);
  });

  it('admits the clients of the next CA from its start date to its end, without a reload', async () => {
    await expect.poll(() => Date.now()).toBeGreaterThan(startOf(cas.ours) + 2_000);
    const { next } = createCompanyCas();
    setWallClock(startOf(next) - 1);
    await start([cas.ours, next]);
    expect(await portsOpenTo(next)).toEqual([]);
    setWallClock(startOf(next));
    expect(await portsOpenTo(next)).toEqual(ALL_PORTS);
    const certificate = await issue(next);
    setWallClock(startOf(next) + 31 * DAY_MS);
    const address = { host: '127.0.0.1', port: cluster.node(1).clientPort };
    expect(await respondsToText({ ...address, ca: cas.root.cert, ...certificate })).toBe(false);
  });

  it('is trusted by a running client from the start date of the CA to its end', async () => {
    await start([cas.ours]);
    const tls = { ca: cas.ours.cert, ...(await issue(cas.ours)) };
    const trustsAfter = (elapsedMs: number) => {
      const clock = vi.spyOn(Date, 'now').mockReturnValue(startOf(cas.ours) + elapsedMs);
      const result = trustsNode(tls);
      clock.mockRestore();
      return result;
    };
    expect({
      before: await trustsAfter(-1),
      during: await trustsAfter(0),
      after: await trustsAfter(31 * DAY_MS),
    }).toEqual({ before: false, during: true, after: false });
  });

  it('is trusted by a dialing peer from the start date of the CA', async () => {
    await start([cas.ours]);
    const { cert, key } = await issue(cas.ours, nodeUri(clusterName(), 2));
    const identity = { ca: Buffer.from(cas.ours.cert), cert: Buffer.from(cert), key: Buffer.from(key) };
    const guard = { clock: systemClock, rateLimitedLog: { warn() {} }, portName: 'the peer port' };
    setWallClock(startOf(cas.ours) - 1);
    const sockets = await createTlsSockets(identity, clusterName(), guard);
    const opens = () =>
      new Promise<boolean>((resolve) => {
        const socket = sockets.dial({ id: 1, host: '127.0.0.1', port: cluster.node(1).peerPort }, () => {
          socket.destroy();
          resolve(true);
        });
        socket.on('error', () => resolve(false));
      });
    expect(await opens()).toBe(false);
    setWallClock(startOf(cas.ours));
    expect(await opens()).toBe(true);
  });

  it.each([
    ['the root', ['root']],
    ['the root and the intermediate', ['ours', 'root']],
  ] as const)('admits everything below the root if it trusts %s', async (_, names) => {
    const trusted = names.map((name) => cas[name]);
    await start(trusted);
    await (await connectTrusting(trusted.map(({ cert }) => cert).join(''))).set('a', 'one');
    expect(await portsOpenTo(cas.sibling)).toEqual(ALL_PORTS);
  });
});
