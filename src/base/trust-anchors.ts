import { X509Certificate } from 'node:crypto';
import type { SecureContextOptions } from 'node:tls';
import { systemClock } from './clock.ts';

/**
 * Lets an intermediate CA be a trust anchor. OpenSSL wants every chain to end in a self-signed root, but trusting a
 * company's root also admits the certificates of all other CAs below it. Node.js's `allowPartialTrustChain` has no
 * effect on servers, so the intermediate is marked as trusted in the way that `openssl x509 -addtrust` does it.
 */

const CERTIFICATE_PATTERN = /-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/g;
/** OpenSSL's trust settings, which follow the certificate: SEQUENCE { SEQUENCE { serverAuth, clientAuth } } in DER. */
const TRUSTED_FOR_TLS = Buffer.from('3016301406082b0601050507030106082b06010505070302', 'hex');
const BASE64_LINE_PATTERN = /.{1,64}/g;

/** Returns the certificates in PEM text, except for malformed ones, which OpenSSL does not trust either. */
export function certificatesInPem(pem: string | Buffer): X509Certificate[] {
  return [...textOf(pem).matchAll(CERTIFICATE_PATTERN)].flatMap(([block]) => tryParse(block) ?? []);
}

/** Includes the other labels that OpenSSL reads, such as TRUSTED CERTIFICATE. */
export function hasPemCertificate(pem: string | Buffer): boolean {
  return textOf(pem).includes('CERTIFICATE-----');
}

export function hasSigned(issuer: X509Certificate, signed: X509Certificate): boolean {
  return signed.checkIssued(issuer) && signed.verify(issuer.publicKey);
}

/** Whether one of the `trusted` certificates is a CA whose issuer is not among them. A root is its own issuer. */
export function isIntermediateAnchor(certificate: X509Certificate, trusted: readonly X509Certificate[]): boolean {
  return certificate.ca && !trusted.some((issuer) => hasSigned(issuer, certificate));
}

/**
 * Returns options with which a chain may end at any intermediate anchor in `ca`. Other certificates stay as they are.
 */
export function withTrustAnchors<Options extends Pick<SecureContextOptions, 'ca'>>(options: Options): Options {
  const sources = [options.ca ?? []].flat();
  // Node.js has the better error message for a value of the wrong type.
  if (!sources.every((source) => typeof source === 'string' || ArrayBuffer.isView(source))) return options;
  // OpenSSL does not check the dates of a marked certificate, so a CA is marked only while it is valid.
  const nowMs = systemClock.wallMs();
  const anchors = intermediateAnchorsIn(sources.map(textOf).join('\n')).filter(
    ({ validFrom, validTo }) => Date.parse(validFrom) <= nowMs && nowMs <= Date.parse(validTo),
  );
  if (anchors.length === 0) return options;
  // Of two copies of a certificate, OpenSSL keeps the first.
  return { ...options, ca: [...anchors.map(toTrustedPem), ...sources] };
}

/** A process uses the same `ca` for one connection after another, and a system's bundle takes long to examine. */
let lastExamined: { readonly pem: string; readonly anchors: readonly X509Certificate[] } = { pem: '', anchors: [] };

function intermediateAnchorsIn(pem: string): readonly X509Certificate[] {
  if (pem !== lastExamined.pem) {
    const trusted = certificatesInPem(pem);
    lastExamined = { pem, anchors: trusted.filter((each) => isIntermediateAnchor(each, trusted)) };
  }
  return lastExamined.anchors;
}

function toTrustedPem({ raw }: X509Certificate): string {
  const lines = Buffer.concat([raw, TRUSTED_FOR_TLS]).toString('base64').match(BASE64_LINE_PATTERN) ?? [];
  return ['-----BEGIN TRUSTED CERTIFICATE-----', ...lines, '-----END TRUSTED CERTIFICATE-----', ''].join('\n');
}

/** Node.js accepts any typed array in place of a `Buffer`. */
function textOf(pem: string | Buffer): string {
  return typeof pem === 'string' ? pem : Buffer.from(pem.buffer, pem.byteOffset, pem.byteLength).toString('latin1');
}

function tryParse(block: string): X509Certificate | null {
  try {
    return new X509Certificate(block);
  } catch {
    return null;
  }
}
