/** Validates the arguments of `connect`, and converts a connection URL into options. No error quotes a credential. */
import { type ConnectionOptions, createSecureContext } from 'node:tls';
import { RaftkvError } from '../base/errors.ts';
import type { ConnectOptions } from './api.ts';
import {
  asRequired,
  asSecret,
  BOOLEAN_RULE,
  checkOptions,
  KEY_BYTES_MAX,
  MILLISECONDS_RULE,
  OBJECT_RULE,
  type OptionRules,
  parseAddress,
  TEXT_RULE,
} from './arguments.ts';
import type { ClientSettings } from './nodes/connection.ts';

/** Above the nodes' `requestTimeoutMs` (10 s), so that a node's own error arrives first. */
const DEFAULT_TIMEOUT_MS = 15_000;
/** Longer than an election, during which a healthy node holds requests. */
const DEFAULT_NODE_TIMEOUT_MS = 3_000;

type OptionRule = typeof TEXT_RULE;
type UrlOptions = Omit<ConnectOptions, 'nodes'>;

const URL_OPTION_RULES: OptionRules<UrlOptions> = {
  keyPrefix: {
    expectation: `text of less than ${KEY_BYTES_MAX} bytes without spaces or line breaks`,
    accepts: (value) =>
      typeof value === 'string' && !/[ \r\n\p{Surrogate}]/u.test(value) && Buffer.byteLength(value) < KEY_BYTES_MAX,
  },
  cluster: TEXT_RULE,
  user: TEXT_RULE,
  password: asSecret(orFunction(TEXT_RULE)),
  tls: asSecret(orFunction(OBJECT_RULE)),
  discovery: BOOLEAN_RULE,
  timeoutMs: MILLISECONDS_RULE,
  nodeTimeoutMs: MILLISECONDS_RULE,
};
const CLIENT_OPTION_RULES: OptionRules<ConnectOptions> = {
  nodes: asSecret(asRequired({ expectation: "a list of addresses, as in ['10.0.0.1:11211']", accepts: Array.isArray })),
  ...URL_OPTION_RULES,
};

/** `new URL` rejects a list of hosts. The credentials end at the last `@`, so a password may contain one. */
const URL_PATTERN = /^raftkv(?<secure>s)?:\/\/(?:(?<user>[^:]*)(?::(?<password>.*))?@)?(?<hosts>[^@/?#]+)\/?$/is;

/** @throws RaftkvError CONFIG_INVALID */
export function resolveOptions(
  options: ConnectOptions,
): Pick<ClientSettings, 'nodes' | 'clusterName' | 'discovery' | 'tls' | 'login' | 'timeoutMs' | 'nodeTimeoutMs'> {
  checkOptions(options, CLIENT_OPTION_RULES, 'CONFIG_INVALID');
  const { tls = null, discovery = true } = options;
  if (tls !== null && typeof tls !== 'function') checkTls(tls);
  if (options.nodes.length === 0)
    throw new RaftkvError('CONFIG_INVALID', 'the client has no nodes', "List them, as in nodes: ['10.0.0.1:11211'].");
  return {
    nodes: options.nodes.map(parseAddress),
    clusterName: options.cluster,
    discovery,
    tls: typeof tls === 'function' ? () => load(tls, OBJECT_RULE) : tls,
    login: resolveLogin(options),
    timeoutMs: options.timeoutMs ?? DEFAULT_TIMEOUT_MS,
    nodeTimeoutMs: options.nodeTimeoutMs ?? DEFAULT_NODE_TIMEOUT_MS,
  };
}

function resolveLogin({ user, password = '' }: ConnectOptions): ClientSettings['login'] {
  if (user !== undefined)
    return typeof password === 'string'
      ? `${user} ${password}`
      : async () => `${user} ${await load(password, TEXT_RULE)}`;
  if (password === '') return null;
  throw new RaftkvError('CONFIG_INVALID', 'the password has no user', 'Pass user as well, or remove the password.');
}

function orFunction({ expectation, accepts }: OptionRule): OptionRule {
  return {
    expectation: `${expectation} or a function`,
    accepts: (value) => typeof value === 'function' || accepts(value),
  };
}

/** Checks the result: a `tls` function that returns null must not turn encryption off. */
async function load<Value>(provide: () => Value | Promise<Value>, rule: OptionRule): Promise<Value> {
  const value = await provide();
  if (!rule.accepts(value)) throw new RaftkvError('CONFIG_INVALID', `it must return ${rule.expectation}`);
  return value;
}

/** Parses `raftkv[s]://[user[:password]@]host[:port][,host[:port]]…`. @throws RaftkvError CONFIG_INVALID */
export function parseUrl(url: string, options: UrlOptions = {}): ConnectOptions {
  checkOptions(options, URL_OPTION_RULES, 'CONFIG_INVALID');
  const { secure, user, password, hosts } = URL_PATTERN.exec(url.trim())?.groups ?? {};
  if (hosts === undefined) throw invalidUrl('it must start with raftkv:// or raftkvs:// and end with the hosts');
  const nodes = hosts.split(',');
  const invalidIndex = nodes.findIndex((node) => !isAddress(node));
  if (invalidIndex >= 0) throw invalidUrl(`host number ${invalidIndex + 1} is not a valid host or host:port`);
  return {
    ...options,
    nodes,
    ...(user !== undefined && { user: options.user ?? decodeCredential(user) }),
    ...(password !== undefined && { password: options.password ?? decodeCredential(password) }),
    ...(secure !== undefined && { tls: options.tls ?? {} }),
  };
}

function isAddress(text: string): boolean {
  try {
    parseAddress(text);
    return true;
  } catch {
    return false;
  }
}

function decodeCredential(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    throw invalidUrl('the user or password is not correctly percent-encoded');
  }
}

/** Quotes no part of the URL: if it is malformed, any part could be the password. */
function invalidUrl(reason: string): RaftkvError {
  const remedy = 'Use the form raftkv://user:password@host1:11211,host2:11211, and pass options as a second argument.';
  return new RaftkvError('CONFIG_INVALID', `the connection URL is invalid: ${reason}`, remedy);
}

function checkTls(tls: ConnectionOptions): void {
  try {
    if (tls.secureContext === undefined) createSecureContext(tls);
  } catch (error) {
    const reason = error instanceof Error ? error.message : String(error);
    throw new RaftkvError('CONFIG_INVALID', `tls can't be used: ${reason}`, 'Check ca, cert and key.', error);
  }
}
