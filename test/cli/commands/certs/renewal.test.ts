import { execFileSync } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { chmodSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { afterAll, beforeEach, describe, expect, it } from 'vitest';
import { nodeUri } from '../../../../src/base/node-names.ts';
import { parseCertificates } from '../../../../src/config/pem.ts';
import { runCommandInProcess } from '../../../support/command-in-process.ts';
import { copyTree } from '../../../support/copy-tree.ts';
import { hasOpenssl, verifyStrictly } from '../../../support/openssl.ts';
import { platformHas } from '../../../support/platform.ts';

/** Certificate renewal and CA rotation, including for files created by version 0.1.0. */

const released = resolve(import.meta.dirname, '../../../fixtures/tls-06fd9c8');
const CERTIFICATES = ['node-1', 'node-2', 'node-3', 'admin', 'client'];
const folder = mkdtempSync(join(tmpdir(), 'raftkv-renewal-'));
const file = join(folder, 'cluster.json');
const out = join(folder, 'tls');
afterAll(() => rmSync(folder, { recursive: true }));

function writeConfig(cluster: string): void {
  const nodes = [1, 2, 3].map((id) => ({ id, host: '127.0.0.1', clientPort: id, peerPort: id + 3, adminPort: id + 6 }));
  writeFileSync(file, JSON.stringify({ cluster, nodes }));
}
beforeEach(() => {
  writeConfig('test');
  rmSync(out, { recursive: true, force: true });
  copyTree(released, out);
});

const certs = (...options: string[]) => runCommandInProcess(['certs', '--config', file, '--out', out, ...options]);
const read = (name: string) => readFileSync(join(out, name), 'latin1');
const authorities = () => parseCertificates(read('ca.crt'));
const isSignedBy = (name: string, authority: X509Certificate | undefined) =>
  authority !== undefined && new X509Certificate(read(`${name}.crt`)).verify(authority.publicKey);

async function succeed(...options: string[]): Promise<string> {
  const { code, stdout, stderr } = await certs(...options);
  expect([code, stderr]).toEqual([0, '']);
  return stdout;
}

describe('raftkv certs', () => {
  it('--renew replaces all certificates and keys, and keeps the CA', async () => {
    const [before, ca, caKey] = [CERTIFICATES.map((name) => read(`${name}.key`)), read('ca.crt'), read('ca.key')];
    rmSync(join(out, 'node-2.key'));
    chmodSync(join(out, 'node-1.key'), 0o640);
    expect(await succeed('--renew', '--days', '30')).toMatch(/^Renewed node-1, node-2, node-3, admin, client in /);
    expect([read('ca.crt'), read('ca.key')]).toEqual([ca, caKey]);
    for (const [i, name] of CERTIFICATES.entries()) {
      expect(read(`${name}.key`)).not.toBe(before[i]);
      expect(isSignedBy(name, authorities()[0])).toBe(true);
    }
    expect(readdirSync(out).filter((name) => name.endsWith('.tmp'))).toEqual([]);
    const modes = ['node-1', 'node-2'].map((name) => statSync(join(out, `${name}.key`)).mode & 0o777);
    if (platformHas('file modes')) expect(modes).toEqual([0o640, 0o600]);
    expect(await succeed('--renew', '--days', '9999')).toMatch(/The CA expires before these certificates, on .* 2049/);
  });

  it('rotates the CA in three steps, each of which leaves valid certificates', async () => {
    const [old] = authorities();
    await succeed('--new-authority');
    const [fresh, kept] = authorities();
    expect(kept?.raw).toEqual(old?.raw);
    expect(fresh?.subject).toMatch(/^CN=raftkv CA [0-9a-f]{8} of test$/);
    expect(CERTIFICATES.every((name) => isSignedBy(name, old))).toBe(true);

    const tooEarly = await certs('--drop-old-authority');
    expect([tooEarly.code, tooEarly.stderr]).toEqual([
      expect.any(Number),
      expect.stringMatching(/node-1.crt is signed by a CA that would be dropped/),
    ]);
    expect(authorities()).toHaveLength(2);

    // The order in the file does not matter, because the key determines which CA signs.
    writeFileSync(join(out, 'ca.crt'), `${kept}${fresh}`);
    await succeed('--renew');
    expect(CERTIFICATES.every((name) => isSignedBy(name, fresh))).toBe(true);
    await succeed('--drop-old-authority');
    expect(authorities().map(String)).toEqual([`${fresh}`]);
  });

  it('rejects a CA whose key is missing or of the wrong type', async () => {
    writeFileSync(join(out, 'ca.key'), read('node-1.key'));
    expect((await certs('--renew')).stderr).toMatch(/ca.key cannot be used: it does not match any CA in ca.crt/);
    rmSync(join(out, 'ca.key'));
    expect((await certs('--new-authority')).stderr).toMatch(/has no certificate authority/);
    expect((await certs('--renew', '--missing')).stderr).toMatch(/cannot be used with/);
  });
});

it.skipIf(!hasOpenssl)('rejects a third-party CA whose key it cannot use', { tags: 'long' }, async () => {
  const [key, cert] = [join(out, 'ca.key'), join(out, 'ca.crt')];
  const kind = ['-newkey', 'rsa:2048', '-nodes', '-subj', '/CN=other', '-days', '30'];
  execFileSync('openssl', ['req', '-x509', ...kind, '-keyout', key, '-out', cert], { stdio: 'ignore' });
  expect((await certs('--renew')).stderr).toMatch(/ca.key cannot be used: it is not a P-256 key[\s\S]*TLS_INVALID/);
});

describe.skipIf(!hasOpenssl)(
  'strict clients, as OpenSSL with -x509_strict, which Python sets by default (skipped without openssl)',
  () => {
    it.each([
      ['new first', (fresh: string, old: string) => fresh + old],
      ['old first', (fresh: string, old: string) => old + fresh],
    ])('accept certificates from a new CA alongside the old one, %s', { tags: 'long' }, async (_order, order) => {
      await succeed('--new-authority');
      const [fresh, old] = authorities();
      writeFileSync(join(out, 'ca.crt'), order(`${fresh}`, `${old}`));
      await succeed('--renew');
      for (const name of CERTIFICATES) expect(verifyStrictly(join(out, 'ca.crt'), join(out, `${name}.crt`))).toBe('');
      await succeed('--drop-old-authority');
      for (const name of CERTIFICATES) expect(verifyStrictly(join(out, 'ca.crt'), join(out, `${name}.crt`))).toBe('');
    });

    it.each(['a', 'prod.', 'a..b', 'x'.repeat(64)])(
      'accept the certificates of cluster %s, even if valid beyond 2049',
      { tags: 'long' },
      async (cluster) => {
        writeConfig(cluster);
        rmSync(out, { recursive: true });
        await succeed('--days', '9999');
        for (const name of CERTIFICATES) expect(verifyStrictly(join(out, 'ca.crt'), join(out, `${name}.crt`))).toBe('');
        for (const name of ['ca', ...CERTIFICATES]) {
          const { subject, validTo } = new X509Certificate(read(`${name}.crt`));
          expect(subject.length - 'CN='.length).toBeLessThanOrEqual(64);
          expect(new Date(validTo).getUTCFullYear()).toBeGreaterThan(2049);
          const text = execFileSync('openssl', ['asn1parse', '-in', join(out, `${name}.crt`)]).toString();
          expect(text).toMatch(/UTCTIME +:\d{12}Z\n.* GENERALIZEDTIME +:\d{14}Z\n/);
        }
        expect(new X509Certificate(read('node-1.crt')).subjectAltName).toMatch(`URI:${nodeUri(cluster, 1)}, `);
      },
    );
  },
);
