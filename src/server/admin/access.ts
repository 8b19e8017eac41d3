import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import type { PeerCertificate, TLSSocket } from 'node:tls';
import { isFromWebPage, isOwnHostHeader } from '../../base/addresses.ts';
import { RaftkvError } from '../../base/errors.ts';
import { isOperatorCertificate, operatorUri } from '../../base/node-names.ts';
import { printable } from '../../base/printable.ts';
import type { PortTlsOptions } from '../../base/tls.ts';
import { checkSelection } from '../access/authorization.ts';
import type { ClusterAccess } from '../access/cluster-access.ts';
import { authenticateHeader, type Credentials, parseBasicAuth, WRONG_LOGIN } from '../access/credentials.ts';
import { DENIAL_REMEDY, type Denials, type MissingPermission } from '../access/denials.ts';
import type { Grants } from '../access/grants.ts';
import { targetOf } from './request-target.ts';
import { type AdminResponse, errorResponse, type FailureBody, responseFromError } from './responses.ts';

/** Access control for the admin port: cross-site protection, a client certificate or password, and permissions. */

/**
 * The grant that a route requires if there is a permissions file. `inspect` is for routes that show other clients' keys
 * or addresses. It means `monitor` with read access to all keys, or `admin`, which can download all keys anyway.
 */
export type AdminPermission = 'monitor' | 'inspect' | 'admin';

/** Who has sent a request that was allowed. */
export interface Caller {
  /** The user name, or `certificate:` and its common name. Undefined if the port requires neither. */
  readonly user: string | undefined;
  /** The remote address and port. */
  readonly client: string;
  /** Whether the caller has authenticated and has full admin access. */
  readonly isAdmin: boolean;
}

/** Returns the caller if the request is allowed, or else the error response that rejects it. */
export type CheckAccess = (
  request: IncomingMessage,
  response: ServerResponse,
  permission: AdminPermission,
) => Caller | AdminResponse;

interface AccessOptions {
  readonly cluster: string;
  /** This node's host, as listed in its configuration file. */
  readonly host: string;
  readonly tls: PortTlsOptions | null;
  /** The users of the client port, who may also use this port if it does not check certificates. */
  readonly credentials: Credentials | null;
  readonly access?: ClusterAccess | undefined;
  readonly denials: Denials;
}

/**
 * Creates the access check for the admin port. The rules are:
 *
 *   /livez /readyz    open to everyone, because probes have neither a certificate nor a password
 *   everything else   cross-site requests are rejected, except for links to `PAGE_PATHS`. If the port checks client
 *                     certificates, an operator certificate is required, and allows everything. Otherwise a password is
 *                     required if any are configured, and its user needs the route's permission.
 */
export function createAccessCheck({ cluster, host, tls, credentials, access, denials }: AccessOptions): CheckAccess {
  const requiresCertificate = tls !== null && tls.clientCertificates !== 'none';
  return (request, response, permission) => {
    const { headers } = request;
    if (isFromWebPage(headers.origin, headers['sec-fetch-site']) && !isPageNavigation(request)) {
      return errorResponse(403, 'requests from web pages are not allowed');
    }
    if (!isOwnHostHeader(headers.host, host)) {
      return errorResponse(
        403,
        'the Host header names another server',
        `Use an IP address, localhost, or ${host}. Other names are rejected to prevent DNS rebinding attacks.`,
      );
    }
    if (requiresCertificate) {
      const certificate = verifiedCertificate(request.socket);
      if (!isOperatorCertificate(certificate?.subjectaltname, cluster)) return operatorCertificateRequired(cluster);
      return { ...unidentifiedCaller(request), user: `certificate:${certificate?.subject?.CN ?? ''}`, isAdmin: true };
    }
    if (credentials !== null) return checkUser(request, response, permission, credentials, denials);
    if (access === undefined || permission === 'monitor') return unidentifiedCaller(request);
    if (access.refusesAdministration) return AUTH_FILE_MISSING;
    untilClosed(
      request,
      response,
      access.onRefusing(() => access.refusesAdministration && response.destroy()),
    );
    return unidentifiedCaller(request);
  };
}

export function unidentifiedCaller({ socket }: IncomingMessage): Caller {
  return { user: undefined, client: `${socket.remoteAddress}:${socket.remotePort}`, isAdmin: false };
}

const LOGIN_REQUIRED: AdminResponse = {
  ...errorResponse(
    401,
    'this port requires a username and password',
    'Send a username and password from the authFile, using HTTP Basic authentication.',
  ),
  headers: { 'www-authenticate': 'Basic realm="raftkv", charset="UTF-8"' },
};
const LOGIN_WRONG: AdminResponse = { ...LOGIN_REQUIRED, ...errorResponse(401, WRONG_LOGIN.error, WRONG_LOGIN.remedy) };
const AUTH_FILE_MISSING = errorResponse(
  503,
  'this node cannot check a login, although the majority of the nodes requires one',
  'Use another node. Give this one the current cluster.json and its files, and restart it.',
);

function checkUser(
  request: IncomingMessage,
  response: ServerResponse,
  permission: AdminPermission,
  credentials: Credentials,
  denials: Denials,
): Caller | AdminResponse {
  const { authorization } = request.headers;
  const { client } = unidentifiedCaller(request);
  const user = authenticateHeader(authorization, credentials);
  if (user === null && authorization !== undefined)
    denials.logFailedLogin(parseBasicAuth(authorization)?.user ?? '', client, credentials);
  if (user === null) return parseBasicAuth(authorization ?? '') === null ? LOGIN_REQUIRED : LOGIN_WRONG;
  const isAnonymous = user === credentials.anonymous;
  const authorize = () => {
    const target = `${request.method} ${printable(targetOf(request).path)}`;
    const missing = user.grants && checkGrants(user.grants, permission, target);
    return missing && denials.record(user, client, missing);
  };
  const denial = authorize();
  // A browser prompts for a password only after a 401.
  if (denial !== null && isAnonymous) return LOGIN_REQUIRED;
  if (denial !== null) return responseFromError(403, new RaftkvError('ACCESS_REFUSED', denial.message, DENIAL_REMEDY));
  // An event stream or a download can outlast the permission.
  const stopListening = credentials.onGrantsChanged(() => {
    if (user.isRevoked || authorize() !== null) response.destroy();
  });
  untilClosed(request, response, stopListening);
  return { user: user.name, client, isAdmin: !isAnonymous && user.grants?.admin !== false };
}

function untilClosed(request: IncomingMessage, response: ServerResponse, stopListening: () => void): void {
  // The response to a pipelined request that never got its turn does not emit `close`.
  const release = () => {
    stopListening();
    request.socket.off('close', release);
  };
  response.once('close', release);
  request.socket.setMaxListeners(0).once('close', release);
}

function checkGrants(grants: Grants, permission: AdminPermission, target: string): MissingPermission | null {
  if (permission !== 'inspect') return grants[permission] ? null : { permission, target };
  return grants.admin ? null : (checkGrants(grants, 'monitor', target) ?? checkSelection(null, grants, 'read'));
}

/** The static HTML pages. They contain no cluster data, so other sites may link to them. */
const PAGE_PATHS: readonly (string | undefined)[] = ['/', '/learn'];

/**
 * Whether the request is a top-level browser navigation to one of the HTML pages, such as a click on a link in another
 * node's live page. This is safe to allow: the linking page cannot read the response or embed it in a frame.
 */
function isPageNavigation({ method, url, headers }: IncomingMessage): boolean {
  const isDocument = headers['sec-fetch-mode'] === 'navigate' && headers['sec-fetch-dest'] === 'document';
  return method === 'GET' && PAGE_PATHS.includes(url) && isDocument && headers.origin === undefined;
}

function verifiedCertificate(socket: Socket | TLSSocket): PeerCertificate | undefined {
  return 'authorized' in socket && socket.authorized ? socket.getPeerCertificate() : undefined;
}

function operatorCertificateRequired(cluster: string): AdminResponse {
  const body: FailureBody = {
    error: 'this port requires the certificate of an operator',
    code: '',
    reason: 'OPERATOR_CERTIFICATE_REQUIRED',
    remedy: `Present a client certificate with the subject alternative name URI:${operatorUri(cluster)}; \`raftkv certs\` creates one.`,
  };
  return { status: 403, body };
}
