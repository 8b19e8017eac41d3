import { existsSync, readdirSync } from 'node:fs';
import { basename, dirname, join, relative, resolve } from 'node:path';
import { isLoopback, isSameHost } from '../../../base/addresses.ts';
import { RaftkvError } from '../../../base/errors.ts';
import { shellQuote } from '../../../base/shell.ts';
import { isSamePath } from '../../../base/user-input.ts';
import { loadConfig, readEnvironment, validateConfigObject } from '../../../config/load.ts';
import { ARCHIVE_DEFAULTS, type Config, type NodeConfig } from '../../../config/schema.ts';
import { generateClusterName } from '../../files/cluster-name.ts';
import { createFile } from '../../files/durable-files.ts';
import {
  ARCHIVE_DIR,
  allocateLocalNodes,
  DATA_DIR,
  DEFAULT_PORTS,
  EXAMPLE_SETTINGS,
  formatConfig,
  LOOPBACK,
  NODES_DEFAULT,
  optionalHttpSettings,
  PORT_KINDS,
  type Ports,
  relativeSchema,
  tlsSettingsFor,
  withHttpPorts,
} from '../../files/new-config.ts';
import { printWarning } from '../../terminal/command.ts';
import { CONFIG_FILE, LOCAL_CONFIG_FILE } from '../../terminal/options.ts';
import { formatTable, print, printError } from '../../terminal/output.ts';

/** `raftkv init`: creates cluster.json. */

const portsOf = (node: Ports) => PORT_KINDS.flatMap((kind) => node[kind] ?? []);
const localPortsOf = ({ nodes }: Config) => nodes.filter(({ host }) => isSameHost(host, LOOPBACK)).flatMap(portsOf);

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
    if (!hasData && !others.some(({ dataDir }) => isSamePath(dataDir, path))) return name;
  }
}

export interface InitOptions {
  readonly out: string;
  readonly cluster?: string;
  readonly nodes?: number;
  /** Put one node on each of these hosts. If absent, all nodes run on this machine. */
  readonly hosts?: readonly string[];
  readonly tls: boolean;
  /** Whether each node gets an `httpPort`. By default, it does if all nodes are on loopback. */
  readonly http?: boolean;
  /** Enable continuous backup. */
  readonly archive?: boolean;
}

/** The directory gets the same suffix as the data directory, so that two clusters never share an archive. */
function archiveSettingsFor(dataDir: string) {
  const { keepDays, bytesMax } = ARCHIVE_DEFAULTS;
  return { dir: `./${dataDir.replace(DATA_DIR, ARCHIVE_DIR)}`, keepDays, bytesMax };
}

/** @throws RaftkvError CONFIG_INVALID if the options yield an invalid configuration; see also `createLocalCluster` */
export async function initCommand(options: InitOptions, defaults = DEFAULT_PORTS): Promise<void> {
  const { out, hosts, cluster = generateClusterName(hosts), tls, archive = false } = options;
  const directory = dirname(resolve(out));
  const others = findConfigs(directory);
  const nodes = await createNodes(options, defaults, others.flatMap(localPortsOf));
  const needsTrust = !tls && nodes.some(({ host }) => !isLoopback(host));
  const dataDir = hosts === undefined ? unusedDataDir(directory, others) : DATA_DIR;
  const settings = {
    $schema: relativeSchema(out),
    cluster,
    dataDir: `./${dataDir}`,
    ...EXAMPLE_SETTINGS,
    ...(needsTrust && { trustedNetwork: true }),
    ...(tls && { tls: tlsSettingsFor('certs') }),
    ...(archive && { archive: archiveSettingsFor(dataDir) }),
    ...(options.http === undefined && optionalHttpSettings(nodes)),
  };
  validateConfigObject(
    { cluster, nodes },
    { cluster: '--cluster', nodes: hosts === undefined ? '--nodes' : '--hosts' },
  );
  if (needsTrust) requireTrustedNetwork();
  warnIfHidingCluster(out, others, defaults.httpPort);
  await createFile(out, formatConfig(settings, nodes));
  for (const warning of loadConfig({ file: out, environment: {} }).warnings) printError(warning);
  if (needsTrust) print(`${out} has "trustedNetwork": true, because RAFTKV_TRUSTED_NETWORK is set.\n`);
  if (hosts === undefined) print(describeMovedPorts(nodes, defaults, others));
  if (dataDir !== DATA_DIR) print(`The data directory ${DATA_DIR} is taken; using ${dataDir}.\n`);
  print(describeCreatedConfig(out, nodes, { isLocal: hosts === undefined, tls, archive }));
}

/** The nodes would refuse to start. Names count as network addresses, because only their machines can resolve them. */
function requireTrustedNetwork(): void {
  const { settings } = readEnvironment(process.env);
  if (settings.some(({ name, value }) => name === 'RAFTKV_TRUSTED_NETWORK' && value === true)) return;
  throw new RaftkvError(
    'CONFIG_INVALID',
    'without TLS, anyone who can reach the machines of --hosts could read and change all data',
    'Add --tls, or --production for passwords and backups too. If you trust everyone on that network, run this ' +
      'command with RAFTKV_TRUSTED_NETWORK=true instead.',
  );
}

async function createNodes(
  { nodes: count = NODES_DEFAULT, hosts, http }: InitOptions,
  defaults: typeof DEFAULT_PORTS,
  reserved: readonly number[],
): Promise<NodeConfig[]> {
  const { httpPort: _, ...withoutHttp } = defaults;
  const firstPorts = http === true ? defaults : withoutHttp;
  // Do not probe ports for remote hosts: what is in use on this machine is irrelevant there.
  const nodes =
    hosts?.map((host, i) => ({ id: i + 1, host, ...firstPorts })) ??
    (await allocateLocalNodes(count, firstPorts, reserved));
  const hasHttpByDefault = http === undefined && nodes.every(({ host }) => isLoopback(host));
  return hasHttpByDefault ? withHttpPorts(nodes, defaults, reserved) : nodes;
}

/** Commands prefer cluster.json to the file that `raftkv spawn` created. Not an error: scripts may rely on it. */
function warnIfHidingCluster(out: string, others: readonly Config[], firstHttpPort: number): void {
  const hidden = join(dirname(out), LOCAL_CONFIG_FILE);
  if (basename(out) !== CONFIG_FILE || existsSync(out) || !existsSync(hidden)) return;
  const lines = [
    `${out} will hide the existing cluster in ${hidden}.`,
    'Commands will use a new, empty cluster. The existing data is kept.',
    `To go back to it, delete ${out}, or pass --config ${shellQuote(hidden)}.`,
  ];
  const nodes = others.find(({ file }) => file === resolve(hidden))?.nodes;
  if (nodes?.every(({ httpPort }) => httpPort === undefined))
    lines.push(
      `To turn on HTTP for the existing cluster instead, delete ${out}, add a free`,
      `port to each node in ${hidden}, and restart the cluster:`,
      ...nodes.map(({ id }, i) => `  { "id": ${id}, ..., "httpPort": ${firstHttpPort + i} }`),
    );
  printWarning(`${lines.join('\n')}\n`);
}

/** Returns a notice about non-default ports, or an empty string if every node got its default ports. */
function describeMovedPorts(
  nodes: readonly NodeConfig[],
  defaults: typeof DEFAULT_PORTS,
  others: readonly Config[],
): string {
  const moved = PORT_KINDS.filter((kind) =>
    nodes.some((node, i) => node[kind] !== undefined && node[kind] !== defaults[kind] + i),
  );
  if (moved.length === 0) return '';
  const wanted = moved.flatMap((kind) => nodes.map((_, i) => defaults[kind] + i));
  const owner = others.find((other) => localPortsOf(other).some((port) => wanted.includes(port)));
  const reason = owner?.file === undefined ? 'are taken' : `belong to the cluster in ${relative('.', owner.file)}`;
  const lists = moved.map((kind) => `${kind} ${nodes.flatMap((node) => node[kind] ?? []).join(', ')}`);
  return `Some default ports ${reason}; using ${lists.join('; ')}.\n`;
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
