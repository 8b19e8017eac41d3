import { execFileSync } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { certificateExpiryMs } from '../../src/base/certificate-expiry.ts';
import { hasOpenssl } from '../support/openssl.ts';

/** OpenSSL issues the chains, and confirms the moment at which it stops accepting each. */

describe.runIf(hasOpenssl)('the expiry of an identity', () => {
  let folder: string;
  const openssl = (command: string) => execFileSync('openssl', command.split(' '), { cwd: folder, stdio: 'pipe' });
  const read = (names: string[]) => Buffer.concat(names.map((name) => readFileSync(join(folder, `${name}.crt`))));

  /** Certificates with the same `subject` also share their key. */
  function issue(name: string, subject: string, days: number, issuer?: [name: string, subject: string]): void {
    const signing = issuer ? ` -CA ${issuer[0]}.crt -CAkey ${issuer[1]}.key` : '';
    const constraints = `basicConstraints=critical,CA:${subject !== 'node'}`;
    openssl(
      `req -x509 -key ${subject}.key -subj /CN=${subject} -days ${days} -addext ${constraints} -config empty -out ${name}.crt${signing}`,
    );
  }

  beforeAll(() => {
    folder = mkdtempSync(join(tmpdir(), 'raftkv-chains-'));
    writeFileSync(join(folder, 'empty'), '');
    for (const subject of ['root', 'retired', 'intermediate', 'node'])
      openssl(`genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out ${subject}.key`);
    issue('root', 'root', 3000);
    issue('ending-root', 'root', 2);
    issue('retired', 'retired', 1);
    issue('intermediate', 'intermediate', 5, ['root', 'root']);
    issue('cross-signed', 'intermediate', 500, ['retired', 'retired']);
    issue('outdated', 'intermediate', 3, ['retired', 'retired']);
    issue('node', 'node', 300, ['root', 'root']);
    issue('indirect-node', 'node', 300, ['intermediate', 'intermediate']);
  });
  afterAll(() => rmSync(folder, { recursive: true }));

  it.each([
    ['its own certificate', ['node'], ['root'], 'node'],
    ['a CA that ends first', ['node'], ['ending-root'], 'ending-root'],
    ['an intermediate that is sent along', ['indirect-node', 'intermediate'], ['root'], 'intermediate'],
    ['a trusted intermediate', ['indirect-node'], ['root', 'intermediate'], 'intermediate'],
    ['the root above an intermediate', ['indirect-node', 'intermediate'], ['ending-root'], 'ending-root'],
    [
      'the root of the first of two intermediates',
      ['indirect-node', 'cross-signed', 'intermediate'],
      ['retired', 'root'],
      'retired',
    ],
    ['its own certificate, beside a retired CA', ['node'], ['retired', 'root'], 'node'],
    ['its own certificate, if its CA was reissued', ['node'], ['ending-root', 'root'], 'node'],
  ])('is that of %s', (_, chain, trusted, first) => {
    const identity = { cert: read(chain), ca: read(trusted), key: Buffer.alloc(0) };
    const expiryMs = certificateExpiryMs(identity, Date.now());
    expect(expiryMs).toBe(Date.parse(new X509Certificate(read([first])).validTo));
    writeFileSync(join(folder, 'chain'), identity.cert);
    writeFileSync(join(folder, 'trusted'), identity.ca);
    const verifyAt = (ms: number) => () =>
      openssl(`verify -attime ${ms / 1000} -CAfile trusted -untrusted chain chain`);
    expect(verifyAt(expiryMs - 1000)).not.toThrow();
    expect(verifyAt(expiryMs + 1000)).toThrow(/expired/);
  });

  it('ignores a root that is only sent along with a trusted intermediate', () => {
    const identity = {
      cert: read(['indirect-node', 'intermediate', 'ending-root']),
      ca: read(['intermediate']),
      key: Buffer.alloc(0),
    };
    expect(certificateExpiryMs(identity, Date.now())).toBe(Date.parse(new X509Certificate(identity.ca).validTo));
  });

  it('ignores an intermediate that has already expired, although its root ended before it', () => {
    const cert = read(['indirect-node', 'outdated', 'intermediate']);
    const identity = { cert, ca: read(['retired', 'root']), key: Buffer.alloc(0) };
    const endOf = (name: string) => Date.parse(new X509Certificate(read([name])).validTo);
    const nowMs = endOf('outdated') + 1000;
    expect(certificateExpiryMs(identity, nowMs)).toBe(endOf('intermediate'));
    writeFileSync(join(folder, 'chain'), identity.cert);
    writeFileSync(join(folder, 'trusted'), identity.ca);
    openssl(`verify -attime ${nowMs / 1000} -CAfile trusted -untrusted chain chain`);
  });
});
