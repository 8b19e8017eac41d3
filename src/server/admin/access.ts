import type { IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import { isFromWebPage, isOwnName } from '../../base/addresses.ts';
import { isOperatorCertificate, operatorUri } from '../../base/node-names.ts';
import type { PortTls } from '../../base/tls.ts';
import { type Credentials, hasPassword } from '../access/credentials.ts';
import { type AdminResponse, errorResponse } from './answers.ts';

/** Returns null for a request that may be answered, otherwise the answer that refuses it. */
export type CheckAccess = (request: IncomingMessage) => AdminResponse | null;

/**
 * Who may ask for what at the admin port:
 *
 *   /livez /readyz    everybody: probes have neither certificate nor password
 *   everything else   no page of another site, except that it may link to `PAGES`; and if the port checks
 *                     certificates, or else if there are passwords, only operators
 *
 * @param host the node's own, as its configuration file lists it
 * @param credentials the users of the client port, who are operators if no certificate is asked for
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
      return errorResponse(403, 'requests from web pages are refused');
    }
    if (!isOwnName(headers.host, host)) {
      return errorResponse(
        403,
        'the Host header names another server',
        `Use an IP address, localhost, or ${host}. A web page could otherwise reach this port under a name of its own.`,
      );
    }
    if (requiresCertificate) {
      return isOperatorCertificate(verifiedAltNames(request.socket), cluster)
        ? null
        : operatorCertificateRequired(cluster);
    }
    if (credentials === null || hasPassword(headers.authorization, credentials)) return null;
    const remedy = 'Send a user and a password of the authFile (HTTP Basic).';
    const unauthorized = errorResponse(401, 'this port asks for a user and a password', remedy);
    return { ...unauthorized, headers: { 'www-authenticate': 'Basic realm="raftkv", charset="UTF-8"' } };
  };
}

/** They say nothing by themselves. */
const PAGE_PATHS: readonly (string | undefined)[] = ['/', '/learn'];

/**
 * A person has followed a link to a page, as from the live page of another node. The page that has the link learns
 * nothing of the answer, and cannot show it in a frame.
 */
function isPageNavigation({ method, url, headers }: IncomingMessage): boolean {
  const isDocument = headers['sec-fetch-mode'] === 'navigate' && headers['sec-fetch-dest'] === 'document';
  return method === 'GET' && PAGE_PATHS.includes(url) && isDocument && headers.origin === undefined;
}

/** The subject alternative names of the certificate that the client has proved to have. */
function verifiedAltNames(socket: Socket | TLSSocket): string | undefined {
  return 'authorized' in socket && socket.authorized ? socket.getPeerCertificate().subjectaltname : undefined;
}

function operatorCertificateRequired(cluster: string): AdminResponse {
  return errorResponse(
    403,
    'this port asks for the certificate of an operator',
    `Present one with the subject alternative name URI:${operatorUri(cluster)}; \`raftkv certs\` makes one.`,
  );
}
