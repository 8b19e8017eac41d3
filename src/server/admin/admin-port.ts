import { once } from 'node:events';
import type { IncomingMessage, Server, ServerResponse } from 'node:http';
import type { Duplex } from 'node:stream';
import { type ListenOptions, listen } from '../../base/addresses.ts';
import type { Clock } from '../../base/clock.ts';
import { previewValue } from '../../base/errors.ts';
import { createRateLimitedLog, type Logger } from '../../base/logger.ts';
import {
  CLIENT_TLS_VERSION_MIN,
  listenerOptions,
  NO_PORT_SECURITY,
  type PortSecurity,
  type PortTlsOptions,
  secureServer,
} from '../../base/tls.ts';
import type { Replica } from '../../replica/replica.ts';
import type { LogExport } from '../../replica/snapshots/log-export.ts';
import type { ClusterAccess } from '../access/cluster-access.ts';
import type { Credentials } from '../access/credentials.ts';
import { Denials } from '../access/denials.ts';
import type { StallDetector } from '../diagnostics/stall-detector.ts';
import type { ClusterFeed } from '../feed/feed.ts';
import type { NodeMetricsReading, NodeStatus } from '../feed/reading.ts';
import type { NodeFiles } from '../requests/protocol.ts';
import {
  type AdminPermission,
  type Caller,
  type CheckAccess,
  createAccessCheck,
  unidentifiedCaller,
} from './access.ts';
import { createArchivingHandlers } from './archiving.ts';
import { limitConnections } from './connections.ts';
import { clientsBody, type Diagnostics, slowLogBody } from './diagnostics.ts';
import { createEventsHandler } from './events.ts';
import {
  type LeaderContext,
  type LeaderReplica,
  leaderResponse,
  raiseClusterLevel,
  readMemberChange,
} from './members.ts';
import { pageResponse } from './page.ts';
import type { Readiness, ReadinessWatch } from './readiness.ts';
import { targetOf } from './request-target.ts';
import { type AdminResponse, errorResponse, REPLICA_UNAVAILABLE, readBody, sendResponse } from './responses.ts';
import { createSnapshotHandler } from './snapshot.ts';

/**
 * The admin port: a small HTTP server for operators, probes and monitoring.
 *
 *   GET  /          the live page, for browsers (admin/page.ts)
 *   GET  /learn     interactive Raft lessons, for browsers
 *   GET  /livez     200 as long as the event loop is responsive
 *   GET  /readyz    200 if this node can serve requests, otherwise 503 with the reason (admin/readiness.ts)
 *   GET  /status    this node's status and its view of the cluster, as JSON
 *   GET  /events    a stream of cluster views, one per second and one per change (admin/events.ts)
 *   GET  /metrics   Prometheus metrics (admin/metric-table.ts)
 *   GET  /slowlog   this node's slow requests and stalls (admin/diagnostics.ts)
 *   GET  /clients   this node's busiest clients during the next second (admin/diagnostics.ts)
 *   GET  /members   lists the members, and POST changes them; leader only (admin/members.ts)
 *   POST /check     compares the state of all replicas; leader only (admin/members.ts)
 *   POST /upgrade   raises the cluster level (the cluster's feature version); leader only (admin/members.ts)
 *   GET  /snapshot  downloads a backup of the whole store (admin/snapshot.ts)
 *   GET  /log       streams the log to an archiver, which gets its base from /snapshot/stored (admin/archiving.ts)
 *
 * The port can be opened before the replica exists. Until then, the replica status is null and the node is live but not
 * ready.
 *
 * `/livez` and `/readyz` need no authentication and are exempt from the request limit (admin/connections.ts). All other
 * routes are for operators only, and each names the permission that it needs (admin/access.ts).
 *
 * A node can also have a probe port, which serves `/livez`, `/readyz` and `/metrics` without authentication or TLS.
 */

/**
 * Loaded with `getBuiltinModule` because, since Node.js 22, importing `node:http` also loads the WebSocket client,
 * which noticeably slows down startup.
 */
const { createServer, STATUS_CODES } = process.getBuiltinModule('node:http');

/** Limit on the request line plus headers. Admin requests have few headers. */
const HEADER_BYTES_MAX = 8 * 1024;
/** Time allowed for receiving a complete request before the connection is closed. Probes send theirs immediately. */
const REQUEST_TIMEOUT_MS = 5_000;
/** How often Node.js checks for requests that have exceeded `REQUEST_TIMEOUT_MS`. */
const REQUEST_CHECK_INTERVAL_MS = 1_000;
const KEEP_ALIVE_MS = 5_000;
const PROBE_PATHS: readonly string[] = ['/livez', '/readyz'];
const PROBE_PORT_PATHS: readonly string[] = [...PROBE_PATHS, '/metrics'];

interface NodeIdentity {
  readonly version: string;
  /** The output of `raftkv --version`: the version, plus the commit if known. */
  readonly build: string;
  readonly cluster: string;
  readonly nodeId: number;
  readonly pid: number;
  /** Only if all nodes are on one machine, where commands use them to tell the clusters of two projects apart. */
  readonly files?: NodeFiles | undefined;
  /** `host:port` of each port. */
  readonly addresses: { readonly client: string; readonly peer: string; readonly admin: string };
}

export type AdminReplica = LeaderReplica & Pick<Replica, 'backup'> & { readonly logExport: LogExport };

export interface AdminPortOptions extends Pick<ListenOptions, 'host' | 'port' | 'lookup' | 'signal'> {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly identity: NodeIdentity;
  readonly getWarnings?: () => Pick<StatusBody, 'memoryWarning' | 'httpWarning'>;
  readonly listedNodes: LeaderContext['listedNodes'];
  readonly read: () => NodeMetricsReading;
  readonly readiness: ReadinessWatch;
  readonly feed: Pick<ClusterFeed, 'watch'>;
  /** Reads the HTML file of the live page or the lessons. Called on every request, so neither stays in memory. */
  readonly page: (name: 'page' | 'learn') => Promise<Buffer>;
  /** Returns the replica for the routes that need it, or null before it exists and during shutdown. */
  readonly getReplica: () => AdminReplica | null;
  /** If null or omitted, the port serves plain HTTP. */
  readonly tls?: PortTlsOptions | null;
  /** Users for HTTP Basic authentication; see `createAccessCheck`. If null or omitted, no password is required. */
  readonly credentials?: Credentials | null;
  /** Says whether a node without `credentials` may serve data. */
  readonly access?: ClusterAccess;
  /** Records denied requests, together with those of the client port. */
  readonly denials?: Denials;
  readonly stalls?: StallDetector;
  /** Returns null until the client port is open. */
  readonly getDiagnostics?: () => Diagnostics | null;
}

export type AdminPort = Awaited<ReturnType<typeof openPort>>;

/** The response body of `/status`. `replica` is null while the node is recovering its log. */
export interface StatusBody extends NodeIdentity {
  readonly uptimeSeconds: number;
  readonly ready: boolean;
  /** Why the node is not ready; empty if it is ready. */
  readonly reason: string;
  readonly reasonCode?: string | undefined;
  /** When this node's certificate chain expires, in milliseconds since the Unix epoch; null without TLS. */
  readonly certificateExpiryMs: number | null;
  /**
   * Fingerprints for comparing nodes. Each is null if its file is not configured, and `passwords` also unless
   * the caller has full admin access.
   */
  readonly access?: Readonly<Record<'users' | 'passwords' | 'permissions', string | null>>;
  /** Empty if a full store fits in the node's memory. */
  readonly memoryWarning?: string | undefined;
  /** Why the node serves without its optional HTTP port; empty if it does not. */
  readonly httpWarning?: string | undefined;
  readonly replica: NodeStatus | null;
}

type Handler = (request: IncomingMessage, response: ServerResponse, caller: Caller) => void | Promise<void>;
type ReplicaHandler = (replica: AdminReplica, ...handlerArgs: Parameters<Handler>) => void | Promise<void>;

interface Endpoint {
  /** `none` is for the paths of `PROBE_PATHS`, which are not checked at all. */
  readonly permission: AdminPermission | 'none';
  readonly handle: Handler;
  /** The query parameters that an `admin` endpoint accepts. The others only report, and so tolerate cache busters. */
  readonly parameters?: readonly string[];
}

/** The handlers for one path, by HTTP method. Routes that allow HEAD use their GET handler for it. */
interface Route {
  readonly GET?: Endpoint;
  readonly HEAD?: Endpoint;
  readonly POST?: Endpoint;
}

/** Starts the admin server. Rejects with PORT_UNAVAILABLE if it cannot listen on the port. */
export function openAdminPort(options: AdminPortOptions): Promise<AdminPort> {
  const { identity, listedNodes, tls = null, credentials = null, access } = options;
  const { denials = new Denials(createRateLimitedLog(options.clock, options.logger)) } = options;
  const host = listedNodes.find(({ id }) => id === identity.nodeId)?.host ?? options.host;
  const checkAccess = createAccessCheck({ cluster: identity.cluster, host, tls, credentials, access, denials });
  return openPort('admin', options, createRoutes(options), checkAccess);
}

/** Starts the unauthenticated server for probes and metrics. Rejects with PORT_UNAVAILABLE if it cannot listen. */
export function openProbePort(options: Omit<AdminPortOptions, 'tls' | 'credentials'>): Promise<AdminPort> {
  const routes = [...createRoutes(options)].filter(([path]) => PROBE_PORT_PATHS.includes(path));
  return openPort('probe', options, new Map(routes), unidentifiedCaller);
}

async function openPort(
  kind: 'admin' | 'probe',
  options: AdminPortOptions,
  routes: ReadonlyMap<string, Route>,
  checkAccess: CheckAccess,
) {
  const { server, security } = await createHttpServer(options);
  const tryStartRequest = limitConnections(server);
  const admitRequest: CheckAccess = (request, response, permission) => {
    const caller = checkAccess(request, response, permission);
    return 'status' in caller || tryStartRequest(request.socket, response) ? caller : TOO_MANY_REQUESTS;
  };
  server.on('request', (request, response) => {
    response.setHeader('cache-control', 'no-store').setHeader('x-content-type-options', 'nosniff');
    // The archiver compares this with the log's timestamps, so both must come from one clock.
    response.setHeader('date', new Date(options.clock.wallMs()).toUTCString());
    const { path, query } = targetOf(request);
    const { permission, handle, parameters = [] } = findEndpoint(routes, path, request.method);
    const caller = permission === 'none' ? unidentifiedCaller(request) : admitRequest(request, response, permission);
    if ('status' in caller) return sendResponse(response, caller);
    const rejection = permission === 'admin' ? rejectionOfQuery(query, parameters) : null;
    if (rejection !== null) return sendResponse(response, rejection);
    const run = () => handle(request, response, caller);
    // Probes are exempt from the request limit, so nothing would bound how many of them wait.
    void runHandler(permission === 'none' ? run : () => runInOrder(run, response), path, response, options.logger);
  });
  server.on('clientError', (error, socket) => handleClientError(error, socket, options.clock));
  const { host, port: requestedPort, clock, logger, lookup, signal } = options;
  const names = { portName: `${kind} port`, setting: `${kind}Port` };
  const port = await listen(server, { host, port: requestedPort, ...names, clock, logger, lookup, signal });
  server.on('error', (err) => options.logger.error({ err }, `the ${kind} port failed`));
  return { port, replaceIdentity: security.replaceIdentity, close: () => closeServer(server, security) };
}

const TOO_MANY_REQUESTS = errorResponse(503, 'too many requests are in progress', 'Try again in a moment.');

const HTTP_LIMITS = {
  maxHeaderSize: HEADER_BYTES_MAX,
  headersTimeout: REQUEST_TIMEOUT_MS,
  requestTimeout: REQUEST_TIMEOUT_MS,
  connectionsCheckingInterval: REQUEST_CHECK_INTERVAL_MS,
  keepAliveTimeout: KEEP_ALIVE_MS,
};

async function createHttpServer({ tls, clock, logger }: AdminPortOptions) {
  if (!tls) return { server: createServer(HTTP_LIMITS), security: NO_PORT_SECURITY };
  const https = await import('node:https');
  const server = https.createServer({ ...HTTP_LIMITS, ...listenerOptions(tls, CLIENT_TLS_VERSION_MIN) });
  const rateLimitedLog = createRateLimitedLog(clock, logger);
  const guard = { clock, rateLimitedLog, portName: 'the admin port' };
  return { server, security: secureServer(server, tls.identity, guard) };
}

function createRoutes(options: AdminPortOptions): ReadonlyMap<string, Route> {
  const { identity, listedNodes, logger, readiness, getReplica, tls } = options;
  const { cluster, nodeId } = identity;
  const context = { cluster, nodeId, listedNodes, scheme: tls ? 'https' : 'http' } as const;
  const withReplica =
    (handle: ReplicaHandler): Handler =>
    (request, response, caller) => {
      const replica = getReplica();
      return replica === null
        ? sendResponse(response, REPLICA_UNAVAILABLE)
        : handle(replica, request, response, caller);
    };
  const replicaHandler = (
    buildResponse: (replica: AdminReplica, request: IncomingMessage, caller: Caller) => Promise<AdminResponse>,
  ) =>
    withReplica(async (replica, request, response, caller) =>
      sendResponse(response, await buildResponse(replica, request, caller)),
    );
  const leaderHandler = (path: string, action: (replica: AdminReplica, caller: Caller) => object | Promise<object>) =>
    replicaHandler((replica, _, caller) => leaderResponse(replica, context, path, () => action(replica, caller)));
  // Other nodes only redirect the request.
  const isLeader = (replica: AdminReplica) => replica.status().role === 'leader';
  const members = leaderHandler('/members', (replica) => replica.members());
  const changeMembers = replicaHandler(async (replica, request, caller) => {
    const change = await readMemberChange(request);
    if ('status' in change) return change;
    return leaderResponse(replica, context, '/members', async () => {
      if (isLeader(replica)) logAuditEvent(logger, 'membership', caller, { change });
      await replica.changeMembers(change);
      return { committed: true };
    });
  });
  const upgrade = leaderHandler('/upgrade', (replica, caller) => {
    if (isLeader(replica)) logAuditEvent(logger, 'upgrade', caller);
    return raiseClusterLevel(replica);
  });
  const check = leaderHandler('/check', (replica) => replica.check());
  const sendBackup = createSnapshotHandler(cluster, options.clock, logger);
  const { sendLog, sendStoredSnapshot } = createArchivingHandlers(cluster, options.clock, logger);
  const downloadRoute = (action: 'log' | 'backup', handle: ReplicaHandler, ...parameters: string[]): Route => ({
    GET: {
      permission: 'admin',
      parameters,
      handle: withReplica((replica, request, response, caller) => {
        logAuditEvent(logger, action, caller);
        return handle(replica, request, response, caller);
      }),
    },
  });
  const diagnosticsRoute = (buildBody: (diagnostics: Diagnostics) => object | Promise<object>) =>
    readOnlyRoute('inspect', async () => {
      const diagnostics = options.getDiagnostics?.();
      return diagnostics ? { status: 200, body: await buildBody(diagnostics) } : REPLICA_UNAVAILABLE;
    });
  return new Map<string, Route>([
    ['/', readOnlyRoute('monitor', () => pageResponse(() => options.page('page')))],
    ['/learn', readOnlyRoute('monitor', () => pageResponse(() => options.page('learn')))],
    ['/livez', readOnlyRoute('none', () => ({ status: 200, body: { live: true } }))],
    ['/readyz', getAndHead('none', createReadinessHandler(readiness, options.access))],
    [
      '/status',
      readOnlyRoute('monitor', async (caller) => ({ status: 200, body: await buildStatusBody(options, caller) })),
    ],
    ['/events', { GET: { permission: 'monitor', handle: createEventsHandler(options.feed) } }],
    ['/metrics', readOnlyRoute('monitor', async () => ({ status: 200, body: await renderMetrics(options) }))],
    ['/slowlog', diagnosticsRoute((diagnostics) => slowLogBody(identity, diagnostics))],
    ['/clients', diagnosticsRoute((diagnostics) => clientsBody(identity, diagnostics, options.clock))],
    ['/members', { ...getAndHead('monitor', members), POST: { permission: 'admin', handle: changeMembers } }],
    ['/check', { POST: { permission: 'admin', handle: withoutBody(check) } }],
    ['/upgrade', { POST: { permission: 'admin', handle: withoutBody(upgrade) } }],
    ['/snapshot', downloadRoute('backup', sendBackup, 'stale')],
    ['/snapshot/stored', downloadRoute('backup', sendStoredSnapshot)],
    ['/log', downloadRoute('log', sendLog, 'from')],
  ]);
}

const AUDIT_MESSAGES = {
  membership: 'a client requested a membership change',
  upgrade: 'a client requested to finish the upgrade',
  backup: 'a client requested a backup',
  log: 'a client requested the log',
};

/** Logs before the action starts, so that there is a record even if the node dies during it. */
function logAuditEvent(
  logger: Logger,
  action: keyof typeof AUDIT_MESSAGES,
  { user, client }: Caller,
  details = {},
): void {
  logger.info({ audit: action, user, client, ...details }, AUDIT_MESSAGES[action]);
}

async function buildStatusBody(options: AdminPortOptions, caller: Caller): Promise<StatusBody> {
  const { identity, read, credentials } = options;
  const fingerprints = credentials?.fingerprints;
  const access = {
    users: fingerprints?.users ?? null,
    permissions: fingerprints?.permissions ?? null,
    passwords: (caller.isAdmin ? await fingerprints?.passwords(identity.cluster) : null) ?? null,
  };
  const { uptimeSeconds, ready, reason, reasonCode = '', certificateExpiryMs, status } = read();
  const warnings = options.getWarnings?.();
  const readiness = { ready, reason, reasonCode };
  return { ...identity, uptimeSeconds, ...readiness, certificateExpiryMs, access, ...warnings, replica: status };
}

/** Loads the metric table and `prom-client` lazily, on the first request, so that they do not delay startup. */
async function renderMetrics({ read, denials, stalls, getDiagnostics }: AdminPortOptions): Promise<string> {
  const { formatMetrics } = await import('./metric-table.ts');
  return formatMetrics({ ...read(), denials, stalls, slowRequests: getDiagnostics?.()?.slowRequests });
}

function rejectionOfQuery(query: URLSearchParams, accepted: readonly string[]): AdminResponse | null {
  const unknown = [...query.keys()].find((name) => !accepted.includes(name));
  if (unknown === undefined) return null;
  const remedy = accepted.length === 0 ? 'Send no parameters.' : `Send only ${accepted.join(', ')}.`;
  return errorResponse(400, `the parameter ${previewValue(unknown)} is unknown; nothing was changed`, remedy);
}

/** Enough for an empty object with some white space, which many clients send with every POST. */
const EMPTY_BODY_BYTES_MAX = 16;

/** A body such as `{"dryRun": true}` must not be ignored, because an upgrade cannot be reverted. */
function withoutBody(handle: Handler): Handler {
  return async (request, response, caller) => {
    const body = await readBody(request, EMPTY_BODY_BYTES_MAX);
    if (body !== null && ['', '{}', 'null'].includes(body.replaceAll(/\s/g, '')))
      return handle(request, response, caller);
    sendResponse(response, errorResponse(400, 'this request takes no options; nothing was changed', 'Send no body.'));
  };
}

/** Creates a route that serves GET and HEAD. */
function readOnlyRoute(
  permission: Endpoint['permission'],
  buildResponse: (caller: Caller) => AdminResponse | Promise<AdminResponse>,
): Route {
  return getAndHead(permission, async (_, response, caller) => sendResponse(response, await buildResponse(caller)));
}

function getAndHead(permission: Endpoint['permission'], handle: Handler): Route {
  return { GET: { permission, handle }, HEAD: { permission, handle } };
}

/**
 * A node that refuses all data for lack of an `authFile` must get no clients. It is still ready in `/status`, because it
 * votes, and a rolling restart that turns passwords on has to reach it.
 */
function createReadinessHandler(readiness: ReadinessWatch, access: ClusterAccess | undefined): Handler {
  return (request, response) => {
    const sendReadiness = (ofReplica: Readiness) => {
      const { ready, ...cause }: Readiness = access?.refusesData
        ? { ready: false, reason: access.warning, reasonCode: 'accessDiffers' }
        : ofReplica;
      request.socket.off('end', respondNow);
      if (response.headersSent) return;
      sendResponse(response, ready ? { status: 200, body: { ready } } : { status: 503, body: { ready, ...cause } });
    };
    // If the client half-closes after its request, as `nc -N` does, the server closes its side too, so there is no time
    // to wait for a quorum. Respond immediately from local state instead.
    const respondNow = () => sendReadiness(readiness.current());
    request.socket.prependOnceListener('end', respondNow);
    void readiness.confirm().then(sendReadiness);
  };
}

/** For an unknown path or method, returns an endpoint that sends the error. */
function findEndpoint(routes: ReadonlyMap<string, Route>, path: string, method: string | undefined): Endpoint {
  const failWith = (error: AdminResponse): Endpoint => ({
    permission: PROBE_PATHS.includes(path) ? 'none' : 'monitor',
    handle: (_, response) => sendResponse(response, error),
  });
  const route = routes.get(path);
  if (route === undefined) {
    return failWith({ status: 404, body: { error: `unknown path ${path}`, paths: [...routes.keys()] } });
  }
  const allow = Object.keys(route).join(', ');
  const endpoint: Endpoint | undefined = Object.entries(route).find(([name]) => name === method)?.[1];
  return endpoint ?? failWith({ status: 405, body: { error: `${path} only allows ${allow}` }, headers: { allow } });
}

/**
 * Delays a pipelined request until the earlier responses on its connection are complete. Until then its response has no
 * socket, and emits no `close` if the client disconnects, so a handler would never release its watcher or snapshot.
 */
async function runInOrder(handle: () => void | Promise<void>, response: ServerResponse): Promise<void> {
  if (response.socket === null) await once(response, 'socket');
  if (!response.destroyed) await handle();
}

async function runHandler(
  handle: () => void | Promise<void>,
  path: string,
  response: ServerResponse,
  logger: Logger,
): Promise<void> {
  try {
    await handle();
  } catch (err) {
    // An error caused by the client disconnecting is not worth logging.
    if (!response.destroyed) logger.error({ err, path }, 'an admin request failed');
    response.destroy();
  }
}

/**
 * How long to keep reading from a client after rejecting its malformed request. Closing with unread input would reset
 * the connection, and the client's kernel would discard the error response.
 */
const LINGER_MS_MAX = 1_000;

function handleClientError(error: NodeJS.ErrnoException, socket: Duplex, clock: Clock): void {
  // The error response was already sent. Any further input from the client triggers this handler again.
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
    return errorResponse(
      431,
      `the request line and headers are longer than ${HEADER_BYTES_MAX} bytes; in a browser, use a private window`,
    );
  if (code === 'ERR_HTTP_REQUEST_TIMEOUT')
    return errorResponse(408, `no complete request was received within ${REQUEST_TIMEOUT_MS / 1000} s`);
  return errorResponse(
    400,
    `invalid HTTP request: ${message}`,
    'Use HTTPS if `tls` is configured, and HTTP otherwise.',
  );
}

/** Stops listening and closes every connection. */
function closeServer(server: Server, { abortHandshakes }: PortSecurity): Promise<void> {
  return new Promise((resolve) => {
    server.close(() => resolve());
    abortHandshakes();
    server.closeAllConnections();
  });
}
