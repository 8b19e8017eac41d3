import { createPrivateKey, X509Certificate } from 'node:crypto';
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { isNodeCertificate, nodeUri } from '../../../../src/base/node-names.ts';
import { certsCommand } from '../../../../src/cli/commands/certs.ts';
import { loadConfig } from '../../../../src/config/load.ts';
import type { TlsConfig } from '../../../../src/config/schema.ts';
import { readNodeTls, readOperatorTls } from '../../../../src/config/tls-files.ts';
import { EXPIRED, newAuthority } from '../../../support/certificates.ts';
import { platformHas } from '../../../support/platform.ts';

const DAY_MS = 24 * 3600 * 1000;
const HOSTS = ['10.1.2.3', 'fe80::1:0:ff', 'two.example.org'];
let folder: string;
let file: string;
let out: string;
let printed = '';

beforeAll(async () => {
  folder = mkdtempSync(join(tmpdir(), 'raftkv-certs-'));
  file = join(folder, 'cluster.json');
  out = join(folder, 'made', 'certs');
  const nodes = HOSTS.map((host, i) => ({ id: i + 1, host, clientPort: 1, peerPort: 2, adminPort: 3 }));
  writeFileSync(file, JSON.stringify({ cluster: 'demo', nodes }));
  const write = vi.spyOn(process.stdout, 'write').mockImplementation((text) => {
    printed += text;
    return true;
  });
  await certsCommand({ config: file, out, days: 90 });
  write.mockRestore();
});
afterAll(() => rmSync(folder, { recursive: true }));

const read = (name: string) => readFileSync(join(out, name));
const certificate = (name: string) => new X509Certificate(read(`${name}.crt`));

/** Adds the printed `tls` setting to the configuration, as the output instructs. */
function configured(changes: Partial<TlsConfig> = {}) {
  const { tls } = JSON.parse(`{${printed.slice(printed.indexOf('"tls"'))}}`);
  const content = JSON.parse(readFileSync(file, 'utf8'));
  const secured = join(folder, 'secured.json');
  writeFileSync(secured, JSON.stringify({ ...content, tls: { ...tls, ...changes } }));
  const { config } = loadConfig({ file: secured, environment: {} });
  if (config.tls === undefined) throw new Error('no tls');
  return { config, tls: config.tls };
}

describe('raftkv certs', () => {
  it('creates a CA and node, operator and client certificates, with owner-only keys', () => {
    const names = ['admin', 'ca', 'client', 'node-1', 'node-2', 'node-3'];
    expect(readdirSync(out).sort()).toEqual(names.flatMap((name) => [`${name}.crt`, `${name}.key`]).sort());
    for (const name of names) {
      if (platformHas('file modes')) expect(statSync(join(out, `${name}.key`)).mode & 0o777).toBe(0o600);
      expect(certificate(name).checkPrivateKey(createPrivateKey(read(`${name}.key`)))).toBe(true);
      expect(certificate(name).verify(certificate('ca').publicKey)).toBe(true);
      const daysLeft = (Date.parse(certificate(name).validTo) - Date.now()) / DAY_MS;
      // The CA outlives the certificates, so that they can be renewed.
      expect(Math.round(daysLeft)).toBe(name === 'ca' ? 900 : 90);
    }
    if (platformHas('file modes')) expect(statSync(out).mode & 0o777).toBe(0o700);
    expect(printed).toContain('90 days (the CA for 900)');
    expect(new Set(names.map((name) => certificate(name).serialNumber)).size).toBe(names.length);
  });

  it('keeps extra hosts for renewed and added certificates, until they are removed from the file', async () => {
    const write = vi.spyOn(process.stdout, 'write').mockReturnValue(true);
    const options = { config: file, out: join(folder, 'extra'), days: 90 };
    const path = (name: string) => join(options.out, name);
    const namesOfNode2 = () =>
      ['kv', 'kv-1.shop', 'kv-2.shop'].filter((name) =>
        new X509Certificate(readFileSync(path('node-2.crt'))).checkHost(name),
      );
    await certsCommand({ ...options, extraHosts: ['kv', 'kv-{id}.shop'] });
    expect(namesOfNode2()).toEqual(['kv', 'kv-2.shop']);
    await expect(certsCommand({ ...options, extraHosts: ['x'] })).rejects.toMatchObject({ code: 'CERTIFICATES_EXIST' });
    await certsCommand({ ...options, renew: true });
    expect(namesOfNode2()).toEqual(['kv', 'kv-2.shop']);
    for (const name of ['node-2.crt', 'node-2.key']) rmSync(path(name));
    await certsCommand({ ...options, missing: true });
    expect(namesOfNode2()).toEqual(['kv', 'kv-2.shop']);
    await certsCommand({ ...options, renew: true, extraHosts: ['kv', 'kv-1.shop'] });
    expect(namesOfNode2()).toEqual(['kv', 'kv-1.shop', 'kv-2.shop']);
    expect(write.mock.lastCall?.[0]).toContain('Extra hosts: kv, kv-{id}.shop, kv-1.shop\n');
    writeFileSync(path('extra-hosts.txt'), 'kv\n');
    await certsCommand({ ...options, renew: true });
    expect(namesOfNode2()).toEqual(['kv']);

    writeFileSync(path('extra-hosts.txt'), 'kv-{id}:11211\n');
    await expect(certsCommand({ ...options, renew: true })).rejects.toThrow(/extra-hosts\.txt.*without a port/);
  });

  it('includes the identity and hosts of each node', () => {
    for (const id of [1, 2, 3]) {
      const { subjectAltName } = certificate(`node-${id}`);
      for (const other of [1, 2, 3]) expect(isNodeCertificate(subjectAltName, 'demo', other)).toBe(other === id);
      expect(isNodeCertificate(subjectAltName, 'other', id)).toBe(false);
      expect(certificate(`node-${id}`).checkIP('127.0.0.1')).toBeTruthy();
    }
    expect(certificate('node-1').checkIP('10.1.2.3')).toBeTruthy();
    expect(certificate('node-2').checkIP('fe80::1:0:ff')).toBeTruthy();
    expect(certificate('node-2').checkIP('::1')).toBeTruthy();
    expect(certificate('node-3').checkHost('two.example.org')).toBeTruthy();
    expect(certificate('client').subjectAltName).toBeUndefined();
    expect(certificate('admin').subjectAltName).toBe('URI:raftkv://demo/admin');
    expect(certificate('ca').ca).toBe(true);
    expect(certificate('node-1').ca).toBe(false);
  });

  it('--missing issues certificates for added nodes from the existing CA, and changes no others', async () => {
    const more = join(folder, 'more.json');
    const content = JSON.parse(readFileSync(file, 'utf8'));
    const added = { id: 4, host: 'four.example.org', clientPort: 1, peerPort: 2, adminPort: 3 };
    writeFileSync(more, JSON.stringify({ ...content, nodes: [...content.nodes, added] }));
    const before = ['ca.crt', 'node-1.crt', 'client.key'].map(read);
    const write = vi.spyOn(process.stdout, 'write').mockImplementation(() => true);
    await certsCommand({ config: more, out, days: 30, missing: true });
    await certsCommand({ config: more, out, days: 30, missing: true });
    const elsewhere = certsCommand({ config: more, out: join(folder, 'none'), days: 30, missing: true });
    await expect(elsewhere).rejects.toMatchObject({ code: 'TLS_INVALID' });
    rmSync(join(out, 'node-4.crt'));
    const halved = certsCommand({ config: more, out, days: 30, missing: true });
    await expect(halved).rejects.toMatchObject({ code: 'CERTIFICATES_EXIST' });
    rmSync(join(out, 'node-4.key'));
    await certsCommand({ config: more, out, days: 30, missing: true });
    write.mockRestore();
    expect(certificate('node-4').verify(certificate('ca').publicKey)).toBe(true);
    expect(certificate('node-4').checkIssued(certificate('ca'))).toBe(true);
    expect(certificate('node-4').checkPrivateKey(createPrivateKey(read('node-4.key')))).toBe(true);
    expect(isNodeCertificate(certificate('node-4').subjectAltName, 'demo', 4)).toBe(true);
    if (platformHas('file modes')) expect(statSync(join(out, 'node-4.key')).mode & 0o777).toBe(0o600);
    expect(['ca.crt', 'node-1.crt', 'client.key'].map(read)).toEqual(before);
    for (const kind of ['crt', 'key']) rmSync(join(out, `node-4.${kind}`));
  });

  it('writes nothing if any file would be overwritten', async () => {
    rmSync(join(out, 'node-3.crt'));
    const before = read('ca.crt');
    await expect(certsCommand({ config: file, out, days: 90 })).rejects.toMatchObject({ code: 'CERTIFICATES_EXIST' });
    expect(read('ca.crt')).toEqual(before);
    expect(readdirSync(out)).not.toContain('node-3.crt');
  });

  it('prints a tls setting that a node accepts', () => {
    const { config, tls } = configured();
    expect(readNodeTls(tls, config, 1)).toMatchObject({ identity: { cert: read('node-1.crt') }, warnings: [] });
    expect(readOperatorTls(tls, config).cert).toEqual(read('admin.crt'));
  });
});

describe('the TLS files', () => {
  it.each([
    [{ cert: 'made/certs/node-2.crt', key: 'made/certs/node-2.key' }, /node-2.crt is not the certificate of node 1/],
    [{ cert: 'made/certs/client.crt', key: 'made/certs/client.key' }, /client.crt is not the certificate of node 1/],
    [{ key: 'made/certs/node-2.key' }, /node-2.key is not the key of .*node-1.crt/],
    [{ key: 'made/certs/none.key' }, /none.key cannot be used: it does not exist/],
    [{ ca: 'cluster.json' }, /cluster.json cannot be used: /],
  ])('are rejected at startup if they are %j', (changes, message) => {
    const { config, tls } = configured(changes);
    expect(() => readNodeTls(tls, config, 1)).toThrow(expect.objectContaining({ code: 'TLS_INVALID' }));
    expect(() => readNodeTls(tls, config, 1)).toThrow(message);
  });

  it('are rejected if a command would present a plain client certificate', () => {
    const { config, tls } = configured({ clientCert: 'made/certs/client.crt', clientKey: 'made/certs/client.key' });
    expect(() => readOperatorTls(tls, config)).toThrow(/client.crt is not the certificate of an operator/);
  });

  it.each<[what: string, ca: () => Promise<string | Buffer>, message: RegExp]>([
    [
      'another authority',
      async () => (await newAuthority()).client().then(({ ca }) => ca),
      /no CA certificate in ca has signed/,
    ],
    [
      'half an authority behind it',
      async () => `${read('ca.crt')}${`${read('ca.crt')}`.slice(0, 300)}`,
      /an incomplete PEM block/,
    ],
    [
      'a damaged authority behind it',
      async () => `${read('ca.crt')}${`${read('ca.crt')}`.replace('MII', 'AAA')}`,
      /cannot be used/,
    ],
    ['no authority', async () => read('node-1.key'), /has no certificate/],
  ])('are rejected if ca has %s', async (_what, ca, message) => {
    writeFileSync(join(folder, 'other.crt'), await ca());
    const { config, tls } = configured({ ca: 'other.crt' });
    expect(() => readNodeTls(tls, config, 1)).toThrow(message);
  });

  it('may contain several CAs with text around them', async () => {
    const other = await (await newAuthority()).client();
    writeFileSync(join(folder, 'other.crt'), `Old and new:\n${other.ca}\r\nnew:\n${read('ca.crt')}\nend\n`);
    const { config, tls } = configured({ ca: 'other.crt' });
    expect(readNodeTls(tls, config, 1).warnings).toEqual([]);
  });

  it('are rejected if the certificate has expired', async () => {
    const authority = await newAuthority();
    const uris = [nodeUri('demo', 1)];
    const expired = await authority.issue({ commonName: 'node 1', uris, hosts: ['localhost'], validity: EXPIRED });
    for (const [name, pem] of Object.entries(expired))
      writeFileSync(join(folder, `expired.${name}`), pem, { mode: 0o600 });
    const { config, tls } = configured({ ca: 'expired.ca', cert: 'expired.cert', key: 'expired.key' });
    expect(() => readNodeTls(tls, config, 1)).toThrow(/CN=node 1 expired on/);
  });

  it("default to a node's files for an operator without a client certificate", () => {
    const { config } = configured();
    const { clientCert: _cert, clientKey: _key, ...tls } = config.tls ?? { ca: '', cert: '', key: '' };
    expect(readOperatorTls(tls as TlsConfig, config).cert).toEqual(read('node-1.crt'));
  });
});
