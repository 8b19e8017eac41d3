import { existsSync, mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { basename, dirname, join, relative, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { RaftkvError, shellWord } from '../../base/errors.ts';
import { packageFile } from '../../base/package.ts';
import { loadConfig } from '../../config/load.ts';
import type { Config, NodeConfig } from '../../config/schema.ts';
import { CLUSTER_NAME, LOCAL_CONFIG_FILE } from '../terminal/options.ts';
import { formatTable, print, printError } from '../terminal/output.ts';

/** `raftkv init`: creates cluster.json, and what `raftkv spawn` uses in a folder without one. */

const LOOPBACK = '127.0.0.1';
/** The fewest that survive the loss of one. */
const NODES_DEFAULT = 3;
/** Of node 1; 11211 is memcached's port. The others have the next ones. */
const FIRST_PORTS = { clientPort: 11_211, peerPort: 12_211, adminPort: 13_211 };
const FIRST_HTTP_PORT = 15_211;
/** With more, the ports for clients would reach those for peers. */
const PORTS_TRIED_MAX = 300;
const DATA_DIR = 'raftkv-data';

type Ports = Omit<NodeConfig, 'id' | 'host'>;
const PORT_KINDS = ['clientPort', 'peerPort', 'adminPort', 'httpPort'] as const;
const portsOf = (node: Ports) => PORT_KINDS.flatMap((kind) => node[kind] ?? []);

/**
 * Creates the configuration of a new cluster on this machine, whose
 * data is in the folder of `file`. Skips ports that are in use.
 * @throws RaftkvError PORT_UNAVAILABLE, and errors of the file system
 */
export async function createLocalCluster(file: string, firstPorts = FIRST_PORTS): Promise<void> {
  const nodes = await allocateLocalNodes(NODES_DEFAULT, firstPorts, []);
  mkdirSync(dirname(resolve(file)), { recursive: true, mode: 0o700 });
  // This file stays on this machine, so an absolute path will do.
  const $schema = relativeSchema(file) ?? pathToFileURL(packageFile(SCHEMA_FILE)).href;
  writeFileSync(file, formatConfig({ $schema, cluster: CLUSTER_NAME, dataDir: '.' }, nodes), { flag: 'wx' });
}

/** Keeps a data directory that raftkv has named out of git. One that the user has named may hold other files too. */
export function ignoreInGit(dataDir: string): void {
  if (basename(dataDir).replace(/-\d+$/, '') !== DATA_DIR) return;
  try {
    mkdirSync(dataDir, { recursive: true, mode: 0o700 });
    writeFileSync(join(dataDir, '.gitignore'), '*\n', { flag: 'wx' });
  } catch {
    // Either the file exists, or the nodes are about to report what is wrong with the directory.
  }
}

/** Nodes on this machine, with the first ports that are neither in use nor `reserved`. */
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

/** The first port from `first` on at which this machine can listen. */
async function findFreePort(first: number, taken: ReadonlySet<number>): Promise<number> {
  for (let port = first; port < first + PORTS_TRIED_MAX; port++)
    if (!taken.has(port) && (await isFree(port))) return port;
  throw new RaftkvError(
    'PORT_UNAVAILABLE',
    `no port from ${first} to ${first + PORTS_TRIED_MAX - 1} is free on ${LOOPBACK}`,
    'Write a cluster.json with other ports; docs/configuration.md has an example.',
  );
}

function isFree(port: number): Promise<boolean> {
  return new Promise((resolveFree) => {
    const server = createServer();
    server.once('error', () => resolveFree(false));
    server.listen({ host: LOOPBACK, port }, () => server.close(() => resolveFree(true)));
  });
}

/** JSON with one node per line. */
function formatConfig(settings: object, nodes: readonly NodeConfig[]): string {
  const lines = nodes.map((node) => `    ${JSON.stringify(node, null, 1).replaceAll(/\n\s*/g, ' ')}`);
  const start = JSON.stringify(settings, null, 2).replace(/\n}$/, '');
  return `${start},\n  "nodes": [\n${lines.join(',\n')}\n  ]\n}\n`;
}

const SCHEMA_FILE = 'cluster.schema.json';

/**
 * Where an editor finds the schema if the package is below the folder of `file`, as in a project. Any other path would
 * be valid on this machine only.
 */
function relativeSchema(file: string): string | undefined {
  const path = relative(dirname(resolve(file)), packageFile(SCHEMA_FILE));
  return path.startsWith('..') ? undefined : `./${path}`;
}

/** The configurations in a folder. Their clusters own their ports and data directories even while they are stopped. */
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

/** The name of a data directory in `folder` that holds no data and belongs to none of the `others`. */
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
  /** One node on each. Otherwise all nodes are on this machine. */
  readonly hosts?: readonly string[];
  readonly tls: boolean;
  /** Give each node an `httpPort`. */
  readonly http?: boolean;
}

/** Settings that are often changed, with their defaults, as an example. */
const EXAMPLE_SETTINGS = {
  logLevel: 'info',
  requestTimeoutMs: 10_000,
  limits: { itemBytesMax: 1_048_576, storeBytesMax: 1_073_741_824, connectionsMax: 16_384 },
};

/** The setting `tls` for the files that `raftkv certs` makes in a folder. */
export const tlsSettingsFor = (directory: string) => ({
  ca: join(directory, 'ca.crt'),
  cert: join(directory, 'node-{id}.crt'),
  key: join(directory, 'node-{id}.key'),
  clientCert: join(directory, 'admin.crt'),
  clientKey: join(directory, 'admin.key'),
});

/** @throws RaftkvError CONFIG_INVALID if the options make no valid configuration; as `createLocalCluster` */
export async function initCommand(options: InitOptions, defaultPorts: Ports = FIRST_PORTS): Promise<void> {
  const { out, cluster, nodes: count = NODES_DEFAULT, hosts, tls, http } = options;
  const firstPorts = http === true ? { ...defaultPorts, httpPort: FIRST_HTTP_PORT } : defaultPorts;
  const directory = dirname(resolve(out));
  const others = findConfigs(directory);
  const reserved = others.flatMap(({ nodes }) => nodes.filter(({ host }) => host === LOOPBACK).flatMap(portsOf));
  // What is in use here says nothing about other machines.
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
  print(describe(out, nodes, { isLocal: hosts === undefined, tls }));
}

/** Empty if all nodes have their default ports. */
function describeMovedPorts(nodes: readonly NodeConfig[], firstPorts: Ports): string {
  const moved = PORT_KINDS.filter((kind) => {
    const first = firstPorts[kind];
    return first !== undefined && nodes.some((node, i) => node[kind] !== first + i);
  });
  const lists = moved.map((kind) => `${kind} ${nodes.map((node) => node[kind]).join(', ')}`);
  return moved.length === 0 ? '' : `Some default ports are taken; using ${lists.join('; ')}.\n`;
}

function describe(
  out: string,
  nodes: readonly NodeConfig[],
  { isLocal, tls }: { readonly isLocal: boolean; readonly tls: boolean },
): string {
  const config = out === 'cluster.json' ? '' : ` --config ${shellWord(out)}`;
  const certs = `raftkv certs${config}${dirname(out) === '.' ? '' : ` --out ${shellWord(join(dirname(out), 'certs'))}`}`;
  const commands = isLocal
    ? [[`raftkv spawn${config}`, '']]
    : nodes.map(({ id, host }) => [`raftkv node --id ${id}${config}`, `on ${host}`]);
  const steps = tls
    ? [[certs, isLocal ? '' : 'once; each machine needs ca.crt and the files of its node'], ...commands]
    : commands;
  const copy = isLocal ? '' : ' Copy it to every machine.';
  const table = formatTable(steps).replaceAll(/^/gm, '  ');
  return `Created ${out}.${copy} Start the cluster with\n\n${table}\n`;
}
