import { existsSync } from 'node:fs';
import { hostAndPort, isSameHost } from '../../base/addresses.ts';
import { RaftkvError } from '../../base/errors.ts';
import { shellQuote } from '../../base/shell.ts';
import { parseAddress } from '../../client/arguments.ts';
import { loadConfig } from '../../config/load.ts';
import type { Config } from '../../config/schema.ts';
import { TREE_VARIABLE } from '../processes/process-tree.ts';
import { printWarning } from '../terminal/command.ts';
import type { Invocation } from '../terminal/invocation.ts';
import {
  type ApplicationSource,
  loadApplicationAccess,
  readApplicationNodes,
  readSourceVariables,
} from './application-access.ts';
import { loadNodeAccess } from './client-access.ts';
import { readClusterId } from './cluster-check.ts';
import { mistakeOf } from './node-failure.ts';
import { connectServer, readStats, type ServerAccess } from './text-connection.ts';

/**
 * Stops a command whose environment names one cluster, and whose working directory has the configuration of another.
 */

/** How long the nodes of each side may take to identify themselves. */
const IDENTIFY_MS_MAX = 3_000;

interface Identity {
  readonly name: string | undefined;
  /** Tells apart clusters of the same name. */
  readonly id: string;
}

/**
 * Call this before using the configuration in `file`.
 * @throws RaftkvError WRONG_CLUSTER; the error of a side that cannot be identified, such as PEER_UNREACHABLE
 */
export async function requireOneCluster(file: string, invocation: Invocation): Promise<void> {
  const source = invocation.hasConfigOption ? null : readSourceVariables();
  if (source === null || !existsSync(file)) return;
  const variable = source.url === undefined ? 'RAFTKV_CREDENTIALS' : 'RAFTKV_URL';
  if (invocation.config !== undefined) {
    // `lock` and `follow` pass their choice on in RAFTKV_CONFIG.
    if (process.env[TREE_VARIABLE] === undefined)
      printWarning(`environment: ${variable} has no effect, because RAFTKV_CONFIG is set`);
    return;
  }
  const { config } = loadConfig({ file, environment: process.env });
  const configured = config.nodes.map(({ host, clientPort }) => hostAndPort(host, clientPort));
  const inFile = `${file} names cluster ${config.cluster} at ${configured.join(', ')}`;
  const remedy = `Pass --config ${shellQuote(file)} or unset ${variable} to use the file. To use the other cluster, pass its --config, --url or --credentials.`;
  let inEnvironment = `${variable} is set`;
  try {
    const addresses = readApplicationNodes(source);
    inEnvironment = `${variable} names ${addresses.join(', ')}`;
    if (addresses.some((address) => isConfigured(address, config))) return;
    const { name, id } = await identify(await accessOf(source));
    // Each side gets only its own credentials, and the file's nodes are not contacted if the name settles it.
    if (name === config.cluster && id !== '' && id === (await identify(await loadNodeAccess(config))).id) return;
    const cluster = name === config.cluster ? `another cluster ${name}` : `cluster ${name ?? 'without a name'}`;
    inEnvironment = `${variable} names ${cluster} at ${addresses.join(', ')}`;
  } catch (error) {
    if (!(error instanceof RaftkvError)) throw error;
    const message = `${inEnvironment}, and ${inFile}. Cannot tell whether they are the same: ${error.message}`;
    throw new RaftkvError(mistakeOf(error) ?? error.code, message, remedy, error);
  }
  throw new RaftkvError('WRONG_CLUSTER', `${inEnvironment}, but ${inFile}`, remedy);
}

function isConfigured(address: string, { nodes }: Config): boolean {
  const { host, port } = parseAddress(address);
  const numeric = (name: string) => (name === 'localhost' ? '127.0.0.1' : name);
  return nodes.some((node) => node.clientPort === port && isSameHost(numeric(node.host), numeric(host)));
}

async function accessOf(source: ApplicationSource): Promise<ServerAccess[]> {
  const { nodes, ...access } = await loadApplicationAccess(source);
  return nodes.map((node) => ({ ...access, address: parseAddress(node) }));
}

/** Returns the first response that has a cluster id, or else any response. @throws RaftkvError if there is none */
async function identify(nodes: readonly ServerAccess[]): Promise<Identity> {
  const finished = new AbortController();
  const timer = setTimeout(() => finished.abort(), IDENTIFY_MS_MAX);
  const requests = nodes.map(async (node) => {
    const server = await connectServer(node, { signal: finished.signal, isQuiet: true });
    return { name: (await readStats(server, 'stats raftkv')).get('cluster'), id: await readClusterId(server) };
  });
  const withId = requests.map(async (request) => ((await request).id === '' ? Promise.reject() : request));
  try {
    return await Promise.any(withId).catch(() => Promise.any(requests));
  } catch (error) {
    throw error instanceof AggregateError ? (error.errors.find(mistakeOf) ?? error.errors[0]) : error;
  } finally {
    clearTimeout(timer);
    // Closes all connections.
    finished.abort();
  }
}
