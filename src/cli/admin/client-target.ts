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
  loadApplicationAccess,
  PATH_VARIABLES,
  readPathVariable,
  readSourceVariables,
} from './application-access.ts';
import { credentialSettingsOf, loadNodeAccess } from './client-access.ts';
import { loadClientConfig } from './client-config.ts';
import { createNameVerifier, createVerifyingDial, verifyCluster } from './cluster-check.ts';
import { requireOneCluster } from './cluster-choice.ts';
import type { ServerAccess } from './text-connection.ts';

/** Selects the cluster of a command that needs only the client port: by `cluster.json`, or as an application does. */

export interface TargetOptions extends ApplicationSource {
  readonly config: string;
  readonly invocation: Invocation;
}

export interface ClientTarget {
  /** Null with an application's URL or directory, which give no access to the admin port. */
  readonly config: Config | null;
  /** Without a configuration, this is the first address until a node has reported the name. */
  readonly cluster: string;
  readonly nodes: readonly ServerAccess[];
  /** The variables with which a child process selects the same cluster, from any directory. */
  readonly environment: NodeJS.ProcessEnv;
}

/** Passes on a file that was found in the working directory. Unlike RAFTKV_CONFIG, it yields to every other choice. */
const OUTER_CONFIG_VARIABLE = 'RAFTKV_OUTER_CONFIG';

/**
 * @throws UsageError; RaftkvError CONFIG_NOT_FOUND, CONFIG_INVALID, TLS_INVALID, AUTH_FILE_INVALID; see
 * `requireOneCluster`
 */
export async function loadClientTarget(options: TargetOptions): Promise<ClientTarget> {
  const { invocation } = options;
  const source = selectApplicationSource(options);
  invocation.usesUrl = source !== null && source.credentials === undefined;
  if (source !== null) return loadApplicationTarget(source);
  await requireOneCluster(options.config, invocation);
  const isInherited = invocation.config === undefined && !existsSync(options.config);
  const config = loadConfigOrSuggestUrl((isInherited && readPathVariable(OUTER_CONFIG_VARIABLE)) || options.config);
  const isImplicit = invocation.config === undefined && readSourceVariables() === null;
  return {
    config,
    cluster: config.cluster,
    nodes: await loadNodeAccess(config),
    environment: { ...absolutePathVariables(), [isImplicit ? OUTER_CONFIG_VARIABLE : 'RAFTKV_CONFIG']: config.file },
  };
}

function selectApplicationSource({ config, url, credentials, invocation }: TargetOptions): ApplicationSource | null {
  if ((url ?? credentials) !== undefined) {
    if (invocation.hasConfigOption) throw new UsageError('--config cannot be combined with --url or --credentials');
    return { url, credentials: credentials && resolve(credentials) };
  }
  // The default file has the operator's login, so it is preferred to variables that name the same cluster. Under `lock`
  // or `follow`, however, the variables name the cluster of the enclosing command.
  const usesDefaultFile = existsSync(config) && process.env[TREE_VARIABLE] === undefined;
  return invocation.config !== undefined || usesDefaultFile ? null : readSourceVariables();
}

function loadConfigOrSuggestUrl(file: string): Config {
  try {
    return loadClientConfig(file);
  } catch (error) {
    if (!(error instanceof RaftkvError)) throw error;
    if (error.code !== 'CONFIG_NOT_FOUND' && !existsSync(resolve(file, 'options.mjs'))) throw error;
    const remedy = `${error.remedy}\nOn an application's machine, pass --url or --credentials instead.`;
    throw new RaftkvError(error.code, error.message, remedy, error);
  }
}

async function loadApplicationTarget(source: ApplicationSource): Promise<ClientTarget> {
  for (const warning of readEnvironment(process.env).warnings) printWarning(warning);
  for (const name of source.credentials === undefined ? [] : ['RAFTKV_PASSWORD', ...PATH_VARIABLES])
    if (process.env[name]) printWarning(`environment: ${name} has no effect with a credentials directory`);
  const { nodes, ...access } = await loadApplicationAccess(source);
  const verifier = createNameVerifier();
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
      RAFTKV_CONFIG: undefined,
      RAFTKV_URL: source.url,
      RAFTKV_CREDENTIALS: source.credentials,
    },
  };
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
