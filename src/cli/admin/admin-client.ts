import type { ClientRequest, IncomingMessage } from 'node:http';
import { setTimeout as pause } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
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
import {
  type AdminAddress,
  allFailedError,
  type FailedNode,
  failureOf,
  findMistake,
  formatFailures,
  NOT_A_NODE,
  NodeFailure,
} from './node-failure.ts';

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

interface Timeout {
  readonly msMax: number;
  /** Aborts the request at any stage. By default, that happens `msMax` after its start. */
  readonly signal?: AbortSignal;
}

interface AdminRequest extends Timeout {
  readonly path: string;
  /** The JSON body of a POST request. If absent, the request is a GET. */
  readonly post?: string;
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

/**
 * Checks that the server is a node of this cluster, and then calls `requestAdmin`.
 * @param check the timeout of the check
 * @throws NodeFailure
 */
export async function requestChecked(
  access: OperatorAccess,
  node: AdminAddress,
  adminRequest: AdminRequest,
  check: Timeout = { msMax: adminRequest.msMax },
): Promise<IncomingMessage> {
  try {
    await readCheckedStatus(await requestAdmin(access, node, { ...check, path: '/status' }), access);
  } catch (error) {
    const failure = failureOf(error, check.msMax);
    // A node that denies this request explains the denial of the next one as well.
    if (failure.body === null) throw failure;
  }
  return requestAdmin(access, node, adminRequest);
}

/** Reads the response to `GET /status`. Rejects unless it comes from a node of this cluster. */
export async function readCheckedStatus(response: IncomingMessage, access: OperatorAccess): Promise<StatusBody> {
  const status = await readBody<StatusBody>(response, 'cluster', 'nodeId');
  const { cluster, nodeId, files, replica } = status;
  if (cluster !== access.cluster) throw new NodeFailure('WRONG_CLUSTER', describeServer(status));
  const readClusterId = async () => replica?.clusterId ?? '';
  const mismatch = await access.findProjectMismatch?.({ nodeId, files, readClusterId });
  if (mismatch) throw new NodeFailure('WRONG_CLUSTER', mismatch);
  return status;
}

export function describeServer({ nodeId, cluster }: Pick<StatusBody, 'nodeId' | 'cluster'>): string {
  return `the server is node ${nodeId} of cluster ${cluster}`;
}

/** Sends a request to an admin port. Resolves when the headers of a 200 response arrive. @throws NodeFailure */
export async function requestAdmin(
  access: OperatorAccess,
  node: AdminAddress,
  { msMax, signal = AbortSignal.timeout(msMax), ...content }: AdminRequest,
): Promise<IncomingMessage> {
  try {
    // Without a certificate to check, this request, which needs no login, keeps the password from other servers.
    if (access.login !== null && access.tls === null)
      await readBody<{ live: boolean }>(
        await requestHttp({ ...access, login: null }, node, { path: '/livez', signal }),
        'live',
      );
    const response = await requestHttp(access, node, { ...content, signal });
    if (response.statusCode !== 200) throw await readRejection(response);
    return response;
  } catch (error) {
    throw failureOf(error, msMax);
  }
}

async function readRejection(response: IncomingMessage): Promise<NodeFailure> {
  const status = response.statusCode;
  const body = await readBody<FailureBody>(response, 'error').catch(() => null);
  if (body === null) return new NodeFailure('silent', `unexpected HTTP status ${status}: ${NOT_A_NODE}`, status);
  return new NodeFailure(status === 401 || status === 403 ? 'ACCESS_REFUSED' : 'rejected', body.error, status, body);
}

async function requestHttp(
  { cluster, tls, login }: OperatorAccess,
  node: AdminAddress,
  { path, post, signal }: Omit<AdminRequest, 'msMax'>,
): Promise<IncomingMessage> {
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
  if (tls === null) return sendRequest(request(options), post);
  const https = await import('node:https');
  return sendRequest(https.request({ ...options, ...tls, checkServerIdentity: identityCheck(cluster, [node]) }), post);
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

function sendRequest(tried: ClientRequest, post: string | undefined): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => {
    tried.once('response', resolve);
    tried.on('error', (error) => {
      const isRefused = tried.socket !== null && findTlsMistake(tried.socket, error) !== null;
      reject(isRefused ? new NodeFailure('TLS_REFUSED', error.message) : error);
    });
    tried.end(post);
  });
}

/** Reads a JSON body that must have the given fields. Pass a rejection to `failureOf`. */
export async function readBody<Body extends object>(
  response: IncomingMessage,
  ...fields: (keyof Body & string)[]
): Promise<Body> {
  let text = '';
  for await (const chunk of response.setEncoding('utf8')) {
    text += chunk;
    // Leaving the loop destroys the response.
    if (text.length > RESPONSE_BYTES_MAX) throw new Error('the response is too large');
  }
  const body: unknown = JSON.parse(text);
  if (isBody<Body>(body, ...fields)) return body;
  throw new Error(NOT_A_NODE);
}

/** Checks that a response body has the given fields, since an unrelated server could be listening on the port. */
export function isBody<Body extends object>(value: unknown, ...fields: (keyof Body & string)[]): value is Body {
  return typeof value === 'object' && value !== null && fields.every((field) => field in value);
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

/** `refused`: a node rejected the request, and so would the others. `unavailable`: a retry may succeed. */
type RequestAttemptResult =
  | { readonly kind: 'answered'; readonly body: unknown }
  | { readonly kind: 'refused' | 'unavailable' | 'down'; readonly error: RaftkvError };

interface JsonRequest extends Omit<AdminRequest, 'signal'> {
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
    const failed: FailedNode[] = [];
    const tried = new Set<string>();
    const queue = [...order];
    for (let node = queue.shift(); node !== undefined && tried.size < NODES_TRIED_MAX; node = queue.shift()) {
      const nodeKey = `${node.id} ${node.host} ${node.adminPort}`;
      if (tried.has(nodeKey)) continue;
      tried.add(nodeKey);
      const attempt = await tryNode(access, node, adminRequest);
      if (!(attempt instanceof NodeFailure)) {
        const responder = node;
        order = [responder, ...nodes.filter(({ id }) => id !== responder.id)];
        return attempt;
      }
      failed.push({ node, failure: attempt });
      const leader = redirectOf(attempt);
      if (leader !== null) queue.unshift(...addressesOf(leader));
      else if (attempt.kind === 'rejected' || attempt.kind === 'silent') isOutcomeUnknown = true;
    }
    return explainNoLeader(failed);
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

/** Returns a failure if another node may do better. */
async function tryNode(
  access: OperatorAccess,
  node: AdminAddress,
  adminRequest: JsonRequest,
): Promise<RequestAttemptResult | NodeFailure> {
  const result = await requestChecked(access, node, adminRequest, { msMax: MEMBER_LIST_TIMEOUT_MS })
    .then(async (response) => ({ kind: 'answered', body: await readBody(response) }) as const)
    .catch((error) => failureOf(error, adminRequest.msMax));
  // The server may have been replaced since it was checked.
  if (isBody<MembersBody>(result.body, 'cluster', 'nodeId') && result.body.cluster !== access.cluster)
    return new NodeFailure('WRONG_CLUSTER', describeServer(result.body));
  if (result.kind === 'answered') return result;
  const { kind, status, body } = result;
  if (body === null || status === 503 || redirectOf(result) !== null) return result;
  const code = kind === 'ACCESS_REFUSED' ? kind : (adminRequest.rejectionCode ?? 'MEMBER_CHANGE_REFUSED');
  if (status === 404) {
    const what = `node ${node.id} runs an older version that does not support ${adminRequest.path}`;
    return { kind: 'refused', error: new RaftkvError(code, what, 'Upgrade the node first.') };
  }
  return { kind: 'refused', error: new RaftkvError(code, body.error, body.remedy) };
}

function redirectOf({ body }: NodeFailure): KnownLeader | null {
  return isBody<NotLeaderBody>(body, 'leader') ? body.leader : null;
}

function explainNoLeader(failed: readonly FailedNode[]): RequestAttemptResult {
  if (findMistake(failed) || failed.every(({ failure }) => failure.kind === 'down'))
    return { kind: 'down', error: allFailedError(failed) };
  const what = `the cluster did not respond:\n${formatFailures(failed)}`;
  const remedy = 'A majority of the voters must be up. Run `raftkv status` to see which nodes are.';
  return { kind: 'unavailable', error: new RaftkvError('QUORUM_LOST', what, remedy) };
}

function bodyOrThrow(attempt: RequestAttemptResult): unknown {
  if (attempt.kind === 'answered') return attempt.body;
  throw attempt.error;
}
