import { createPrivateKey, X509Certificate } from 'node:crypto';
import { existsSync } from 'node:fs';
import { createSecureContext } from 'node:tls';
import { RaftkvError } from '../base/errors.ts';
import { describeFileError, unreadableFileRemedy } from '../base/file-errors.ts';
import { isNodeCertificate, isOperatorCertificate, nodeUri, operatorUri } from '../base/node-names.ts';
import type { TlsIdentity } from '../base/tls.ts';
import {
  allowsPurpose,
  CLIENT_AUTHENTICATION,
  hasSigned,
  isIntermediateAnchor,
  mayIssueFor,
  SERVER_AUTHENTICATION,
} from '../base/trust-anchors.ts';
import { parseCertificates, readPem } from './pem.ts';
import { filePermissionWarnings } from './problems.ts';
import type { Config, TlsConfig } from './schema.ts';

/** Loads the files named in the `tls` settings, and validates them as far as possible without contacting a peer. */

/** Leaves enough time to notice the warning and get a new certificate. */
const EXPIRY_WARNING_DAYS = 30;
const DAY_MS = 24 * 3600 * 1000;
/** A node accepts some peer connections and initiates others. */
const PEER_PURPOSES: readonly Purpose[] = [
  { oid: SERVER_AUTHENTICATION, name: 'server authentication' },
  { oid: CLIENT_AUTHENTICATION, name: 'client authentication' },
];

interface Purpose {
  readonly oid: string;
  readonly name: string;
}

export interface TlsFiles {
  readonly identity: TlsIdentity;
  readonly warnings: readonly string[];
  /** All certificates of `cert` and `ca`. */
  readonly certificates: readonly DatedCertificate[];
}

interface DatedCertificate {
  readonly file: string;
  /** The certificate's subject, on one line. */
  readonly name: string;
  /** The expiration date, as formatted by `X509Certificate`. */
  readonly validTo: string;
}

/** Returns the paths of the CA file and of the node's certificate and key. */
export function nodeTlsPaths(tls: TlsConfig, nodeId: number): readonly [ca: string, cert: string, key: string] {
  return [tls.ca, substituteNodeId(tls.cert, nodeId), substituteNodeId(tls.key, nodeId)];
}

/** Returns every path that `readOperatorTls` and `readClientTls` may read. */
export function operatorTlsPaths(tls: TlsConfig, { nodes }: Config): (string | undefined)[] {
  return [...new Set([tls.clientCert, tls.clientKey, ...nodes.flatMap(({ id }) => nodeTlsPaths(tls, id))])];
}

/** Loads and validates a node's TLS files. @throws RaftkvError TLS_INVALID */
export function readNodeTls(tls: TlsConfig, { cluster, nodes }: Config, nodeId: number): TlsFiles {
  const [ca, certFile, key] = nodeTlsPaths(tls, nodeId);
  const purposes = nodes.length > 1 && tls.peers === 'mutual' ? PEER_PURPOSES : [];
  const files = readTls(ca, certFile, key, purposes);
  const certificate = new X509Certificate(files.identity.cert);
  if (!isNodeCertificate(certificate.subjectAltName, cluster, nodeId)) {
    throw tlsFileError(
      certFile,
      `is not the certificate of node ${nodeId}: it lacks the subject alternative name URI:${nodeUri(cluster, nodeId)}`,
    );
  }
  if (!purposes.every(({ oid }) => allowsPurpose(certificate, oid))) {
    throw tlsFileError(
      certFile,
      'would be rejected by every other node: its extended key usage lacks client or server authentication',
    );
  }
  return files;
}

/**
 * Loads the TLS identity for admin commands: `clientCert`, or else the first usable node certificate. All machines share
 * one configuration, so a node's machine may lack the `clientCert` that it names.
 */
export function readOperatorTls(tls: TlsConfig, { cluster, nodes }: Config): TlsIdentity {
  const localNodes = nodes.filter(({ id }) => existsSync(substituteNodeId(tls.key, id)));
  const hasNodeKey = localNodes.length > 0;
  if (tls.clientCert !== undefined && tls.clientKey !== undefined && (existsSync(tls.clientKey) || !hasNodeKey)) {
    const { identity } = readTls(tls.ca, tls.clientCert, tls.clientKey);
    if (isOperatorCertificate(new X509Certificate(identity.cert).subjectAltName, cluster)) return identity;
    const missing = `URI:${operatorUri(cluster)}`;
    throw tlsFileError(
      tls.clientCert,
      `is not the certificate of an operator: it lacks the subject alternative name ${missing}`,
    );
  }
  let failure: unknown;
  for (const { id } of hasNodeKey ? localNodes : nodes) {
    try {
      return readTls(...nodeTlsPaths(tls, id)).identity;
    } catch (error) {
      failure ??= error;
    }
  }
  throw failure;
}

/** Like `readOperatorTls`, for the client port. It accepts any certificate from the CA, and may need none. */
export function readClientTls(tls: TlsConfig, config: Config): Partial<TlsIdentity> {
  const { ca, clientCert, clientKey } = tls;
  if (clientCert !== undefined && clientKey !== undefined && existsSync(clientKey))
    return readTls(ca, clientCert, clientKey).identity;
  try {
    return readOperatorTls(tls, config);
  } catch (error) {
    if (tls.clients === 'mutual') throw error;
    return { ca: readCaBundle(ca) };
  }
}

/**
 * Loads an application's files. The certificate need not come from `ca`, because the server may be a proxy.
 * @throws RaftkvError TLS_INVALID
 */
export function readApplicationTls(files: Record<keyof TlsIdentity, string | undefined>): Partial<TlsIdentity> {
  const { ca, cert: certFile, key: keyFile } = files;
  const trust = ca === undefined ? {} : { ca: readCaBundle(ca) };
  if (certFile === undefined || keyFile === undefined) return trust;
  const cert = withTlsFileError(certFile, () => readPem(certFile));
  const key = withTlsFileError(keyFile, () => readPem(keyFile, 'key'));
  if (!key.includes('PRIVATE KEY')) throw tlsFileError(keyFile, 'has no private key; set RAFTKV_TLS_CLIENT_KEY');
  const [own] = withTlsFileError(certFile, () => parseCertificates(cert));
  if (!withTlsFileError(keyFile, () => own?.checkPrivateKey(createPrivateKey(key))))
    throw tlsFileError(keyFile, `is not the key of ${certFile}`);
  return { ...trust, cert: Buffer.from(cert), key: Buffer.from(key) };
}

/** Reads CA certificates for verifying servers outside the cluster. @throws RaftkvError TLS_INVALID */
export function readCaBundle(file: string): Buffer {
  return Buffer.from(withTlsFileError(file, () => readPem(file)));
}

function substituteNodeId(path: string, nodeId: number): string {
  return path.replaceAll('{id}', String(nodeId));
}

/** @param purposes what the CAs of the certificate must be allowed to issue for */
function readTls(caFile: string, certFile: string, keyFile: string, purposes: readonly Purpose[] = []): TlsFiles {
  const ca = withTlsFileError(caFile, () => readPem(caFile));
  const cert = withTlsFileError(certFile, () => readPem(certFile));
  const key = withTlsFileError(keyFile, () => readPem(keyFile, 'key'));
  const caCertificates = withTlsFileError(caFile, () => parseCertificates(ca));
  const chain = withTlsFileError(certFile, () => parseCertificates(cert));
  const privateKey = withTlsFileError(keyFile, () => createPrivateKey(key));
  if (!chain[0]?.checkPrivateKey(privateKey)) throw tlsFileError(keyFile, `is not the key of ${certFile}`);
  const identity = { ca: Buffer.from(ca), cert: Buffer.from(cert), key: Buffer.from(key) };
  // Catch anything else that TLS would reject now, while the old certificates are still in use.
  withTlsFileError(certFile, () => createSecureContext({ ...identity }));
  const problem = findChainProblem(chain, caCertificates, purposes);
  if (problem !== '') throw tlsFileError(certFile, `would be rejected by the cluster: ${problem} (ca: ${caFile})`);
  const certificates = [
    ...chain.map((own) => datedCertificate(certFile, own)),
    ...caCertificates.map((caCertificate) => datedCertificate(caFile, caCertificate)),
  ];
  const warnings = [...filePermissionWarnings('tls', keyFile), ...shadowedCaWarnings(caFile, caCertificates)];
  return { identity, certificates, warnings };
}

function datedCertificate(file: string, { subject, validTo }: X509Certificate): DatedCertificate {
  return { file, name: subjectOnOneLine(subject), validTo };
}

function subjectOnOneLine(subject: string): string {
  return subject.replaceAll('\n', ', ');
}

/** Verifies a certificate chain up to a CA, as TLS does. Describes the first problem, or returns an empty string. */
function findChainProblem(
  chain: readonly X509Certificate[],
  caCertificates: readonly X509Certificate[],
  purposes: readonly Purpose[],
): string {
  let [current] = chain;
  for (let i = 0; current !== undefined && i <= chain.length + caCertificates.length; i++) {
    const { subject, validFrom, validTo } = current;
    const name = subjectOnOneLine(subject);
    if (Date.parse(validTo) < Date.now()) return `${name} expired on ${validTo}`;
    if (Date.parse(validFrom) > Date.now()) return `${name} is not valid before ${validFrom}`;
    const signed: X509Certificate = current;
    const lacking = i === 0 ? undefined : purposes.find(({ oid }) => !mayIssueFor(signed, oid));
    if (lacking !== undefined) return `the extended key usage of ${name} lacks ${lacking.name}`;
    const isTrusted = caCertificates.some((caCertificate) => caCertificate.raw.equals(signed.raw));
    if (isTrusted && (signed.checkIssued(signed) || isIntermediateAnchor(signed, caCertificates))) return '';
    current = findIssuer(signed, caCertificates) ?? findIssuer(signed, chain.slice(1));
    if (isIssuerShadowed(signed, caCertificates))
      return `ca has several CA certificates named ${subjectOnOneLine(signed.issuer)}, and TLS tries only the first, which has not signed ${name}`;
    if (!current?.ca || !signed.verify(current.publicKey)) return `no CA certificate in ca has signed ${name}`;
  }
  return 'its chain does not lead to a trusted CA';
}

/**
 * Returns the issuer that OpenSSL would pick: the first unexpired candidate with a matching name and key identifier.
 * OpenSSL checks the signature only afterwards, and does not try another candidate if that fails.
 */
function findIssuer(signed: X509Certificate, candidates: readonly X509Certificate[]): X509Certificate | undefined {
  const issuers = candidates.filter((candidate) => signed.checkIssued(candidate));
  const isValid = ({ validFrom, validTo }: X509Certificate) =>
    Date.parse(validFrom) <= Date.now() && Date.now() <= Date.parse(validTo);
  return issuers.find(isValid) ?? issuers.at(-1);
}

/** Whether one of the CAs signed the certificate, but OpenSSL would pick another CA of the same name as its issuer. */
function isIssuerShadowed(signed: X509Certificate, caCertificates: readonly X509Certificate[]): boolean {
  const issuer = findIssuer(signed, caCertificates);
  if (issuer === undefined || signed.verify(issuer.publicKey)) return false;
  return caCertificates.some((caCertificate) => hasSigned(caCertificate, signed));
}

/**
 * Warns about CAs that are shadowed by another CA of the same name. A root CA is self-signed, so testing its own
 * certificate predicts what happens to the certificates that it issued.
 */
function shadowedCaWarnings(caFile: string, caCertificates: readonly X509Certificate[]): string[] {
  const names = caCertificates
    .filter((each) => isIssuerShadowed(each, caCertificates))
    .map(({ subject }) => subjectOnOneLine(subject));
  return [...new Set(names)].map(
    (name) =>
      `tls: ${caFile} has several CA certificates named ${name}; TLS tries only the first, so certificates issued by the others are rejected`,
  );
}

/** Returns a warning for each certificate that has expired or expires within 30 days. */
export function expiryWarnings(certificates: readonly DatedCertificate[], nowMs: number): string[] {
  return certificates
    .filter(({ validTo }) => Date.parse(validTo) - nowMs <= EXPIRY_WARNING_DAYS * DAY_MS)
    .map(({ file, name, validTo }) => {
      const verb = Date.parse(validTo) < nowMs ? 'expired' : 'expires';
      return `tls: the certificate ${name} in ${file} ${verb} on ${validTo}; expired certificates are rejected`;
    });
}

/** Runs `read` and wraps any error in a TLS_INVALID error that names `file`. */
export function withTlsFileError<T>(file: string, read: () => T): T {
  try {
    return read();
  } catch (cause) {
    throw tlsFileError(file, `cannot be used: ${describeFileError(cause, file)}`, cause);
  }
}

function tlsFileError(file: string, problem: string, cause?: unknown): RaftkvError {
  return new RaftkvError(
    'TLS_INVALID',
    `${file} ${problem}`,
    unreadableFileRemedy(cause, file) ??
      'List PEM files in tls: `raftkv certs` creates a set, `raftkv certs --renew` replaces expired ones, and `raftkv certs --missing` adds those of new nodes; docs/guides/security.md says what your own must contain.',
    cause,
  );
}
