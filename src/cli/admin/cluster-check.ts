import type { Socket } from 'node:net';
import { hostAndPort } from '../../base/addresses.ts';
import { RaftkvError } from '../../base/errors.ts';
import { openSocket } from '../../client/nodes/socket.ts';
import type { Config, NodeConfig } from '../../config/schema.ts';
import { describeServer } from './admin-client.ts';
import { currentOf } from './credentials.ts';
import { findProjectMismatch, type ReachedNode } from './local-cluster.ts';
import { NOT_A_NODE, TOO_OLD, UPGRADE_REMEDY, WRONG_CLUSTER_REMEDY } from './node-failure.ts';
import { connectServer, readStats, requestLine, type ServerAccess, type TextConnection } from './text-connection.ts';

/** Verifies that a client port belongs to the configured cluster, by its name and by `local-cluster.ts`. */

/** How long an unresponsive node may delay the start of a command. */
const START_MS_MAX = 3_000;
/** How long an unresponsive node may delay the start of a command once another node has been verified. */
const STRAGGLER_WAIT_MS_MAX = 250;

type ClientPort = Pick<NodeConfig, 'host' | 'clientPort'>;

/** @throws RaftkvError WRONG_CLUSTER */
export async function verifyNode(config: Config, node: ClientPort, server: TextConnection): Promise<void> {
  const stats = await readStats(server, 'stats raftkv');
  if (!stats.has('node_id')) throw wrongClusterError(config, node, NOT_A_NODE);
  const cluster = clusterNameIn(stats, hostAndPort(node.host, node.clientPort));
  const reached = describeNode(server, stats);
  const mismatch =
    cluster === config.cluster
      ? await findProjectMismatch(config, reached)
      : describeServer({ nodeId: reached.nodeId, cluster });
  if (mismatch !== null) throw wrongClusterError(config, node, mismatch);
}

/** A node that reports no name could belong to any cluster. */
function clusterNameIn(stats: ReadonlyMap<string, string>, endpoint: string): string {
  const cluster = stats.get('cluster');
  if (cluster !== undefined) return cluster;
  throw new RaftkvError(
    'WRONG_CLUSTER',
    `${endpoint}: ${TOO_OLD}: it does not report the name of its cluster`,
    UPGRADE_REMEDY,
  );
}

interface NameVerifier {
  name(): string | undefined;
  verify(server: TextConnection, endpoint: string): Promise<void>;
}

/**
 * Without a configuration, every address must be a node, and report the same cluster name as the first that responds.
 * @param namedCluster the value of RAFTKV_CLUSTER, which they must report instead
 */
export function createNameVerifier(namedCluster?: string): NameVerifier {
  let name = namedCluster;
  const expectation = namedCluster === undefined ? 'another is in' : 'RAFTKV_CLUSTER is';
  return {
    name: () => name,
    async verify(server, endpoint) {
      const stats = await readStats(server, 'stats raftkv');
      const cluster = stats.has('node_id') ? clusterNameIn(stats, endpoint) : undefined;
      name ??= cluster;
      if (cluster !== undefined && cluster === name) return;
      const problem =
        cluster === undefined ? NOT_A_NODE : `the server is in cluster ${cluster}, but ${expectation} ${name}`;
      throw new RaftkvError('WRONG_CLUSTER', `${endpoint}: ${problem}`, 'List only the client ports of one cluster.');
    },
  };
}

function describeNode(server: TextConnection, stats: ReadonlyMap<string, string>): ReachedNode {
  const [directory, config] = ['data_directory', 'config_file'].map((name) => decodeURI(stats.get(name) ?? ''));
  const files = directory ? { directory, config: config || undefined, isDeployed: stats.has('deployed') } : undefined;
  return { nodeId: Number(stats.get('node_id')), files, readClusterId: () => readClusterId(server) };
}

/** Returns a prefix of the cluster id; empty if the node has none yet. */
export async function readClusterId(server: TextConnection): Promise<string> {
  return /^MN (\S+)$/.exec(await requestLine(server, 'mn notice'))?.[1] ?? '';
}

function wrongClusterError({ cluster }: Config, { host, clientPort }: ClientPort, reason: string): RaftkvError {
  return new RaftkvError(
    'WRONG_CLUSTER',
    `${hostAndPort(host, clientPort)} does not belong to cluster ${cluster}: ${reason}`,
    WRONG_CLUSTER_REMEDY,
  );
}

/**
 * Verifies all nodes before a command starts. Nodes that cannot be checked now are skipped: the command has its own
 * retry logic and verifies each connection that it opens.
 * @throws RaftkvError WRONG_CLUSTER
 */
export async function verifyCluster(nodes: readonly ServerAccess[]): Promise<void> {
  const stop = new AbortController();
  const stopAfter = (ms: number) => setTimeout(() => stop.abort(), ms).unref();
  stopAfter(START_MS_MAX);
  const check = async (node: ServerAccess) => {
    try {
      (await connectServer(node, { signal: stop.signal, isQuiet: true })).close();
      stopAfter(STRAGGLER_WAIT_MS_MAX);
    } catch (error) {
      if (!(error instanceof RaftkvError) || error.code === 'WRONG_CLUSTER') throw error;
    }
  };
  await Promise.all(nodes.map(check)).finally(() => stop.abort());
}

/**
 * Buffers all writes to a new socket until the server has been verified over a second connection, and destroys the
 * socket if verification fails. If the server is replaced in between, the first connection breaks, so this cannot race.
 */
export function holdUntilVerified(socket: Socket, access: ServerAccess): Socket {
  if (access.verify === undefined) return socket;
  socket.cork();
  socket.once('connect', () => {
    const waiting = heldSockets.get(access);
    if (waiting === undefined) void releaseSockets(access, [socket]);
    else waiting.push(socket);
  });
  return socket;
}

/** Sockets that connect while a check is running share the next check, because `raftkv bench` opens thousands. */
const heldSockets = new WeakMap<ServerAccess, Socket[]>();

async function releaseSockets(access: ServerAccess, waiting: Socket[]): Promise<void> {
  heldSockets.set(access, waiting);
  while (waiting.some((socket) => !socket.destroyed)) {
    const sockets = waiting.splice(0);
    const stop = new AbortController();
    for (const socket of sockets) socket.once('close', () => sockets.every((each) => each.destroyed) && stop.abort());
    const failure = await connectServer(access, { signal: stop.signal, isQuiet: true }).then(
      (server) => void server.close(),
      // Leave a rejected login to the socket's owner, which is about to get the same reply.
      (error: RaftkvError) => (error.code === 'ACCESS_REFUSED' ? undefined : error),
    );
    for (const socket of sockets) {
      if (failure === undefined) socket.uncork();
      else socket.destroy(failure);
    }
  }
  heldSockets.delete(access);
}

/** Returns a connect function for the client library that keeps it from failing over to a different cluster. */
export function createVerifyingDial(nodes: readonly ServerAccess[]): (address: ServerAccess['address']) => Socket {
  return (address) => {
    const node = nodes.find((each) => each.address.host === address.host && each.address.port === address.port);
    if (node === undefined) throw new RaftkvError('INVARIANT_BROKEN', `${address.host} is not a configured node`);
    return holdUntilVerified(openSocket(node, currentOf(node.tls)), node);
  };
}
