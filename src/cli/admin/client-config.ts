import { RaftkvError } from '../../base/errors.ts';
import { shellQuote } from '../../base/shell.ts';
import { loadConfig } from '../../config/load.ts';
import type { Config } from '../../config/schema.ts';
import { TREE_VARIABLE } from '../processes/process-tree.ts';
import type { Invocation } from '../terminal/invocation.ts';
import { printError } from '../terminal/output.ts';
import { loadOperatorLogin } from './admin-client.ts';
import { type NamedLogin, readNamedLogin, readSourceVariables } from './application-access.ts';
import { requireOneCluster } from './cluster-choice.ts';

/**
 * Loads the configuration for a command that does not run a node. If the command contacts the nodes, the variables
 * must agree with the file, unless `--config` overrides them.
 */

export interface ConfigOptions {
  readonly config: string;
  readonly invocation?: Invocation;
}

/**
 * For a command that uses the admin port, and so has only the configuration's credentials.
 * @throws RaftkvError CONFIG_INVALID if the variables name another login; see `loadAgreedConfig`
 */
export async function loadClientConfig(options: ConfigOptions): Promise<Config> {
  const { config, login } = await loadAgreedConfig(options);
  if (login === null || !(await hasOtherIdentity(config, login))) return config;
  throw otherLoginError(login, options.config);
}

/**
 * Returns the configuration, and the login that the variables name for the same cluster. The caller must use that
 * login, or refuse.
 * @throws RaftkvError CONFIG_NOT_FOUND, CONFIG_INVALID; see `requireOneCluster`
 */
export async function loadAgreedConfig({
  config: file,
  invocation,
}: ConfigOptions): Promise<{ readonly config: Config; readonly login: NamedLogin | null }> {
  if (invocation?.hasConfigOption) return { config: loadLocalConfig(file), login: null };
  const source = readSourceVariables();
  // The password of a URL's user deserves no warning that it is unused.
  const config = loadLocalConfig(file, { ...process.env, ...(source !== null && { RAFTKV_PASSWORD: undefined }) });
  if (source !== null) await requireOneCluster(source, config, file);
  const login = source && readNamedLogin(source);
  // `lock --config` and `follow --config` leave the password to their command, which may be an application.
  const isInherited = process.env[TREE_VARIABLE] !== undefined;
  if (login === null && process.env['RAFTKV_PASSWORD'] && config.authFile !== undefined && !isInherited)
    throw new RaftkvError(
      'CONFIG_INVALID',
      `RAFTKV_PASSWORD is set without a user, and ${file} has a login of its own`,
      `Name the user in RAFTKV_URL. To use the file's login, pass --config ${shellQuote(file)} or unset RAFTKV_PASSWORD.`,
    );
  return { config, login };
}

/** For a command that contacts no node. @throws RaftkvError CONFIG_NOT_FOUND, CONFIG_INVALID */
export function loadLocalConfig(file: string, environment = process.env): Config {
  const { config, usageWarnings } = loadConfig({ file, environment });
  for (const warning of usageWarnings) printError(`raftkv: ${warning}`);
  return config;
}

/** Whether the admin port would know the command by another login, or by the operator's certificate. */
async function hasOtherIdentity({ authFile, tls }: Config, { user, password }: NamedLogin): Promise<boolean> {
  if (authFile === undefined) return tls?.admin === 'mutual';
  const own = await loadOperatorLogin(authFile, { keepsUser: true });
  return password === undefined ? own.user !== user : own.current() !== `${user} ${password}`;
}

function otherLoginError({ user, variable }: NamedLogin, file: string): RaftkvError {
  return new RaftkvError(
    'CONFIG_INVALID',
    `${variable} has a login of user ${user}, but this command can use only the credentials of ${file}`,
    `To use those, pass --config ${shellQuote(file)} or unset ${variable}. For another user, also set RAFTKV_AUTH_FILE to a file containing one line, user:password.`,
  );
}
