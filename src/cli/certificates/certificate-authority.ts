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
 * A certificate authority (CA) for one cluster, which issues X.509 certificates with P-256 keys. It is
 * stateless: the CA key is returned to the caller like any other key.
 *
 * The certificates follow RFC 5280 wherever strict clients require it: OpenSSL with X509_V_FLAG_X509_STRICT (Python's
 * default), Go and Java.
 */

/** A certificate and its private key, both PEM-encoded. */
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
  /** The server's DNS names and IP addresses. Without any, the certificate is valid only for client authentication. */
  readonly hosts?: readonly string[];
}

const KEY_ALGORITHM = { name: 'ECDSA', namedCurve: 'P-256' } as const;
const SIGNATURE_HASH = 'SHA-256';
const SERIAL_BYTES = 16;
/** The length of a SHA-1 digest, which key identifiers were based on before RFC 7093. */
const KEY_ID_BYTES = 20;
/** The upper bound from RFC 5280 (ub-common-name). */
const COMMON_NAME_CHARACTERS_MAX = 64;
/** RFC 5280 (4.1.2.5) requires UTCTime, which has a two-digit year, for dates through this year. */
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
/** Key usage bits (RFC 5280, 4.2.1.3), MSB first: keyCertSign and cRLSign for a CA, otherwise digitalSignature. */
const KEY_USAGE = { authority: { bits: 0b0000_0110, unused: 1 }, other: { bits: 0b1000_0000, unused: 7 } } as const;
/** GeneralName tags (RFC 5280, 4.2.1.6). */
const NAME_KIND = { dns: 2, uri: 6, address: 7 } as const;

/** The CA that signs a certificate. */
interface Issuer {
  readonly name: RelativeDistinguishedNames;
  readonly keyId: ArrayBuffer;
  readonly key: webcrypto.CryptoKey;
}

/**
 * Creates a self-signed CA.
 * @param commonName must be unique among the CAs that the nodes trust, because TLS looks up a certificate's issuer by
 * name and tries only one match
 */
export function createCa(commonName: string, validity: Validity): Promise<KeyPair> {
  const constraints = createExtension(OID.basicConstraints, true, new BasicConstraints({ cA: true }));
  return createKeyPair(commonName, validity, [constraints, keyUsage('authority')], null);
}

/** Generates a key and issues its certificate. @param authority a CA from `createCa` */
export async function issueKeyPair(
  authority: KeyPair,
  request: CertificateRequest,
  validity: Validity,
): Promise<KeyPair> {
  return createKeyPair(request.commonName, validity, buildExtensions(request), await loadIssuer(authority));
}

async function loadIssuer({ cert, key }: KeyPair): Promise<Issuer> {
  const certificate = Certificate.fromBER(new X509Certificate(cert).raw);
  const der = createPrivateKey(key).export({ type: 'pkcs8', format: 'der' });
  return {
    name: certificate.subject,
    keyId: readKeyId(certificate) ?? (await computeKeyId(await certificate.getPublicKey())),
    key: await crypto.subtle.importKey('pkcs8', der, KEY_ALGORITHM, true, ['sign']),
  };
}

function buildExtensions({ uris = [], hosts = [] }: CertificateRequest): Extension[] {
  const names = [...uris.map((uri) => new GeneralName({ type: NAME_KIND.uri, value: uri })), ...hosts.map(hostName)];
  const purposes = hosts.length > 0 ? [OID.serverAuthentication, OID.clientAuthentication] : [OID.clientAuthentication];
  const extensions = [
    createExtension(OID.basicConstraints, true, new BasicConstraints({ cA: false })),
    keyUsage('other'),
    createExtension(OID.extendedKeyUsage, false, new ExtKeyUsage({ keyPurposes: [...purposes] })),
  ];
  if (names.length > 0) extensions.push(createExtension(OID.alternativeNames, false, new GeneralNames({ names })));
  return extensions;
}

function hostName(host: string): GeneralName {
  if (isIP(host) === 0) return new GeneralName({ type: NAME_KIND.dns, value: host });
  return new GeneralName({ type: NAME_KIND.address, value: new OctetString({ valueHex: encodeIpAddress(host) }) });
}

function encodeIpAddress(host: string): ArrayBuffer {
  if (isIP(host) === 4) return Uint8Array.from(host.split('.'), Number).buffer;
  // URL parsing normalizes the IPv6 address to its shortest form, without an embedded dotted IPv4 address.
  const shortest = new URL(`http://[${host}]`).hostname.slice(1, -1);
  const groupsOf = (text: string) => text.split(':').filter((group) => group !== '');
  const zeros = '0:'.repeat(8 - groupsOf(shortest).length);
  const digits = groupsOf(shortest.replace('::', `:${zeros}`)).map((group) => group.padStart(4, '0'));
  return Uint8Array.from(Buffer.from(digits.join(''), 'hex')).buffer;
}

/**
 * @param extensions added to the key identifiers that every certificate has
 * @param issuer null for a self-signed certificate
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
  // X.509 versions are zero-based: this is v3, which supports extensions.
  certificate.version = 2;
  certificate.serialNumber = new Integer({ valueHex: serialNumber() });
  certificate.issuer = signer.name;
  certificate.subject = name;
  certificate.notBefore = toAsn1Time(validity.notBefore);
  certificate.notAfter = toAsn1Time(validity.notAfter);
  const authorityKeyId = new AuthorityKeyIdentifier({ keyIdentifier: new OctetString({ valueHex: signer.keyId }) });
  certificate.extensions = [
    ...extensions,
    new Extension({ extnID: OID.subjectKeyId, extnValue: new OctetString({ valueHex: keyId }).toBER(false) }),
    createExtension(OID.authorityKeyId, false, authorityKeyId),
  ];
  await certificate.subjectPublicKeyInfo.importKey(publicKey);
  await certificate.sign(signer.key, SIGNATURE_HASH);
  return {
    cert: new X509Certificate(Buffer.from(certificate.toSchema(true).toBER(false))).toString(),
    key: KeyObject.from(privateKey).export({ type: 'pkcs8', format: 'pem' }).toString(),
  };
}

function toAsn1Time(date: Date): Time {
  // RFC 5280 does not allow fractional seconds.
  const value = new Date(Math.floor(date.getTime() / 1000) * 1000);
  return new Time({
    value,
    type: value.getUTCFullYear() > UTC_TIME_YEAR_MAX ? TimeType.GeneralizedTime : TimeType.UTCTime,
  });
}

/** Derives a key identifier as in RFC 7093, method 1. */
async function computeKeyId(publicKey: webcrypto.CryptoKey): Promise<ArrayBuffer> {
  const bits = await crypto.subtle.exportKey('raw', publicKey);
  return (await crypto.subtle.digest(SIGNATURE_HASH, bits)).slice(0, KEY_ID_BYTES);
}

/** Returns the subject key identifier. CAs created by older raftkv versions have none. */
function readKeyId({ extensions = [] }: Certificate): ArrayBuffer | undefined {
  const found = extensions.find(({ extnID }) => extnID === OID.subjectKeyId)?.parsedValue;
  return found instanceof OctetString ? found.getValue() : undefined;
}

function keyUsage(of: keyof typeof KEY_USAGE): Extension {
  const { bits, unused } = KEY_USAGE[of];
  const value = new BitString({ valueHex: Uint8Array.of(bits).buffer, unusedBits: unused });
  return new Extension({ extnID: OID.keyUsage, critical: true, extnValue: value.toBER(false) });
}

/**
 * Generates a random serial number. Its first byte is 64 to 127, so the DER integer is positive and of fixed length.
 */
function serialNumber(): ArrayBuffer {
  const bytes = crypto.getRandomValues(new Uint8Array(SERIAL_BYTES));
  bytes[0] = 0x40 | ((bytes[0] ?? 0) & 0x3f);
  return bytes.buffer;
}

/** Truncates the common name to the maximum length that X.509 allows. */
function distinguishedName(commonName: string): RelativeDistinguishedNames {
  const value = new Utf8String({ value: commonName.slice(0, COMMON_NAME_CHARACTERS_MAX) });
  return new RelativeDistinguishedNames({
    typesAndValues: [new AttributeTypeAndValue({ type: OID.commonName, value })],
  });
}

function createExtension(
  extnID: string,
  critical: boolean,
  content: BasicConstraints | ExtKeyUsage | GeneralNames | AuthorityKeyIdentifier,
): Extension {
  return new Extension({ extnID, critical, extnValue: content.toSchema().toBER(false) });
}
