import { existsSync } from 'node:fs';
import { resolve } from 'node:path';
import { hostAndPort } from '../../base/addresses.ts';
import { systemClock, systemRandom } from '../../base/clock.ts';
import { RaftkvError } from '../../base/errors.ts';
import { formatCountWithNoun } from '../../base/format.ts';
import { parseAddress } from '../../client/arguments.ts';
import { type AssembledClient, assembleClient } from '../../client/client.ts';
import { readEnvironment } from '../../config/load.ts';
import type { Config } from '../../config/schema.ts';
import { TREE_VARIABLE } from '../processes/process-tree.ts';
import { printWarning } from '../terminal/command.ts';
import type { Invocation } from '../terminal/invocation.ts';
import { UsageError } from '../terminal/output.ts';
import {
  type ApplicationSource,
  incompleteLoginError,
  loadApplicationAccess,
  PATH_VARIABLES,
  readNamedLogin,
  readPathVariable,
  readSourceVariables,
  requireOneUser,
  TLS_VARIABLES,
} from './application-access.ts';
import { credentialSettingsOf, loadClientTls, loadNodeAccess, TLS_SETTING_NAMES } from './client-access.ts';
import { loadAgreedConfig } from './client-config.ts';
import { createNameVerifier, createVerifyingDial, verifyCluster, verifyNode } from './cluster-check.ts';
import { LoginSource } from './credentials.ts';
import type { ServerAccess } from './text-connection.ts';

/** Selects the cluster of a command that needs only the client port: by `cluster.json`, or as an application does. */

export interface TargetOptions extends ApplicationSource {
  readonly config: string;
  readonly invocation: Invocation;
}

export interface ClientTarget {
  /** Null with an application's URL, directory or login, which give no access to the admin port. */
  readonly config: Config | null;
  /** Without a configuration, this is the first address until a node has reported the name. */
  readonly cluster: string;
  readonly nodes: readonly ServerAccess[];
  /** Gives a child process the same cluster and user in any directory, and unsets what an option has overridden. */
  readonly environment: NodeJS.ProcessEnv;
}

/** Passes on a file that was found in the working directory. Unlike RAFTKV_CONFIG, it yields to every other choice. */
const OUTER_CONFIG_VARIABLE = 'RAFTKV_OUTER_CONFIG';

/**
 * @throws UsageError; RaftkvError CONFIG_NOT_FOUND, CONFIG_INVALID, TLS_INVALID, AUTH_FILE_INVALID; see
 * `requireOneCluster`
 */
export async function loadClientTarget(options: TargetOptions): Promise<ClientTarget> {
  const { config: file, url, credentials, invocation } = options;
  if ((url ?? credentials) !== undefined) {
    if (invocation.hasConfigOption) throw new UsageError('--config cannot be combined with --url or --credentials');
    return loadApplicationTarget({ url, credentials: credentials && resolve(credentials) }, invocation);
  }
  const source = invocation.hasConfigOption ? null : readSourceVariables();
  if (source !== null) await requireOneUser(readNamedLogin(source));
  if (invocation.config !== undefined) return loadConfiguredTarget(options, source);
  // Under `lock` or `follow`, the variables name the cluster of the enclosing command, whatever the directory has.
  if (source !== null && (!existsSync(file) || process.env[TREE_VARIABLE] !== undefined))
    return loadApplicationTarget(source, invocation);
  const inherited = existsSync(file) ? undefined : readPathVariable(OUTER_CONFIG_VARIABLE);
  return loadConfiguredTarget({ config: inherited ?? file, invocation }, source);
}

/** @param source the variables, unless `--config` overrides them */
async function loadConfiguredTarget(options: TargetOptions, source: ApplicationSource | null): Promise<ClientTarget> {
  const { config, login } = await loadConfigOrSuggestUrl(options);
  const isImplicit = options.invocation.config === undefined && source === null;
  const environment = {
    ...absolutePathVariables(),
    ...sourceVariables(source ?? {}),
    [isImplicit ? OUTER_CONFIG_VARIABLE : 'RAFTKV_CONFIG']: config.file,
  };
  const { cluster } = config;
  if (source !== null && login?.password !== undefined)
    return { config: null, cluster, nodes: await loadApplicationNodesOf(config, source), environment };
  const nodes = await loadNodeAccess(config);
  for (const node of nodes) {
    const fileUser = node.login instanceof LoginSource ? node.login.user : undefined;
    if (login !== null && fileUser !== login.user) throw incompleteLoginError(login.user, fileUser);
  }
  return { config, cluster, nodes, environment };
}

async function loadConfigOrSuggestUrl(options: TargetOptions): ReturnType<typeof loadAgreedConfig> {
  try {
    return await loadAgreedConfig(options);
  } catch (error) {
    if (!(error instanceof RaftkvError)) throw error;
    if (error.code !== 'CONFIG_NOT_FOUND' && !existsSync(resolve(options.config, 'options.mjs'))) throw error;
    const remedy = `${error.remedy}\nOn an application's machine, pass --url or --credentials instead.`;
    throw new RaftkvError(error.code, error.message, remedy, error);
  }
}

/** The configuration only verifies the nodes, and supplies the certificates that a URL lacks. */
async function loadApplicationNodesOf(config: Config, source: ApplicationSource): Promise<ServerAccess[]> {
  const { nodes, ...access } = await loadApplicationAccess(source);
  const hasCertificates = source.credentials !== undefined || TLS_VARIABLES.some(readPathVariable);
  const tls = hasCertificates ? null : await loadClientTls(config);
  return nodes.map(parseAddress).map((address) => ({
    ...access,
    ...(tls !== null && { tls, tlsSettingNames: TLS_SETTING_NAMES }),
    address,
    verify: (server) => verifyNode(config, { host: address.host, clientPort: address.port }, server),
  }));
}

async function loadApplicationTarget(source: ApplicationSource, invocation: Invocation): Promise<ClientTarget> {
  invocation.usesUrl = source.credentials === undefined;
  const { settings, warnings } = readEnvironment(process.env);
  for (const warning of warnings) printWarning(warning);
  for (const name of source.credentials === undefined ? [] : ['RAFTKV_PASSWORD', ...PATH_VARIABLES])
    if (process.env[name]) printWarning(`environment: ${name} has no effect with a credentials directory`);
  const { nodes, ...access } = await loadApplicationAccess(source);
  const namedCluster = settings.find(({ name }) => name === 'RAFTKV_CLUSTER')?.value;
  const verifier = createNameVerifier(namedCluster ? `${namedCluster}` : undefined);
  return {
    config: null,
    get cluster() {
      return verifier.name() ?? nodes[0] ?? '';
    },
    nodes: nodes.map((node) => ({
      ...access,
      address: parseAddress(node),
      verify: (server) => verifier.verify(server, node),
    })),
    environment: {
      ...absolutePathVariables(),
      ...sourceVariables(source),
      ...(readNamedLogin(source)?.password !== undefined && { RAFTKV_AUTH_FILE: undefined }),
      RAFTKV_CONFIG: undefined,
    },
  };
}

function sourceVariables({ url, credentials }: ApplicationSource): NodeJS.ProcessEnv {
  return { RAFTKV_URL: url, RAFTKV_CREDENTIALS: credentials };
}

function absolutePathVariables(): NodeJS.ProcessEnv {
  return Object.fromEntries(PATH_VARIABLES.map((name) => [name, readPathVariable(name)]));
}

interface ClientUse {
  readonly timeoutMs: number;
  /** Asks for the connections that are reserved for operators, which long-running commands must leave free. */
  readonly isOperator: boolean;
}

/** Verifies the nodes and creates a client. @throws RaftkvError WRONG_CLUSTER */
export async function openClient(
  { config, nodes }: ClientTarget,
  { timeoutMs, isOperator }: ClientUse,
): Promise<AssembledClient> {
  await verifyCluster(nodes);
  // Without a configuration, the library's own check keeps the client with one cluster, and it can discover members.
  const discovery = config === null;
  const options = { nodes: nodes.map(({ address }) => hostAndPort(address.host, address.port)), discovery, timeoutMs };
  return assembleClient(options, systemClock, systemRandom, {
    ...credentialSettingsOf(nodes),
    ...(!discovery && { dial: createVerifyingDial(nodes) }),
    isOperator,
    onWatchSkipped,
  });
}

function onWatchSkipped(count: number): void {
  printWarning(`watch skipped ${formatCountWithNoun(count, 'write')}, because it could not keep up with the cluster`);
}
