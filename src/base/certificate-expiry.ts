import { X509Certificate } from 'node:crypto';
import type { TlsIdentity } from './tls.ts';
import { certificatesInPem, hasSigned } from './trust-anchors.ts';

/** Finds the day when TLS stops working with an identity, whichever certificate of its chain ends first. */

/** Every status and scrape asks, and verifying signatures takes milliseconds. */
const known = new WeakMap<TlsIdentity, number>();

/** Returns milliseconds since the Unix epoch. A trusted CA that has not signed the chain does not count. */
export function certificateExpiryMs(identity: TlsIdentity, nowMs: number): number {
  const expiryMs =
    known.get(identity) ??
    chainExpiryMs(
      new X509Certificate(identity.cert),
      certificatesInPem(identity.ca),
      certificatesInPem(identity.cert),
      nowMs,
    );
  known.set(identity, expiryMs);
  return expiryMs;
}

/**
 * Like OpenSSL, this prefers a trusted issuer to one that is sent along, and uses the first that has not expired. So a
 * reissued CA takes over when its predecessor expires, but not when a CA above the predecessor does.
 */
function chainExpiryMs(
  signed: X509Certificate,
  trusted: X509Certificate[],
  sent: X509Certificate[],
  fromMs: number,
): number {
  const ownMs = Date.parse(signed.validTo);
  const isIssuer = (each: X509Certificate) => hasSigned(each, signed);
  const hasTrustedIssuer = trusted.some(isIssuer);
  const issuers = isIssuer(signed) ? [] : (hasTrustedIssuer ? trusted : sent).filter(isIssuer);
  if (issuers.length === 0) return ownMs;
  // CAs may have signed each other, so no certificate is visited twice.
  const unvisited = (all: X509Certificate[]) => all.filter((each) => !issuers.includes(each));
  // Above a trusted CA, only trusted ones count: a root that is sent along does not limit an intermediate anchor.
  const sentAbove = hasTrustedIssuer ? [] : unvisited(sent);
  let worksUntilMs = 0;
  for (const issuer of issuers) {
    const issuerMs = Date.parse(issuer.validTo);
    const startMs = Math.max(fromMs, worksUntilMs);
    worksUntilMs = Math.max(worksUntilMs, chainExpiryMs(issuer, unvisited(trusted), sentAbove, startMs));
    if (startMs < issuerMs && worksUntilMs < issuerMs) break;
  }
  return Math.min(ownMs, worksUntilMs);
}
