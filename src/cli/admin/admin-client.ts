import type { ClientRequest, IncomingMessage, RequestOptions } from 'node:http';
import { setTimeout as pause } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { hostAndPort } from '../../base/addresses.ts';
import { type ErrorCode, RaftkvError } from '../../base/errors.ts';
import { lookupHostOnce } from '../../base/names.ts';
import { isNodeCertificate } from '../../base/node-names.ts';
import type { TlsIdentity } from '../../base/tls.ts';
import { findTlsMistake } from '../../client/nodes/socket.ts';
import { findNode } from '../../config/load.ts';
import type { Config, NodeConfig } from '../../config/schema.ts';
import type { MemberChange } from '../../raft/state/types.ts';
import type { StatusBody } from '../../server/admin/admin-port.ts';
import type { CheckBody, KnownLeader, MembersBody, NotLeaderBody, UpgradeBody } from '../../server/admin/members.ts';
import type { FailureBody } from '../../server/admin/responses.ts';
import { rethrowWithRemedy } from '../terminal/output.ts';
import { findProjectMismatch, type ReachedNode } from './local-cluster.ts';

/**
 * HTTP client for the nodes' admin ports. If the cluster uses TLS, so do these requests, and the server's certificate
 * must identify the node that was addressed.
 */

/** Loaded with `getBuiltinModule` rather than imported; server/admin/admin-port.ts explains why. */
const { request } = process.getBuiltinModule('node:http');

/** Idle time before TCP keepalive probes start. A machine that disappears never closes its connections. */
const KEEPALIVE_DELAY_MS = 10_000;
/** Far larger than any JSON response from a node. */
const RESPONSE_BYTES_MAX = 256 * 1024;

export const NOT_A_NODE = 'the server is not a raftkv node';

/** Why a running server is unusable with this configuration. If no node is reached, this becomes the error's code. */
export type Mistake = 'WRONG_CLUSTER' | 'TLS_REFUSED';
/** The `cause` of a connection error if the handshake failed. Another node may still accept it. */
export const TLS_REFUSED = 'TLS_REFUSED';

export type AdminAddress = Pick<NodeConfig, 'id' | 'host' | 'adminPort'>;

/** The cluster that a command targets, and the operator's credentials for its admin ports. */
export interface OperatorAccess {
  readonly cluster: string;
  /** Describes a node that has the cluster's name, but belongs to another project on this machine. */
  readonly findProjectMismatch?: (node: ReachedNode) => Promise<string | null>;
  /** Null if the admin ports do not use TLS. */
  readonly tls: TlsIdentity | null;
  /** Null if the admin ports do not require a password. */
  readonly login: Login | null;
}

export interface Login {
  readonly user: string;
  readonly password: string;
}

interface AdminRequest {
  readonly path: string;
  /** The JSON body of a POST request. If absent, the request is a GET. */
  readonly post?: string | undefined;
  /** Aborts the request at any stage, and the promise rejects. */
  readonly signal: AbortSignal;
}

/**
 * Loads the certificate or password that the admin ports require, according to the `tls` and `authFile` settings.
 * @throws RaftkvError TLS_INVALID, AUTH_FILE_INVALID
 */
export async function loadOperatorAccess(config: Config): Promise<OperatorAccess> {
  const { cluster, tls, authFile } = config;
  const admin = tls?.admin ?? 'plain';
  const login = authFile === undefined || admin === 'mutual' ? null : await readOperatorLogin(authFile);
  const access = { cluster, login, findProjectMismatch: (node: ReachedNode) => findProjectMismatch(config, node) };
  if (tls === undefined || admin === 'plain') return { ...access, tls: null };
  // Imported lazily because the module is slow to load.
  const { readOperatorTls } = await import('../../config/tls-files.ts');
  return { ...access, tls: readOperatorTls(tls, config) };
}

/** Returns the first login in the configured `authFile`. @throws RaftkvError AUTH_FILE_INVALID */
export function readOperatorLogin(authFile: string): Promise<Login> {
  const remedy =
    'The nodes require a user and password. Set RAFTKV_AUTH_FILE to a readable file containing one line, user:password.';
  return readLogin(authFile).catch(rethrowWithRemedy('AUTH_FILE_INVALID', remedy));
}

/** Returns the first login in an auth file. @throws RaftkvError AUTH_FILE_INVALID */
export async function readLogin(authFile: string): Promise<Login> {
  const { readAuthFile } = await import('../../config/auth-file.ts');
  const [first] = readAuthFile(authFile).credentials;
  const textOf = (bytes = '') => Buffer.from(bytes, 'latin1').toString();
  return { user: textOf(first?.user), password: textOf(first?.password) };
}

/** Sends a request to a node's admin port. Resolves as soon as the response headers arrive. */
export async function requestAdmin(
  { cluster, tls, login }: OperatorAccess,
  node: AdminAddress,
  { path, post, signal }: AdminRequest,
): Promise<IncomingMessage> {
  if (login !== null && tls === null) {
    // Without a certificate to check, this request, which needs no login, keeps the password from other servers.
    const probe = await requestAdmin({ cluster, tls, login: null }, node, { path: '/livez', signal });
    if (!isBody<{ live: boolean }>(await readJson(probe), 'live')) throw new Error(NOT_A_NODE);
  }
  const headers = {
    // The admin port accepts only known Host headers, to prevent DNS rebinding. The operator may reach the node under
    // another name, so send one that is always accepted.
    host: 'localhost',
    ...(post !== undefined && { 'content-type': 'application/json', 'content-length': Buffer.byteLength(post) }),
    ...(login !== null && {
      authorization: `Basic ${Buffer.from(`${login.user}:${login.password}`).toString('base64')}`,
    }),
  };
  const options = {
    host: node.host,
    port: node.adminPort,
    lookup: lookupHostOnce,
    path,
    method: post === undefined ? 'GET' : 'POST',
    headers,
    agent: false,
    keepAlive: true,
    keepAliveInitialDelay: KEEPALIVE_DELAY_MS,
    signal,
  };
  if (tls === null) return sendRequest(request, options, post);
  const https = await import('node:https');
  return sendRequest(https.request, { ...options, ...tls, checkServerIdentity: identityCheck(cluster, [node]) }, post);
}

/**
 * Returns a TLS `checkServerIdentity` callback that accepts only the certificates of `nodes`. It ignores the host name,
 * because an operator may reach a node at an address that is not in its certificate.
 */
export function identityCheck(cluster: string, nodes: readonly Pick<NodeConfig, 'id'>[]) {
  return (_host: string, { subjectaltname }: { subjectaltname?: string }): Error | undefined => {
    if (nodes.some(({ id }) => isNodeCertificate(subjectaltname, cluster, id))) return undefined;
    const ids = nodes.map(({ id }) => id).join(' or ');
    return new Error(`the server's certificate does not belong to node ${ids} of cluster ${cluster}`);
  };
}

function sendRequest<O extends RequestOptions>(
  sendRequest: (options: O, onResponse: (response: IncomingMessage) => void) => ClientRequest,
  options: O,
  post: string | undefined,
): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => {
    const tried = sendRequest(options, resolve);
    tried.on('error', (error) => {
      const isRefused = tried.socket !== null && findTlsMistake(tried.socket, error) !== null;
      reject(isRefused ? new Error(error.message, { cause: TLS_REFUSED }) : error);
    });
    tried.end(post);
  });
}

/** Reads and parses a response body. @throws SyntaxError if it is not JSON, which means the server is not a node */
export async function readJson(response: IncomingMessage): Promise<unknown> {
  let text = '';
  for await (const chunk of response.setEncoding('utf8')) {
    text += chunk;
    // Leaving the loop destroys the response.
    if (text.length > RESPONSE_BYTES_MAX) throw new Error('the response is too large');
  }
  return JSON.parse(text);
}

/** Sends a request and parses the JSON response. Pass a rejection to `explainFailure` for a readable reason. */
export async function requestAdminJson(
  access: OperatorAccess,
  node: AdminAddress,
  { path, post, msMax }: JsonRequest,
): Promise<{ readonly status: number; readonly body: unknown; readonly serverTimeMs: number }> {
  const response = await requestAdmin(access, node, { path, post, signal: AbortSignal.timeout(msMax) });
  const serverTimeMs = Date.parse(response.headers.date ?? '') || 0;
  return { status: response.statusCode ?? 0, body: await readJson(response), serverTimeMs };
}

/** Checks that a response body has the given fields, since an unrelated server could be listening on the port. */
export function isBody<Body extends object>(value: unknown, ...fields: (keyof Body & string)[]): value is Body {
  return typeof value === 'object' && value !== null && fields.every((field) => field in value);
}

/** Describes the sender of a status if it belongs to a different cluster; otherwise returns null. */
export async function clusterMismatch(status: StatusBody, access: OperatorAccess): Promise<string | null> {
  const { cluster, nodeId, files, replica } = status;
  if (cluster !== access.cluster) return `the server is node ${nodeId} of cluster ${cluster}`;
  return access.findProjectMismatch?.({ nodeId, files, readClusterId: async () => replica?.clusterId ?? '' }) ?? null;
}

/**
 * Fetches the node's status and applies `clusterMismatch`. Call it before any other request. Rejects like
 * `requestAdminJson`, and if the server is not a node.
 */
export async function fetchClusterMismatch(
  access: OperatorAccess,
  node: AdminAddress,
  signal: AbortSignal,
): Promise<string | null> {
  const body = await readJson(await requestAdmin(access, node, { path: '/status', signal }));
  if (isBody<StatusBody>(body, 'cluster', 'nodeId')) return clusterMismatch(body, access);
  // A node that denies this request explains the denial of the next one as well.
  if (isFailureBody(body)) return null;
  throw new Error(NOT_A_NODE);
}

export const isFailureBody = (value: unknown): value is FailureBody => isBody<FailureBody>(value, 'error');

export function mistakeOf(error: unknown): Mistake | undefined {
  return error instanceof Error && error.cause === TLS_REFUSED ? TLS_REFUSED : undefined;
}

/** Turns the error from a failed admin request into a short, readable reason. */
export function explainFailure(error: unknown, msMax: number): string {
  if (error instanceof SyntaxError) return NOT_A_NODE;
  if (!(error instanceof Error)) return String(error);
  const code = 'code' in error ? error.code : undefined;
  if (code === 'ECONNREFUSED') return 'connection refused';
  if (code === 'ECONNRESET') return 'connection lost';
  if (error.name === 'AbortError' || error.name === 'TimeoutError') return `no response within ${msMax} ms`;
  return error.message;
}

/**
 * The members client reads and changes the membership through the leader, which it finds by trying each node:
 *
 *   node 1: connection refused ─▶ node 2: "node 3 is the leader" ─▶ node 3: OK     (if all fail, wait and retry)
 *
 * The leader's address comes from the operator's configuration, or from the redirect if the configuration does not list
 * that node. Only the configuration decides whether TLS is used. With TLS, a change is sent only to a server that
 * presents the named node's certificate for this cluster. Without TLS, servers are not authenticated, and every raftkv
 * node that is tried receives the password.
 */

const MEMBER_LIST_TIMEOUT_MS = 5_000;
/** Added to the cluster's own request timeout when waiting for the response to a membership change. */
const MEMBER_CHANGE_TIMEOUT_MARGIN_MS = 2_000;
/** Timeout for a consistency check. Longer than the leader waits for the digests of the largest possible store. */
const STATE_CHECK_TIMEOUT_MS = 3_600_000;
/** Nodes tried in one pass, including redirect targets. Larger than the maximum cluster size. */
const NODES_TRIED_MAX = 32;
/** How long a command keeps retrying while no leader is known. Long enough for several elections. */
const RETRY_WINDOW_MS = 10_000;
const RETRY_DELAY_MS = 250;

export type MembersClient = ReturnType<typeof createMembersClient>;

/**
 * The result of one request. `down`: no node of this cluster listens at the address. `unavailable`: the node is
 * temporarily unavailable, and `silent`: it did not respond, so a retry may succeed. `notLeader`: the node did nothing
 * and redirected to the leader.
 */
type RequestAttemptResult =
  | { readonly kind: 'answered'; readonly body: unknown }
  | { readonly kind: 'refused'; readonly error: RaftkvError }
  | {
      readonly kind: 'down' | 'silent' | 'unavailable';
      readonly reason: string;
      readonly mistake?: Mistake | undefined;
    }
  | { readonly kind: 'notLeader'; readonly reason: string; readonly leader: KnownLeader };

interface JsonRequest extends Omit<AdminRequest, 'signal'> {
  readonly msMax: number;
  /** The error code to use if the node rejects the request. Defaults to MEMBER_CHANGE_REFUSED. */
  readonly rejectionCode?: ErrorCode;
}

/**
 * Creates a client for the admin requests that only the leader handles.
 * @param nodes tried in this order until the leader responds
 * @param retryWindowMs how long to keep retrying while no node can handle the request
 */
export function createMembersClient(
  access: OperatorAccess,
  config: Pick<Config, 'requestTimeoutMs' | 'nodes'>,
  nodes: readonly AdminAddress[] = config.nodes,
  retryWindowMs = RETRY_WINDOW_MS,
) {
  /** The node that responded most recently is tried first. */
  let order = [...nodes];

  /** Candidate addresses of the leader. The operator's comes first: it may be newer, or the only one routable here. */
  const addressesOf = ({ id, address, loggedAddress }: KnownLeader): AdminAddress[] =>
    [findNode(config, id), address, loggedAddress].flatMap((known) => (known ? [{ ...known, id }] : []));

  /** Whether a node may have applied the current change without its response arriving. */
  let isOutcomeUnknown = false;

  /** Tries every node and every redirect target once, so two nodes that redirect to each other cannot cause a loop. */
  const tryAllNodes = async (adminRequest: JsonRequest): Promise<RequestAttemptResult> => {
    const failures: string[] = [];
    const tried = new Set<string>();
    const kinds = new Set<RequestAttemptResult['kind']>();
    let mistake: Mistake | undefined;
    const queue = [...order];
    for (let node = queue.shift(); node !== undefined && tried.size < NODES_TRIED_MAX; node = queue.shift()) {
      const nodeKey = `${node.id} ${node.host} ${node.adminPort}`;
      if (tried.has(nodeKey)) continue;
      tried.add(nodeKey);
      const attempt = await tryNode(access, node, adminRequest);
      if (attempt.kind === 'answered' || attempt.kind === 'refused') {
        const responder = node;
        order = [responder, ...nodes.filter(({ id }) => id !== responder.id)];
        return attempt;
      }
      failures.push(formatNodeFailure(node, attempt.reason));
      kinds.add(attempt.kind);
      if (attempt.kind === 'unavailable' || attempt.kind === 'silent') isOutcomeUnknown = true;
      if (attempt.kind === 'down') mistake ??= attempt.mistake;
      if (attempt.kind === 'notLeader') queue.unshift(...addressesOf(attempt.leader));
    }
    const isRetryable = kinds.has('unavailable') || kinds.has('notLeader') || (kinds.has('silent') && !mistake);
    return { kind: isRetryable ? 'unavailable' : 'down', reason: failures.join('\n'), mistake };
  };

  const tryWithRetries = async (adminRequest: JsonRequest): Promise<RequestAttemptResult> => {
    const untilMs = performance.now() + retryWindowMs;
    for (;;) {
      const attempt = await tryAllNodes(adminRequest);
      if (attempt.kind !== 'unavailable' || performance.now() >= untilMs) return attempt;
      await pause(RETRY_DELAY_MS);
    }
  };

  const requestBody = async <Body extends object>(
    adminRequest: JsonRequest,
    ...fields: (keyof Body & string)[]
  ): Promise<Body> => {
    const body = bodyOrThrow(await tryWithRetries(adminRequest));
    if (isBody<Body>(body, ...fields)) return body;
    throw new RaftkvError('PEER_UNREACHABLE', 'the server at the admin port is not a raftkv node');
  };

  const changeMsMax = config.requestTimeoutMs + MEMBER_CHANGE_TIMEOUT_MARGIN_MS;
  const view = () =>
    requestBody<MembersBody>({ path: '/members', msMax: MEMBER_LIST_TIMEOUT_MS }, 'members', 'lastIndex');
  return {
    /** Fetches the leader's view of the members. @throws RaftkvError QUORUM_LOST, PEER_UNREACHABLE, ACCESS_REFUSED */
    view,
    /** Resolves once the change is committed. @throws RaftkvError MEMBER_CHANGE_REFUSED, or any error of `view` */
    async change(change: MemberChange): Promise<void> {
      isOutcomeUnknown = false;
      const adminRequest = { path: '/members', post: JSON.stringify(change), msMax: changeMsMax };
      const attempt = await tryWithRetries(adminRequest);
      // The retry may have been rejected only because an earlier attempt succeeded and its response was lost.
      if (attempt.kind === 'refused' && isOutcomeUnknown && isChangeApplied(await view(), change)) return;
      bodyOrThrow(attempt);
    },
    /** Has the leader compare the state digests of all replicas. @throws RaftkvError see `view` */
    check: () => requestBody<CheckBody>({ path: '/check', post: '', msMax: STATE_CHECK_TIMEOUT_MS }, 'nodes', 'digest'),
    /** Raises the cluster level (its feature version). @throws RaftkvError UPGRADE_REFUSED, or any error of `view` */
    finishUpgrade: () =>
      requestBody<UpgradeBody>(
        { path: '/upgrade', post: '', msMax: changeMsMax, rejectionCode: 'UPGRADE_REFUSED' },
        'level',
        'previousLevel',
      ),
  };
}

export const WRONG_CLUSTER_REMEDY =
  'Stop the other cluster and start this one, or give them different ports. To use the other one, pass its --config.';

/** @param reason one line per node, from `formatNodeFailure` */
export function unreachableError(reason: string, mistake?: Mistake): RaftkvError {
  if (mistake === 'TLS_REFUSED')
    return new RaftkvError(
      mistake,
      `no node completed the TLS handshake:\n${reason}`,
      'Use the tls settings and certificates of the running cluster. Check whether the CA differs or a certificate has expired.',
    );
  if (mistake === 'WRONG_CLUSTER')
    return new RaftkvError(mistake, `another cluster is using the ports:\n${reason}`, WRONG_CLUSTER_REMEDY);
  const remedy = 'Start the nodes, or use --config to select the configuration of the running cluster.';
  return new RaftkvError('PEER_UNREACHABLE', `no node can be reached:\n${reason}`, remedy);
}

/** Formats one line of a list of nodes whose requests failed. */
export function formatNodeFailure({ id, host, adminPort }: AdminAddress, reason: string): string {
  return `  node ${id} (${hostAndPort(host, adminPort)}): ${reason}`;
}

/** Whether the membership already reflects `change`, either completed or in progress. */
export function isChangeApplied({ members }: Pick<MembersBody, 'members'>, change: MemberChange): boolean {
  const member = members.find(({ id }) => id === change.id);
  if (change.op === 'remove') return member === undefined;
  if (member === undefined) return false;
  if (change.op === 'promote') return member.role === 'voter';
  if (!isDeepStrictEqual(member.address, change.address)) return false;
  if (change.op === 'update') return true;
  const isReplacedStillMember = change.replaces !== 0 && members.some(({ id }) => id === change.replaces);
  if (member.role === 'voter') return change.joins && !isReplacedStillMember;
  return member.joins === change.joins && member.replaces === change.replaces;
}

async function tryNode(
  access: OperatorAccess,
  node: AdminAddress,
  adminRequest: JsonRequest,
): Promise<RequestAttemptResult> {
  let msMax = MEMBER_LIST_TIMEOUT_MS;
  let response: Awaited<ReturnType<typeof requestAdminJson>>;
  try {
    const mismatch = await fetchClusterMismatch(access, node, AbortSignal.timeout(msMax));
    if (mismatch !== null) return { kind: 'down', reason: mismatch, mistake: 'WRONG_CLUSTER' };
    msMax = adminRequest.msMax;
    response = await requestAdminJson(access, node, adminRequest);
  } catch (error) {
    const isDown = error instanceof Error && 'code' in error && error.code === 'ECONNREFUSED';
    const mistake = mistakeOf(error);
    return { kind: isDown || mistake ? 'down' : 'silent', reason: explainFailure(error, msMax), mistake };
  }
  const { status, body } = response;
  // The server may have been replaced since it was checked.
  if (isBody<MembersBody>(body, 'cluster', 'nodeId') && body.cluster !== access.cluster)
    return {
      kind: 'down',
      reason: `the server is node ${body.nodeId} of cluster ${body.cluster}`,
      mistake: 'WRONG_CLUSTER',
    };
  if (status === 200) return { kind: 'answered', body };
  if (isBody<NotLeaderBody>(body, 'error', 'leader') && body.leader !== null)
    return { kind: 'notLeader', reason: body.error, leader: body.leader };
  if (!isFailureBody(body))
    return { kind: 'down', reason: `unexpected HTTP status ${status}: the server is not a raftkv node` };
  if (status === 503) return { kind: 'unavailable', reason: body.error };
  const code = isDenial(status) ? 'ACCESS_REFUSED' : (adminRequest.rejectionCode ?? 'MEMBER_CHANGE_REFUSED');
  if (status === 404) {
    const what = `node ${node.id} runs an older version that does not support ${adminRequest.path}`;
    return { kind: 'refused', error: new RaftkvError(code, what, 'Upgrade the node first.') };
  }
  return { kind: 'refused', error: new RaftkvError(code, body.error, body.remedy) };
}

/** Whether an HTTP status means that the login, the certificate or the user's grants were not accepted. */
export function isDenial(status: number | undefined): boolean {
  return status === 401 || status === 403;
}

/** @param failures one line per node, from `formatNodeFailure` */
export function accessDeniedError(failures: readonly string[]): RaftkvError {
  return new RaftkvError(
    'ACCESS_REFUSED',
    `the admin port denied access:\n${failures.join('\n')}`,
    'The CLI logs in as the first user in authFile. Check its password, and its grants with `raftkv permissions check`.',
  );
}

function bodyOrThrow(attempt: RequestAttemptResult): unknown {
  switch (attempt.kind) {
    case 'answered':
      return attempt.body;
    case 'refused':
      throw attempt.error;
    case 'silent':
    case 'unavailable':
    case 'notLeader':
      throw new RaftkvError(
        'QUORUM_LOST',
        `the cluster did not respond:\n${attempt.reason}`,
        'A majority of the voters must be up. Run `raftkv status` to see which nodes are.',
      );
    case 'down':
      throw unreachableError(attempt.reason, attempt.mistake);
  }
}
