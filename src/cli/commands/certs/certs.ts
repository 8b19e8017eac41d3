import { createPrivateKey, randomBytes, X509Certificate } from 'node:crypto';
import { chmodSync, chownSync, existsSync, mkdirSync, renameSync, statSync, writeFileSync } from 'node:fs';
import { join, relative, resolve } from 'node:path';
import { RaftkvError } from '../../../base/errors.ts';
import { nodeUri, operatorUri } from '../../../base/node-names.ts';
import { parseCertificates, readPem } from '../../../config/pem.ts';
import type { Config } from '../../../config/schema.ts';
import { withTlsFileError } from '../../../config/tls-files.ts';
import { loadClientConfig } from '../../admin/client-config.ts';
import { tlsSettingsFor } from '../../files/new-config.ts';
import { print } from '../../terminal/output.ts';
import {
  type CertificateRequest,
  createCa,
  issueKeyPair,
  type KeyPair,
  type Validity,
} from './certificate-authority.ts';

/**
 * `raftkv certs`: creates a development CA and certificates for each node, for operators and for clients.
 *
 *   ca.crt ca.key    node-1.crt node-1.key …    admin.crt admin.key    client.crt client.key
 */

export interface CertsOptions {
  readonly config: string;
  readonly out: string;
  readonly days: number;
  /** Issue only the missing certificates, for newly added nodes, using the existing CA. */
  readonly missing?: boolean;
  /** Reissue all certificates using the existing CA. */
  readonly renew?: boolean;
  /** Create a new CA and replace `ca.key`. `ca.crt` then contains both the new CA and the old one. */
  readonly newAuthority?: boolean;
  /** Remove every CA from `ca.crt` except the one that matches `ca.key`. */
  readonly dropOldAuthority?: boolean;
}

const DAY_MS = 24 * 3600 * 1000;
/** Certificates are backdated by this much, so that machines with a slow clock accept them immediately. */
const CLOCK_SKEW_MS = 3600 * 1000;
/** The CA is valid this many times longer than its certificates, because rotating a CA is harder than renewing. */
const CA_LIFETIME_FACTOR = 10;
const CA_NAME_BYTES = 4;
const DIRECTORY_MODE = 0o700;
const KEY_MODE = 0o600;
const CERT_MODE = 0o644;
/** Added to every node certificate, so that clients on the node's own machine can connect. */
const LOCAL_HOSTS = ['localhost', '127.0.0.1', '::1'];

/** @throws RaftkvError CERTIFICATES_EXIST, TLS_INVALID, or any error of `loadConfig` */
export async function certsCommand(options: CertsOptions): Promise<void> {
  const config = loadClientConfig(options.config);
  const directory = resolve(options.out);
  if (options.missing) return issueMissing(config, directory, options);
  if (options.renew) return renew(config, directory, options);
  if (options.newAuthority) return addNewCa(config, directory, options);
  if (options.dropOldAuthority) return dropOldAuthority(config, directory);
  const names = ['ca', ...certificateRequestsFor(config).keys()];
  for (const file of names.flatMap((name) => [`${name}.crt`, `${name}.key`])) requireAbsent(join(directory, file));

  const pairs = await makeCertificates(config, validityPeriodOf(options));
  mkdirSync(directory, { recursive: true, mode: DIRECTORY_MODE });
  for (const [name, pair] of pairs) writeKeyPair(directory, name, pair);
  const isListed = config.tls?.ca === join(directory, 'ca.crt');
  print(isListed ? `${summarizeCreated(directory, names, options)}\n` : describeNextSteps(directory, names, options));
}

function validityPeriodOf({ days }: CertsOptions): Validity {
  const now = Date.now();
  return { notBefore: new Date(now - CLOCK_SKEW_MS), notAfter: new Date(now + days * DAY_MS) };
}

function writeKeyPair(directory: string, name: string, { cert, key }: KeyPair): void {
  replaceFile(join(directory, `${name}.key`), key, KEY_MODE);
  replaceFile(join(directory, `${name}.crt`), cert, CERT_MODE);
}

/**
 * Replaces a file atomically, so that a node never reads a partial file. Preserves the owner and mode, because the node
 * may run as a different user.
 */
function replaceFile(path: string, content: string, mode: number): void {
  const tempPath = `${path}.tmp`;
  const before = statSync(path, { throwIfNoEntry: false });
  writeFileSync(tempPath, content, { mode });
  if (before !== undefined) {
    chownSync(tempPath, before.uid, before.gid);
    chmodSync(tempPath, before.mode);
  }
  renameSync(tempPath, path);
}

async function issueMissing(config: Config, directory: string, options: CertsOptions): Promise<void> {
  const { authority } = readCa(directory);
  const missing = [...certificateRequestsFor(config)].filter(([name]) => !existsSync(join(directory, `${name}.crt`)));
  for (const [name] of missing) requireAbsent(join(directory, `${name}.key`));
  for (const [name, request] of missing)
    writeKeyPair(directory, name, await issueKeyPair(authority, request, validityPeriodOf(options)));
  const outcome = missing.length === 0 ? 'Nothing was missing' : `Created ${missing.map(([name]) => name).join(', ')}`;
  print(`${outcome} in ${directory}, signed by the existing CA.\n${caExpiryWarning(authority, options)}`);
}

async function renew(config: Config, directory: string, options: CertsOptions): Promise<void> {
  const { authority } = readCa(directory);
  const pairs: [name: string, pair: KeyPair][] = [];
  for (const [name, request] of certificateRequestsFor(config))
    pairs.push([name, await issueKeyPair(authority, request, validityPeriodOf(options))]);
  for (const [name, pair] of pairs) writeKeyPair(directory, name, pair);
  print(`Renewed ${pairs.map(([name]) => name).join(', ')} in ${directory}, valid for ${options.days} days.
Copy each node's .crt and .key files to its machine. Nodes reload them within two seconds.
${caExpiryWarning(authority, options)}`);
}

async function addNewCa(config: Config, directory: string, options: CertsOptions): Promise<void> {
  const { trusted } = readCa(directory);
  const { cert, key } = await newAuthority(config.cluster, validityPeriodOf(options));
  // Write `ca.crt` first, so that it always contains the CA that matches `ca.key`. The new CA comes first in the file
  // for applications that read only one certificate.
  replaceFile(join(directory, 'ca.crt'), [cert, ...trusted].join(''), CERT_MODE);
  replaceFile(join(directory, 'ca.key'), key, KEY_MODE);
  print(`${join(directory, 'ca.crt')} now contains a new CA and the old one. Next:

  1. Copy it to every node and every client, and wait until each node has logged "reloaded certificate and authority".
  2. raftkv certs --renew, and copy the certificates. Wait again.
  3. raftkv certs --drop-old-authority, and copy ca.crt. Then restart the nodes one at a time.
`);
}

function dropOldAuthority(config: Config, directory: string): void {
  const { authority, trusted } = readCa(directory);
  const { publicKey } = new X509Certificate(authority.cert);
  const files = [...certificateRequestsFor(config).keys()]
    .map((name) => join(directory, `${name}.crt`))
    .filter(existsSync);
  const old = files.find(
    (file) => !withTlsFileError(file, () => parseCertificates(readPem(file))[0]?.verify(publicKey)),
  );
  if (old !== undefined) {
    const remedy = 'Run `raftkv certs --renew`, and copy the certificates to the nodes first.';
    throw new RaftkvError('TLS_INVALID', `${old} is signed by a CA that would be dropped`, remedy);
  }
  replaceFile(join(directory, 'ca.crt'), authority.cert, CERT_MODE);
  print(`${join(directory, 'ca.crt')} now contains one CA; ${trusted.length - 1} dropped.
Copy it to every node and every client.
Then restart the nodes one at a time, because established connections are not checked again.
`);
}

/** Reads the CA files. `trusted` is every CA in `ca.crt`, as PEM; `authority` is the one that matches `ca.key`. */
function readCa(directory: string): { readonly authority: KeyPair; readonly trusted: readonly string[] } {
  const [certFile, keyFile] = [join(directory, 'ca.crt'), join(directory, 'ca.key')];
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
function caExpiryWarning({ cert }: KeyPair, options: CertsOptions): string {
  const { validTo } = new X509Certificate(cert);
  if (Date.parse(validTo) >= validityPeriodOf(options).notAfter.getTime()) return '';
  return `The CA expires before these certificates, on ${validTo}. Replace it before then: raftkv certs --new-authority\n`;
}

/** Creates a CA and all certificates for a cluster, keyed by base file name, with the CA first. */
export async function makeCertificates(
  config: Pick<Config, 'cluster' | 'nodes'>,
  validity: Validity,
): Promise<Map<string, KeyPair>> {
  const authority = await newAuthority(config.cluster, validity);
  const pairs = new Map<string, KeyPair>([['ca', authority]]);
  for (const [name, request] of certificateRequestsFor(config))
    pairs.set(name, await issueKeyPair(authority, request, validity));
  return pairs;
}

/** Creates a CA that outlives its certificates, whose validity period is given as the second argument. */
function newAuthority(cluster: string, { notBefore, notAfter }: Validity): Promise<KeyPair> {
  const lifetimeMs = CA_LIFETIME_FACTOR * (notAfter.getTime() - notBefore.getTime());
  // During CA rotation, nodes trust both CAs and distinguish them by name, so the name must be unique.
  const name = `raftkv CA ${randomBytes(CA_NAME_BYTES).toString('hex')} of ${cluster}`;
  return createCa(name, { notBefore, notAfter: new Date(notBefore.getTime() + lifetimeMs) });
}

function certificateRequestsFor({
  cluster,
  nodes,
}: Pick<Config, 'cluster' | 'nodes'>): Map<string, CertificateRequest> {
  const requests = new Map<string, CertificateRequest>();
  for (const { id, host } of nodes) {
    requests.set(`node-${id}`, {
      commonName: `node ${id} of ${cluster}`,
      uris: [nodeUri(cluster, id)],
      hosts: [...new Set([host, ...LOCAL_HOSTS])],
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

function summarizeCreated(directory: string, names: readonly string[], { days }: CertsOptions): string {
  return `Created ${names.length} certificates in ${directory}, good for ${days} days,
that of the authority for ${CA_LIFETIME_FACTOR * days}. They are meant for development: anyone who has ca.key can issue more.`;
}

function describeNextSteps(directory: string, names: readonly string[], options: CertsOptions): string {
  const { config } = options;
  const tls = tlsSettingsFor(relative(resolve(config, '..'), directory));
  return `${summarizeCreated(directory, names, options)} Add this to ${config}, and restart the nodes:

  "tls": ${JSON.stringify(tls, null, 2).replaceAll('\n', '\n  ')}
`;
}
