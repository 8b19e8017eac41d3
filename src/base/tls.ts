import { constants } from 'node:crypto';
import type { Socket } from 'node:net';
import type { SecureContextOptions, SecureVersion, Server, TLSSocket, TlsOptions } from 'node:tls';
import type { Clock } from './clock.ts';
import { RaftkvError } from './errors.ts';
import type { RateLimitedLog } from './logger.ts';
import { watchTrustAnchors, withTrustAnchors } from './trust-anchors.ts';

/**
 * TLS options and handshake limits shared by all encrypted ports. Only types are imported from `node:tls`, so that a
 * node without encrypted ports does not pay for loading it at startup.
 */

/** A certificate, its private key, and the CA used to verify the other side, all in PEM format. */
export interface TlsIdentity {
  readonly ca: Buffer;
  /** The certificate, optionally followed by intermediate certificates. */
  readonly cert: Buffer;
  readonly key: Buffer;
}

export interface PortTlsOptions {
  readonly identity: TlsIdentity;
  /**
   * `required`: the client must present a certificate signed by `identity.ca`. `requested`: the handshake also succeeds
   * without one, and `socket.authorized` shows the result. `none`: no certificate is requested.
   */
  readonly clientCertificates: 'required' | 'requested' | 'none';
}

/** The handshake timeout. A healthy client needs a few ms; the margin is for slow networks and a busy event loop. */
export const HANDSHAKE_TIMEOUT_MS = 5_000;
/**
 * The maximum number of pending handshakes per port. At the limit, the oldest connection is closed: healthy clients
 * finish within milliseconds, so the oldest is most likely idle or hostile.
 */
export const PENDING_HANDSHAKES_MAX = 256;

export function contextOptions({ ca, cert, key }: TlsIdentity, minVersion: SecureVersion): SecureContextOptions {
  return {
    ...withTrustAnchors({ ca }),
    cert,
    key,
    minVersion,
    // Renegotiation costs the server more than the client, and a resumed session could outlive its certificate.
    secureOptions: constants.SSL_OP_NO_RENEGOTIATION | constants.SSL_OP_NO_TICKET,
  };
}

interface ContextKeeper {
  replaceIdentity(identity: TlsIdentity): void;
  /** Call it before each handshake, because a context keeps the trust anchors that were valid when it was created. */
  refresh(): void;
}

/** Calls `apply` now, and again whenever new connections need another secure context. */
export function keepContextCurrent(
  initial: TlsIdentity,
  minVersion: SecureVersion,
  apply: (options: SecureContextOptions) => void,
): ContextKeeper {
  const use = (identity: TlsIdentity) => {
    const isOutdated = watchTrustAnchors(identity.ca);
    apply(contextOptions(identity, minVersion));
    return { identity, isOutdated };
  };
  let current = use(initial);
  return {
    replaceIdentity(identity) {
      current = use(identity);
    },
    refresh() {
      if (current.isOutdated()) current = use(current.identity);
    },
  };
}

export function listenerOptions(
  { identity, clientCertificates }: PortTlsOptions,
  minVersion: SecureVersion,
): TlsOptions {
  return {
    ...contextOptions(identity, minVersion),
    requestCert: clientCertificates !== 'none',
    rejectUnauthorized: clientCertificates === 'required',
  };
}

export interface HandshakeGuardOptions {
  readonly clock: Clock;
  readonly rateLimitedLog: RateLimitedLog;
  /** The name of the port in messages, for example "the client port". */
  readonly portName: string;
  readonly handshakeMsMax?: number;
}

/**
 * Limits the duration and number of pending handshakes on `server`, and logs failed ones. Returns a function that
 * closes all connections with a pending handshake. Call it after `server.close`, which would otherwise wait for those
 * handshakes to time out.
 */
function guardHandshakes(server: Server, guard: HandshakeGuardOptions): () => void {
  const { clock, rateLimitedLog, portName } = guard;
  const handshakeMsMax = guard.handshakeMsMax ?? HANDSHAKE_TIMEOUT_MS;
  /**
   * The pending handshakes, oldest first. Keyed by remote address and port, which are all that the TCP socket from
   * 'connection' and the TLS socket from 'secureConnection' have in common.
   */
  const unfinished = new Map<string, { readonly socket: Socket; readonly cancel: () => void }>();

  const finishHandshake = (key: string) => {
    unfinished.get(key)?.cancel();
    unfinished.delete(key);
  };
  const refuse = (socket: Socket, reason: string) => {
    // A closed socket has no remote address.
    const from = socket.remoteAddress === undefined ? '' : ` from ${socket.remoteAddress}`;
    rateLimitedLog.warn(
      `tls ${portName}`,
      new RaftkvError(
        'TLS_REFUSED',
        `refused a connection to ${portName}${from}: ${reason}`,
        'If the client is legitimate, configure it to use TLS, with a certificate signed by a CA that this node trusts.',
      ),
      {},
    );
  };
  server.prependListener('connection', (socket: Socket) => {
    const key = connectionKeyOf(socket);
    for (const [oldest, { socket: lingering }] of unfinished) {
      if (unfinished.size < PENDING_HANDSHAKES_MAX) break;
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
  server.on('secureConnection', (socket) => finishHandshake(connectionKeyOf(socket)));
  server.on('tlsClientError', (error, socket) => {
    finishHandshake(connectionKeyOf(socket));
    if (!wasAborted(error, socket)) refuse(socket, describeHandshakeFailure(error, socket));
    socket.destroy();
  });
  return () => {
    for (const { socket } of unfinished.values()) socket.destroy();
  };
}

/** Returns a key that is the same for a TCP socket and the TLS socket wrapping it. Valid only while they are open. */
export function connectionKeyOf(socket: Socket): string {
  return `${socket.remoteAddress} ${socket.remotePort}`;
}

/**
 * Whether a handshake failed only because either side closed the connection. This needs no warning: a client may
 * disconnect at any time, and handshake timeouts are logged separately.
 */
function wasAborted(error: Error, socket: TLSSocket): boolean {
  return !socket.authorizationError && 'code' in error && error.code === 'ECONNRESET';
}

/** The errors that OpenSSL reports when it receives plain text or an HTTP request instead of a TLS handshake. */
const NOT_TLS_CODES = ['ERR_SSL_WRONG_VERSION_NUMBER', 'ERR_SSL_HTTP_REQUEST'];

function describeHandshakeFailure(error: Error, { authorizationError }: TLSSocket): string {
  const code = 'code' in error ? error.code : error.message;
  if (code === 'ERR_SSL_PEER_DID_NOT_RETURN_A_CERTIFICATE') return 'the client sent no certificate';
  if (authorizationError) return `its certificate was rejected (${authorizationError})`;
  if (NOT_TLS_CODES.includes(String(code))) return 'it does not use TLS';
  return `the handshake failed (${code})`;
}

/** The minimum TLS version on the client and admin ports, which must support older clients. */
export const CLIENT_TLS_VERSION_MIN: SecureVersion = 'TLSv1.2';

/** The TLS controls of a listening port. They do nothing on a plaintext port. */
export interface PortSecurity {
  /** Uses a new certificate, key and CA for future connections. */
  replaceIdentity(identity: TlsIdentity): void;
  /** Closes all connections that have not completed their handshake. */
  abortHandshakes(): void;
}

export const NO_PORT_SECURITY: PortSecurity = { replaceIdentity() {}, abortHandshakes() {} };

/**
 * Adds handshake limits to a TLS server, and keeps its context current. The server must have been created with
 * `listenerOptions` for `minVersion`.
 */
export function secureServer(
  server: Server,
  identity: TlsIdentity,
  guard: HandshakeGuardOptions,
  minVersion = CLIENT_TLS_VERSION_MIN,
): PortSecurity {
  const { replaceIdentity, refresh } = keepContextCurrent(identity, minVersion, (options) =>
    server.setSecureContext(options),
  );
  server.prependListener('connection', refresh);
  return { replaceIdentity, abortHandshakes: guardHandshakes(server, guard) };
}
