import { readFile } from 'node:fs/promises';
import type { LookupFunction } from 'node:net';
import {
  createPinnedLookup,
  hostAndPort,
  isLoopback,
  isThisMachine,
  waitForListenAddresses,
} from '../base/addresses.ts';
import { causeOf } from '../base/cause.ts';
import { repeat, systemClock, systemRandom } from '../base/clock.ts';
import { RaftkvError } from '../base/errors.ts';
import { createRateLimitedLog } from '../base/logger.ts';
import { describeVersion, packageFile, readVersion } from '../base/package.ts';
import type { TlsIdentity } from '../base/tls.ts';
import { requireProtectedPorts } from '../config/exposure.ts';
import { findNode, nodeDirectory, toMemberRecord } from '../config/load.ts';
import { filePermissionWarnings } from '../config/problems.ts';
import { type Config, listenHost, type NodeConfig } from '../config/schema.ts';
import { setHashSecret } from '../kv/records/key-hash.ts';
import { completeReplacement } from '../offline/directory.ts';
import { checkFormatsSupported } from '../offline/formats.ts';
import { type OpenedReplica, openReplica } from '../replica/assembly/open-replica.ts';
import { Denials } from '../server/access/denials.ts';
import { type AdminPort, openAdminPort, openProbePort } from '../server/admin/admin-port.ts';
import type { Diagnostics } from '../server/admin/diagnostics.ts';
import {
  notReadyWhileLeaving,
  type ReadinessWatch,
  recoveryReadiness,
  STOPPING_READINESS,
  watchReadiness,
} from '../server/admin/readiness.ts';
import { type ClientPort, openClientPort } from '../server/clients/client-port.ts';
import { reachesMajority } from '../server/diagnostics/delay-history.ts';
import { SlowRequests } from '../server/diagnostics/slow-requests.ts';
import { StallDetector } from '../server/diagnostics/stall-detector.ts';
import { CAPACITY_CHECK_INTERVAL_MS, type CapacityProblem, createCapacityCheck } from '../server/feed/capacity.ts';
import { ClusterFeed } from '../server/feed/feed.ts';
import { createMetricsReader, type MeasuredComponents } from '../server/feed/reading.ts';
import { attachTracers } from '../server/feed/tracers.ts';
import { advertiseMembers } from '../server/protocols/cluster-notices.ts';
import type { ClientLimits } from '../server/sharing/limits.ts';
import { diskSpace, fileDisk, retryingDisk } from '../storage/disk/disk.ts';
import { lockDataDir, lockGuardedDisk } from '../storage/lock/lock.ts';
import { TcpTransport } from '../transport/transport.ts';
import { advertiseHttpPort, httpOptionsOf } from './http-options.ts';
import { describeMemoryShortage, readMemoryBytesMax } from './memory-limit.ts';
import { findOverlookedNodes } from './overlooked-data.ts';
import {
  clientConnectionsMax,
  processCpuMs,
  readOpenFilesMax,
  readSocketBufferBytesMax,
  reservedConnections,
} from './resources.ts';
import { loadSecrets, type Secrets } from './secrets.ts';
import type { NodeContext, RunNode, RunningNode } from './types.ts';
import { watchWorkload } from './workload.ts';

/**
 * Starts one node by opening its components in order, and stops it by closing them in reverse order.
 *
 *   admin port ─▶ data directory lock ─▶ replica (metadata, log, Raft, state machine, peer connections) ─▶ client port
 */

/** The state that the startup steps share. */
interface NodeAssembly {
  readonly config: Config;
  readonly node: NodeConfig;
  readonly context: NodeContext;
  /** The nodes whose old data keeps this node from bootstrapping a new cluster. */
  readonly overlookedNodes: readonly number[];
  /** Gives every port the addresses that `requireProtectedPorts` has checked. */
  readonly lookup: LookupFunction;
  readonly secrets: Secrets;
  /** Shared by the client port and the admin port. */
  readonly denials: Denials;
  readonly stalls: StallDetector;
  /** This node's data directory. */
  readonly directory: string;
  /** The version of raftkv. */
  readonly version: string;
  /** The components that the admin port reports on. Each is null until it has started. */
  readonly components: MeasuredComponents & { replica: OpenedReplica | null; clients: ClientPort | null };
  /** Null until the client port is open. */
  diagnostics: Diagnostics | null;
  readiness: ReadinessWatch;
  /** Whether a committed membership change is about to remove this node. */
  isLeaving: boolean;
  /** Whether the cluster has removed this node, so that its pending requests can no longer complete. */
  isRemoved: boolean;
  /** See `StatusBody`. */
  httpWarning: string;
  /** A function that closes each open component, in the order in which they were opened. */
  readonly closers: (() => Promise<void>)[];
}

export const runNode: RunNode = async (config, nodeId, context) => {
  const node = findNode(config, nodeId);
  if (node === undefined) throw new RaftkvError('CONFIG_INVALID', `the cluster has no node ${nodeId}`);
  const lookup = createPinnedLookup();
  await requireProtectedPorts(config, node, (port) =>
    waitForListenAddresses({
      ...port,
      lookup,
      clock: systemClock,
      logger: context.logger,
      signal: context.interrupted,
    }),
  );
  const secrets = await loadSecrets(config, node.id, { logger: context.logger, clock: systemClock });
  // Logged before the store is loaded, which may get the node killed.
  const memoryWarning = memoryWarningOf(config);
  if (memoryWarning !== '') context.logger.warn({}, memoryWarning);
  const assembly: NodeAssembly = {
    config,
    node,
    context,
    overlookedNodes: context.join ? [] : await findOverlookedNodes(config, node, context.logger),
    lookup,
    secrets,
    denials: new Denials(createRateLimitedLog(systemClock, context.logger)),
    stalls: new StallDetector({ clock: systemClock, logger: context.logger, cpuMs: processCpuMs }),
    directory: nodeDirectory(config, node.id),
    version: readVersion(),
    components: { replica: null, transport: null, clients: null, identity: tlsIdentityOf(secrets) },
    diagnostics: null,
    readiness: recoveryReadiness(() => 0),
    isLeaving: false,
    isRemoved: false,
    httpWarning: '',
    closers: [],
  };
  try {
    return await assembleNode(assembly);
  } catch (error) {
    await closeComponents(assembly);
    throw error;
  }
};

async function closeComponents({ closers }: NodeAssembly): Promise<void> {
  for (const closeComponent of closers.reverse()) await closeComponent();
}

async function assembleNode(assembly: NodeAssembly): Promise<RunningNode> {
  const { node, context, secrets, components, closers } = assembly;
  const { admin, feed } = await openOperatorPorts(assembly);
  const { opened, transport } = await openStorageAndReplica(assembly);
  const { replica } = opened;
  components.replica = opened;
  secrets.access.replica = replica.access;
  const membership = () => {
    const { voters, learners } = replica.status();
    return { voters, members: [...voters, ...learners] };
  };
  const onServing = () => context.onEvent({ kind: 'serving', ...membership() });
  assembly.readiness = watchReadiness(replica, systemClock, onServing);
  feed.connect(replica.monitor, attachTracers(replica, systemClock));
  const clients = await openClientPorts(assembly, opened);
  const secretsWatcher = secrets.watch((identity) => {
    components.identity = identity;
    for (const port of [admin, transport, clients]) port?.replaceIdentity(identity);
  });
  closers.push(async () => secretsWatcher.stop());
  assembly.stalls.start();
  closers.push(async () => assembly.stalls.stop());
  const skipsHttpPort = node.httpPort !== undefined && clients.httpPort === null;
  context.onEvent({ kind: 'listening', skipsHttpPort, ...membership() });
  return {
    reload: () => void secretsWatcher.reload(),
    async stop() {
      assembly.readiness = STOPPING_READINESS;
      // Transferring leadership first keeps the clients of other nodes from waiting for this node to drain.
      await replica.transferLeadership();
      await closeComponents(assembly);
    },
    abandon() {
      assembly.readiness = STOPPING_READINESS;
      clients.destroy();
      return closeComponents(assembly);
    },
  };
}

/** Opens the admin and probe ports. They come first, so that an operator can see why a startup is slow. */
async function openOperatorPorts(assembly: NodeAssembly): Promise<{ admin: AdminPort; feed: ClusterFeed }> {
  const { config, node, context, secrets, directory, version, components, closers } = assembly;
  const readiness = notReadyWhileLeaving(
    () => assembly.readiness,
    () => assembly.isLeaving,
  );
  const read = createMetricsReader(components, {
    clock: systemClock,
    version,
    build: describeVersion(),
    storeBytesMax: config.limits.storeBytesMax,
    readiness: readiness.current,
    diskSpace: () => diskSpace(directory),
    capacityProblems: watchCapacity(assembly),
    warnings: () => [
      causeOf('accessDiffers', secrets.access.warning),
      ...secrets.reloadWarnings().map((text) => causeOf('reloadFailed', text)),
    ],
  });
  const feed = new ClusterFeed({
    clock: systemClock,
    cluster: config.cluster,
    nodeId: node.id,
    listedNodes: config.nodes,
    http: () => advertiseHttpPort(config, node, components.clients),
    read,
    stalls: assembly.stalls,
  });
  const portOptions = {
    clock: systemClock,
    logger: context.logger,
    feed,
    identity: { ...nodeIdentityOf(config, node, version), files: filesOf(assembly) },
    listedNodes: config.nodes,
    read,
    access: secrets.access,
    denials: assembly.denials,
    stalls: assembly.stalls,
    getDiagnostics: () => assembly.diagnostics,
    readiness,
    page: (name: string) => readFile(packageFile(`dist/${name}.html`)),
    getReplica: () => (assembly.readiness === STOPPING_READINESS ? null : (components.replica?.replica ?? null)),
    lookup: assembly.lookup,
    signal: context.interrupted,
  };
  const admin = await openAdminPort({
    ...portOptions,
    host: listenHost(node, 'admin'),
    port: node.adminPort,
    tls: secrets.tls.admin,
    credentials: secrets.access.credentials,
    getWarnings: () => ({ memoryWarning: memoryWarningOf(config), httpWarning: assembly.httpWarning }),
  });
  closers.push(async () => feed.stop());
  closers.push(() => admin.close());
  if (node.probePort !== undefined) {
    const probes = await openProbePort({ ...portOptions, host: listenHost(node, 'probe'), port: node.probePort });
    closers.push(() => probes.close());
  }
  return { admin, feed };
}

function watchCapacity(assembly: NodeAssembly): () => CapacityProblem[] {
  const { config, node, context, components, closers } = assembly;
  const check = createCapacityCheck({
    nodeId: node.id,
    clock: systemClock,
    logger: context.logger,
    limits: config.limits,
    readUsage() {
      const { replica: opened, clients } = components;
      if (opened === null || clients === null || !assembly.readiness.current().ready) return null;
      const { isFull, rejectedWhileFull, counters, requestIds } = clients;
      const rejections = {
        store: counters.store_no_memory,
        connections: rejectedWhileFull,
        requestIds: counters.refused_request_ids.tooManyRequestIds,
      };
      const { storeBytes } = opened.replica.status();
      return { storeBytes, isAtConnectionLimit: isFull, requestIdsUsage: requestIds.usage, rejections };
    },
  });
  closers.push(repeat(systemClock, CAPACITY_CHECK_INTERVAL_MS, async () => void check()));
  return check;
}

/** Locks the data directory, and starts the replica and its peer connections. */
async function openStorageAndReplica(
  assembly: NodeAssembly,
): Promise<{ opened: OpenedReplica; transport: TcpTransport | null }> {
  const { config, node, overlookedNodes, directory, components, closers } = assembly;
  const { hasFreshAddresses = false, logger, interrupted, onEvent } = assembly.context;
  const disk = retryingDisk(fileDisk, systemClock, logger);
  await disk.makeDirectory(directory);
  for (const warning of filePermissionWarnings('dataDir', directory)) logger.warn({}, warning);
  const onFatal = (error: unknown) => onEvent({ kind: 'fatal', error });
  await checkFormatsSupported(disk, directory);
  const lock = await lockDataDir(directory, { clock: systemClock, logger, onLost: onFatal, signal: interrupted });
  closers.push(() => lock.release());
  const isLocked = () => lock.check();
  const aside = await completeReplacement(disk, directory);
  if (aside !== null) logger.warn({ aside }, 'completed an interrupted recovery; the old data is kept');

  setHashSecret({ first: systemRandom() * 2 ** 32, second: systemRandom() * 2 ** 32 });
  let readBytes = 0;
  assembly.readiness = recoveryReadiness(() => readBytes);
  let transport: TcpTransport | null = null;
  const { heartbeatIntervalMs, electionTimeoutMs, requestTimeoutMs, limits } = config;
  const { walSegmentBytes, snapshotLogBytes, checkpointIntervalMs } = config;
  const opened = await openReplica({
    nodeId: node.id,
    clusterName: config.cluster,
    directory,
    initial: {
      kind: assembly.context.join || overlookedNodes.length > 0 ? 'join' : 'bootstrap',
      overlookedNodes,
      nodes: config.nodes.map(toMemberRecord),
      hasFreshAddresses,
    },
    timing: { heartbeatIntervalMs, electionTimeoutMs, requestTimeoutMs },
    limits: { ...limits, walSegmentBytes, snapshotLogBytes, checkpointIntervalMs },
    disk: lockGuardedDisk(disk, isLocked, directory, (bytes) => {
      readBytes += bytes;
    }),
    clock: systemClock,
    access: assembly.secrets.access,
    mayAct: isLocked,
    isLagging: () => assembly.stalls.isLagging,
    wasBusy: watchWorkload(() => transport?.stats().peers ?? []),
    random: systemRandom,
    logger,
    createTransport(incarnation, clusterId) {
      transport = createPeerTransport(assembly, incarnation, clusterId);
      components.transport = transport;
      return transport;
    },
    onFatal,
    onLeaderChanged: (leader, term) => onEvent({ kind: 'leaderChanged', leader, term }),
    onLeaving(isLeaving) {
      assembly.isLeaving = isLeaving;
      components.clients?.leave(isLeaving);
    },
    onRemoved() {
      assembly.isRemoved = true;
      onEvent({ kind: 'removed' });
    },
  });
  closers.push(() => opened.close());
  return { opened, transport };
}

async function openClientPorts(assembly: NodeAssembly, { replica, metrics }: OpenedReplica) {
  const { config, node, context, secrets, stalls, version, components, closers } = assembly;
  const slowRequests = new SlowRequests({
    clock: systemClock,
    stalls,
    replica: {
      core: replica.core,
      logWrites: metrics.logWrites,
      reachesMajority: () => reachesMajority(replica.status()),
    },
    thresholdMs: config.slowRequestMs,
  });
  const clients = await openClientPort({
    host: listenHost(node, 'client'),
    port: node.clientPort,
    lookup: assembly.lookup,
    clock: systemClock,
    logger: context.logger,
    replica,
    version,
    storeBytesMax: config.limits.storeBytesMax,
    flushEnabled: config.flushEnabled,
    cluster: config.cluster,
    files: filesOf(assembly),
    members: () => advertiseMembers(replica.core.configurations.committed, config.nodes),
    credentials: secrets.access.credentials,
    access: secrets.access,
    denials: assembly.denials,
    slowRequests,
    activeMs: () => performance.eventLoopUtilization().active,
    tls: secrets.tls.clients,
    http: httpOptionsOf(config, node, (reason) => reportSkippedHttpPort(assembly, reason)),
    limits: clientLimits(config),
    signal: context.interrupted,
  });
  // Stopping the replica fails its pending requests, so that their clients get a reply before the connection closes.
  closers.push(() => clients.stop(() => replica.stop(), assembly.isRemoved));
  components.clients = clients;
  assembly.diagnostics = { stalls, slowRequests, connections: clients.openConnections };
  clients.leave(assembly.isLeaving);
  return clients;
}

/** All ports that use TLS share one certificate. */
function tlsIdentityOf({ tls }: Secrets): TlsIdentity | null {
  return tls.peers ?? tls.clients?.identity ?? tls.admin?.identity ?? null;
}

/** Reads the limit each time, because a container or unit can be resized while it runs. */
function reportSkippedHttpPort(assembly: NodeAssembly, reason: string): void {
  const remedy = 'Give this node a free httpPort in cluster.json, or remove its httpPort.';
  assembly.context.logger.warn({ code: 'HTTP_PORT_SKIPPED', remedy }, `serving without HTTP: ${reason}`);
  assembly.httpWarning = `serving without HTTP (${reason}), so its httpPort may lead to another cluster`;
}

function memoryWarningOf({ limits, nodes }: Config): string {
  const hasHttp = nodes.some(({ httpPort }) => httpPort !== undefined);
  return describeMemoryShortage(limits, readMemoryBytesMax(), hasHttp);
}

function clientLimits(config: Config): Partial<ClientLimits> {
  const openFilesMax = readOpenFilesMax();
  return {
    ...config.limits,
    connectionsMax: clientConnectionsMax(config, openFilesMax),
    reservedConnections: reservedConnections(openFilesMax),
    socketBufferBytesMax: readSocketBufferBytesMax(),
    transactionIdleMsMax: config.requestTimeoutMs,
  };
}

function createPeerTransport(assembly: NodeAssembly, incarnation: number, clusterId: string): TcpTransport {
  const { config, node, secrets, context } = assembly;
  return new TcpTransport({
    selfId: node.id,
    clusterName: config.cluster,
    incarnation,
    clusterId,
    listen: { host: listenHost(node, 'peer'), port: node.peerPort, lookup: assembly.lookup },
    peers: config.nodes.map(({ id, host, peerPort }) => ({ id, host, port: peerPort })),
    listenHosts: new Map(config.nodes.map((peer) => [peer.id, listenHost(peer, 'peer')])),
    clock: systemClock,
    random: systemRandom,
    logger: context.logger,
    tls: secrets.tls.peers,
    signal: context.interrupted,
  });
}

function filesOf({ config, node, directory, context }: NodeAssembly) {
  if (!config.nodes.every(({ host }) => isThisMachine(host))) return undefined;
  const isDeployed = context.isStandalone === true && (config.tls !== undefined || !isLoopback(node.host));
  return { directory, config: config.file, isDeployed };
}

function nodeIdentityOf(config: Config, node: NodeConfig, version: string) {
  return {
    version,
    build: describeVersion(),
    cluster: config.cluster,
    nodeId: node.id,
    pid: process.pid,
    addresses: {
      client: hostAndPort(node.host, node.clientPort),
      peer: hostAndPort(node.host, node.peerPort),
      admin: hostAndPort(node.host, node.adminPort),
    },
  };
}
