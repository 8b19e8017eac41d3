import { createPrivateKey, randomBytes, X509Certificate } from 'node:crypto';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { RaftkvError } from '../../base/errors.ts';
import { nodeUri, operatorUri } from '../../base/node-names.ts';
import { parseCertificates, readPem } from '../../config/pem.ts';
import type { Config } from '../../config/schema.ts';
import { withTlsFileError } from '../../config/tls-files.ts';
import { ensureDirectory, type FileToWrite, finishCreating, replaceFiles } from '../files/durable-files.ts';
import { print } from '../terminal/output.ts';
import {
  type CertificateRequest,
  createCa,
  issueKeyPair,
  type KeyPair,
  type Validity,
} from './certificate-authority.ts';
import { readExtraHosts, updateExtraHosts } from './extra-hosts.ts';

/** Issues a cluster's certificates, and keeps them in a directory. */

interface Lifetime {
  readonly days: number;
}

const DAY_MS = 24 * 3600 * 1000;
/** Certificates are backdated by this much, so that machines with a slow clock accept them immediately. */
const CLOCK_SKEW_MS = 3600 * 1000;
/** The CA is valid this many times longer than its certificates, because rotating a CA is harder than renewing. */
export const CA_LIFETIME_FACTOR = 10;
const CA_NAME_BYTES = 4;
const KEY_MODE = 0o600;
export const CERT_MODE = 0o644;
/** Added to every node certificate, so that clients on the node's own machine can connect. */
export const LOCAL_HOSTS = ['localhost', '127.0.0.1', '::1'];

/** Writes a new CA and all certificates, and returns their base file names. @throws RaftkvError CERTIFICATES_EXIST */
export async function createCertificates(
  config: Config,
  directory: string,
  options: Lifetime & { readonly extraHosts?: readonly string[] },
): Promise<string[]> {
  const names = ['ca', ...certificateRequestsFor(config).keys()];
  const paths = names.flatMap((name) => pathsOf(directory, name));
  if (await finishCreating(paths)) return names;
  for (const path of paths) requireAbsent(path);

  await ensureDirectory(directory);
  const extraHosts = await updateExtraHosts(directory, options.extraHosts);
  const pairs = await makeCertificates(config, validityPeriodOf(options), extraHosts);
  await replaceFiles([...pairs].flatMap(([name, pair]) => keyPairFiles(directory, name, pair)));
  return names;
}

export function validityPeriodOf({ days }: Lifetime): Validity {
  const now = Date.now();
  return { notBefore: new Date(now - CLOCK_SKEW_MS), notAfter: new Date(now + days * DAY_MS) };
}

function pathsOf(directory: string, name: string): [cert: string, key: string] {
  return [join(directory, `${name}.crt`), join(directory, `${name}.key`)];
}

/** Returns the key's file, and then the certificate's. */
export function keyPairFiles(directory: string, name: string, { cert, key }: KeyPair): FileToWrite[] {
  const [certFile, keyFile] = pathsOf(directory, name);
  return [
    { path: keyFile, content: key, mode: KEY_MODE },
    { path: certFile, content: cert, mode: CERT_MODE },
  ];
}

export async function issueMissing(config: Config, directory: string, options: Lifetime): Promise<void> {
  const { authority } = readCa(directory);
  const requests = [...certificateRequestsFor(config, readExtraHosts(directory))];
  for (const [name] of requests) await finishCreating(pathsOf(directory, name));
  const missing = requests.filter(([name]) => !existsSync(join(directory, `${name}.crt`)));
  for (const [name] of missing) requireAbsent(join(directory, `${name}.key`));
  for (const [name, request] of missing)
    await replaceFiles(
      keyPairFiles(directory, name, await issueKeyPair(authority, request, validityPeriodOf(options))),
    );
  const outcome = missing.length === 0 ? 'Nothing was missing' : `Created ${missing.map(([name]) => name).join(', ')}`;
  print(`${outcome} in ${directory}, signed by the existing CA.\n${caExpiryWarning(authority, options)}`);
}

/** Reads the CA files. `trusted` is every CA in `ca.crt`, as PEM; `authority` is the one that matches `ca.key`. */
export function readCa(directory: string): { readonly authority: KeyPair; readonly trusted: readonly string[] } {
  const [certFile, keyFile] = pathsOf(directory, 'ca');
  if (!existsSync(certFile) || !existsSync(keyFile)) {
    throw new RaftkvError(
      'TLS_INVALID',
      `${directory} has no certificate authority (ca.crt and ca.key)`,
      'Use --out to select the directory in which `raftkv certs` created the CA.',
    );
  }
  const cert = withTlsFileError(certFile, () => readPem(certFile));
  const key = withTlsFileError(keyFile, () => readPem(keyFile, 'key'));
  const trusted = withTlsFileError(certFile, () => parseCertificates(cert));
  const signer = withTlsFileError(keyFile, () => {
    const privateKey = createPrivateKey(key);
    const found = trusted.find((each) => each.checkPrivateKey(privateKey));
    if (found === undefined) throw new Error('it does not match any CA in ca.crt');
    if (privateKey.asymmetricKeyDetails?.namedCurve !== 'prime256v1') throw new Error('it is not a P-256 key');
    return found;
  });
  return { trusted: trusted.map(String), authority: { cert: signer.toString(), key } };
}

/** Returns a warning if the CA expires before the certificates it just signed, otherwise an empty string. */
export function caExpiryWarning({ cert }: KeyPair, options: Lifetime): string {
  const { validTo } = new X509Certificate(cert);
  if (Date.parse(validTo) >= validityPeriodOf(options).notAfter.getTime()) return '';
  return `The CA expires before these certificates, on ${validTo}. Replace it before then: raftkv certs --new-authority\n`;
}

/** Creates a CA and all certificates for a cluster, keyed by base file name, with the CA first. */
export async function makeCertificates(
  config: Pick<Config, 'cluster' | 'nodes'>,
  validity: Validity,
  extraHosts: readonly string[] = [],
): Promise<Map<string, KeyPair>> {
  const authority = await newAuthority(config.cluster, validity);
  const pairs = new Map<string, KeyPair>([['ca', authority]]);
  for (const [name, request] of certificateRequestsFor(config, extraHosts))
    pairs.set(name, await issueKeyPair(authority, request, validity));
  return pairs;
}

/** Creates a CA that outlives its certificates, whose validity period is given as the second argument. */
export function newAuthority(cluster: string, { notBefore, notAfter }: Validity): Promise<KeyPair> {
  const lifetimeMs = CA_LIFETIME_FACTOR * (notAfter.getTime() - notBefore.getTime());
  // During CA rotation, nodes trust both CAs and distinguish them by name, so the name must be unique.
  const name = `raftkv CA ${randomBytes(CA_NAME_BYTES).toString('hex')} of ${cluster}`;
  return createCa(name, { notBefore, notAfter: new Date(notBefore.getTime() + lifetimeMs) });
}

export function certificateRequestsFor(
  { cluster, nodes }: Pick<Config, 'cluster' | 'nodes'>,
  extraHosts: readonly string[] = [],
): Map<string, CertificateRequest> {
  const requests = new Map<string, CertificateRequest>();
  for (const { id, host } of nodes) {
    requests.set(`node-${id}`, {
      commonName: `node ${id} of ${cluster}`,
      uris: [nodeUri(cluster, id)],
      hosts: [...new Set([host, ...extraHosts.map((name) => name.replaceAll('{id}', String(id))), ...LOCAL_HOSTS])],
    });
  }
  requests.set('admin', { commonName: `operator of ${cluster}`, uris: [operatorUri(cluster)] });
  return requests.set('client', { commonName: `client of ${cluster}` });
}

function requireAbsent(file: string): void {
  if (!existsSync(file)) return;
  throw new RaftkvError(
    'CERTIFICATES_EXIST',
    `${file} already exists; nothing was written`,
    'Use --missing for added nodes, --renew for expiring certificates, or --new-authority to replace the CA. ' +
      'For a different cluster, choose another directory with --out.',
  );
}
