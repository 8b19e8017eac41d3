import type { Socket } from 'node:net';
import { hostAndPort } from '../../base/addresses.ts';
import { RaftkvError } from '../../base/errors.ts';
import { openSocket } from '../../client/nodes/socket.ts';
import type { Config } from '../../config/schema.ts';
import type { StatusBody } from '../../server/admin/admin-port.ts';
import { describeServer, loadOperatorAccess, readCheckedStatus, requestAdmin } from './admin-client.ts';
import { currentOf } from './credentials.ts';
import { findProjectMismatch, type ReachedNode } from './local-cluster.ts';
import { failureOf, NOT_A_NODE, NodeFailure, WRONG_CLUSTER_REMEDY } from './node-failure.ts';
import type { StatusTarget } from './node-status.ts';
import { connectServer, readStats, requestLine, type ServerAccess, type TextConnection } from './text-connection.ts';

/**
 * Verifies that a client port belongs to the configured cluster, by its name and by `local-cluster.ts`.
 *
 * A node reports the name in `stats raftkv`. Versions 0.1.0 and 0.2.0 report it only on the admin port, which users of
 * the client port may be unable to reach. In that case the command fails.
 */

/** Admin request timeout. New client library connections wait for this check and time out after 3 s, so stay below. */
const ADMIN_REQUEST_TIMEOUT_MS = 2_000;
/** How long an unresponsive node may delay the start of a command. */
const START_MS_MAX = 3_000;
/** How long an unresponsive node may delay the start of a command once another node has been verified. */
const STRAGGLER_WAIT_MS_MAX = 250;

/** Returns a factory for per-node cluster checks. */
export function createVerifiers(config: Config): (node: StatusTarget) => (server: TextConnection) => Promise<void> {
  return (node) => {
    /** Caches the admin port's result per server process, because each request may have to run into its timeout. */
    let last = { process: '', verdict: Promise.resolve() };
    return async (server) => {
      const stats = await readStats(server, 'stats raftkv');
      if (!stats.has('node_id')) throw wrongClusterError(config, node, NOT_A_NODE);
      const cluster = stats.get('cluster');
      if (cluster !== undefined) {
        const reached = describeNode(server, stats);
        const mismatch =
          cluster === config.cluster
            ? await findProjectMismatch(config, reached)
            : describeServer({ nodeId: reached.nodeId, cluster });
        if (mismatch !== null) throw wrongClusterError(config, node, mismatch);
        return;
      }
      const general = await readStats(server, 'stats');
      const clusterId = await readClusterId(server);
      const process = `${general.get('pid')} ${Number(general.get('time')) - Number(general.get('uptime'))} ${clusterId}`;
      if (process !== last.process) last = { process, verdict: verifyAtAdminPort(config, node, clusterId) };
      await last.verdict;
    };
  };
}

interface NameVerifier {
  name(): string | undefined;
  verify(server: TextConnection, endpoint: string): Promise<void>;
}

/**
 * Without a configuration, every address must be a node, and report the same cluster name as the first that responds.
 */
export function createNameVerifier(): NameVerifier {
  let name: string | undefined;
  return {
    name: () => name,
    async verify(server, endpoint) {
      const stats = await readStats(server, 'stats raftkv');
      const cluster = stats.get('cluster') ?? name;
      name ??= cluster;
      if (stats.has('node_id') && cluster === name) return;
      const problem = cluster === name ? NOT_A_NODE : `the server is in cluster ${cluster}, but another is in ${name}`;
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

/**
 * Checks an older node's cluster name through its admin port.
 * @param clusterId the id prefix reported on the client port; empty for version 0.1.0
 */
async function verifyAtAdminPort(config: Config, node: StatusTarget, clusterId: string) {
  const status = await readStatus(config, node).catch((error) => failureOf(error, ADMIN_REQUEST_TIMEOUT_MS));
  if (status instanceof NodeFailure) {
    if (status.kind === 'WRONG_CLUSTER') throw wrongClusterError(config, node, status.message);
    const endpoint = hostAndPort(node.host, node.adminPort);
    throw new RaftkvError(
      'WRONG_CLUSTER',
      `cannot verify that this is cluster ${config.cluster}: node ${node.id} runs an older version, which reports the name only on its admin port (${endpoint}: ${status.message})`,
      'Upgrade the node, make its admin port reachable, or name the cluster with --url.',
    );
  }
  const expected = status.replica?.clusterId ?? '';
  if (expected !== '' && !expected.startsWith(clusterId))
    throw wrongClusterError(
      config,
      node,
      `the server has cluster id ${clusterId}, but the admin port reports ${expected}`,
    );
}

/** Fetches `/status`, sending the password only if the admin port requires one. */
async function readStatus(config: Config, node: StatusTarget): Promise<StatusBody> {
  const access = await loadOperatorAccess(config);
  const request = { path: '/status', msMax: ADMIN_REQUEST_TIMEOUT_MS };
  const response = await requestAdmin({ ...access, login: null }, node, request).catch((failure: NodeFailure) => {
    if (failure.status !== 401) throw failure;
    return requestAdmin(access, node, request);
  });
  return readCheckedStatus(response, access);
}

function wrongClusterError({ cluster }: Config, { host, clientPort }: StatusTarget, reason: string): RaftkvError {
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
