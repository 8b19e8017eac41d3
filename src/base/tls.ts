import { constants, X509Certificate } from 'node:crypto';
import type { Socket } from 'node:net';
import type { SecureContextOptions, SecureVersion, Server, TLSSocket, TlsOptions } from 'node:tls';
import type { Clock } from './clock.ts';
import { RaftkvError } from './errors.ts';
import type { RateLimitedLog } from './logger.ts';

/**
 * The code that all encrypted ports share. Only types are imported from `node:tls`, because loading it takes about
 * 20 ms. So a node without encrypted ports doesn't load it.
 */

/** A certificate with its key, and the authority that the other end must trust, all in PEM. */
export interface TlsIdentity {
  readonly ca: Buffer;
  /** May contain the intermediate certificates after the certificate itself. */
  readonly cert: Buffer;
  readonly key: Buffer;
}

/** When its certificate expires, in milliseconds since the Unix epoch. */
export function expiryMsOf({ cert }: TlsIdentity): number {
  return Date.parse(new X509Certificate(cert).validTo);
}

export interface PortTls {
  readonly identity: TlsIdentity;
  /**
   * `required`: the client must have a certificate signed by `identity.ca`. `requested`: also without one the handshake
   * succeeds, and the socket tells (`authorized`). `none`: the client shows no certificate.
   */
  readonly clientCertificates: 'required' | 'requested' | 'none';
}

/**
 * The time limit of a handshake. A healthy client takes a few ms; the rest is for slow networks and a busy event loop.
 */
const HANDSHAKE_MS_MAX = 5_000;
/**
 * The number of unfinished handshakes on one port. At the limit the oldest connection is closed: healthy clients finish
 * within milliseconds, so the oldest one is most likely idle or hostile.
 */
export const HANDSHAKES_UNFINISHED_MAX = 256;

export function contextOptions({ ca, cert, key }: TlsIdentity, minVersion: SecureVersion): SecureContextOptions {
  return {
    ca,
    cert,
    key,
    minVersion,
    // A renegotiation costs the server more than the client. A resumed session could outlive the client's certificate.
    secureOptions: constants.SSL_OP_NO_RENEGOTIATION | constants.SSL_OP_NO_TICKET,
  };
}

export function listenerOptions({ identity, clientCertificates }: PortTls, minVersion: SecureVersion): TlsOptions {
  return {
    ...contextOptions(identity, minVersion),
    requestCert: clientCertificates !== 'none',
    rejectUnauthorized: clientCertificates === 'required',
  };
}

export interface HandshakeGuard {
  readonly clock: Clock;
  readonly rateLimitedLog: RateLimitedLog;
  /** The name of the port in messages, for example "the client port". */
  readonly portName: string;
  readonly handshakeMsMax?: number;
}

/**
 * Limits how long a handshake on `server` may take and how many may be unfinished, and logs those that fail. Returns a
 * function that closes the connections with unfinished handshakes. Call it after `server.close`, which waits for every
 * connection, otherwise it waits until those handshakes time out.
 */
function guardHandshakes(server: Server, guard: HandshakeGuard): () => void {
  const { clock, rateLimitedLog, portName } = guard;
  const handshakeMsMax = guard.handshakeMsMax ?? HANDSHAKE_MS_MAX;
  /**
   * Keyed by the remote address and port: 'connection' reports the TCP socket and 'secureConnection' the TLS socket,
   * and only these two values are the same in both. Oldest first.
   */
  const unfinished = new Map<string, { readonly socket: Socket; readonly cancel: () => void }>();

  const finishHandshake = (key: string) => {
    unfinished.get(key)?.cancel();
    unfinished.delete(key);
  };
  const refuse = (socket: Socket, reason: string) => {
    // A socket that has been closed has no remote address.
    const from = socket.remoteAddress === undefined ? '' : ` from ${socket.remoteAddress}`;
    rateLimitedLog.warn(
      `tls ${portName}`,
      new RaftkvError(
        'TLS_REFUSED',
        `refused a connection to ${portName}${from}: ${reason}`,
        'If the client is legitimate, let it use TLS, with a certificate signed by an authority that this node trusts.',
      ),
      {},
    );
  };
  server.prependListener('connection', (socket: Socket) => {
    const key = addressOf(socket);
    for (const [oldest, { socket: lingering }] of unfinished) {
      if (unfinished.size < HANDSHAKES_UNFINISHED_MAX) break;
      finishHandshake(oldest);
      lingering.destroy();
    }
    const cancel = clock.after(handshakeMsMax, () => {
      refuse(socket, `no handshake within ${handshakeMsMax} ms`);
      socket.destroy();
    });
    unfinished.set(key, { socket, cancel });
    socket.once('close', () => {
      cancel();
      if (unfinished.get(key)?.socket === socket) unfinished.delete(key);
    });
  });
  server.on('secureConnection', (socket) => finishHandshake(addressOf(socket)));
  server.on('tlsClientError', (error, socket) => {
    finishHandshake(addressOf(socket));
    if (!wasAborted(error, socket)) refuse(socket, reasonOf(error, socket));
    socket.destroy();
  });
  return () => {
    for (const { socket } of unfinished.values()) socket.destroy();
  };
}

/** Identifies a connection: the TCP socket and the TLS socket on it have the same. Of no use once they are closed. */
export function addressOf(socket: Socket): string {
  return `${socket.remoteAddress} ${socket.remotePort}`;
}

/**
 * Whether a handshake ended because its connection was closed, by the client or by us. That needs no warning: a client
 * may disconnect at any time, and a timeout is logged if it closes the connection.
 */
function wasAborted(error: Error, socket: TLSSocket): boolean {
  return !socket.authorizationError && 'code' in error && error.code === 'ECONNRESET';
}

/** What OpenSSL makes of a line of text and of an HTTP request. */
const NOT_TLS_CODES = ['ERR_SSL_WRONG_VERSION_NUMBER', 'ERR_SSL_HTTP_REQUEST'];

function reasonOf(error: Error, { authorizationError }: TLSSocket): string {
  const code = 'code' in error ? error.code : error.message;
  if (code === 'ERR_SSL_PEER_DID_NOT_RETURN_A_CERTIFICATE') return 'the client sent no certificate';
  if (authorizationError) return `its certificate was rejected (${authorizationError})`;
  if (NOT_TLS_CODES.includes(String(code))) return 'it does not use TLS';
  return `the handshake failed (${code})`;
}

/** For the client port and the admin port, whose clients may be old. */
export const CLIENT_TLS_VERSION_MIN: SecureVersion = 'TLSv1.2';

/** What a port can do beside its server. */
export interface PortSecurity {
  /** For connections from now on; changes nothing if the port is plain. */
  replaceIdentity(identity: TlsIdentity): void;
  /** Closes the connections whose handshake is not done. */
  endHandshakes(): void;
}

export const PLAIN: PortSecurity = { replaceIdentity() {}, endHandshakes() {} };

/** Of a server that has the `listenerOptions` for `minVersion`. */
export function secure(server: Server, guard: HandshakeGuard, minVersion = CLIENT_TLS_VERSION_MIN): PortSecurity {
  return {
    replaceIdentity: (identity) => server.setSecureContext(contextOptions(identity, minVersion)),
    endHandshakes: guardHandshakes(server, guard),
  };
}
