import { isFromWebPage, isOwnHostHeader } from '../../base/addresses.ts';
import { NO_CLUSTER_ID, type OwnCluster } from '../../http/cluster-check.ts';
import type { RequestHead } from '../../http/head.ts';
import { type AccessGuard, FailedLogin } from '../../http/parser.ts';
import { errorReply, jsonReply } from '../../http/replies.ts';
import { DATA_PAGE_PATH } from '../../http/routes.ts';
import { authenticateHeader, type Credentials, parseBasicAuth, type User, WRONG_LOGIN } from '../access/credentials.ts';
import type { Counters } from '../requests/counters.ts';

export interface HttpAccess {
  /** This node's host name in the configuration. */
  readonly ownHost: string;
  /** The origins whose web pages may send requests, such as `https://shop.example`. */
  readonly origins: readonly string[];
  readonly readDataPage?: () => Buffer;
}

const ORIGIN_NOT_ALLOWED = errorReply({
  status: 403,
  error: 'cross-origin requests from this origin are not allowed',
  remedy: 'Add the origin of the page to httpOrigins in cluster.json.',
});
const HOST_NOT_ALLOWED = errorReply({
  status: 403,
  error: 'the Host header names another server',
  remedy:
    'Use an IP address, localhost or the configured host of the node, or add an origin with this name to httpOrigins in cluster.json. A proxy must forward the Host header unchanged.',
});
const LOGIN_CHALLENGE = 'www-authenticate: Basic realm="raftkv", charset="UTF-8"\r\n';
const LOGIN_REQUIRED = errorReply({
  status: 401,
  error: 'this port requires a username and password',
  remedy: 'Send a username and password from the authFile, using HTTP Basic authentication.',
  fields: LOGIN_CHALLENGE,
});
const LOGIN_WRONG = errorReply({ status: 401, ...WRONG_LOGIN, fields: LOGIN_CHALLENGE });
/** For the data page (page/store/login.ts), which learns of a refusal only if the browser opens no login prompt. */
const LOGIN_WRONG_WITHOUT_PROMPT = errorReply({ status: 401, ...WRONG_LOGIN });

/**
 * Checks the origin, the host and the password of each request. Requests from web pages are accepted only from the
 * configured origins and the data page. The Host header is checked too, because a page can make this port look
 * same-origin through DNS rebinding.
 */
export function createAccessGuard(
  access: HttpAccess,
  credentials: Credentials | null,
  counters: Counters,
): AccessGuard<User> {
  const { ownHost, origins } = access;
  // Ports are ignored: proxies drop or change them, and DNS rebinding depends only on who controls the name.
  const names = [ownHost, ...origins.map((origin) => origin.replace(/^https?:\/\/|:\d+$/g, ''))];
  const originOf = ({ fields }: RequestHead) => origins.find((known) => known === fields.get('origin')) ?? '';
  const check = (head: RequestHead): User | null | Buffer | FailedLogin => {
    const { method, fields } = head;
    const isOfPage = isFromWebPage(fields.get('origin'), fields.get('sec-fetch-site'));
    if (isOfPage && originOf(head) === '' && !isSameOrigin(head) && !isLinkToDataPage(head)) return ORIGIN_NOT_ALLOWED;
    const host = fields.get('host');
    if (!names.some((name) => isOwnHostHeader(host, name))) return HOST_NOT_ALLOWED;
    // Browsers send no credentials with a CORS preflight.
    if (credentials === null || method === 'OPTIONS') return null;
    const header = fields.get('authorization');
    // A browser prompts only after a 401, so serving the page to the anonymous user would leave no way to log in.
    const user = header === undefined && head.path === DATA_PAGE_PATH ? null : authenticateHeader(header, credentials);
    if (header !== undefined || user === null) counters.auth_cmds++;
    if (user !== null) return user;
    counters.auth_errors++;
    if (header === undefined) return LOGIN_REQUIRED;
    const login = parseBasicAuth(header);
    const wrong = fields.has('raftkv-no-prompt') ? LOGIN_WRONG_WITHOUT_PROMPT : LOGIN_WRONG;
    return new FailedLogin(login?.user ?? '', login === null ? LOGIN_REQUIRED : wrong);
  };
  return { originOf, check };
}

/** `GET /whoami`. It looks the user up itself, because a request that had to wait is parsed again without `check`. */
export function whoamiReply(
  { fields }: RequestHead,
  { name, id }: OwnCluster,
  credentials: Credentials | null,
  itemBytesMax: number,
): Buffer {
  const user = credentials && authenticateHeader(fields.get('authorization'), credentials);
  if (credentials !== null && user === null) return LOGIN_WRONG;
  if (id === '') return NO_CLUSTER_ID;
  const prefixesFor = (access: 'read' | 'write') =>
    user?.grants?.isEnforced ? user.grants[access].prefixes.map(String) : [''];
  const grants = { read: prefixesFor('read'), write: prefixesFor('write') };
  return jsonReply(200, { cluster: { name, id }, user: user?.name ?? null, grants, itemBytesMax });
}

/**
 * Whether the page came from this very port, which serves none but the data page. `Host` must have a port: a proxy may
 * have dropped it, and the site on that machine's default port would then match.
 */
function isSameOrigin({ fields }: RequestHead): boolean {
  const host = /^https?:\/\/(.+:\d+)$/.exec(fields.get('origin') ?? '')?.[1];
  return (
    host !== undefined &&
    host === fields.get('host') &&
    (fields.get('sec-fetch-site') ?? 'same-origin') === 'same-origin'
  );
}

/** Any site may link to the page, which tells that site nothing. */
function isLinkToDataPage({ method, path, fields }: RequestHead): boolean {
  return method === 'GET' && path === DATA_PAGE_PATH && fields.get('sec-fetch-dest') === 'document';
}
