import type { IncomingMessage, Server, ServerResponse } from 'node:http';
import type { Duplex } from 'node:stream';
import { type ListenOptions, listen } from '../../base/addresses.ts';
import type { Clock } from '../../base/clock.ts';
import { createRateLimitedLog, type Logger } from '../../base/logger.ts';
import {
  CLIENT_TLS_VERSION_MIN,
  listenerOptions,
  PLAIN,
  type PortSecurity,
  type PortTls,
  secure,
} from '../../base/tls.ts';
import type { Replica, ReplicaStatus } from '../../replica/replica.ts';
import type { Credentials } from '../access/credentials.ts';
import type { ClusterFeed } from '../feed/feed.ts';
import type { Reading } from '../feed/reading.ts';
import { type CheckAccess, createAccessCheck } from './access.ts';
import { type AdminResponse, errorResponse, REPLICA_UNAVAILABLE, send } from './answers.ts';
import { limitConnections } from './connections.ts';
import { createEventsHandler } from './events.ts';
import { type LeaderContext, type LeaderReplica, leaderResponse, raiseLevel, readMemberChange } from './members.ts';
import { pageResponse } from './page.ts';
import type { Readiness, ReadinessWatch } from './readiness.ts';
import { createSnapshotHandler } from './snapshot.ts';

/**
 * The operator's port: a small HTTP server.
 *
 *   GET  /          the live page, for browsers (admin/page.ts)
 *   GET  /learn     lessons about Raft, for browsers
 *   GET  /livez     200 as long as the event loop turns
 *   GET  /readyz    200 once this node can serve, else 503 and why not (admin/readiness.ts)
 *   GET  /status    what this node knows of itself and of the cluster, as JSON
 *   GET  /events    the cluster as a whole, each second and at each change (admin/events.ts)
 *   GET  /metrics   what it has counted and measured, for Prometheus (admin/metric-table.ts)
 *   GET  /members   the members as the leader sees them; POST changes them; both only at the leader (admin/members.ts)
 *   POST /check     compares the states of all replicas; only at the leader (admin/members.ts)
 *   POST /upgrade   raises the level of the cluster; only at the leader (admin/members.ts)
 *   GET  /snapshot  all that is stored, as one file (admin/snapshot.ts)
 *
 * It may be opened before the replica exists: until then the status is null and the node is alive, not ready.
 *
 * `/livez` and `/readyz` answer everybody, whatever else goes on (admin/connections.ts). The rest is for operators
 * (admin/access.ts).
 *
 * A node may also have a probe port. It serves `/livez`, `/readyz` and `/metrics` to everybody, without TLS.
 */

/**
 * Not imported: since Node.js 22, `import` from this module also loads a client for web sockets, which would take a
 * fifth of the CPU time of a node's start.
 */
const { createServer, STATUS_CODES } = process.getBuiltinModule('node:http');

/** Requests have few headers. */
const HEADER_BYTES_MAX = 8 * 1024;
/** Probes send their request at once; a connection that does not is closed. */
const REQUEST_MS_MAX = 5_000;
/** The interval at which Node checks for requests that take too long. */
const REQUEST_CHECK_INTERVAL_MS = 1_000;
const KEEP_ALIVE_MS = 5_000;
const PROBE_PATHS: readonly string[] = ['/livez', '/readyz'];
const PROBE_PORT_PATHS: readonly string[] = [...PROBE_PATHS, '/metrics'];

interface NodeIdentity {
  readonly version: string;
  /** As `raftkv --version` prints it: the version, and the commit if it is known. */
  readonly build: string;
  readonly cluster: string;
  readonly nodeId: number;
  readonly pid: number;
  /** `host:port` of each port. */
  readonly addresses: { readonly client: string; readonly peer: string; readonly admin: string };
}

export type AdminReplica = LeaderReplica & Pick<Replica, 'backup'>;

export interface AdminPortOptions extends Pick<ListenOptions, 'host' | 'port' | 'signal'> {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly identity: NodeIdentity;
  readonly listedNodes: LeaderContext['listedNodes'];
  readonly read: () => Reading;
  readonly readiness: ReadinessWatch;
  readonly feed: Pick<ClusterFeed, 'watch'>;
  /** The file of the live page, or of the lessons. Read with each request, so that a node keeps none in memory. */
  readonly page: (name: 'page' | 'learn') => Promise<Buffer>;
  /** The replica for `/members` and `/snapshot`; null while there is none, or it stops. */
  readonly door: () => AdminReplica | null;
  /** Null or absent: plain HTTP. */
  readonly tls?: PortTls | null;
  /** See `createAccess`; absent: none. */
  readonly credentials?: Pick<Credentials, 'accept'> | null;
}

export type AdminPort = Awaited<ReturnType<typeof openPort>>;

/** The answer of `/status`. `replica` is null while the node recovers its log. */
export interface StatusBody extends NodeIdentity {
  readonly uptimeSeconds: number;
  readonly ready: boolean;
  /** Empty if ready. */
  readonly reason: string;
  /** In milliseconds since the Unix epoch; null without TLS. */
  readonly certificateExpiryMs: number | null;
  readonly replica: ReplicaStatus | null;
}

type Handler = (request: IncomingMessage, response: ServerResponse) => void | Promise<void>;

/** By method. HEAD is answered as GET if a route allows it. */
interface Route {
  readonly GET?: Handler;
  readonly HEAD?: Handler;
  readonly POST?: Handler;
}

/** Rejects with PORT_UNAVAILABLE. */
export function openAdminPort(options: AdminPortOptions): Promise<AdminPort> {
  const { identity, listedNodes, tls = null, credentials = null } = options;
  const advertisedHost = listedNodes.find(({ id }) => id === identity.nodeId)?.host ?? options.host;
  const checkAccess = createAccessCheck(identity.cluster, advertisedHost, tls, credentials);
  return openPort('admin', options, createRoutes(options), checkAccess);
}

/** Rejects with PORT_UNAVAILABLE. */
export function openProbePort(options: Omit<AdminPortOptions, 'tls' | 'credentials'>): Promise<AdminPort> {
  const routes = [...createRoutes(options)].filter(([path]) => PROBE_PORT_PATHS.includes(path));
  return openPort('probe', options, new Map(routes), () => null);
}

async function openPort(
  kind: 'admin' | 'probe',
  options: AdminPortOptions,
  routes: ReadonlyMap<string, Route>,
  checkAccess: CheckAccess,
) {
  const { server, security } = await createHttpServer(options);
  const tryStartRequest = limitConnections(server);
  const admitRequest = (request: IncomingMessage, response: ServerResponse): AdminResponse | null =>
    checkAccess(request) ?? (tryStartRequest(request.socket, response) ? null : BUSY);
  server.on('request', (request, response) => {
    response.setHeader('cache-control', 'no-store').setHeader('x-content-type-options', 'nosniff');
    const path = (request.url ?? '/').split('?', 1)[0] ?? '/';
    const rejection = PROBE_PATHS.includes(path) ? null : admitRequest(request, response);
    if (rejection === null) void dispatchRequest(path, request, response, routes, options.logger);
    else send(request, response, rejection);
  });
  server.on('clientError', (error, socket) => handleClientError(error, socket, options.clock));
  const { host, port: requestedPort, clock, logger, signal } = options;
  const names = { portName: `${kind} port`, setting: `${kind}Port` };
  const port = await listen(server, { host, port: requestedPort, ...names, clock, logger, signal });
  server.on('error', (err) => options.logger.error({ err }, `the ${kind} port failed`));
  return { port, replaceIdentity: security.replaceIdentity, close: () => close(server, security) };
}

const BUSY = errorResponse(503, 'too many requests are being answered', 'Try again in a moment.');

const HTTP_LIMITS = {
  maxHeaderSize: HEADER_BYTES_MAX,
  headersTimeout: REQUEST_MS_MAX,
  requestTimeout: REQUEST_MS_MAX,
  connectionsCheckingInterval: REQUEST_CHECK_INTERVAL_MS,
  keepAliveTimeout: KEEP_ALIVE_MS,
};

async function createHttpServer({ tls, clock, logger }: AdminPortOptions) {
  if (!tls) return { server: createServer(HTTP_LIMITS), security: PLAIN };
  const https = await import('node:https');
  const server = https.createServer({ ...HTTP_LIMITS, ...listenerOptions(tls, CLIENT_TLS_VERSION_MIN) });
  const rateLimitedLog = createRateLimitedLog(clock, logger);
  return { server, security: secure(server, { clock, rateLimitedLog, portName: 'the admin port' }) };
}

function createRoutes(options: AdminPortOptions): ReadonlyMap<string, Route> {
  const { identity, listedNodes, read, readiness, door, tls } = options;
  const { cluster, nodeId } = identity;
  const context = { cluster, nodeId, listedNodes, scheme: tls ? 'https' : 'http' } as const;
  const withReplica =
    (handle: (replica: AdminReplica, ...handlerArgs: Parameters<Handler>) => void | Promise<void>): Handler =>
    (request, response) => {
      const replica = door();
      return replica === null ? send(request, response, REPLICA_UNAVAILABLE) : handle(replica, request, response);
    };
  const replicaHandler = (buildResponse: (replica: AdminReplica, request: IncomingMessage) => Promise<AdminResponse>) =>
    withReplica(async (replica, request, response) => send(request, response, await buildResponse(replica, request)));
  const leaderHandler = (path: string, action: (replica: AdminReplica) => object | Promise<object>) =>
    replicaHandler((replica) => leaderResponse(replica, context, path, () => action(replica)));
  const members = leaderHandler('/members', (replica) => replica.members());
  const changeMembers = replicaHandler(async (replica, request) => {
    const change = await readMemberChange(request);
    if ('status' in change) return change;
    return leaderResponse(replica, context, '/members', async () => {
      await replica.changeMembers(change);
      return { committed: true };
    });
  });
  const statusBody = (): StatusBody => {
    const { uptimeSeconds, ready, reason, certificateExpiryMs, status } = read();
    return { ...identity, uptimeSeconds, ready, reason, certificateExpiryMs, replica: status };
  };
  return new Map<string, Route>([
    ['/', readOnlyRoute(() => pageResponse(() => options.page('page')))],
    ['/learn', readOnlyRoute(() => pageResponse(() => options.page('learn')))],
    ['/livez', readOnlyRoute(() => ({ status: 200, body: { live: true } }))],
    ['/readyz', { GET: createReadinessHandler(readiness), HEAD: createReadinessHandler(readiness) }],
    ['/status', readOnlyRoute(() => ({ status: 200, body: statusBody() }))],
    ['/events', { GET: createEventsHandler(options.feed) }],
    ['/metrics', readOnlyRoute(async () => ({ status: 200, body: await renderMetrics(read) }))],
    ['/members', { GET: members, HEAD: members, POST: changeMembers }],
    ['/check', { POST: leaderHandler('/check', (replica) => replica.check()) }],
    ['/upgrade', { POST: leaderHandler('/upgrade', raiseLevel) }],
    ['/snapshot', { GET: withReplica(createSnapshotHandler(cluster, options.clock, options.logger)) }],
  ]);
}

/** The table is loaded with the first request, with `prom-client`, so that a start does not wait for it. */
async function renderMetrics(read: () => Reading): Promise<string> {
  const { formatMetrics } = await import('./metric-table.ts');
  return formatMetrics(read());
}

/** A route that only shows something. */
function readOnlyRoute(buildResponse: () => AdminResponse | Promise<AdminResponse>): Route {
  const handler: Handler = async (request, response) => send(request, response, await buildResponse());
  return { GET: handler, HEAD: handler };
}

function createReadinessHandler(readiness: ReadinessWatch): Handler {
  return (request, response) => {
    const sendReadiness = ({ ready, reason }: Readiness) => {
      request.socket.off('end', respondNow);
      if (response.headersSent) return;
      send(request, response, ready ? { status: 200, body: { ready } } : { status: 503, body: { ready, reason } });
    };
    // A client that ends its side after the request, as `nc -N` does, gets only what can be said before the server ends
    // the other.
    const respondNow = () => sendReadiness(readiness.current());
    request.socket.prependOnceListener('end', respondNow);
    void readiness.confirm().then(sendReadiness);
  };
}

async function dispatchRequest(
  path: string,
  request: IncomingMessage,
  response: ServerResponse,
  routes: ReadonlyMap<string, Route>,
  logger: Logger,
): Promise<void> {
  const route = routes.get(path);
  if (route === undefined) {
    send(request, response, { status: 404, body: { error: `no ${path} here`, paths: [...routes.keys()] } });
    return;
  }
  const handler = Object.entries(route).find(([method]) => method === request.method)?.[1];
  if (handler === undefined) {
    const methods = Object.keys(route).join(', ');
    response.setHeader('allow', methods);
    send(request, response, { status: 405, body: { error: `${path} answers ${methods}` } });
    return;
  }
  try {
    await handler(request, response);
  } catch (err) {
    // A caller that has gone is no news.
    if (!response.destroyed) logger.error({ err, path }, 'an admin request failed');
    response.destroy();
  }
}

/**
 * For so long a client that is refused may go on sending. If the connection closed before, its system would drop the
 * answer.
 */
const LINGER_MS_MAX = 1_000;

function handleClientError(error: NodeJS.ErrnoException, socket: Duplex, clock: Clock): void {
  // Whatever it still sends is another error.
  if (socket.writableEnded) return;
  if (!socket.writable) {
    socket.destroy();
    return;
  }
  const { status, body } = clientErrorResponse(error);
  const text = `${JSON.stringify(body)}\n`;
  const head = `HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\nconnection: close\r\ncontent-type: application/json; charset=utf-8`;
  socket.end(`${head}\r\ncontent-length: ${Buffer.byteLength(text)}\r\n\r\n${text}`);
  socket.resume();
  const cancel = clock.after(LINGER_MS_MAX, () => socket.destroy());
  socket.once('close', cancel);
  socket.once('end', () => socket.destroy());
}

function clientErrorResponse({ code, message }: NodeJS.ErrnoException): AdminResponse {
  if (code === 'HPE_HEADER_OVERFLOW')
    return errorResponse(431, `the request line and the headers are longer than ${HEADER_BYTES_MAX} bytes`);
  if (code === 'ERR_HTTP_REQUEST_TIMEOUT')
    return errorResponse(408, `no complete request has come within ${REQUEST_MS_MAX / 1000} s`);
  return errorResponse(
    400,
    `this is no HTTP request: ${message}`,
    'With `tls`, this port speaks HTTPS; without, HTTP.',
  );
}

/** Stops listening and closes every connection. */
function close(server: Server, { endHandshakes }: PortSecurity): Promise<void> {
  return new Promise((resolve) => {
    server.close(() => resolve());
    endHandshakes();
    server.closeAllConnections();
  });
}
