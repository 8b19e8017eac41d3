import type { ClientRequest, IncomingMessage } from 'node:http';
import { sortedIds } from '../../base/format.ts';
import { lookupHostOnce } from '../../base/names.ts';
import { isNodeCertificate } from '../../base/node-names.ts';
import type { TlsIdentity } from '../../base/tls.ts';
import { withTrustAnchors } from '../../base/trust-anchors.ts';
import { findCertificateFlaw, findTlsMistake, isHangUp, requiresTls, TLS_NOT_SET } from '../../client/nodes/socket.ts';
import type { Config, NodeConfig } from '../../config/schema.ts';
import type { StatusBody } from '../../server/admin/admin-port.ts';
import type { FailureBody } from '../../server/admin/responses.ts';
import { rethrowWithRemedy } from '../terminal/output.ts';
import {
  type Current,
  currentLogin,
  currentOf,
  type LoginOptions,
  type LoginSource,
  loadLogin,
  type OnRereadFailure,
  rereading,
  switchLogin,
} from './credentials.ts';
import { findProjectMismatch, type ReachedNode } from './local-cluster.ts';
import {
  type AdminAddress,
  CERTIFICATE_REMEDY,
  failureOf,
  NOT_A_NODE,
  NodeFailure,
  TOO_OLD,
  UPGRADE_REMEDY,
} from './node-failure.ts';

/**
 * HTTP client for the nodes' admin ports. If the cluster uses TLS, so do these requests, and the server's certificate
 * must identify the node that was addressed.
 */

/** Idle time before TCP keepalive probes start. A machine that disappears never closes its connections. */
const KEEPALIVE_DELAY_MS = 10_000;
const TLS_PROBE_REQUEST = 'GET /livez HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n';
/** Far larger than any JSON response from a node. */
const RESPONSE_BYTES_MAX = 256 * 1024;

/** The cluster that a command targets, and the operator's credentials for its admin ports. */
export interface OperatorAccess {
  readonly cluster: string;
  /** Describes a node that has the cluster's name, but belongs to another project on this machine. */
  readonly findProjectMismatch?: (node: ReachedNode) => Promise<string | null>;
  /** Null if the admin ports do not use TLS. */
  readonly tls: Current<TlsIdentity> | null;
  /** Null if the admin ports do not require a password. */
  readonly login: LoginSource | null;
  /** Called when a long request is waiting for a node that seems to be frozen. */
  readonly onSilence?: (node: AdminAddress) => void;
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

export interface AdminRequest extends Timeout {
  readonly path: string;
  /** The JSON body of a POST request. If absent, the request is a GET. */
  readonly post?: string;
}

/**
 * Loads the certificate or password that the admin ports require, according to the `tls` and `authFile` settings.
 * @throws RaftkvError TLS_INVALID, AUTH_FILE_INVALID
 */
export async function loadOperatorAccess(config: Config, onFailure?: OnRereadFailure): Promise<OperatorAccess> {
  const { cluster, tls, authFile } = config;
  const admin = tls?.admin ?? 'plain';
  const login =
    authFile === undefined || admin === 'mutual'
      ? null
      : await loadOperatorLogin(authFile, { keepsUser: false, onFailure });
  const access = { cluster, login, findProjectMismatch: (node: ReachedNode) => findProjectMismatch(config, node) };
  if (tls === undefined || admin === 'plain') return { ...access, tls: null };
  // Imported lazily because the module is slow to load.
  const { operatorTlsPaths, readOperatorTls } = await import('../../config/tls-files.ts');
  return { ...access, tls: rereading(operatorTlsPaths(tls, config), () => readOperatorTls(tls, config), onFailure) };
}

/** Returns the first login in the configured `authFile`. @throws RaftkvError AUTH_FILE_INVALID */
export function loadOperatorLogin(authFile: string, options: LoginOptions): Promise<LoginSource> {
  const remedy =
    'The nodes require a user and password. Set RAFTKV_AUTH_FILE to a readable file containing one line, user:password.';
  return loadLogin(authFile, options).catch(rethrowWithRemedy('AUTH_FILE_INVALID', remedy));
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
  const login = currentLogin(access.login);
  try {
    // Without a certificate to check, this request, which needs no login, keeps the password from other servers.
    if (login !== null && access.tls === null)
      await readBody<{ live: boolean }>(await requestHttp(access, null, node, { path: '/livez', signal }), 'live');
    const response = await requestHttp(access, login, node, { ...content, signal });
    if (response.statusCode === 200) return response;
    const rejection = await readRejection(response);
    if (rejection.kind !== 'ACCESS_REFUSED' || !switchLogin(access.login, login)) throw rejection;
    return await requestAdmin(access, node, { ...content, msMax, signal });
  } catch (error) {
    throw failureOf(error, msMax);
  }
}

async function readRejection(response: IncomingMessage): Promise<NodeFailure> {
  const status = response.statusCode;
  // Reading the body closes the socket, and its certificates with it.
  const flaw = status === 403 ? findCertificateFlaw(response.socket) : null;
  const body = await readBody<FailureBody>(response, 'error').catch(() => null);
  if (body === null) return new NodeFailure('silent', `unexpected HTTP status ${status}: ${NOT_A_NODE}`, status);
  // The admin port completes the handshake with any certificate, because health probes have none.
  if (flaw !== null || body.reason === 'OPERATOR_CERTIFICATE_REQUIRED') {
    const error = flaw?.message ?? body.error;
    return new NodeFailure('certificateDenied', error, status, { ...body, error, remedy: CERTIFICATE_REMEDY });
  }
  // Only an admin port lists its paths.
  if (status === 404 && 'paths' in body) {
    const error = `${TOO_OLD}: ${body.error}`;
    return new NodeFailure('rejected', error, status, { ...body, error, remedy: UPGRADE_REMEDY });
  }
  return new NodeFailure(status === 401 || status === 403 ? 'ACCESS_REFUSED' : 'rejected', body.error, status, body);
}

async function requestHttp(
  { cluster, tls }: OperatorAccess,
  login: string | null,
  node: AdminAddress,
  { path, post, signal }: Omit<AdminRequest, 'msMax'>,
): Promise<IncomingMessage> {
  const headers = {
    // The admin port accepts only known Host headers, to prevent DNS rebinding. The operator may reach the node under
    // another name, so send one that is always accepted.
    host: 'localhost',
    ...(post !== undefined && { 'content-type': 'application/json', 'content-length': Buffer.byteLength(post) }),
    ...(login !== null && { authorization: `Basic ${Buffer.from(login.replace(' ', ':')).toString('base64')}` }),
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
  // Loaded with `getBuiltinModule` rather than imported; server/admin/admin-port.ts explains why.
  if (tls === null) {
    return sendRequest(process.getBuiltinModule('node:http').request(options), post).catch(async (error: Error) => {
      // Every POST comes after a GET, which would have found out.
      if (post !== undefined || !isHangUp(error)) throw error;
      const target = { address: { host: node.host, port: node.adminPort }, lookup: lookupHostOnce };
      const isTls = await requiresTls(target, TLS_PROBE_REQUEST);
      throw isTls ? new NodeFailure('TLS_REFUSED', TLS_NOT_SET) : error;
    });
  }
  const https = await import('node:https');
  return sendRequest(
    https.request({
      ...options,
      ...withTrustAnchors({ ...currentOf(tls) }),
      checkServerIdentity: identityCheck(cluster, [node]),
    }),
    post,
  );
}

/**
 * Returns a TLS `checkServerIdentity` callback that accepts only the certificates of `nodes`. It ignores the host name,
 * because an operator may reach a node at an address that is not in its certificate.
 */
export function identityCheck(cluster: string, nodes: readonly Pick<NodeConfig, 'id'>[]) {
  return (_host: string, { subjectaltname }: { subjectaltname?: string }): Error | undefined => {
    if (nodes.some(({ id }) => isNodeCertificate(subjectaltname, cluster, id))) return undefined;
    const ids = sortedIds(nodes.map(({ id }) => id)).join(' or ');
    return new Error(`the server's certificate does not belong to node ${ids} of cluster ${cluster}`);
  };
}

function sendRequest(tried: ClientRequest, post: string | undefined): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => {
    tried.once('response', resolve);
    tried.on('error', (error) => {
      const mistake = tried.socket && findTlsMistake(tried.socket, error);
      if (mistake === null) return reject(error);
      // The error of `identityCheck`, which has no code, already names the cause.
      reject(new NodeFailure('TLS_REFUSED', 'code' in error ? mistake.message : error.message));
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
