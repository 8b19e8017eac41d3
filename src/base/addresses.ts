import type { LookupAddress } from 'node:dns';
import { type AddressInfo, createServer, isIP, type LookupFunction, type Server } from 'node:net';
import { hostname, networkInterfaces } from 'node:os';
import type { Clock } from './clock.ts';
import { RaftkvError } from './errors.ts';
import type { Logger } from './logger.ts';
import { lookupHost } from './names.ts';
import { canonicalHost } from './node-names.ts';

/** Formats and validates network addresses, checks the origin of HTTP requests, and binds listening ports. */

/** Formats `host:port`, with an IPv6 address in brackets. */
export function hostAndPort(host: string, port: number): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;
}

/** The maximum length of a DNS name. */
const HOST_LENGTH_MAX = 253;
const HOST_NAME_PATTERN = /^[A-Za-z0-9]([A-Za-z0-9_-]*[A-Za-z0-9])?(\.[A-Za-z0-9]([A-Za-z0-9_-]*[A-Za-z0-9])?)*$/;
/** Digits and dots that do not form an IP address are a typo, not a host name. */
const DIGITS_AND_DOTS_PATTERN = /^[0-9.]+$/;

/** Whether `text` is an IP address or a syntactically valid host name. */
export function isHost(text: string): boolean {
  return (
    text.length <= HOST_LENGTH_MAX &&
    (isIP(text) !== 0 || (HOST_NAME_PATTERN.test(text) && !DIGITS_AND_DOTS_PATTERN.test(text)))
  );
}

/**
 * Removes padding, the brackets of an IPv6 address and the final dot of a name. The case is kept, because it is part of
 * stored member addresses and of directory names. Text that is not a host is returned as it is.
 */
export function normalizeHost(text: string): string {
  const host = text.trim().replace(/^\[(.*:.*)\]$|\.$/, '$1');
  return isHost(host) ? host : text;
}

/** Says what `text`, which is not a host, must be instead. */
export function describeHostRule(text: string): string {
  const rule = 'a host name or an IP address';
  if (text.includes('://')) return `${rule} rather than a URL`;
  if (text.includes('@')) return `${rule} without a user (set the SSH user in ~/.ssh/config)`;
  return /^([^:]+|\[.*\]):\d+$/.test(text) ? `${rule} without a port` : rule;
}

function comparableHost(host: string): string {
  // A URL has the shortest form of an IPv6 address.
  const url = `http://[${host}]`;
  return URL.canParse(url) ? new URL(url).hostname.slice(1, -1) : canonicalHost(host);
}

/** Whether two hosts differ at most in spelling. */
export function isSameHost(first: string, second: string): boolean {
  return comparableHost(first) === comparableHost(second);
}

/** Also true for a short and a full name, such as `db-1` and `db-1.example.com`, which only DNS could tell apart. */
export function mayBeSameHost(first: string, second: string): boolean {
  const [a, b] = [`${comparableHost(first)}.`, `${comparableHost(second)}.`];
  return a.startsWith(b) || b.startsWith(a);
}

export function isLoopback(host: string): boolean {
  return /^(127(\.\d+){3}|::1|::ffff:7f[\da-f]{2}:[\da-f]+)$/.test(comparableHost(host));
}

/** Whether `host` is an address or the name of this machine. Other names would need a DNS lookup, and do not count. */
export function isThisMachine(host: string): boolean {
  if (isLoopback(host) || isSameHost(host, hostname())) return true;
  try {
    return Object.values(networkInterfaces()).some((list) => list?.some(({ address }) => isSameHost(address, host)));
  } catch {
    // A sandbox may forbid listing the interfaces.
    return false;
  }
}

/**
 * Whether `host` is a wildcard address such as 0.0.0.0 or ::. A server can listen on it, but a node that connects to it
 * reaches itself.
 */
export function isWildcard(host: string): boolean {
  return /^(0+(\.0+){0,3}|[0:]*::?[0:]*)$/.test(host);
}

/**
 * Whether the `Origin` and `Sec-Fetch-Site` headers show that a web page from another origin made the request. Browsers
 * set these headers, and pages cannot forge them. `none` means that the user typed the URL, and `same-origin` means a
 * page served by this port.
 */
export function isFromWebPage(origin: string | undefined, site: string | undefined): boolean {
  return origin !== undefined || (site !== undefined && site !== 'none' && site !== 'same-origin');
}

/**
 * Whether a request's `Host` header names this server. This defends against DNS rebinding, in which a page points its
 * own domain at this port to read the responses; the browser then sends that domain as `Host`. The header is absent
 * only in HTTP/1.0, which no browser uses.
 */
export function isOwnHostHeader(header: string | undefined, ownHost: string): boolean {
  if (header === undefined) return true;
  const name = header.replace(/:\d*$/, '').toLowerCase();
  return name === 'localhost' || name === ownHost.toLowerCase() || isIP(name.replace(/^\[(.*)\]$/, '$1')) !== 0;
}

export interface ListenOptions {
  readonly host: string;
  /** 0 selects any free port. */
  readonly port: number;
  /** The maximum number of connections waiting to be accepted. */
  readonly backlog?: number;
  /** The name of the port in error messages, such as `client port`. */
  readonly portName: string;
  /** The name of the `cluster.json` field that configures this port. */
  readonly setting: string;
  readonly clock: Pick<Clock, 'after'>;
  readonly logger: Pick<Logger, 'warn'>;
  /** A port that was checked must get the lookup function of the check; see `createPinnedLookup`. */
  readonly lookup?: LookupFunction | undefined;
  /** Aborts waiting for the host name to resolve. The promise is then rejected with the signal's reason. */
  readonly signal?: AbortSignal | undefined;
}

/** `localhost` is both 127.0.0.1 and ::1, and a client may try only one. Any other name gets a single address. */
const LISTEN_ADDRESSES_MAX = 2;
/** The interval between lookups. An orchestrator may publish a new pod's DNS name seconds after starting it. */
const DNS_RETRY_DELAY_MS = 1_000;
/** The lookup errors worth retrying: the name does not exist yet, or no DNS server responded. */
const RETRYABLE_DNS_ERROR_CODES = ['ENOTFOUND', 'EAI_AGAIN', 'ETIMEOUT'];

/**
 * Starts `server` listening and resolves with its port.
 * @throws RaftkvError PORT_UNAVAILABLE, or the signal's reason if it is aborted
 */
export async function listen(server: Server, options: ListenOptions): Promise<number> {
  const failure = await listenOnAddresses(server, await waitForListenAddresses(options), options);
  if (failure !== null) throw portUnavailableError(failure, options);
  return (server.address() as AddressInfo).port;
}

/**
 * Returns the addresses that `listen` binds. If `host` does not resolve yet, logs a warning and retries indefinitely.
 * @throws RaftkvError PORT_UNAVAILABLE, or the signal's reason if it is aborted
 */
export async function waitForListenAddresses(options: ListenOptions): Promise<readonly string[]> {
  const { host, clock, logger, signal, lookup } = options;
  for (let attempts = 1; ; attempts++) {
    const found = await findListenAddresses(host, lookup);
    if (!('message' in found)) return found;
    if (!RETRYABLE_DNS_ERROR_CODES.includes(found.code ?? '')) throw portUnavailableError(found, options);
    if (attempts === 1) logger.warn({ host, why: found.message }, `waiting for the name ${host} to be resolved`);
    await new Promise<void>((resolve) => {
      clock.after(DNS_RETRY_DELAY_MS, resolve);
    });
    signal?.throwIfAborted();
  }
}

/** Looks up the addresses that `listen` binds for `host`, without retrying. */
export async function findListenAddresses(
  host: string,
  lookup = lookupHost,
): Promise<readonly string[] | NodeJS.ErrnoException> {
  if (isIP(host) !== 0) return [host];
  return new Promise((resolve) => {
    lookup(host, { all: host.toLowerCase() === 'localhost' }, (error, found) => {
      resolve(error ?? selectAddresses(Array.isArray(found) ? found.map(({ address }) => address) : [String(found)]));
    });
  });
}

/** Hosts files repeat addresses, and some Macs list a link-local one for `localhost` beside the loopback addresses. */
function selectAddresses(found: readonly string[]): readonly string[] {
  const loopback = found.filter(isLoopback);
  return [...new Set(loopback.length > 0 ? loopback : found)].slice(0, LISTEN_ADDRESSES_MAX);
}

/**
 * Returns a lookup function for `ListenOptions` that repeats its first answer for each name. Otherwise, a name could
 * resolve to loopback when a port is checked, and to a network address when the port is bound.
 */
export function createPinnedLookup(): LookupFunction {
  const answers = new Map<string, string | LookupAddress[]>();
  return (name, options, callback) => {
    const known = answers.get(name);
    if (known !== undefined) return callback(null, known);
    lookupHost(name, options, (error, found) => {
      if (error === null) answers.set(name, found);
      callback(error, found);
    });
  };
}

type ListenFailure = NodeJS.ErrnoException | null;

/** The errors for an address that this machine lacks. For example, many hosts files list ::1 even without IPv6. */
const NO_SUCH_ADDRESS_CODES = ['EADDRNOTAVAIL', 'EAFNOSUPPORT'];

/** A server binds a single address, so a second listener forwards its connections to `server`. */
async function listenOnAddresses(
  server: Server,
  addresses: readonly string[],
  options: ListenOptions,
): Promise<ListenFailure> {
  const [address = '', secondAddress] = addresses;
  const failure = await bind(server, address, options.port, options);
  if (secondAddress === undefined) return failure;
  if (NO_SUCH_ADDRESS_CODES.includes(failure?.code ?? ''))
    return listenOnAddresses(server, addresses.slice(1), options);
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
    // Another process owns the second address and would receive some of our clients.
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

/** Unix systems reserve the ports up to this one for root. */
const PRIVILEGED_PORT_MAX = 1023;

function portUnavailableError(
  cause: NodeJS.ErrnoException,
  { host, port, portName, setting }: ListenOptions,
): RaftkvError {
  const remedies: Record<string, string> = {
    EADDRINUSE: `Another program, or another project's cluster, is using the port. Stop it, or give this node a different ${setting} in cluster.json.`,
    EADDRNOTAVAIL:
      'No network interface on this machine has that address. If the node is reached through an external address, ' +
      'for example behind a load balancer or in a container, set listenHost to 0.0.0.0 or to a local address.',
    EAFNOSUPPORT:
      'This machine does not support that address family (IPv6 or IPv4). Set listenHost to an address of the other family, such as 0.0.0.0 for IPv4.',
    EACCES:
      port <= PRIVILEGED_PORT_MAX
        ? `Choose a ${setting} above ${PRIVILEGED_PORT_MAX}, or allow this process to bind privileged ports.`
        : `The system has reserved or blocked the port, as Hyper-V can. Give this node a different ${setting} in cluster.json.`,
  };
  return new RaftkvError(
    'PORT_UNAVAILABLE',
    `cannot listen on ${hostAndPort(host, port)} for the ${portName}: ${cause.message}`,
    remedies[cause.code ?? ''] ?? `Check the host and the ${setting} of this node in cluster.json.`,
    cause,
  );
}

export function occupyPort(host: string, port: number): Promise<Server | null> {
  return new Promise((resolve) => {
    const server = createServer((socket) => socket.destroy());
    server.once('error', () => resolve(null));
    server.listen({ host, port }, () => {
      server.unref();
      resolve(server);
    });
  });
}

export async function isPortFree(host: string, port: number): Promise<boolean> {
  const server = await occupyPort(host, port);
  if (server !== null) await new Promise((resolve) => server.close(resolve));
  return server !== null;
}
