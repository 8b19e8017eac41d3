/**
 * Implements `startCluster`: a cluster of child processes with their data in a temporary directory.
 *
 *   cluster.ts ─▶ children.ts ─▶ child-node.ts ═ IPC channel ═ child-main.ts, one process per node
 *
 * The IPC channel closes when this process exits, even if it is killed. The nodes then remove the directory and exit.
 */
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { setTimeout } from 'node:timers/promises';
import { removeTree } from '../base/busy-files.ts';
import { RaftkvError } from '../base/errors.ts';
import { makeTemporaryDirectory } from '../base/temporary-files.ts';
import type { RaftkvClient } from '../client/api.ts';
import { connect } from '../client/main.ts';
import { checkMethods, type Signatures } from '../client/unused-arguments.ts';
import type { ClusterConfig } from '../config/cluster-config.ts';
import type { StatusBody } from '../server/admin/admin-port.ts';
import { readLog } from './child-node.ts';
import { type ChildNodes, createChildren } from './children.ts';
import { reservePorts } from './ports.ts';
import type { ClusterOptions, LocalCluster } from './types.ts';

const NODES_MAX = 7;
const PORTS_PER_NODE = 4;
const HOST = '127.0.0.1';
/** The minimum segment size. A node preallocates part of a segment at startup, so this shortens the start. */
const WAL_SEGMENT_BYTES = 32 * 1024 * 1024;

const SIGNATURES: Signatures<Omit<LocalCluster, 'close'>> = {
  connect: { count: 1, isSync: true },
  leader: 'listener',
  kill: 1,
  pause: 1,
  resume: 1,
  restart: 1,
  log: { count: 0, isSync: true },
};

/** @throws RaftkvError CONFIG_INVALID, PORT_UNAVAILABLE; NODE_ENDED if a node fails to start */
export async function startLocalCluster({ nodes: count = 3, settings = {} }: ClusterOptions): Promise<LocalCluster> {
  if (!Number.isInteger(count) || count < 1 || count > NODES_MAX)
    throw new RaftkvError('CONFIG_INVALID', `nodes must be an integer from 1 to ${NODES_MAX}, not ${count}`);
  if (['authFile', 'tls'].some((name) => Reflect.get(settings, name) !== undefined))
    throw new RaftkvError('CONFIG_INVALID', 'a test cluster has neither passwords nor TLS', 'Use startNode for those.');
  if (Reflect.get(settings, 'nodes') !== undefined)
    throw new RaftkvError(
      'CONFIG_INVALID',
      'a test cluster chooses its own addresses',
      'Remove settings.nodes, or use startNode.',
    );
  const folder = makeTemporaryDirectory('raftkv-');
  const removeFolder = () => removeTree(folder);
  const block = await reservePorts(count * PORTS_PER_NODE).catch((error: unknown) => {
    removeFolder();
    throw error;
  });
  const children = createChildren(folder);
  const clients = new Set<RaftkvClient>();
  const closeAll = async () => {
    // Concurrently, because a client would otherwise wait for a paused node to acknowledge the end of its session.
    await Promise.all([...[...clients].map((client) => client.close()), children.killAll()]);
    removeFolder();
    block.release();
  };
  let closed: Promise<void> | null = null;
  const close = () => {
    closed ??= closeAll();
    return closed;
  };

  const nodes = Array.from({ length: count }, (_, i) => {
    const [clientPort = 0, peerPort = 0, adminPort = 0, httpPort = 0] = block.ports.slice(i * PORTS_PER_NODE);
    return { id: i + 1, host: HOST, clientPort, peerPort, adminPort, httpPort };
  });
  const addresses = nodes.map(({ clientPort }) => `${HOST}:${clientPort}`);
  const configFile = join(folder, 'cluster.json');
  try {
    for (const { id } of nodes) children.start(id);
    // Load the schema and validate the settings while the children are starting.
    const { validateConfigObject } = await import('../config/load.ts');
    const fileConfig = { cluster: 'local', dataDir: folder, walSegmentBytes: WAL_SEGMENT_BYTES, ...settings, nodes };
    const { config } = validateConfigObject(fileConfig);
    if (config.dataDir !== folder) {
      const { requireNoOverlookedData } = await import('../node/overlooked-data.ts');
      await requireNoOverlookedData(config);
    }
    children.configure(config);
    writeFileSync(configFile, JSON.stringify(fileConfig, null, 2));
    await Promise.all(nodes.map(({ id }) => children.waitUntilServing(id)));
    await waitForAllVoters(nodes, children);
    return checkMethods<LocalCluster>('cluster', SIGNATURES, {
      addresses,
      httpAddresses: nodes.map(({ httpPort }) => `${HOST}:${httpPort}`),
      configFile,
      connect(options = {}) {
        if (Object(options).nodes !== undefined)
          throw new RaftkvError(
            'CONFIG_INVALID',
            'cluster.connect uses all nodes',
            'To choose the nodes, import connect from raftkv.',
          );
        const client = connect({ ...options, nodes: addresses });
        clients.add(client);
        return client;
      },
      leader: children.leader,
      kill: children.kill,
      pause: children.pause,
      resume: children.resume,
      async restart(id) {
        await children.kill(id);
        // A node started during or after `close` would never be killed.
        if (closed !== null) throw new RaftkvError('NODE_ENDED', `cannot restart node ${id}: the cluster is closed`);
        children.start(id, config);
        await children.waitUntilServing(id);
      },
      log: () => nodes.map(({ id }) => readLog(folder, id)).join('\n'),
      close,
      [Symbol.asyncDispose]: close,
    });
  } catch (error) {
    await close();
    throw error;
  }
}

const POLL_INTERVAL_MS = 20;

/**
 * Resolves when the cluster can survive the loss of any minority. A majority can elect a leader before the remaining
 * nodes have joined the bootstrap. Those become voters shortly afterward, and no event reports that, so this polls.
 */
async function waitForAllVoters(nodes: ClusterConfig['nodes'], children: ChildNodes): Promise<void> {
  for (;;) {
    const leader = await children.leader();
    const status = await readStatus(nodes.find(({ id }) => id === leader)?.adminPort ?? 0);
    if (status?.voters.length === nodes.length && status.commitIndex === status.lastLogIndex) return;
    await setTimeout(POLL_INTERVAL_MS);
  }
}

/** Returns null if the node does not respond. */
async function readStatus(adminPort: number): Promise<StatusBody['replica']> {
  // Avoids `fetch`, whose first call is slow because it loads an HTTP client.
  const { get } = process.getBuiltinModule('node:http');
  try {
    const request = get({ host: HOST, port: adminPort, path: '/status', agent: false });
    const [response] = (await once(request, 'response')) as [IncomingMessage];
    return ((await json(response)) as StatusBody).replica;
  } catch {
    return null;
  }
}
