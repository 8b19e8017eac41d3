import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { connect, createServer } from 'node:tls';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { nodeUri } from '../../src/base/node-names.ts';
import { contextOptions, listenerOptions, type TlsIdentity } from '../../src/base/tls.ts';
import { createCa, issueKeyPair, type KeyPair } from '../../src/cli/certificates/certificate-authority.ts';
import { validateConfigObject } from '../../src/config/load.ts';
import { readNodeTls, type TlsFiles } from '../../src/config/tls-files.ts';
import { platformHas } from '../support/platform.ts';

/** Compares a node's own validation of its TLS files with what TLS actually accepts. */

const released = resolve(import.meta.dirname, '../fixtures/tls-06fd9c8');
const folder = mkdtempSync(join(tmpdir(), 'raftkv-tls-'));
afterAll(() => rmSync(folder, { recursive: true }));

const DAY_MS = 24 * 3600 * 1000;
const VALIDITY = { notBefore: new Date(Date.now() - DAY_MS), notAfter: new Date(Date.now() + DAY_MS) };
const HOST = '127.0.0.1';
const node1 = { commonName: 'node 1', uris: [nodeUri('test', 1)], hosts: [HOST] };

/** A CA and a certificate that it issued. */
interface Signed extends KeyPair {
  readonly ca: string;
}

const NAMES = ['released', 'another released', 'new', 'another new', 'of a shared name', 'of that name, too'] as const;
type Name = (typeof NAMES)[number];
const authorities = new Map<Name, Signed>();
beforeAll(async () => {
  const text = (name: string) => readFileSync(join(released, name), 'latin1');
  const made = async (name: string) => {
    const authority = await createCa(name, VALIDITY);
    return { ca: authority.cert, ...(await issueKeyPair(authority, node1, VALIDITY)) };
  };
  authorities.set('released', { ca: text('ca.crt'), cert: text('node-1.crt'), key: text('node-1.key') });
  const other = { ca: text('other-ca.crt'), cert: text('other-node-1.crt'), key: text('other-node-1.key') };
  authorities.set('another released', other);
  authorities.set('new', await made('one'));
  authorities.set('another new', await made('two'));
  authorities.set('of a shared name', await made('both'));
  authorities.set('of that name, too', await made('both'));
});

function get(name: Name): Signed {
  const found = authorities.get(name);
  if (found === undefined) throw new Error(name);
  return found;
}

function read(ca: string, { cert, key }: KeyPair): TlsFiles {
  const files = { ca, cert, key };
  for (const [name, content] of Object.entries(files)) writeFileSync(join(folder, name), content, { mode: 0o600 });
  const nodes = [1, 2].map((id) => ({ id, host: HOST, clientPort: id, peerPort: id + 2, adminPort: id + 4 }));
  const paths = { ca: join(folder, 'ca'), cert: join(folder, 'cert'), key: join(folder, 'key') };
  const { config } = validateConfigObject({ cluster: 'test', nodes, tls: paths });
  if (config.tls === undefined) throw new Error('no tls');
  return readNodeTls(config.tls, config, 1);
}

function refusal(ca: string, pair: KeyPair): string {
  try {
    read(ca, pair);
    return '';
  } catch (error) {
    return error instanceof Error ? error.message : String(error);
  }
}

/** Whether two nodes with these files accept each other. */
async function handshakes(identity: TlsIdentity): Promise<boolean> {
  const server = createServer(listenerOptions({ identity, clientCertificates: 'required' }, 'TLSv1.3'));
  await once(server.listen(0, HOST), 'listening');
  const { port } = server.address() as AddressInfo;
  const accepted = new Promise((done) => {
    server.once('secureConnection', (socket) => done(socket.destroy()));
    server.once('tlsClientError', () => done(null));
  });
  const socket = connect({ ...contextOptions(identity, 'TLSv1.3'), host: HOST, port });
  socket.on('error', () => {});
  const isAccepted = (await accepted) !== null;
  socket.destroy();
  server.close();
  return isAccepted;
}

/** Every combination of how two CAs are named and how their certificates identify them. */
const PAIRS: readonly (readonly [Name, Name])[] = [
  ['released', 'another released'],
  ['released', 'new'],
  ['new', 'released'],
  ['new', 'another new'],
  ['of a shared name', 'of that name, too'],
];

describe('two CA certificates in ca', () => {
  const predictable = PAIRS.filter(([, second]) => second !== 'another released' || platformHas('stable order of CAs'));
  it.each(predictable)('%s, then %s: a node accepts its certificate only if TLS does', async (first, second) => {
    const ca = get(first).ca + get(second).ca;
    for (const name of [first, second]) {
      const { cert, key } = get(name);
      const identity = { ca: Buffer.from(ca), cert: Buffer.from(cert), key: Buffer.from(key) };
      expect([name, refusal(ca, get(name)) === '']).toEqual([name, await handshakes(identity)]);
    }
  });

  it.each<[Name, Name]>([
    ['released', 'new'],
    ['new', 'released'],
    ['new', 'another new'],
    ['of a shared name', 'of that name, too'],
  ])('%s, then %s: both work', (first, second) => {
    const ca = get(first).ca + get(second).ca;
    for (const name of [first, second]) expect(read(ca, get(name)).warnings).toEqual([]);
  });

  it('cause a warning if TLS cannot tell them apart, even if the first issued the node certificate', () => {
    const ca = get('released').ca + get('another released').ca;
    const name = 'several CA certificates named CN=raftkv test development CA';
    expect(refusal(ca, get('another released'))).toMatch(
      `would be rejected by the cluster: ca has ${name}, and TLS tries only the first, which has not signed CN=node 1 of test`,
    );
    expect(read(ca, get('released')).warnings).toEqual([
      expect.stringMatching(`has ${name}; TLS tries only the first, so certificates issued by the others are rejected`),
    ]);
  });
});

describe('the certificate of a node', () => {
  it('can be issued by a CA that an earlier release created', async () => {
    const text = (name: string) => readFileSync(join(released, name), 'latin1');
    const authority = { cert: text('ca.crt'), key: text('ca.key') };
    expect(read(authority.cert, await issueKeyPair(authority, node1, VALIDITY)).warnings).toEqual([]);
  });

  it('is rejected unless it allows both client and server authentication', async () => {
    const authority = await createCa('one', VALIDITY);
    const forClients = await issueKeyPair(authority, { ...node1, hosts: [] }, VALIDITY);
    expect(refusal(authority.cert, forClients)).toMatch(
      'would be rejected by every other node: its extended key usage lacks client or server authentication',
    );
  });
});
