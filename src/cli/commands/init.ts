import { existsSync, mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { basename, dirname, join, relative, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { RaftkvError, shellQuote } from '../../base/errors.ts';
import { packageFile } from '../../base/package.ts';
import { loadConfig } from '../../config/load.ts';
import { ARCHIVE_DEFAULTS, type Config, type NodeConfig } from '../../config/schema.ts';
import { CLUSTER_NAME, LOCAL_CONFIG_FILE } from '../terminal/options.ts';
import { formatTable, print, printError } from '../terminal/output.ts';

/** `raftkv init`: creates cluster.json. Also creates the default configuration for `raftkv spawn`. */

const LOOPBACK = '127.0.0.1';
/** The smallest cluster that tolerates one node failure. */
const NODES_DEFAULT = 3;
/** The default ports of node 1; further nodes use the following ports. 11211 is memcached's port. */
const FIRST_PORTS = { clientPort: 11_211, peerPort: 12_211, adminPort: 13_211 };
const FIRST_HTTP_PORT = 15_211;
/** Limits the search for a free port, so that client ports do not run into the range of the peer ports. */
const PORTS_TRIED_MAX = 300;
const DATA_DIR = 'raftkv-data';
const ARCHIVE_DIR = 'raftkv-archive';

type Ports = Omit<NodeConfig, 'id' | 'host'>;
const PORT_KINDS = ['clientPort', 'peerPort', 'adminPort', 'httpPort'] as const;
const portsOf = (node: Ports) => PORT_KINDS.flatMap((kind) => node[kind] ?? []);

/**
 * Writes the configuration of a new local cluster that keeps its data next to `file`. Skips ports that are in use.
 * @throws RaftkvError PORT_UNAVAILABLE, or a file system error
 */
export async function createLocalCluster(file: string, firstPorts = FIRST_PORTS): Promise<void> {
  const nodes = await allocateLocalNodes(NODES_DEFAULT, firstPorts, []);
  mkdirSync(dirname(resolve(file)), { recursive: true, mode: 0o700 });
  // This file is only used on this machine, so an absolute path is fine.
  const $schema = relativeSchema(file) ?? pathToFileURL(packageFile(SCHEMA_FILE)).href;
  writeFileSync(file, formatConfig({ $schema, cluster: CLUSTER_NAME, dataDir: '.' }, nodes), { flag: 'wx' });
}

/** Adds a .gitignore to a default-named data or archive directory. One that the user named may contain other files. */
export function ignoreInGit(dataDir: string): void {
  if (![DATA_DIR, ARCHIVE_DIR].includes(basename(dataDir).replace(/-\d+$/, ''))) return;
  try {
    mkdirSync(dataDir, { recursive: true, mode: 0o700 });
    writeFileSync(join(dataDir, '.gitignore'), '*\n', { flag: 'wx' });
  } catch {
    // Either the file exists, or the nodes are about to report what is wrong with the directory.
  }
}

/** Creates `count` loopback nodes with the first ports that are neither in use nor `reserved`. */
async function allocateLocalNodes(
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
      const port = await findFreePort(first, taken);
      node[kind] = port;
      taken.add(port);
    }
    nodes.push(node);
  }
  return nodes;
}

/** Returns the lowest port at or above `first` that is not in `taken` and can be bound. */
async function findFreePort(first: number, taken: ReadonlySet<number>): Promise<number> {
  for (let port = first; port < first + PORTS_TRIED_MAX; port++)
    if (!taken.has(port) && (await isPortFree(port))) return port;
  throw new RaftkvError(
    'PORT_UNAVAILABLE',
    `no port from ${first} to ${first + PORTS_TRIED_MAX - 1} is free on ${LOOPBACK}`,
    'Write a cluster.json with other ports; docs/reference/configuration.md has an example.',
  );
}

function isPortFree(port: number): Promise<boolean> {
  return new Promise((resolveFree) => {
    const server = createServer();
    server.once('error', () => resolveFree(false));
    server.listen({ host: LOOPBACK, port }, () => server.close(() => resolveFree(true)));
  });
}

/** Formats the configuration as JSON with one node per line. */
function formatConfig(settings: object, nodes: readonly NodeConfig[]): string {
  const lines = nodes.map((node) => `    ${JSON.stringify(node, null, 1).replaceAll(/\n\s*/g, ' ')}`);
  const start = JSON.stringify(settings, null, 2).replace(/\n}$/, '');
  return `${start},\n  "nodes": [\n${lines.join(',\n')}\n  ]\n}\n`;
}

const SCHEMA_FILE = 'cluster.schema.json';

/**
 * Returns the relative `$schema` path if the package is installed below the directory of `file`, as in a project. Any
 * other path would be valid only on this machine.
 */
function relativeSchema(file: string): string | undefined {
  const path = relative(dirname(resolve(file)), packageFile(SCHEMA_FILE));
  return path.startsWith('..') ? undefined : `./${path}`;
}

/**
 * Loads the cluster configurations in a directory. Their ports and data directories count as taken even when stopped.
 */
function findConfigs(directory: string): Config[] {
  const entries = existsSync(directory) ? readdirSync(directory, { withFileTypes: true }) : [];
  const names = entries.filter((entry) => entry.isFile() && entry.name.endsWith('.json')).map(({ name }) => name);
  return [...names, LOCAL_CONFIG_FILE].flatMap((name) => {
    try {
      return loadConfig({ file: join(directory, name), environment: {} }).config;
    } catch {
      return [];
    }
  });
}

/** Picks a data directory name in `directory` that contains no node data and is not used by any of `others`. */
function unusedDataDir(directory: string, others: readonly Config[]): string {
  for (let number = 1; ; number++) {
    const name = number === 1 ? DATA_DIR : `${DATA_DIR}-${number}`;
    const path = join(directory, name);
    const hasData = existsSync(path) && readdirSync(path).some((entry) => entry.startsWith('node-'));
    if (!hasData && !others.some(({ dataDir }) => dataDir === path)) return name;
  }
}

export interface InitOptions {
  readonly out: string;
  readonly cluster: string;
  readonly nodes?: number;
  /** Put one node on each of these hosts. If absent, all nodes run on this machine. */
  readonly hosts?: readonly string[];
  readonly tls: boolean;
  /** Give each node an `httpPort`. */
  readonly http?: boolean;
  /** Enable continuous backup. */
  readonly archive?: boolean;
}

/** Commonly changed settings, written out with their default values as a starting point. */
const EXAMPLE_SETTINGS = {
  logLevel: 'info',
  requestTimeoutMs: 10_000,
  limits: { itemBytesMax: 1_048_576, storeBytesMax: 1_073_741_824, connectionsMax: 16_384 },
};

/** Returns the `tls` setting for the files that `raftkv certs` creates in `directory`. */
export const tlsSettingsFor = (directory: string) => ({
  ca: join(directory, 'ca.crt'),
  cert: join(directory, 'node-{id}.crt'),
  key: join(directory, 'node-{id}.key'),
  clientCert: join(directory, 'admin.crt'),
  clientKey: join(directory, 'admin.key'),
});

/** The directory gets the same suffix as the data directory, so that two clusters never share an archive. */
function archiveSettingsFor(dataDir: string) {
  const { keepDays, bytesMax } = ARCHIVE_DEFAULTS;
  return { dir: `./${dataDir.replace(DATA_DIR, ARCHIVE_DIR)}`, keepDays, bytesMax };
}

/** @throws RaftkvError CONFIG_INVALID if the options yield an invalid configuration; see also `createLocalCluster` */
export async function initCommand(options: InitOptions, defaultPorts: Ports = FIRST_PORTS): Promise<void> {
  const { out, cluster, nodes: count = NODES_DEFAULT, hosts, tls, http, archive = false } = options;
  const firstPorts = http === true ? { ...defaultPorts, httpPort: FIRST_HTTP_PORT } : defaultPorts;
  const directory = dirname(resolve(out));
  const others = findConfigs(directory);
  const reserved = others.flatMap(({ nodes }) => nodes.filter(({ host }) => host === LOOPBACK).flatMap(portsOf));
  // Do not probe ports for remote hosts: what is in use on this machine is irrelevant there.
  const nodes =
    hosts?.map((host, i) => ({ id: i + 1, host, ...firstPorts })) ??
    (await allocateLocalNodes(count, firstPorts, reserved));
  const dataDir = hosts === undefined ? unusedDataDir(directory, others) : DATA_DIR;
  const settings = {
    $schema: relativeSchema(out),
    cluster,
    dataDir: `./${dataDir}`,
    ...EXAMPLE_SETTINGS,
    ...(tls && { tls: tlsSettingsFor('certs') }),
    ...(archive && { archive: archiveSettingsFor(dataDir) }),
  };
  writeFileSync(out, formatConfig(settings, nodes), { flag: 'wx' });
  try {
    const { warnings } = loadConfig({ file: out, environment: {} });
    for (const warning of warnings) printError(warning);
  } catch (error) {
    rmSync(out);
    throw error;
  }
  if (hosts === undefined) print(describeMovedPorts(nodes, firstPorts));
  if (dataDir !== DATA_DIR) print(`The data directory ${DATA_DIR} is taken; using ${dataDir}.\n`);
  print(describeCreatedConfig(out, nodes, { isLocal: hosts === undefined, tls, archive }));
}

/** Returns a notice about non-default ports, or an empty string if every node got its default ports. */
function describeMovedPorts(nodes: readonly NodeConfig[], firstPorts: Ports): string {
  const moved = PORT_KINDS.filter((kind) => {
    const first = firstPorts[kind];
    return first !== undefined && nodes.some((node, i) => node[kind] !== first + i);
  });
  const lists = moved.map((kind) => `${kind} ${nodes.map((node) => node[kind]).join(', ')}`);
  return moved.length === 0 ? '' : `Some default ports are taken; using ${lists.join('; ')}.\n`;
}

function describeCreatedConfig(
  out: string,
  nodes: readonly NodeConfig[],
  { isLocal, tls, archive }: Readonly<Record<'isLocal' | 'tls' | 'archive', boolean>>,
): string {
  const config = out === 'cluster.json' ? '' : ` --config ${shellQuote(out)}`;
  const certs = `raftkv certs${config}${dirname(out) === '.' ? '' : ` --out ${shellQuote(join(dirname(out), 'certs'))}`}`;
  const commands = isLocal
    ? [[`raftkv spawn${config}`, '']]
    : nodes.map(({ id, host }) => [`raftkv node --id ${id}${config}`, `on ${host}`]);
  if (archive && !isLocal) commands.push([`raftkv archive run${config}`, 'on one machine, preferably not a node']);
  const steps = tls
    ? [[certs, isLocal ? '' : "run once; each machine needs ca.crt and its own node's files"], ...commands]
    : commands;
  const copy = isLocal ? '' : ' Copy it to every machine.';
  const table = formatTable(steps).replaceAll(/^/gm, '  ');
  return `Created ${out}.${copy} Start the cluster with\n\n${table}\n`;
}
