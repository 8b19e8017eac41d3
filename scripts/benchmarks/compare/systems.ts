/** Starts the compared systems. Each uses its default settings, except where durability or the ports require others. */
import { mkdirSync, mkdtempSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { directory, freePorts, HOST, run, startServer } from './processes.ts';
import type { Feature } from './workloads.ts';

interface Endpoint {
  /** One of the protocols in load/main.go. */
  readonly protocol: string;
  readonly ports: readonly number[];
}

export interface System {
  readonly name: string;
  readonly version: string;
  readonly features: readonly Feature[];
  readonly native: Endpoint;
  readonly http?: Endpoint;
  /** The fraction of `--warmup` that the system needs to reach its full speed. The JVM takes by far the longest. */
  readonly warmUpShare: number;
}

const RAFTKV = resolve(import.meta.dirname, '../../../bin/raftkv.js');
/** Debian's location. The manifest of this file lists its dependencies. A version in `CLASSPATH` goes first. */
const ZOOKEEPER_JAR = '/usr/share/java/zookeeper.jar';
const NODE_IDS = [1, 2, 3];

async function versionOf(command: string, args: readonly string[]): Promise<string> {
  return /\d+\.\d+\.\d+(-rc\.\d+)?/.exec(await run(command, args))?.[0] ?? '(unknown version)';
}

/** Returns the nodes of a cluster, each with its id and a free port under each of `portNames`. */
async function planCluster<Name extends string>(portNames: readonly Name[]): Promise<Record<Name | 'id', number>[]> {
  const ports = await freePorts(portNames.length * NODE_IDS.length);
  return NODE_IDS.map((id) => Object.fromEntries([['id', id], ...portNames.map((name) => [name, ports.pop()])]));
}

export async function startRaftkv(): Promise<System & { readonly pids: readonly number[] }> {
  const version = await versionOf(process.execPath, [RAFTKV, '--version']);
  const ports = await planCluster(['clientPort', 'peerPort', 'adminPort', 'httpPort']);
  const nodes = ports.map((node) => ({ ...node, host: HOST }));
  const config = join(directory, 'cluster.json');
  writeFileSync(config, JSON.stringify({ cluster: 'compare', dataDir: './raftkv', nodes }));
  const pids = nodes.map(({ id }) =>
    startServer(process.execPath, [RAFTKV, 'node', '--id', `${id}`, '--config', config]),
  );
  return {
    name: 'raftkv',
    version: `${version} on Node.js ${process.versions.node}`,
    features: ['pipelining', 'transactions', 'subscriptions', 'http'],
    native: { protocol: 'memcached', ports: nodes.map(({ clientPort }) => clientPort) },
    http: { protocol: 'raftkv-http', ports: nodes.map(({ httpPort }) => httpPort) },
    warmUpShare: 0.2,
    pids,
  };
}

export async function startEtcd(): Promise<System> {
  const version = await versionOf('etcd', ['--version']);
  const nodes = await planCluster(['client', 'peer']);
  const urlOf = (port: number) => `http://${HOST}:${port}`;
  const cluster = nodes.map(({ id, peer }) => `etcd-${id}=${urlOf(peer)}`).join(',');
  for (const { id, client, peer } of nodes) {
    startServer('etcd', [
      `--name=etcd-${id}`,
      `--initial-cluster=${cluster}`,
      `--listen-peer-urls=${urlOf(peer)}`,
      `--initial-advertise-peer-urls=${urlOf(peer)}`,
      `--listen-client-urls=${urlOf(client)}`,
      `--advertise-client-urls=${urlOf(client)}`,
    ]);
  }
  const ports = nodes.map(({ client }) => client);
  return {
    name: 'etcd',
    version,
    features: ['transactions', 'subscriptions', 'http'],
    native: { protocol: 'etcd', ports },
    http: { protocol: 'etcd-http', ports },
    warmUpShare: 0.1,
  };
}

async function startZooKeeper(): Promise<System> {
  const classPath = ['-cp', [process.env['CLASSPATH'], ZOOKEEPER_JAR].filter(Boolean).join(':')];
  const version = await versionOf('java', [...classPath, 'org.apache.zookeeper.version.VersionInfoMain']);
  const javaVersion = await versionOf('java', ['--version']);
  const nodes = await planCluster(['client', 'quorum', 'election']);
  for (const { id, client } of nodes) {
    const dataDir = join(directory, `zookeeper-${id}`);
    const settings = {
      // The first three are from ZooKeeper's sample configuration.
      tickTime: 2000,
      initLimit: 10,
      syncLimit: 5,
      dataDir,
      clientPortAddress: HOST,
      clientPort: client,
      // The default allows only 60 connections per client address.
      maxClientCnxns: 0,
      'admin.enableServer': false,
      ...Object.fromEntries(nodes.map((node) => [`server.${node.id}`, `${HOST}:${node.quorum}:${node.election}`])),
    };
    const config = join(dataDir, 'zoo.cfg');
    const lines = Object.entries(settings).map(([name, value]) => `${name}=${value}\n`);
    mkdirSync(dataDir);
    writeFileSync(join(dataDir, 'myid'), `${id}\n`);
    writeFileSync(config, lines.join(''));
    startServer('java', ['-Xmx1g', ...classPath, 'org.apache.zookeeper.server.quorum.QuorumPeerMain', config]);
  }
  return {
    name: 'ZooKeeper',
    version: `${version} on Java ${javaVersion}`,
    features: ['pipelining', 'transactions'],
    native: { protocol: 'zookeeper', ports: nodes.map(({ client }) => client) },
    warmUpShare: 1,
  };
}

/** Starts a Redis or Valkey process that syncs every write, and returns its process id. */
export function startRedisServer(command: string, port: number, args: readonly string[] = []): number {
  const dataDir = mkdtempSync(join(directory, 'redis-'));
  const syncEveryWrite = ['--appendonly', 'yes', '--appendfsync', 'always', '--save', ''];
  return startServer(command, ['--bind', HOST, '--port', `${port}`, '--dir', dataDir, ...syncEveryWrite, ...args]);
}

async function startRedis(): Promise<System> {
  const version = await versionOf('redis-server', ['--version']);
  const ports = await freePorts(1);
  for (const port of ports) startRedisServer('redis-server', port);
  return { name: 'Redis', version, features: ['pipelining'], native: { protocol: 'redis', ports }, warmUpShare: 0 };
}

async function startMemcached(): Promise<System> {
  const version = await versionOf('memcached', ['--version']);
  const ports = await freePorts(1);
  // memcached refuses to run as root without -u, and ignores the option for other users.
  startServer('memcached', ['-u', 'root', '-l', HOST, '-p', `${ports[0]}`, '-U', '0', '-m', '1024']);
  const native = { protocol: 'memcached', ports };
  return { name: 'memcached', version, features: ['pipelining'], native, warmUpShare: 0 };
}

/** The columns of the comparison table, by the id that `--systems` uses. */
export const SYSTEMS: readonly { readonly id: string; readonly start: () => Promise<System> }[] = [
  { id: 'raftkv', start: startRaftkv },
  { id: 'etcd', start: startEtcd },
  { id: 'zookeeper', start: startZooKeeper },
  { id: 'redis', start: startRedis },
  { id: 'memcached', start: startMemcached },
];
