import { createServer, type Socket } from 'node:net';
import { type ListenOptions, listen } from '../../base/addresses.ts';
import type { Clock } from '../../base/clock.ts';
import { createRateLimitedLog, type Logger } from '../../base/logger.ts';
import {
  CLIENT_TLS_VERSION_MIN,
  type HandshakeGuardOptions,
  listenerOptions,
  NO_PORT_SECURITY,
  type PortTlsOptions,
  secureServer,
} from '../../base/tls.ts';

export type ListenerOptions = Omit<ListenOptions, 'clock' | 'logger'> & {
  readonly clock: Clock;
  readonly logger: Logger;
  /** Null or absent for a port without TLS. */
  readonly tls?: PortTlsOptions | null | undefined;
};

/**
 * TCP keepalive detects clients whose machine or network has failed. Their connections would otherwise stay open
 * forever, and eventually exhaust the connection limit. It also keeps load balancers from dropping an idle connection,
 * which some do after 4 minutes.
 */
const KEEPALIVE_IDLE_MS = 120_000;

/**
 * Opens a port, with or without TLS.
 * @throws RaftkvError PORT_UNAVAILABLE
 */
export async function openListener(
  options: ListenerOptions,
  onTcpConnection: () => void,
  accept: (socket: Socket) => void,
) {
  const rateLimitedLog = createRateLimitedLog(options.clock, options.logger);
  const guard = { clock: options.clock, rateLimitedLog, portName: `the ${options.portName}` };
  const { server, event, security } = await createListener(options.tls ?? null, guard);
  server.on('connection', onTcpConnection);
  server.on(event, (socket: Socket) => {
    // Not a server option, because a client that closes during the TLS handshake would be kept until the timeout.
    socket.allowHalfOpen = true;
    socket.setKeepAlive(true, KEEPALIVE_IDLE_MS);
    accept(socket);
  });
  const port = await listen(server, options);
  server.on('error', (error) => rateLimitedLog.warn('accept', error, { port }));
  return {
    port,
    replaceIdentity: security.replaceIdentity,
    /** Stops accepting connections, and resolves when all are closed. */
    close() {
      return new Promise<void>((resolve) => {
        server.close(() => resolve());
        security.abortHandshakes();
      });
    },
  };
}

/** `event` is emitted for sockets that have completed their handshake, including any certificate check. */
async function createListener(tls: PortTlsOptions | null, guard: HandshakeGuardOptions) {
  if (tls === null) return { server: createServer(), event: 'connection', security: NO_PORT_SECURITY };
  const { createServer: createTlsServer } = await import('node:tls');
  const server = createTlsServer(listenerOptions(tls, CLIENT_TLS_VERSION_MIN));
  return { server, event: 'secureConnection', security: secureServer(server, tls.identity, guard) };
}
