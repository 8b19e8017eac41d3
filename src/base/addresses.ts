import { type AddressInfo, createServer, isIP, type LookupFunction, type Server } from 'node:net';
import type { Clock } from './clock.ts';
import { RaftkvError } from './errors.ts';
import type { Logger } from './logger.ts';
import { lookupHost } from './names.ts';

/** How addresses are written and checked, and how a port begins to listen at one. */

/** `host:port`, with an IPv6 address in brackets. */
export function hostAndPort(host: string, port: number): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;
}

/** The longest DNS name. */
const HOST_LENGTH_MAX = 253;
const HOST_NAME = /^[A-Za-z0-9]([A-Za-z0-9_-]*[A-Za-z0-9])?(\.[A-Za-z0-9]([A-Za-z0-9_-]*[A-Za-z0-9])?)*$/;
/** A number with dots that is no address is a typing error, not a name. */
const NUMBERS_ONLY = /^[0-9.]+$/;

/** Whether `text` is an IP address, or can be a host name. */
export function isHost(text: string): boolean {
  return text.length <= HOST_LENGTH_MAX && (isIP(text) !== 0 || (HOST_NAME.test(text) && !NUMBERS_ONLY.test(text)));
}

/**
 * Whether `host` stands for all addresses of a machine, as 0.0.0.0 and :: do. A server may listen there, but a node
 * that dials it reaches itself.
 */
export function isWildcard(host: string): boolean {
  return /^(0+(\.0+){0,3}|[0:]*::?[0:]*)$/.test(host);
}

/**
 * Whether the fields `Origin` and `Sec-Fetch-Site` say that a page of another server has made the request. A browser
 * tells where it comes from, and a page cannot change that. `none` is an address that a person has typed, `same-origin`
 * a page of this port.
 */
export function isFromWebPage(origin: string | undefined, site: string | undefined): boolean {
  return origin !== undefined || (site !== undefined && site !== 'none' && site !== 'same-origin');
}

/**
 * Whether the field `Host` of a request names this server. A page can have the name of its own server point to this
 * port, and so read the answers (DNS rebinding). The browser then sends that name as `Host`. It is absent only in
 * HTTP/1.0, which no browser speaks.
 */
export function isOwnName(header: string | undefined, ownHost: string): boolean {
  if (header === undefined) return true;
  const name = header.replace(/:\d*$/, '').toLowerCase();
  return name === 'localhost' || name === ownHost.toLowerCase() || isIP(name.replace(/^\[(.*)\]$/, '$1')) !== 0;
}

export interface ListenOptions {
  readonly host: string;
  /** 0 for any free one. */
  readonly port: number;
  /** Connections that wait to be accepted. */
  readonly backlog?: number;
  /** Names the port in messages, as in `client port`. */
  readonly portName: string;
  /** Its field in `cluster.json`. */
  readonly setting: string;
  readonly clock: Pick<Clock, 'after'>;
  readonly logger: Pick<Logger, 'warn'>;
  readonly lookup?: LookupFunction;
  /** Ends the wait for a name: the promise is rejected with the signal's reason. */
  readonly signal?: AbortSignal | undefined;
}

/** An orchestrator gives a new pod its name some seconds after its start. */
const UNRESOLVED_RETRY_MS = 1_000;
/** The name of this machine is not known yet, or no name server answers. */
const UNRESOLVED_CODES = ['ENOTFOUND', 'EAI_AGAIN', 'ETIMEOUT'];

/**
 * Resolves with its port when `server` listens. If the name `host` cannot be resolved yet, it says so and tries again
 * until it can.
 * @throws RaftkvError PORT_UNAVAILABLE; the reason of the signal
 */
export async function listen(server: Server, options: ListenOptions): Promise<number> {
  const { host, port, portName, setting, clock, logger, signal } = options;
  for (let attempts = 1; ; attempts++) {
    const failure = await tryToListen(server, options);
    if (failure === null) return (server.address() as AddressInfo).port;
    if (!UNRESOLVED_CODES.includes(failure.code ?? ''))
      throw portUnavailableError(failure, hostAndPort(host, port), portName, setting);
    if (attempts === 1) logger.warn({ host, why: failure.message }, `waiting for the name ${host} to be resolved`);
    await new Promise<void>((resolve) => {
      clock.after(UNRESOLVED_RETRY_MS, resolve);
    });
    signal?.throwIfAborted();
  }
}

type ListenFailure = NodeJS.ErrnoException | null;

function tryToListen(server: Server, options: ListenOptions): Promise<ListenFailure> {
  const { host, lookup = lookupHost } = options;
  if (isIP(host) !== 0) return listenAt(server, [host], options);
  return new Promise((resolve) => {
    lookup(host, { all: host.toLowerCase() === 'localhost' }, (error, found) => {
      if (error !== null) return resolve(error);
      const addresses = Array.isArray(found) ? found.map(({ address }) => address) : [String(found)];
      resolve(listenAt(server, addresses, options));
    });
  });
}

/**
 * The hosts file may name an address that this machine does not have: many list ::1, and some machines have no IPv6.
 */
const NO_SUCH_ADDRESS_CODES = ['EADDRNOTAVAIL', 'EAFNOSUPPORT'];

/**
 * `localhost` is 127.0.0.1 and ::1, and a client may know only one of them. A server has one address, so the other one
 * gets a listener of its own, which hands its connections over.
 */
async function listenAt(server: Server, addresses: readonly string[], options: ListenOptions): Promise<ListenFailure> {
  const [address = '', secondAddress] = addresses;
  const failure = await bind(server, address, options.port, options);
  if (secondAddress === undefined) return failure;
  if (NO_SUCH_ADDRESS_CODES.includes(failure?.code ?? '')) return listenAt(server, addresses.slice(1), options);
  if (failure !== null) return failure;
  const secondServer = createServer({ allowHalfOpen: true, noDelay: true }, (socket) =>
    server.emit('connection', socket),
  );
  const { port } = server.address() as AddressInfo;
  const secondFailure = await bind(secondServer, secondAddress, port, options);
  if (secondFailure === null) {
    secondServer.on('error', (error) => server.emit('error', error));
    const { close } = server;
    server.close = (closed) => {
      const secondClosed = new Promise((resolve) => secondServer.close(resolve));
      return close.call(server, (error) => void secondClosed.then(() => closed?.(error)));
    };
  } else if (!NO_SUCH_ADDRESS_CODES.includes(secondFailure.code ?? '')) {
    // Another program has it, and would get the clients of this one.
    server.close();
    return secondFailure;
  }
  return null;
}

function bind(server: Server, host: string, port: number, options: ListenOptions): Promise<ListenFailure> {
  const { backlog } = options;
  return new Promise((resolve) => {
    server.once('error', resolve);
    server.listen({ host, port, ...(backlog !== undefined && { backlog }) }, () => {
      server.off('error', resolve);
      resolve(null);
    });
  });
}

function portUnavailableError(
  cause: NodeJS.ErrnoException,
  address: string,
  portName: string,
  setting: string,
): RaftkvError {
  const remedies: Record<string, string> = {
    EADDRINUSE: `Stop the program that uses the port, or give this node another ${setting} in cluster.json. \`raftkv status\` shows whether this node runs already.`,
    EADDRNOTAVAIL:
      'No network interface of this machine has the address. If others reach this node at an address that the machine does ' +
      'not know, as behind a load balancer or in a container, set listenHost to 0.0.0.0 or to an address that it has.',
    EAFNOSUPPORT:
      'This machine has no IPv6, or no IPv4. Set listenHost to an address of the other kind, such as 0.0.0.0 for all of IPv4.',
    EACCES: `Choose a ${setting} above 1023, or allow this program to use lower ones.`,
  };
  return new RaftkvError(
    'PORT_UNAVAILABLE',
    `cannot listen on ${address} for the ${portName}: ${cause.message}`,
    remedies[cause.code ?? ''] ?? `Check the host and the ${setting} of this node in cluster.json.`,
    cause,
  );
}
