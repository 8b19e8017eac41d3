import { isFromWebPage, isOwnName } from '../../base/addresses.ts';
import type { Head } from '../../http/head.ts';
import type { AccessGuard } from '../../http/parser.ts';
import { problem } from '../../http/replies.ts';
import { type Credentials, hasPassword } from '../access/credentials.ts';
import type { Counters } from '../requests/counters.ts';

export interface HttpAccess {
  /** Where others reach this node, as its configuration file says. */
  readonly ownHost: string;
  /** The origins whose pages may ask, such as `https://shop.example`. */
  readonly origins: readonly string[];
}

const PAGE_REFUSED = problem({
  status: 403,
  error: 'requests from web pages of this origin are refused',
  remedy: 'Add the origin of the page to httpOrigins in cluster.json.',
});
const HOST_REFUSED = problem({
  status: 403,
  error: 'the Host field names another server',
  remedy:
    'Use an IP address, localhost or the host of the node, or add the origin with this name to httpOrigins in cluster.json. A proxy must forward the Host of the client.',
});
const NO_PASSWORD = problem({
  status: 401,
  error: 'this port asks for a user and a password',
  remedy: 'Send those of the authFile (HTTP Basic).',
  fields: 'www-authenticate: Basic realm="raftkv", charset="UTF-8"\r\n',
});

/**
 * Lets requests in that no web page has made, and those of the pages that the configuration names. A page can give this
 * port the name of its own server (DNS rebinding), and is then of the same origin. So the name counts as an origin,
 * too.
 */
export function createAccessGuard(access: HttpAccess, credentials: Credentials | null, counters: Counters): AccessGuard {
  const { ownHost, origins } = access;
  // Ports are ignored: proxies drop or change them, and DNS rebinding depends only on who controls the name.
  const names = [ownHost, ...origins.map((origin) => origin.replace(/^https?:\/\/|:\d+$/g, ''))];
  const originOf = ({ fields }: Head) => origins.find((known) => known === fields.get('origin')) ?? '';
  const refuse = (head: Head): Buffer | null => {
    const { method, fields } = head;
    const isOfPage = isFromWebPage(fields.get('origin'), fields.get('sec-fetch-site'));
    if (isOfPage && originOf(head) === '') return PAGE_REFUSED;
    const host = fields.get('host');
    if (!names.some((name) => isOwnName(host, name))) return HOST_REFUSED;
    // A browser asks what a page may do before it sends a password.
    if (credentials === null || method === 'OPTIONS') return null;
    counters.auth_cmds++;
    if (hasPassword(fields.get('authorization'), credentials)) return null;
    counters.auth_errors++;
    return NO_PASSWORD;
  };
  return { originOf, refuse };
}
