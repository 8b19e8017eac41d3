import type { IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import { isFromWebPage, isOwnName } from '../../base/addresses.ts';
import { isOperatorCertificate, operatorUri } from '../../base/node-names.ts';
import type { PortTls } from '../../base/tls.ts';
import { type Credentials, hasPassword } from '../access/credentials.ts';
import { type AdminResponse, errorResponse } from './answers.ts';

/** Access control for the admin port: cross-site protection, then a client certificate or password check. */

/** Returns null if the request is allowed, or else the error response that rejects it. */
export type CheckAccess = (request: IncomingMessage) => AdminResponse | null;

/**
 * Creates the access check for the admin port. The rules are:
 *
 *   /livez /readyz    open to everyone, because probes have neither a certificate nor a password
 *   everything else   cross-site requests are rejected, except for links to `PAGE_PATHS`. If the port checks client
 *                     certificates, an operator certificate is required; otherwise a password, if any are configured.
 *
 * @param host this node's host, as listed in its configuration file
 * @param credentials the users of the client port, who count as operators if the port does not check certificates
 */
export function createAccessCheck(
  cluster: string,
  host: string,
  tls: PortTls | null,
  credentials: Pick<Credentials, 'accept'> | null,
): CheckAccess {
  const requiresCertificate = tls !== null && tls.clientCertificates !== 'none';
  return (request) => {
    const { headers } = request;
    if (isFromWebPage(headers.origin, headers['sec-fetch-site']) && !isPageNavigation(request)) {
      return errorResponse(403, 'requests from web pages are not allowed');
    }
    if (!isOwnName(headers.host, host)) {
      return errorResponse(
        403,
        'the Host header names another server',
        `Use an IP address, localhost, or ${host}. Other names are rejected to prevent DNS rebinding attacks.`,
      );
    }
    if (requiresCertificate) {
      return isOperatorCertificate(verifiedAltNames(request.socket), cluster)
        ? null
        : operatorCertificateRequired(cluster);
    }
    if (credentials === null || hasPassword(headers.authorization, credentials)) return null;
    const remedy = 'Send a username and password from the authFile, using HTTP Basic authentication.';
    const unauthorized = errorResponse(401, 'this port requires a username and password', remedy);
    return { ...unauthorized, headers: { 'www-authenticate': 'Basic realm="raftkv", charset="UTF-8"' } };
  };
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

/**
 * Returns the subject alternative names of the client's certificate, or undefined if it has no verified certificate.
 */
function verifiedAltNames(socket: Socket | TLSSocket): string | undefined {
  return 'authorized' in socket && socket.authorized ? socket.getPeerCertificate().subjectaltname : undefined;
}

function operatorCertificateRequired(cluster: string): AdminResponse {
  return errorResponse(
    403,
    'this port requires the certificate of an operator',
    `Present a client certificate with the subject alternative name URI:${operatorUri(cluster)}; \`raftkv certs\` creates one.`,
  );
}
