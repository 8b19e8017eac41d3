import { existsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import type { ConnectionOptions } from 'node:tls';
import { RaftkvError } from '../../base/errors.ts';
import { describeFileError } from '../../base/file-errors.ts';
import { unquote } from '../../base/user-input.ts';
import type { TlsSettingNames } from '../../client/nodes/socket.ts';
import { parseUrl } from '../../client/options.ts';
import { readTextFile } from '../../config/text-files.ts';
import { readApplicationTls } from '../../config/tls-files.ts';
import { parsePath } from '../terminal/command.ts';
import { LoginSource, loadLogin, rereading, type ServerLogin } from './credentials.ts';

/** Reads the addresses and credentials of an application: its URL, its `clients/USER` directory, and variables. */

export interface ApplicationSource {
  readonly url?: string | undefined;
  /** A `clients/USER` directory. */
  readonly credentials?: string | undefined;
}

export interface ApplicationAccess {
  readonly nodes: readonly string[];
  readonly login: ServerLogin | null;
  readonly tls: (() => ConnectionOptions) | null;
  readonly tlsSettingNames: TlsSettingNames;
}

export interface NamedLogin {
  readonly user: string;
  /** Undefined if an auth file has to supply it. */
  readonly password: string | undefined;
  /** The variable that names the user, if the source comes from variables. */
  readonly variable: 'RAFTKV_URL' | 'RAFTKV_CREDENTIALS';
}

export const TLS_VARIABLES = ['RAFTKV_TLS_CA', 'RAFTKV_TLS_CLIENT_CERT', 'RAFTKV_TLS_CLIENT_KEY'];
export const PATH_VARIABLES = ['RAFTKV_AUTH_FILE', ...TLS_VARIABLES];

/** Returns an absolute path, or undefined if the variable is unset or empty. */
export function readPathVariable(name: string): string | undefined {
  const text = process.env[name] ?? '';
  return unquote(text) === '' ? undefined : resolve(parsePath(text, name, true));
}

/** Returns null if the environment names no cluster. */
export function readSourceVariables(): ApplicationSource | null {
  const source = {
    url: unquote(process.env['RAFTKV_URL'] ?? '') || undefined,
    credentials: readPathVariable('RAFTKV_CREDENTIALS'),
  };
  return (source.url ?? source.credentials) === undefined ? null : source;
}

/** Returns only the addresses, which needs no password or certificate. @throws RaftkvError CONFIG_INVALID */
export function readApplicationNodes({ url, credentials }: ApplicationSource): readonly string[] {
  if (url !== undefined) return parseCommandUrl(url).nodes ?? [];
  return credentials === undefined ? [] : readBundleOptions(credentials).nodes;
}

/** Returns null if the source names no user. @throws RaftkvError CONFIG_INVALID */
export function readNamedLogin({ url, credentials }: ApplicationSource): NamedLogin | null {
  const fromUrl = url === undefined ? undefined : parseCommandUrl(url);
  const user = fromUrl?.user ?? (credentials && readBundleOptions(credentials).user);
  if (user === undefined) return null;
  const variable = fromUrl?.user === undefined ? 'RAFTKV_CREDENTIALS' : 'RAFTKV_URL';
  if (typeof fromUrl?.password === 'string') return { user, password: fromUrl.password, variable };
  const password = credentials === undefined ? readPasswordVariable() : readBundlePassword(credentials);
  return { user, password, variable };
}

/** Call this for a login from variables. @throws RaftkvError CONFIG_INVALID if RAFTKV_AUTH_FILE has another user */
export async function requireOneUser(login: NamedLogin | null): Promise<void> {
  const file = readPathVariable('RAFTKV_AUTH_FILE');
  // Without a password, the file completes the login, and is checked then.
  if (login?.password === undefined || file === undefined) return;
  const { user } = await loadLogin(file, { keepsUser: true });
  if (user === login.user) return;
  const message = `${login.variable} names user ${login.user}, but RAFTKV_AUTH_FILE names user ${user}`;
  throw new RaftkvError('CONFIG_INVALID', message, 'Unset one of the two variables.');
}

/** The URL overrides the directory, and variables supply what both lack. @throws RaftkvError CONFIG_INVALID */
export async function loadApplicationAccess({ url, credentials }: ApplicationSource): Promise<ApplicationAccess> {
  const fromUrl = url === undefined ? undefined : parseCommandUrl(url);
  const password = typeof fromUrl?.password === 'string' ? fromUrl.password : undefined;
  if (credentials === undefined) {
    return {
      nodes: fromUrl?.nodes ?? [],
      login: await completeLogin(fromUrl?.user, password),
      tls: tlsFromVariables(fromUrl?.tls !== undefined),
      tlsSettingNames: { ca: 'RAFTKV_TLS_CA', keyPair: 'RAFTKV_TLS_CLIENT_CERT and RAFTKV_TLS_CLIENT_KEY' },
    };
  }
  const { nodes, user } = readBundleOptions(credentials);
  const readLogin = () => `${fromUrl?.user ?? user} ${password ?? readBundlePassword(credentials)}`;
  const ca = join(credentials, 'ca.crt');
  const pem = join(credentials, 'client.pem');
  return {
    nodes: fromUrl?.nodes ?? nodes,
    login: new LoginSource(rereading([join(credentials, 'password')], () => [readLogin()])),
    tls: loadTls({ ca, cert: pem, key: pem }),
    tlsSettingNames: { ca, keyPair: pem },
  };
}

function loadTls(files: Parameters<typeof readApplicationTls>[0]): () => ConnectionOptions {
  return rereading(Object.values(files), () => readApplicationTls(files));
}

function parseCommandUrl(url: string): ReturnType<typeof parseUrl> {
  try {
    return parseUrl(url);
  } catch (error) {
    if (!(error instanceof RaftkvError)) throw error;
    const remedy = 'Set --url or RAFTKV_URL to raftkv://user@host1:11211,host2:11211, or to raftkvs://… for TLS.';
    throw new RaftkvError(error.code, error.message, remedy);
  }
}

async function completeLogin(user: string | undefined, urlPassword: string | undefined): Promise<ServerLogin | null> {
  const password = urlPassword ?? readPasswordVariable();
  if (user !== undefined && password !== undefined) return `${user} ${password}`;
  const file = readPathVariable('RAFTKV_AUTH_FILE');
  const login = file === undefined ? null : await loadLogin(file, { keepsUser: true });
  if (password === undefined && (user === undefined || user === login?.user)) return login;
  throw incompleteLoginError(user, login?.user);
}

function readPasswordVariable(): string | undefined {
  return process.env['RAFTKV_PASSWORD']?.replace(/[\r\n]+$/, '') || undefined;
}

/** @param fileUser the first user of the auth file, if there is one */
export function incompleteLoginError(user: string | undefined, fileUser: string | undefined): RaftkvError {
  if (user !== undefined && fileUser !== undefined)
    return new RaftkvError(
      'CONFIG_INVALID',
      `the URL names user ${user} without a password, but the auth file's first user is ${fileUser}`,
      `A command uses only the first user of an auth file. Set RAFTKV_PASSWORD, or point RAFTKV_AUTH_FILE at a file that starts with ${user}:password.`,
    );
  return new RaftkvError(
    'CONFIG_INVALID',
    user === undefined ? 'RAFTKV_PASSWORD is set, but the URL has no user' : "there is no password for the URL's user",
    'Use raftkv://user@host with RAFTKV_PASSWORD, or set RAFTKV_AUTH_FILE to a file containing one line, user:password.',
  );
}

function tlsFromVariables(isRequired: boolean): ApplicationAccess['tls'] {
  const ca = readPathVariable('RAFTKV_TLS_CA');
  const cert = readPathVariable('RAFTKV_TLS_CLIENT_CERT');
  const key = readPathVariable('RAFTKV_TLS_CLIENT_KEY');
  if (!isRequired && (ca ?? cert ?? key) === undefined) return null;
  return loadTls({ ca, cert: cert ?? key, key: key ?? cert });
}

function readBundleOptions(directory: string): { readonly nodes: string[]; readonly user: string } {
  const isOlder = !existsSync(join(directory, 'options.json')) && existsSync(join(directory, 'options.mjs'));
  const name = isOlder ? 'options.mjs' : 'options.json';
  const text = readBundleFile(directory, name);
  const { nodes, user } = parseObject(isOlder ? moduleToJson(text) : text);
  if (Array.isArray(nodes) && nodes.length > 0 && typeof user === 'string') return { nodes: nodes.map(String), user };
  throw bundleError(`${join(directory, name)} does not list the nodes and the user in the generated form`);
}

/**
 * Directories written up to 1.0.0-rc.2 have only the module. If it were imported, whoever can write the directory could
 * run code in root's cron job.
 */
function moduleToJson(text: string): string {
  const fields = [...text.matchAll(/^ +(nodes|user): (.*),$/gm)].map(([, name, value]) => `"${name}": ${value}`);
  return `{${fields.join()}}`;
}

function parseObject(json: string): Record<string, unknown> {
  try {
    return { ...JSON.parse(json) };
  } catch {
    return {};
  }
}

function readBundlePassword(directory: string): string {
  return readBundleFile(directory, 'password').trimEnd();
}

function readBundleFile(directory: string, name: string): string {
  const path = join(directory, name);
  try {
    return readTextFile(path);
  } catch (cause) {
    throw bundleError(`${path} cannot be read: ${describeFileError(cause, path)}`);
  }
}

function bundleError(message: string): RaftkvError {
  const remedy =
    "Set --credentials or RAFTKV_CREDENTIALS to a readable copy of an application's clients/USER directory.";
  return new RaftkvError('CONFIG_INVALID', message, remedy);
}
