import { createPrivateKey, KeyObject, type webcrypto, X509Certificate } from 'node:crypto';
import { isIP } from 'node:net';
import { BitString, Integer, OctetString, Utf8String } from 'asn1js';
import {
  AttributeTypeAndValue,
  AuthorityKeyIdentifier,
  BasicConstraints,
  Certificate,
  Extension,
  ExtKeyUsage,
  GeneralName,
  GeneralNames,
  RelativeDistinguishedNames,
  Time,
  TimeType,
} from 'pkijs';

/**
 * A certificate authority for development and tests, of X.509 certificates with keys on the curve P-256. The key of the
 * authority is given out once, like every other, and not kept.
 *
 * The certificates keep to RFC 5280 where strict clients demand it: OpenSSL with X509_V_FLAG_X509_STRICT, which Python
 * sets by default, Go and Java.
 */

/** PEM. */
export interface KeyPair {
  readonly cert: string;
  readonly key: string;
}

export interface Validity {
  readonly notBefore: Date;
  readonly notAfter: Date;
}

export interface CertificateRequest {
  readonly commonName: string;
  readonly uris?: readonly string[];
  /** DNS names and IP addresses at which it serves; without any it is good for clients only. */
  readonly hosts?: readonly string[];
}

const KEY_ALGORITHM = { name: 'ECDSA', namedCurve: 'P-256' } as const;
const HASH = 'SHA-256';
const SERIAL_BYTES = 16;
/** As many as of SHA-1, which these identifiers were made of before RFC 7093. */
const KEY_ID_BYTES = 20;
/** The bound of RFC 5280 (ub-common-name). */
const COMMON_NAME_CHARACTERS_MAX = 64;
/** UTCTime has two digits for the year, and RFC 5280 (4.1.2.5) demands it until then. */
const UTC_TIME_YEAR_MAX = 2049;
const OID = {
  commonName: '2.5.4.3',
  subjectKeyId: '2.5.29.14',
  keyUsage: '2.5.29.15',
  alternativeNames: '2.5.29.17',
  basicConstraints: '2.5.29.19',
  authorityKeyId: '2.5.29.35',
  extendedKeyUsage: '2.5.29.37',
  serverAuthentication: '1.3.6.1.5.5.7.3.1',
  clientAuthentication: '1.3.6.1.5.5.7.3.2',
} as const;
/** The bits of a key usage (RFC 5280, 4.2.1.3), the first one highest: keyCertSign and cRLSign; digitalSignature. */
const KEY_USAGE = { authority: { bits: 0b0000_0110, unused: 1 }, other: { bits: 0b1000_0000, unused: 7 } } as const;
/** Kinds of a GeneralName (RFC 5280, 4.2.1.6). */
const NAME_KIND = { dns: 2, uri: 6, address: 7 } as const;

/** Who signs. */
interface Issuer {
  readonly name: RelativeDistinguishedNames;
  readonly keyId: ArrayBuffer;
  readonly key: webcrypto.CryptoKey;
}

/**
 * @param commonName of no other authority that the same nodes trust: TLS finds the authority of a certificate by its
 * name, and tries only one.
 */
export function createAuthority(commonName: string, validity: Validity): Promise<KeyPair> {
  const constraints = extension(OID.basicConstraints, true, new BasicConstraints({ cA: true }));
  return createKeyPair(commonName, validity, [constraints, keyUsage('authority')], null);
}

/** Makes a key and its certificate. @param authority as `createAuthority` has made it */
export async function issue(authority: KeyPair, request: CertificateRequest, validity: Validity): Promise<KeyPair> {
  return createKeyPair(request.commonName, validity, extensionsOf(request), await issuerOf(authority));
}

async function issuerOf({ cert, key }: KeyPair): Promise<Issuer> {
  const certificate = Certificate.fromBER(new X509Certificate(cert).raw);
  const der = createPrivateKey(key).export({ type: 'pkcs8', format: 'der' });
  return {
    name: certificate.subject,
    keyId: readKeyId(certificate) ?? (await computeKeyId(await certificate.getPublicKey())),
    key: await crypto.subtle.importKey('pkcs8', der, KEY_ALGORITHM, true, ['sign']),
  };
}

function extensionsOf({ uris = [], hosts = [] }: CertificateRequest): Extension[] {
  const names = [...uris.map((uri) => new GeneralName({ type: NAME_KIND.uri, value: uri })), ...hosts.map(hostName)];
  const purposes = hosts.length > 0 ? [OID.serverAuthentication, OID.clientAuthentication] : [OID.clientAuthentication];
  const extensions = [
    extension(OID.basicConstraints, true, new BasicConstraints({ cA: false })),
    keyUsage('other'),
    extension(OID.extendedKeyUsage, false, new ExtKeyUsage({ keyPurposes: [...purposes] })),
  ];
  if (names.length > 0) extensions.push(extension(OID.alternativeNames, false, new GeneralNames({ names })));
  return extensions;
}

function hostName(host: string): GeneralName {
  if (isIP(host) === 0) return new GeneralName({ type: NAME_KIND.dns, value: host });
  return new GeneralName({ type: NAME_KIND.address, value: new OctetString({ valueHex: addressBytes(host) }) });
}

function addressBytes(host: string): ArrayBuffer {
  if (isIP(host) === 4) return Uint8Array.from(host.split('.'), Number).buffer;
  // A URL has the shortest form, and no IPv4 address within it.
  const shortest = new URL(`http://[${host}]`).hostname.slice(1, -1);
  const groupsOf = (text: string) => text.split(':').filter((group) => group !== '');
  const zeros = '0:'.repeat(8 - groupsOf(shortest).length);
  const digits = groupsOf(shortest.replace('::', `:${zeros}`)).map((group) => group.padStart(4, '0'));
  return Uint8Array.from(Buffer.from(digits.join(''), 'hex')).buffer;
}

/**
 * @param extensions beside the key identifiers, which every certificate has
 * @param issuer null if the certificate signs itself
 */
async function createKeyPair(
  commonName: string,
  validity: Validity,
  extensions: readonly Extension[],
  issuer: Issuer | null,
): Promise<KeyPair> {
  const { publicKey, privateKey } = await crypto.subtle.generateKey(KEY_ALGORITHM, true, ['sign', 'verify']);
  const name = distinguishedName(commonName);
  const keyId = await computeKeyId(publicKey);
  const signer = issuer ?? { name, keyId, key: privateKey };
  const certificate = new Certificate();
  // X.509 counts its versions from 0: this is version 3, the one that has extensions.
  certificate.version = 2;
  certificate.serialNumber = new Integer({ valueHex: serialNumber() });
  certificate.issuer = signer.name;
  certificate.subject = name;
  certificate.notBefore = timeOf(validity.notBefore);
  certificate.notAfter = timeOf(validity.notAfter);
  const authorityKeyId = new AuthorityKeyIdentifier({ keyIdentifier: new OctetString({ valueHex: signer.keyId }) });
  certificate.extensions = [
    ...extensions,
    new Extension({ extnID: OID.subjectKeyId, extnValue: new OctetString({ valueHex: keyId }).toBER(false) }),
    extension(OID.authorityKeyId, false, authorityKeyId),
  ];
  await certificate.subjectPublicKeyInfo.importKey(publicKey);
  await certificate.sign(signer.key, HASH);
  return {
    cert: new X509Certificate(Buffer.from(certificate.toSchema(true).toBER(false))).toString(),
    key: KeyObject.from(privateKey).export({ type: 'pkcs8', format: 'pem' }).toString(),
  };
}

function timeOf(date: Date): Time {
  // RFC 5280 allows no fractions of a second.
  const value = new Date(Math.floor(date.getTime() / 1000) * 1000);
  return new Time({
    value,
    type: value.getUTCFullYear() > UTC_TIME_YEAR_MAX ? TimeType.GeneralizedTime : TimeType.UTCTime,
  });
}

/** RFC 7093, method 1. */
async function computeKeyId(publicKey: webcrypto.CryptoKey): Promise<ArrayBuffer> {
  const bits = await crypto.subtle.exportKey('raw', publicKey);
  return (await crypto.subtle.digest(HASH, bits)).slice(0, KEY_ID_BYTES);
}

/** Authorities that older versions have made have none. */
function readKeyId({ extensions = [] }: Certificate): ArrayBuffer | undefined {
  const found = extensions.find(({ extnID }) => extnID === OID.subjectKeyId)?.parsedValue;
  return found instanceof OctetString ? found.getValue() : undefined;
}

function keyUsage(of: keyof typeof KEY_USAGE): Extension {
  const { bits, unused } = KEY_USAGE[of];
  const value = new BitString({ valueHex: Uint8Array.of(bits).buffer, unusedBits: unused });
  return new Extension({ extnID: OID.keyUsage, critical: true, extnValue: value.toBER(false) });
}

/** Positive and never shortened: the first byte is from 64 to 127. */
function serialNumber(): ArrayBuffer {
  const bytes = crypto.getRandomValues(new Uint8Array(SERIAL_BYTES));
  bytes[0] = 0x40 | ((bytes[0] ?? 0) & 0x3f);
  return bytes.buffer;
}

/** Cuts off what a common name has no room for. */
function distinguishedName(commonName: string): RelativeDistinguishedNames {
  const value = new Utf8String({ value: commonName.slice(0, COMMON_NAME_CHARACTERS_MAX) });
  return new RelativeDistinguishedNames({
    typesAndValues: [new AttributeTypeAndValue({ type: OID.commonName, value })],
  });
}

function extension(
  extnID: string,
  critical: boolean,
  content: BasicConstraints | ExtKeyUsage | GeneralNames | AuthorityKeyIdentifier,
): Extension {
  return new Extension({ extnID, critical, extnValue: content.toSchema().toBER(false) });
}
