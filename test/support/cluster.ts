import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import type { Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach } from 'vitest';
import { highestSupportedLevel } from '../../src/base/versions.ts';
import { reservePorts } from '../../src/library/ports.ts';
import type { ReplicaStatus } from '../../src/replica/replica.ts';
import type { StatusBody } from '../../src/server/admin/admin-port.ts';
import { ClusterLog } from './cluster-log.ts';
import { runCommandInProcess } from './command-in-process.ts';
import { connect, type MemcachedClient } from './memcached-client.ts';
import { startNodeInProcess } from './node-in-process.ts';
import { type CommandResult, type NodeProcess, startNodeProcess } from './node-process.ts';
import { type DelayedLinks, findDialer, LISTEN_HOST, openPartitionableNetwork } from './partitionable-network.ts';
import { secureCluster } from './secure-cluster.ts';

/**
 * A cluster of real processes on this machine, in its own directory. Tests kill, pause and restart its nodes. No
 * process, port or directory is left behind after `stop`, or after the test process exits for any reason.
 *
 * ```
 *  test ──┬─ node 1 (process) ── <folder>/data/node-1
 *         ├─ node 2 (process) ── <folder>/data/node-2
 *         └─ node 3 (process) ── <folder>/data/node-3
 * ```
 */
export interface ClusterOptions {
  readonly nodes?: number;
  /** The number of additional nodes that are not members. A test can start them and add them to the cluster. */
  readonly spares?: number;
  /** Merged into cluster.json, overriding the timing below. */
  readonly settings?: Settings | ((id: number) => Settings);
  /** Routes peer connections through this process, so that they can be partitioned. With `secure`, needs /proc. */
  readonly partitionable?: boolean;
  /** With `partitionable`, routes client connections through this process too, so that they can be delayed. */
  readonly relaysClients?: boolean;
  /** Enables TLS on every port, and a password. */
  readonly secure?: boolean;
  /** How long the certificates are valid. By default they expire tomorrow, which is a health problem. */
  readonly certificateDays?: number;
  /** Makes each node serve HTTP, and allow cross-origin requests from these origins. */
  readonly httpOrigins?: readonly string[];
  /** Selects nodes that run inside the test process, which is cheaper; see `node-in-process.ts` for the limitations. */
  readonly inProcess?: boolean | ((id: number) => boolean);
  /** Uses the production election timeout, for tests that partition or stop a leader and must wait for an election. */
  readonly quickElections?: boolean;
  /** Returns the Node.js flags for a node's process. Called at each start. */
  readonly nodeFlags?: (id: number) => readonly string[];
  /** A wrapper command that execs each node, with its arguments: `['prlimit', '--nofile=300']`. */
  readonly launcher?: readonly string[];
  /**
   * Returns the `bin/raftkv.js` of another version to use from the node's next start on, or undefined for the current
   * checkout.
   */
  readonly program?: (id: number) => string | undefined;
}

type Settings = Readonly<Record<string, unknown>>;

interface NodeAddress {
  readonly id: number;
  readonly host: string;
  readonly clientPort: number;
  readonly peerPort: number;
  readonly adminPort: number;
  readonly peerListenHost?: string;
  readonly clientListenHost?: string;
  readonly httpPort?: number;
}

export interface Cluster {
  readonly folder: string;
  /** The path of node 1's configuration file. */
  readonly file: string;
  /** The path of the operator's configuration file, which lists all nodes, including spares. */
  readonly operatorFile: string;
  /** The initial members. */
  readonly nodes: readonly NodeAddress[];
  /** The client addresses of the initial members, as `host:port`. */
  readonly addresses: readonly string[];
  node(id: number): NodeAddress;
  /** Where the node keeps its data, unless the test's settings say otherwise. */
  directory(id: number): string;
  pid(id: number): number;
  isRunning(id: number): boolean;
  running(): number[];
  /**
   * Starts the node's process, and resolves when its ports are open. Spares start with `--join`, and so do other nodes
   * if `join` is set.
   */
  start(id: number, join?: boolean): Promise<void>;
  /**
   * Moves the node to `host` from its next start on, by changing its own configuration file. The files of the other
   * nodes and of the operator are unchanged.
   */
  move(id: number, host: string): void;
  /** Resolves when the node has reported that it is serving, since its last start. */
  serving(id: number): Promise<void>;
  /** Resolves when the process is gone, with its exit code or the signal that ended it. */
  kill(id: number, signal?: NodeJS.Signals): Promise<number | string>;
  /** Resolves with the exit code when the process has exited by itself. */
  ended(id: number): Promise<number | string>;
  /** Runs `raftkv` with these arguments and the operator's configuration, inside the test process. */
  command(...args: string[]): Promise<CommandResult>;
  /** Partitions the node from the others; its clients still reach it. Only where the cluster is partitionable. */
  isolate(id: number): void;
  /** Ends every isolation. */
  reunite(): void;
  /** Sets the round trip of the node's relayed links; 0 ends the delay. Only where the cluster is partitionable. */
  delay(id: number, roundTripMs: number, links?: DelayedLinks): void;
  pause(id: number): void;
  resume(id: number): void;
  /** Returns the status from the node's admin port, or null on timeout. */
  status(id: number): Promise<ReplicaStatus | null>;
  /** The value of a metric without labels, from the node's admin port. Not for secure clusters. */
  metric(id: number, name: string): Promise<number>;
  /**
   * Waits until a running node other than `other` reports that it is the leader in the latest term, and returns its id.
   */
  leader(other?: number): Promise<number>;
  followers(): Promise<number[]>;
  /**
   * Resolves when all running nodes have applied the highest commit index that any node had at the time of the call.
   */
  caughtUp(): Promise<void>;
  /** Resumes or restarts the nodes that a failed test left paused or dead, and waits for them. */
  heal(): Promise<void>;
  connect(id: number): Promise<MemcachedClient>;
  /** The end of each node's log. */
  log(): string;
  /** All that the nodes have logged, oldest first. */
  lines(): readonly string[];
  stop(): Promise<void>;
}

const HOST = '127.0.0.1';
const PORTS_PER_NODE = 3;
const STATUS_MS_MAX = 10_000;
const ASK_AGAIN_MS = 25;
const PAUSE_CHECK_MS = 20;
/** Generous enough that it expires only if the condition never becomes true. */
const UNTIL_MS_MAX = 60_000;
const CLUSTER_NAME = 'test';
/** The minimum allowed. Larger segments would only add zeros to write at each start. */
export const WAL_SEGMENT_BYTES = 32 * 1024 * 1024;
export const REQUEST_TIMEOUT = { requestTimeoutMs: 60_000 };
/**
 * Long enough to avoid spurious elections on a busy machine. A killed leader is still replaced quickly, because its
 * peer connections close.
 */
const CALM_TIMING = { ...REQUEST_TIMEOUT, electionTimeoutMs: 1_000, heartbeatIntervalMs: 100 };
/** A single node has no peers to wait for, but needs three election timeouts to bootstrap. */
const LONE_TIMING = { ...REQUEST_TIMEOUT, electionTimeoutMs: 100, heartbeatIntervalMs: 20 };

const folders = new Set<string>();
process.on('exit', () => {
  for (const folder of folders) rmSync(folder, { recursive: true, force: true });
});

/** Starts a cluster and waits until every node serves and has a vote. */
export async function startCluster(options: ClusterOptions = {}): Promise<Cluster> {
  const cluster = await createCluster(options);
  try {
    await Promise.all(cluster.nodes.map(({ id }) => cluster.start(id)));
    await Promise.all(cluster.nodes.map(({ id }) => cluster.serving(id)));
    await untilAllVote(cluster);
    return cluster;
  } catch (error) {
    const log = cluster.log();
    await cluster.stop();
    throw new Error(`the cluster did not start\n${log}`, { cause: error });
  }
}

/**
 * Call after bootstrap, before stopping a node. On a busy machine, the others may elect a leader before a node has
 * learned of the bootstrap. That node then joins without a vote and becomes eligible shortly afterwards. Until that is
 * committed, a three-node cluster can't survive the loss of a node.
 */
export async function untilAllVote(cluster: Cluster): Promise<void> {
  await until('every node to have a vote', async () => {
    const leader = await cluster.status(await cluster.leader());
    if (leader === null || leader.voters.length < cluster.nodes.length) return undefined;
    return leader.commitIndex === leader.lastLogIndex || undefined;
  });
}

/**
 * Waits for the highest cluster level, and thus for sessions and transactions, which a new cluster reaches shortly
 * after it starts serving.
 * @param level the highest level of the release that the nodes run
 */
export async function untilHighestLevel(cluster: Cluster, level = highestSupportedLevel()): Promise<void> {
  await until('the highest level', async () => (await cluster.status(1))?.level === level || undefined);
}

/** Like `startCluster`, but does not start any process. */
export async function createCluster(options: ClusterOptions): Promise<Cluster> {
  const { nodes: count = 3, spares = 0, settings = {}, partitionable = false, secure = false } = options;
  const { inProcess = false, httpOrigins } = options;
  const isInProcess = typeof inProcess === 'function' ? inProcess : () => inProcess;
  const timing = options.quickElections === true ? REQUEST_TIMEOUT : count === 1 ? LONE_TIMING : CALM_TIMING;
  const portsPerNode = httpOrigins === undefined ? PORTS_PER_NODE : PORTS_PER_NODE + 1;
  const block = await reservePorts((count + spares) * portsPerNode);
  const folder = mkdtempSync(join(tmpdir(), 'raftkv-test-'));
  folders.add(folder);
  const allNodes = Array.from({ length: count + spares }, (_, i): NodeAddress => {
    const ports = block.ports.slice(i * portsPerNode, (i + 1) * portsPerNode);
    const [clientPort = 0, peerPort = 0, adminPort = 0, httpPort] = ports;
    const address = { id: i + 1, host: HOST, clientPort, peerPort, adminPort, ...(httpPort && { httpPort }) };
    if (!partitionable) return address;
    return { ...address, peerListenHost: LISTEN_HOST, ...(options.relaysClients && { clientListenHost: LISTEN_HOST }) };
  });
  const nodes = allNodes.slice(0, count);
  const security = secure ? await secureCluster(folder, CLUSTER_NAME, nodes, options.certificateDays) : null;
  const processes = new Map<number, NodeProcess>();
  const dialerOf = (socket: Socket) => findDialer(socket, [...processes.values()])?.id;
  const network = partitionable ? await openPartitionableNetwork(allNodes, secure ? dialerOf : null) : null;
  /** Each node has a file of its own, because settings may differ. */
  const fileOf = (id: number) => join(folder, `cluster-${id}.json`);
  const writeConfig = (file: string, id: number, listed: readonly NodeAddress[]) => {
    const own = typeof settings === 'function' ? settings(id) : settings;
    const config = {
      cluster: CLUSTER_NAME,
      dataDir: './data',
      nodes: listed,
      walSegmentBytes: WAL_SEGMENT_BYTES,
      ...timing,
      ...security?.settings,
      ...(httpOrigins && { httpOrigins }),
      ...own,
    };
    writeFileSync(file, JSON.stringify(config));
  };
  for (const { id } of nodes) writeConfig(fileOf(id), id, nodes);
  const operatorFile = join(folder, 'cluster.json');
  writeConfig(operatorFile, 0, allNodes);
  const paused = new Map<number, NodeJS.Timeout>();
  const clients = new Set<MemcachedClient>();
  const log = new ClusterLog();

  const node = (id: number): NodeAddress => {
    const found = allNodes[id - 1];
    if (found === undefined) throw new Error(`no node ${id}`);
    return found;
  };
  const processOf = (id: number): NodeProcess => {
    const found = processes.get(id);
    if (found === undefined) throw new Error(`node ${id} was never started`);
    return found;
  };
  const endPause = (id: number) => {
    clearInterval(paused.get(id));
    paused.delete(id);
  };
  const isRunning = (id: number) => processes.get(id)?.isRunning() === true;
  const running = () => allNodes.map(({ id }) => id).filter(isRunning);
  const status = (id: number) => (security ? security.status(node(id)) : askStatus(node(id)));
  const statuses = async () => {
    const asked = await Promise.all(
      running()
        .filter((id) => !paused.has(id))
        .map(status),
    );
    return asked.filter((answer) => answer !== null);
  };
  const leader = async (other?: number) => {
    const found = await until(`a leader${other === undefined ? '' : ` other than ${other}`}`, async () => {
      const leaders = (await statuses()).filter(({ role }) => role === 'leader').sort((a, b) => b.term - a.term);
      return leaders[0]?.nodeId === other ? undefined : leaders[0]?.nodeId;
    });
    return found;
  };

  const start = async (id: number, joins = id > count) => {
    if (isRunning(id)) throw new Error(`node ${id} runs already`);
    const file = joins ? operatorFile : fileOf(id);
    const args = ['--config', file, ...(joins ? ['--join'] : [])];
    const addLine = (line: string) => log.add(id, line);
    const flags = options.nodeFlags?.(id) ?? [];
    const started = isInProcess(id)
      ? startNodeInProcess(id, file, joins, !processes.has(id), addLine)
      : startNodeProcess(id, args, addLine, flags, options.launcher, options.program?.(id));
    processes.set(id, started);
    await started.event('listening');
  };
  const serving = (id: number) => processOf(id).event('serving');
  const resume = (id: number) => {
    log.add(id, `test harness: SIGCONT`);
    endPause(id);
    processOf(id).signal('SIGCONT');
  };

  const reunite = () => {
    log.add(null, 'test harness: no node is partitioned');
    network?.heal();
  };

  return {
    folder,
    file: fileOf(1),
    operatorFile,
    nodes,
    addresses: nodes.map(({ host, clientPort }) => `${host}:${clientPort}`),
    node,
    move(id, host) {
      allNodes[id - 1] = { ...node(id), host };
      writeConfig(fileOf(id), id, allNodes.slice(0, count));
    },
    directory: (id) => join(folder, 'data', `node-${id}`),
    ended: (id) => processOf(id).exited(),
    command: (...args) => runCommandInProcess([...args, '--config', operatorFile]),
    running,
    isRunning,
    status,
    metric: (id, name) => readMetric(node(id), name),
    leader,
    start,
    serving,
    resume,
    pid: (id) => processOf(id).pid,
    isolate(id) {
      log.add(id, 'test harness: partitioned');
      network?.isolate(id);
    },
    reunite,
    delay(id, roundTripMs, links) {
      if (network === null) throw new Error('only a partitionable cluster can be delayed');
      log.add(id, `test harness: round trip of ${roundTripMs} ms`);
      network.delay(id, roundTripMs, links);
    },
    async heal() {
      reunite();
      for (const id of paused.keys()) resume(id);
      await Promise.all(nodes.filter(({ id }) => !isRunning(id)).map(({ id }) => start(id)));
      await Promise.all(nodes.map(({ id }) => serving(id)));
    },
    async kill(id, signal = 'SIGKILL') {
      log.add(id, `test harness: ${signal}`);
      endPause(id);
      processOf(id).signal(signal);
      return processOf(id).exited();
    },
    pause(id) {
      log.add(id, `test harness: SIGSTOP`);
      const stopped = processOf(id);
      stopped.signal('SIGSTOP');
      const keepStopped = () => {
        if (isAwake(stopped.pid)) stopped.signal('SIGSTOP');
      };
      paused.set(id, setInterval(keepStopped, PAUSE_CHECK_MS));
    },
    async followers() {
      const leading = await leader();
      return running().filter((id) => id !== leading);
    },
    async caughtUp() {
      const target = Math.max(...(await statuses()).map(({ commitIndex }) => commitIndex));
      await until(`all nodes to apply ${target}`, async () => {
        const all = await statuses();
        return (
          (all.length === running().length && all.every(({ appliedIndex }) => appliedIndex >= target)) || undefined
        );
      });
    },
    async connect(id) {
      const { clientPort, host } = node(id);
      const client = await (security ? security.connect(clientPort) : connect(clientPort, undefined, null, host));
      clients.add(client);
      return client;
    },
    log: () => log.tails([...processes.keys()]),
    lines: () => log.lines(),
    async stop() {
      for (const id of paused.keys()) endPause(id);
      for (const client of clients) client.destroy();
      const alive = [...processes.values()].filter((one) => one.isRunning());
      for (const one of alive) one.signal('SIGKILL');
      await Promise.all(alive.map((one) => one.exited()));
      network?.close();
      // On Windows, a virus scanner may still have a file open.
      rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
      folders.delete(folder);
      block.release();
    },
  };
}

/** Prints the end of each node's log when a test of the file fails. */
export function showLogOfFailure(cluster: () => Cluster | undefined): void {
  afterEach(({ task }) => {
    if (task.result?.state === 'fail') console.log(`logs of the nodes in "${task.name}":\n${cluster()?.log() ?? ''}`);
  });
}

/** Polls `ask` until it returns a result, for conditions that the cluster does not announce. */
export async function until<T>(what: string, ask: () => Promise<T | undefined>, limitMs = UNTIL_MS_MAX): Promise<T> {
  const deadlineMs = performance.now() + limitMs;
  for (;;) {
    const answer = await ask();
    if (answer !== undefined) return answer;
    if (performance.now() > deadlineMs) throw new Error(`waited ${limitMs} ms for ${what} in vain`);
    await new Promise((resolve) => setTimeout(resolve, ASK_AGAIN_MS));
  }
}

/**
 * Resolves when `remaining` returns 0 or less. The deadline applies to each decrease, because the total time for
 * thousands of steps depends on the machine. For example, Node.js accepts one connection per event loop iteration.
 */
export async function untilNoneRemain(what: string, remaining: () => Promise<number>): Promise<void> {
  for (let left = await remaining(); left > 0; ) {
    const before = left;
    await new Promise((resolve) => setTimeout(resolve, ASK_AGAIN_MS));
    left = await until(`${what} (${before} to go)`, async () => {
      const now = await remaining();
      return now < before ? now : undefined;
    });
  }
}

/** When a suspended host resumes, it wakes every process, including stopped ones. */
function isAwake(pid: number): boolean {
  const file = `/proc/${pid}/stat`;
  return existsSync(file) && !/^\d+ \(.*\) [TZ] /.test(readFileSync(file, 'latin1'));
}

async function readMetric({ host, adminPort }: NodeAddress, name: string): Promise<number> {
  const response = await fetch(`http://${host}:${adminPort}/metrics`);
  const line = (await response.text()).split('\n').find((each) => each.startsWith(`${name} `));
  if (line === undefined) throw new Error(`there is no metric ${name}`);
  return Number(line.slice(name.length));
}

export async function askStatus({ host, adminPort }: NodeAddress): Promise<ReplicaStatus | null> {
  try {
    const signal = AbortSignal.timeout(STATUS_MS_MAX);
    const response = await fetch(`http://${host}:${adminPort}/status`, { signal });
    return ((await response.json()) as StatusBody).replica;
  } catch {
    return null;
  }
}
