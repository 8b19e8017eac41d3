import { basename, dirname, isAbsolute, join, relative, resolve, sep } from 'node:path';
import { pathToFileURL } from 'node:url';
import { isPortFree } from '../../base/addresses.ts';
import { RaftkvError } from '../../base/errors.ts';
import { packageFile } from '../../base/package.ts';
import type { Config, NodeConfig } from '../../config/schema.ts';
import { generateClusterName } from './cluster-name.ts';
import { createFile, ensureDirectory } from './durable-files.ts';

/** The configuration of a new cluster, for `raftkv init`, `raftkv spawn` and `raftkv certs`. */

export const LOOPBACK = '127.0.0.1';

/** The smallest cluster that tolerates one node failure. */
export const NODES_DEFAULT = 3;

/** The default ports of node 1; further nodes use the following ports. 11211 is memcached's port. */
export const FIRST_PORTS = { clientPort: 11_211, peerPort: 12_211, adminPort: 13_211 };
export const FIRST_HTTP_PORT = 15_211;
export const DEFAULT_PORTS = { ...FIRST_PORTS, httpPort: FIRST_HTTP_PORT };

/** Commonly changed settings, written out with their default values as a starting point. */
export const EXAMPLE_SETTINGS = {
  logLevel: 'info',
  requestTimeoutMs: 10_000,
  limits: { itemBytesMax: 1_048_576, storeBytesMax: 1_073_741_824, connectionsMax: 16_384 },
} as const;

/** Limits the search for a free port, so that client ports do not run into the range of the peer ports. */
const PORTS_TRIED_MAX = 300;

export const DATA_DIR = 'raftkv-data';

export const ARCHIVE_DIR = 'raftkv-archive';

const SCHEMA_FILE = 'cluster.schema.json';

export type Ports = Omit<NodeConfig, 'id' | 'host'>;

/** Everything in a configuration file except for its nodes. */
type Settings = Readonly<Record<string, unknown>> & Pick<Config, 'optionalHttpPorts'>;

export const PORT_KINDS = ['clientPort', 'peerPort', 'adminPort', 'httpPort'] as const;

/**
 * Writes the configuration of a new local cluster that keeps its data next to `file`. Skips ports that are in use.
 * @throws RaftkvError PORT_UNAVAILABLE, or a file system error
 */
export async function createLocalCluster(file: string, defaults = DEFAULT_PORTS): Promise<void> {
  const { httpPort: _, ...firstPorts } = defaults;
  const nodes = await withHttpPorts(await allocateLocalNodes(NODES_DEFAULT, firstPorts, []), defaults, []);
  await ensureDirectory(dirname(file));
  // This file is only used on this machine, so an absolute path is fine.
  const $schema = relativeSchema(file) ?? pathToFileURL(packageFile(SCHEMA_FILE)).href;
  const cluster = generateClusterName();
  await createFile(file, formatConfig({ $schema, cluster, dataDir: '.', ...optionalHttpSettings(nodes) }, nodes));
}

/** Adds a .gitignore to a default-named data or archive directory. One that the user named may contain other files. */
export async function ignoreInGit(dataDir: string): Promise<void> {
  if (![DATA_DIR, ARCHIVE_DIR].includes(basename(dataDir).replace(/-\d+$/, ''))) return;
  try {
    await ensureDirectory(dataDir);
    await createFile(join(dataDir, '.gitignore'), '*\n');
  } catch {
    // Either the file exists, or the nodes are about to report what is wrong with the directory.
  }
}

/** Creates `count` loopback nodes with the first ports that are neither in use nor `reserved`. */
export async function allocateLocalNodes(
  count: number,
  firstPorts: Ports,
  reserved: readonly number[],
): Promise<NodeConfig[]> {
  const taken = new Set(reserved);
  const nodes: NodeConfig[] = [];
  for (let id = 1; id <= count; id++) {
    const node = { id, host: LOOPBACK, ...firstPorts };
    for (const kind of PORT_KINDS) {
      const first = node[kind];
      if (first === undefined) continue;
      const port = await findFreePort(LOOPBACK, first, taken);
      if (port === null) throw noFreePortError(first);
      node[kind] = port;
      taken.add(port);
    }
    nodes.push(node);
  }
  return nodes;
}

/**
 * Gives each loopback node a free HTTP port. The user has not asked for one, so a node goes without if none is free.
 * The port moves along with the client port, so that clusters with different client ports can run at the same time.
 */
export async function withHttpPorts(
  nodes: readonly NodeConfig[],
  defaults: typeof DEFAULT_PORTS,
  reserved: readonly number[],
): Promise<NodeConfig[]> {
  const taken = new Set(reserved);
  const result: NodeConfig[] = [];
  for (const node of nodes) {
    const httpPort = await findFreePort(node.host, defaults.httpPort + node.clientPort - defaults.clientPort, taken);
    if (httpPort !== null) taken.add(httpPort);
    result.push(httpPort === null ? node : { ...node, httpPort });
  }
  return result;
}

/** Marks the ports that `withHttpPorts` has added, if any. */
export function optionalHttpSettings(nodes: readonly NodeConfig[]): Pick<Config, 'optionalHttpPorts'> {
  const optionalHttpPorts = nodes.flatMap(({ httpPort }) => httpPort ?? []);
  return optionalHttpPorts.length === 0 ? {} : { optionalHttpPorts };
}

/** Returns the lowest port at or above `first` that is not in `taken` and can be bound. */
async function findFreePort(host: string, first: number, taken: ReadonlySet<number>): Promise<number | null> {
  for (let port = first; port < first + PORTS_TRIED_MAX; port++)
    if (!taken.has(port) && (await isPortFree(host, port))) return port;
  return null;
}

function noFreePortError(first: number): RaftkvError {
  return new RaftkvError(
    'PORT_UNAVAILABLE',
    `no port from ${first} to ${first + PORTS_TRIED_MAX - 1} is free on ${LOOPBACK}`,
    'Write a cluster.json with other ports; docs/reference/configuration.md has an example.',
  );
}

/**
 * Formats the configuration as JSON with one line for each node. `optionalHttpPorts` comes last, so that a script that
 * replaces the first occurrence of a port changes the node.
 */
export function formatConfig({ optionalHttpPorts, ...settings }: Settings, nodes: readonly NodeConfig[]): string {
  const lines = nodes.map((node) => `    ${JSON.stringify(node, null, 1).replaceAll(/\n\s*/g, ' ')}`);
  const start = JSON.stringify(settings, null, 2).replace(/\n}$/, '');
  const end = optionalHttpPorts === undefined ? '' : `,\n  "optionalHttpPorts": [${optionalHttpPorts.join(', ')}]`;
  return `${start},\n  "nodes": [\n${lines.join(',\n')}\n  ]${end}\n}\n`;
}

/**
 * Returns the relative `$schema` path if the package is installed below the directory of `file`, as in a project. Any
 * other path would be valid only on this machine.
 */
export function relativeSchema(file: string): string | undefined {
  const path = relative(dirname(resolve(file)), packageFile(SCHEMA_FILE));
  // The path to another Windows drive is absolute.
  return path.startsWith('..') || isAbsolute(path) ? undefined : `./${portablePath(path)}`;
}

/** Joins with forward slashes, so that a configuration written on Windows also works elsewhere. */
const portablePath = (...parts: string[]) => join(...parts).replaceAll(sep, '/');

/** Returns the `tls` setting for the files that `raftkv certs` creates in `directory`. */
export const tlsSettingsFor = (directory: string) => ({
  ca: portablePath(directory, 'ca.crt'),
  cert: portablePath(directory, 'node-{id}.crt'),
  key: portablePath(directory, 'node-{id}.key'),
  clientCert: portablePath(directory, 'admin.crt'),
  clientKey: portablePath(directory, 'admin.key'),
});
