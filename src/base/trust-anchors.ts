import { X509Certificate } from 'node:crypto';
import type { SecureContextOptions } from 'node:tls';
import { isDeepStrictEqual } from 'node:util';
import { systemClock } from './clock.ts';

/**
 * Lets an intermediate CA be a trust anchor. OpenSSL wants every chain to end in a self-signed root, but trusting a
 * company's root also admits the certificates of all other CAs below it. Node.js's `allowPartialTrustChain` has no
 * effect on servers, so the intermediate is marked as trusted in the way that `openssl x509 -addtrust` does it.
 */

/** The OIDs of extended key usages. */
export const SERVER_AUTHENTICATION = '1.3.6.1.5.5.7.3.1';
export const CLIENT_AUTHENTICATION = '1.3.6.1.5.5.7.3.2';
const ANY_PURPOSE = '2.5.29.37.0';
const TLS_PURPOSES = [
  { oid: SERVER_AUTHENTICATION, der: Buffer.from('06082b06010505070301', 'hex') },
  { oid: CLIENT_AUTHENTICATION, der: Buffer.from('06082b06010505070302', 'hex') },
];
const DER_SEQUENCE_TAG = 0x30;

const CERTIFICATE_PATTERN = /-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/g;
const BASE64_LINE_PATTERN = /.{1,64}/g;

/** Returns the certificates in PEM text, except for malformed ones, which OpenSSL does not trust either. */
export function certificatesInPem(pem: string | Buffer): X509Certificate[] {
  return [...textOf(pem).matchAll(CERTIFICATE_PATTERN)].flatMap(([block]) => tryParse(block) ?? []);
}

/** Whether OpenSSL can read a certificate from `pem`, under any label. `X509Certificate` alone also accepts DER. */
export function hasPemCertificate(pem: string | Buffer): boolean {
  return textOf(pem).includes('CERTIFICATE-----') && tryParse(pem) !== null;
}

export function hasSigned(issuer: X509Certificate, signed: X509Certificate): boolean {
  return signed.checkIssued(issuer) && signed.verify(issuer.publicKey);
}

/** Whether one of the `trusted` certificates is a CA whose issuer is not among them. A root is its own issuer. */
export function isIntermediateAnchor(certificate: X509Certificate, trusted: readonly X509Certificate[]): boolean {
  return certificate.ca && !trusted.some((issuer) => hasSigned(issuer, certificate));
}

/** Whether a certificate's extended key usage allows `purpose`. Without that extension, it allows all. */
export function allowsPurpose(certificate: X509Certificate, purpose: string): boolean {
  const purposes: readonly string[] | undefined = certificate.keyUsage;
  return purposes === undefined || purposes.includes(purpose);
}

/** Whether a CA may issue certificates for `purpose`. */
export function mayIssueFor(ca: X509Certificate, purpose: string): boolean {
  return allowsPurpose(ca, purpose) || allowsPurpose(ca, ANY_PURPOSE);
}

/**
 * Returns options with which a chain may end at any intermediate anchor in `ca`. Other certificates stay as they are.
 * The result is right only at this time; see `watchTrustAnchors`.
 */
export function withTrustAnchors<Options extends Pick<SecureContextOptions, 'ca'>>(options: Options): Options {
  const sources = [options.ca ?? []].flat();
  // Node.js has the better error message for a value of the wrong type.
  if (!sources.every((source) => typeof source === 'string' || ArrayBuffer.isView(source))) return options;
  const marked = markedNow(anchorsIn(sources.map(textOf).join('\n')));
  if (marked.length === 0) return options;
  // Of two copies of a certificate, OpenSSL keeps the first.
  return { ...options, ca: [...marked, ...sources] };
}

/** Returns a function that reports whether an anchor in `ca` has become valid or invalid since this call. */
export function watchTrustAnchors(ca: Buffer): () => boolean {
  const anchors = anchorsIn(textOf(ca));
  const before = markedNow(anchors);
  return () => !isDeepStrictEqual(markedNow(anchors), before);
}

interface Anchor {
  readonly markedPem: string;
  readonly validFromMs: number;
  readonly validToMs: number;
}

/** OpenSSL does not check the dates of a marked certificate, so a CA is marked only while it is valid. */
function markedNow(anchors: readonly Anchor[]): string[] {
  const nowMs = systemClock.wallMs();
  return anchors
    .filter(({ validFromMs, validToMs }) => validFromMs <= nowMs && nowMs <= validToMs)
    .map(({ markedPem }) => markedPem);
}

/** A process uses the same `ca` for one connection after another, and a system's bundle takes long to examine. */
let lastExamined: { readonly pem: string; readonly anchors: readonly Anchor[] } = { pem: '', anchors: [] };

function anchorsIn(pem: string): readonly Anchor[] {
  if (pem !== lastExamined.pem) {
    const trusted = certificatesInPem(pem);
    const intermediates = trusted.filter((each) => isIntermediateAnchor(each, trusted));
    lastExamined = { pem, anchors: intermediates.flatMap((each) => toAnchor(each) ?? []) };
  }
  return lastExamined.anchors;
}

/** The mark overrides the CA's extended key usage, so it must grant no more than that does. Null if nothing is left. */
function toAnchor(ca: X509Certificate): Anchor | null {
  const purposes = TLS_PURPOSES.filter(({ oid }) => mayIssueFor(ca, oid)).map(({ der }) => der);
  if (purposes.length === 0) return null;
  // OpenSSL's trust settings follow the certificate: SEQUENCE { SEQUENCE { purpose, ... } }.
  const marked = Buffer.concat([ca.raw, derSequence(derSequence(Buffer.concat(purposes)))]);
  const lines = marked.toString('base64').match(BASE64_LINE_PATTERN) ?? [];
  return {
    markedPem: ['-----BEGIN TRUSTED CERTIFICATE-----', ...lines, '-----END TRUSTED CERTIFICATE-----', ''].join('\n'),
    validFromMs: Date.parse(ca.validFrom),
    validToMs: Date.parse(ca.validTo),
  };
}

/** Only for fewer than 128 bytes, whose length fits in one byte. */
function derSequence(content: Buffer): Buffer {
  return Buffer.concat([Buffer.of(DER_SEQUENCE_TAG, content.length), content]);
}

/** Node.js accepts any typed array in place of a `Buffer`. */
function textOf(pem: string | Buffer): string {
  return typeof pem === 'string' ? pem : Buffer.from(pem.buffer, pem.byteOffset, pem.byteLength).toString('latin1');
}

function tryParse(block: string | Buffer): X509Certificate | null {
  try {
    return new X509Certificate(block);
  } catch {
    return null;
  }
}
