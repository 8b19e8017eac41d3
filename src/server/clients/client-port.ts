import type { Socket } from 'node:net';
import type { Clock } from '../../base/clock.ts';
import { RaftkvError } from '../../base/errors.ts';
import type { TlsIdentity } from '../../base/tls.ts';
import type { CountedConnection } from '../diagnostics/busiest-clients.ts';
import type { Counters } from '../requests/counters.ts';
import type { Protocol } from '../requests/protocol.ts';
import { type ClientLimits, DEFAULT_CLIENT_LIMITS } from '../sharing/limits.ts';
import { AcceptBursts } from './accept-bursts.ts';
import { Connection } from './connection.ts';
import { type ClientPortOptions, type ConnectionHost, createPortServices } from './connection-host.ts';
import { ConnectionSet } from './connection-set.ts';
import { openListener } from './listener.ts';
import { ReadProgress } from './read-progress.ts';

/**
 * The client port, which serves memcached's two protocols on every node, and the optional HTTP port. Both share their
 * connections, limits and counters.
 *
 *   clients ─▶ sockets ─▶ Connection ─▶ Slot ─▶ Replica
 *                             ▲                   │ a burst of results, for many connections
 *   clients ◀── one write ◀── serve ◀── scheduled connections ◀┘
 *
 * This folder guarantees that replies are sent, and commands take effect, in the order of a connection's requests; that
 * limits apply backpressure before they reject anything; that no client is rejected or starved because of what others
 * hold or request; and that an idle connection costs a few kilobytes. It reaches the store only through `Replica`.
 */

export type ClientPort = Awaited<ReturnType<typeof openClientPort>>;

/** Rejects with PORT_UNAVAILABLE. */
export async function openClientPort(options: ClientPortOptions) {
  const limits: ClientLimits = { ...DEFAULT_CLIENT_LIMITS, ...options.limits };
  const clients = new ConnectionSet();
  const { clock, logger, tls, lookup, signal, http } = options;
  const shared = { clock, logger, tls, lookup, signal, backlog: limits.backlogMax };
  const noteAccepted = (): void => host.acceptBursts.noteAccepted();
  const open = (setting: 'clientPort' | 'httpPort', portName: string, address: { host: string; port: number }) =>
    openListener({ ...shared, host: address.host, port: address.port, portName, setting }, noteAccepted, (socket) =>
      acceptConnection(socket, host, host.protocols[setting], clients),
    );
  const listeners = [await open('clientPort', 'client port', options)];
  const port = listeners[0]?.port ?? 0;
  const host = createConnectionHost({ ...options, port }, limits, clients);
  const stopIdleChecks = closeIdleConnections(options.clock, limits, clients, host.counters);
  const stopSampling = http ? host.readProgress.start() : null;
  const reauthorize = () => {
    host.quotas.configure(options.credentials?.permissions ?? null);
    for (const connection of [...clients]) connection.reauthorize();
    host.userShares.closeExcess(clients);
  };
  const stopReauthorizing =
    options.credentials?.onGrantsChanged(reauthorize) ?? options.access?.onRefusing(reauthorize);
  const clientPort = {
    port,
    /** Null without HTTP. */
    get httpPort() {
      return listeners[1]?.port ?? null;
    },
    get connections() {
      return clients.connections.size;
    },
    /** A live view of the open connections. */
    openConnections: clients as Iterable<CountedConnection>,
    /** The memory held for all connections; see `PortMemory`. */
    get heldBytes() {
      return host.memory.bytes;
    },
    connectionsMax: limits.connectionsMax,
    get acceptedConnections() {
      return clients.acceptedCount;
    },
    /** Whether only operators can connect. */
    get isFull() {
      return host.userShares.isFull;
    },
    get rejectedWhileFull() {
      return clients.rejectedWhileFullCount;
    },
    get users() {
      return host.userShares.summary();
    },
    turnWaits: host.turnWaits,
    get lockWaiters() {
      return host.replica.lockWaiters.size;
    },
    get requestIds() {
      return host.replica.view.requestRecords.summary(options.storeBytesMax);
    },
    get subscribers() {
      return host.subscribers.summary();
    },
    get quotas() {
      return host.quotas.all;
    },
    /** `stats reset` resets them. */
    counters: host.counters,
    /** Applies to new connections. Does nothing without TLS. */
    replaceIdentity(identity: TlsIdentity) {
      for (const listener of listeners) listener.replaceIdentity(identity);
    },
    /** Starts or stops sending clients to other nodes, because the cluster is about to remove this one. */
    leave(isLeaving: boolean) {
      host.clusterNotices.refresh();
      clients.setLeaving(isLeaving);
    },
    /**
     * Stops accepting connections, drains the open ones, and resolves when all are closed. `giveUp` must fail all
     * requests that are pending at the replica. It is called after `drainMsMax`, or immediately if `failsAtOnce` is
     * set.
     */
    async stop(giveUp = () => {}, failsAtOnce = false) {
      stopIdleChecks();
      stopSampling?.();
      stopReauthorizing?.();
      const closed = listeners.map((listener) => listener.close());
      await Promise.all([...closed, clients.drainAndCloseAll(options.clock, limits, giveUp, failsAtOnce)]);
    },
    /** Closes all connections without replies. Call it before `stop` if the node has failed. */
    destroy() {
      for (const connection of clients) connection.destroy();
    },
  };
  if (!http) return clientPort;
  try {
    listeners.push(await open('httpPort', 'HTTP port', http));
    return clientPort;
  } catch (error) {
    if (http.onUnavailable && error instanceof RaftkvError) {
      stopSampling?.();
      http.onUnavailable(error.message);
      return clientPort;
    }
    await clientPort.stop();
    throw error;
  }
}

/** Separate from listening, so that tests can bring their own sockets. */
export function createConnectionHost(
  options: ClientPortOptions,
  limits: ClientLimits,
  clients: ConnectionSet,
): ConnectionHost<Connection> {
  const services = createPortServices(options, limits, clients);
  const acceptBursts = new AcceptBursts(options.clock);
  return {
    ...services,
    acceptBursts,
    readProgress: new ReadProgress(services, acceptBursts, clients),
    serveSoon: createScheduler(),
    onEstablished: (connection) => clients.markEstablished(connection),
    onRejectedWhileFull() {
      services.counters.rejected_connections++;
      clients.rejectedWhileFullCount++;
    },
    onClosed: (connection) => clients.remove(connection),
  };
}

/**
 * Serves each connection once per burst of results. The microtask runs after the callback that delivered the burst, but
 * before the next event, so batching adds no latency.
 */
function createScheduler(): (connection: Connection) => void {
  let scheduled: Connection[] = [];
  const serveAll = () => {
    while (scheduled.length > 0) {
      const current = scheduled;
      scheduled = [];
      for (const connection of current) {
        connection.isScheduled = false;
        connection.serve();
      }
    }
  };
  return (connection) => {
    if (connection.isScheduled) return;
    connection.isScheduled = true;
    scheduled.push(connection);
    if (scheduled.length === 1) queueMicrotask(serveAll);
  };
}

/**
 * When the reserve is in use too, the oldest connection that `UserShares` has not admitted is closed instead of the
 * new one. Otherwise, connections that cost their client nothing could lock everyone else out.
 */
function acceptConnection(
  socket: Socket,
  host: ConnectionHost<Connection>,
  protocol: Protocol,
  clients: ConnectionSet,
): void {
  const { connectionsMax, reservedConnections } = host.limits;
  host.counters.total_connections++;
  if (clients.connections.size >= connectionsMax + reservedConnections) {
    const oldest = clients.oldestUnestablished(reservedConnections / 2);
    if (oldest === undefined) {
      host.onRejectedWhileFull();
      refuseConnection(socket, protocol);
      return;
    }
    host.counters.rejected_connections++;
    oldest.evict();
  } else if (!host.userShares.isFull) clients.acceptedCount++;
  const connection = new Connection(socket, host, protocol);
  clients.add(connection);
  if (host.userShares.isFull) refuseIfSilent(socket, connection, host);
  host.replica.onClientConnected();
}

/** As with memcached, a client learns that the node is full even if it sends nothing. */
function refuseIfSilent(socket: Socket, connection: Connection, host: ConnectionHost<Connection>): void {
  const cancel = host.clock.after(host.limits.reservedSilenceMsMax, () => {
    if (connection.traffic.receivedBytes > 0 || !host.userShares.isFull) return;
    host.onRejectedWhileFull();
    // A request that arrives from now on must not be executed.
    socket.pause();
    refuseConnection(socket, connection.protocol);
  });
  socket.once('close', cancel);
}

function refuseConnection(socket: Socket, { tooManyConnections }: Protocol): void {
  socket.on('error', () => {});
  socket.end(tooManyConnections, () => socket.destroy());
}

/** An idle connection is closed at most one check interval after its timeout. */
const CHECKS_PER_IDLE_TIMEOUT = 4;

/**
 * Closes connections that have been idle for their `idleTimeoutMs`, and returns a function that stops doing so. One
 * timer serves all connections, so requests need not read the clock. Counting ticks instead of time also keeps a
 * process that was suspended from blaming its clients.
 */
function closeIdleConnections(
  clock: Clock,
  { connectionIdleMsMax, transactionIdleMsMax, loginMsMax }: ClientLimits,
  connections: Iterable<Connection>,
  counters: Counters,
): () => void {
  const shortestMs = Math.min(connectionIdleMsMax || transactionIdleMsMax, transactionIdleMsMax, loginMsMax);
  const stepMs = shortestMs / CHECKS_PER_IDLE_TIMEOUT;
  const step = () => {
    for (const connection of connections) {
      if (connection.checkIdle() * stepMs < connection.idleTimeoutMs) continue;
      counters.idle_kicks++;
      connection.destroy();
    }
    cancel = clock.after(stepMs, step);
  };
  let cancel = clock.after(stepMs, step);
  return () => cancel();
}
