/** Opens sockets to nodes, and explains why they fail. */
import { X509Certificate } from 'node:crypto';
import { connect as connectTcp, isIP, type LookupFunction, type Socket } from 'node:net';
import {
  type ConnectionOptions,
  connect as connectTls,
  createSecureContext,
  type SecureContext,
  TLSSocket,
} from 'node:tls';
import { isDeepStrictEqual } from 'node:util';
import { systemClock, TIMER_MS_MAX } from '../../base/clock.ts';
import { HANDSHAKE_TIMEOUT_MS } from '../../base/tls.ts';
import {
  allowsPurpose,
  CLIENT_AUTHENTICATION,
  certificatesInPem,
  hasPemCertificate,
  withTrustAnchors,
} from '../../base/trust-anchors.ts';
import type { NodeAddress } from './greeting.ts';

interface SocketTarget {
  readonly address: NodeAddress;
  readonly lookup?: LookupFunction;
}

/** @param inspectsCertificate for a caller that does not retry, and so must explain the first hangup */
export function openSocket(
  { address, lookup }: SocketTarget,
  tls: ConnectionOptions | null,
  inspectsCertificate = false,
): Socket {
  const target = { ...address, ...(lookup && { lookup }) };
  if (tls === null) return connectTcp(target);
  const secureContext = tls.secureContext ?? secureContextOf(tls);
  const socket = connectTls({ ...tls, secureContext, ...serverNameOf(address, tls), ...target }, () => {
    if (inspectsCertificate || hangUps.has(address)) certificateFlaws.set(socket, findCertificateFlaw(socket, tls.ca));
  });
  openings.set(socket, { atMs: systemClock.monotonicMs(), ca: tls.ca });
  return socket.once('close', () =>
    socket.bytesRead === 0 && socket.authorized ? hangUps.add(address) : hangUps.delete(address),
  );
}

/** Inspecting certificates costs as much as the handshake, so it waits until a node has hung up after one. */
const hangUps = new WeakSet<NodeAddress>();

const openings = new WeakMap<Socket, { readonly atMs: number; readonly ca: ConnectionOptions['ca'] }>();

let latest: { readonly content: unknown[]; readonly context: SecureContext } | undefined;

/**
 * Parsing certificates takes milliseconds, which every attempt to reach a stopped node would cost. The options are
 * compared by content, because applications replace certificates in them, and trust anchors become valid and expire.
 */
function secureContextOf(tls: ConnectionOptions): SecureContext {
  const options = withTrustAnchors(tls);
  const content = Object.entries(options).flat(2);
  if (!latest || !isDeepStrictEqual(content, latest.content))
    latest = { content, context: createSecureContext(options) };
  return latest.context;
}

/** Recorded after the handshake, because a closed socket has no certificates. */
const certificateFlaws = new WeakMap<Socket, TlsMistake | null>();

export interface TlsMistake {
  /** `tls-suspected` means that an outage looks the same, or that waiting may help, so callers keep retrying. */
  readonly kind: 'tls-refused' | 'tls-suspected';
  readonly message: string;
}

const refused = (message: string): TlsMistake => ({ kind: 'tls-refused', message });
const suspected = (message: string): TlsMistake => ({ kind: 'tls-suspected', message });

/**
 * Says why a node must reject the client's certificate. Null for a proxy, which may trust any CA.
 * @param ca CAs that the node may trust besides its own issuer, as it does during a CA rotation
 */
export function findCertificateFlaw(socket: Socket, ca: ConnectionOptions['ca'] = []): TlsMistake | null {
  if (!(socket instanceof TLSSocket)) return null;
  const own = socket.getX509Certificate();
  // A server lists its signature algorithms only when it requests a certificate.
  if (!own || socket.getSharedSigalgs().length === 0) return null;
  const { subjectaltname, issuerCertificate } = socket.getPeerCertificate(true);
  if (!subjectaltname?.includes('URI:raftkv:') || issuerCertificate === undefined) return null;
  const rejected = 'the node does not accept the client certificate';
  if (Date.parse(own.validTo) < systemClock.wallMs())
    return refused(`${rejected}, which expired on ${own.validTo}; renew it`);
  if (!allowsPurpose(own, CLIENT_AUTHENTICATION))
    return refused(`${rejected}, whose extended key usage lacks client authentication`);
  const issuers = [new X509Certificate(issuerCertificate.raw), ...[ca].flat().flatMap(certificatesInPem)];
  if (!issuers.some(({ publicKey }) => own.verify(publicKey))) return refused(`${rejected}, which is from another CA`);
  const isEarly = Date.parse(own.validFrom) > systemClock.wallMs();
  return isEarly
    ? suspected(`the client certificate is not valid before ${own.validFrom}; ${AMBIGUOUS_HANG_UP}`)
    : null;
}

/** Node.js sends no server name by default. RFC 6066 allows neither an IP address nor a trailing dot in it. */
export function serverNameOf({ host }: NodeAddress, tls: ConnectionOptions): Pick<ConnectionOptions, 'servername'> {
  return tls.servername === undefined && isIP(host) === 0 ? { servername: host.replace(/\.$/, '') } : {};
}

/** What OpenSSL reports when it receives plain text, depending on its version. */
const NOT_TLS_CODES = ['ERR_SSL_WRONG_VERSION_NUMBER', 'ERR_SSL_PACKET_LENGTH_TOO_LONG'];
/** Other TLS errors also occur during outages. */
const MISMATCH_CODE = /CERTIFICATE|UNKNOWN_CA|HANDSHAKE_FAILURE|PROTOCOL/;
/** A node rejects a certificate without an alert, so the two causes look alike. */
const AMBIGUOUS_HANG_UP = 'the node does not accept the client certificate, or is down behind a proxy';

/** Whether the other side has closed the connection, rather than refused it. Null stands for an orderly close. */
export function isHangUp(error: Error | null): boolean {
  return error === null || ['ECONNRESET', 'EPIPE'].includes(codeOf(error));
}

export const TLS_NOT_SET = 'the node requires TLS, but tls is not set';

/**
 * A TLS port hangs up on plain text, but so does a proxy whose node is down. Only a response over TLS tells them apart.
 * @param request must be harmless and hold no secret, because the server's certificate is not verified
 * @param onTls called before the socket closes, if the server responds or demands a client certificate
 */
export function probeTls(target: SocketTarget, request: string, timeoutMs: number, onTls: () => void): Socket {
  const socket = openSocket(target, { rejectUnauthorized: false });
  socket.setTimeout(Math.min(timeoutMs, TIMER_MS_MAX), () => socket.destroy());
  socket.on('error', () => {});
  return socket.once('secureConnect', () => {
    socket.once('data', () => {
      onTls();
      socket.destroySoon();
    });
    socket.on('error', (error) => findTlsMistake(socket, error) && onTls());
    // A proxy may drop the response once the client has closed its side.
    socket.write(request);
  });
}

/** How long a command that has already failed waits to learn why. */
const PROBE_TIMEOUT_MS = 1_000;

/** Resolves with the verdict of `probeTls`. */
export function requiresTls(target: SocketTarget, request: string): Promise<boolean> {
  return new Promise((resolve) => {
    probeTls(target, request, PROBE_TIMEOUT_MS, () => resolve(true)).once('close', () => resolve(false));
  });
}

/** Where the user has configured the CA, and the client's certificate and key. */
export interface TlsSettingNames {
  readonly ca: string;
  readonly keyPair: string;
}

const OPTION_NAMES: TlsSettingNames = { ca: 'tls.ca', keyPair: 'tls.cert and tls.key' };

/** Explains why a socket has closed before it received anything. Null unless the TLS options may be the cause. */
export function findTlsMistake(
  socket: Socket,
  error: Error | null,
  hasCertificate = false,
  names = OPTION_NAMES,
): TlsMistake | null {
  if (!(socket instanceof TLSSocket)) return null;
  const code = codeOf(error);
  if (NOT_TLS_CODES.includes(code)) return refused('the server does not use TLS, but tls is set');
  if (code.endsWith('ALERT_CERTIFICATE_REQUIRED'))
    return refused(`the node requires a client certificate: set ${names.keyPair}`);
  if (code.startsWith('ERR_SSL_'))
    return MISMATCH_CODE.test(code) ? refused(`the TLS handshake failed (${code})`) : null;
  if (code === 'CERT_HAS_EXPIRED') return refused("the node's certificate or its CA has expired; renew it");
  if (code === 'CERT_NOT_YET_VALID')
    return refused("the node's certificate or its CA is not valid yet; check the clocks");
  const flaw = certificateFlaws.get(socket);
  if (isHangUp(error) && hasCertificate && flaw) return flaw;
  const opening = openings.get(socket);
  // A node also hangs up on a handshake that takes too long, because either side was frozen.
  const isPrompt = systemClock.monotonicMs() - (opening?.atMs ?? Number.POSITIVE_INFINITY) < HANDSHAKE_TIMEOUT_MS;
  if (isHangUp(error)) return socket.authorized && hasCertificate && isPrompt ? suspected(AMBIGUOUS_HANG_UP) : null;
  if (!socket.authorizationError) return null;
  // Node.js ignores whatever is not a certificate in `ca`, and then trusts nothing.
  if (opening?.ca && ![opening.ca].flat().some(hasPemCertificate))
    return refused(
      `${names.ca} contains no PEM certificate; pass the contents of the CA file, not its path, with real line breaks`,
    );
  return refused(`the node's certificate is not trusted; check ${names.ca} and the host name (${error?.message})`);
}

function codeOf(error: Error | null): string {
  // If a write is pending, the code is EPROTO, and only the message has OpenSSL's name for the error.
  const [, name] = /:SSL routines:\w*:([^:]+)/.exec(error?.message ?? '') ?? [];
  if (name !== undefined) return `ERR_SSL_${name.toUpperCase().replaceAll(' ', '_')}`;
  return error !== null && 'code' in error ? String(error.code) : '';
}
