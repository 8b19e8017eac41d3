import { hostAndPort, isSameHost } from '../../base/addresses.ts';
import { RaftkvError } from '../../base/errors.ts';
import { shellQuote } from '../../base/shell.ts';
import { parseAddress } from '../../client/arguments.ts';
import type { Config } from '../../config/schema.ts';
import { type ApplicationSource, loadApplicationAccess, readApplicationNodes } from './application-access.ts';
import { loadNodeAccess } from './client-access.ts';
import { readClusterId } from './cluster-check.ts';
import { mistakeOf } from './node-failure.ts';
import { connectServer, readStats, type ServerAccess } from './text-connection.ts';

/** Stops a command whose variables name one cluster, and whose configuration names another. */

/** How long the nodes of each side may take to identify themselves. */
const IDENTIFY_MS_MAX = 3_000;

interface Identity {
  readonly name: string | undefined;
  /** Tells apart clusters of the same name. */
  readonly id: string;
}

/**
 * @param file the path of `config`, as the user gave it
 * @throws RaftkvError WRONG_CLUSTER; the error of a side that cannot be identified, such as PEER_UNREACHABLE
 */
export async function requireOneCluster(source: ApplicationSource, config: Config, file: string): Promise<void> {
  const variable = source.url === undefined ? 'RAFTKV_CREDENTIALS' : 'RAFTKV_URL';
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
