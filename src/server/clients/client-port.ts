import type { Socket } from 'node:net';
import type { Clock } from '../../base/clock.ts';
import type { TlsIdentity } from '../../base/tls.ts';
import type { Counters } from '../requests/counters.ts';
import type { Protocol } from '../requests/protocol.ts';
import { type ClientLimits, DEFAULT_CLIENT_LIMITS } from '../sharing/limits.ts';
import { ConnectionSet } from './connection-set.ts';
import { Connection } from './connection.ts';
import { type ClientPortOptions, type ConnectionHost, createSharedState } from './connection-host.ts';
import { openListener } from './listener.ts';

/**
 * The port that clients use: memcached's two protocols over TCP, on every node. A second port may serve HTTP to clients
 * of the same kind. They share all that this folder has.
 *
 *   clients ─▶ sockets ─▶ Connection ─▶ Slot ─▶ Replica
 *                             ▲                   │ a burst of results, for many connections
 *   clients ◀── one write ◀── serve ◀── list of those to be served ◀┘
 *
 * The folder promises: replies in the order of the requests; commands of one connection take effect in that order;
 * every limit of sharing/limits.ts is met by pushing back first; no client is refused or kept waiting because of what
 * others hold or ask for; a oldest connection costs a few kilobytes. It sees the store only through `Replica`.
 */

export type ClientPort = Awaited<ReturnType<typeof openClientPort>>;

/** Rejects with PORT_UNAVAILABLE. */
export async function openClientPort(options: ClientPortOptions) {
  const limits: ClientLimits = { ...DEFAULT_CLIENT_LIMITS, ...options.limits };
  const clients = new ConnectionSet();
  const { clock, logger, tls, signal, http } = options;
  const shared = { clock, logger, tls, signal, backlog: limits.backlogMax };
  const address = { host: options.host, port: options.port, portName: 'client port', setting: 'clientPort' };
  const listeners = [
    await openListener({ ...shared, ...address }, (socket) => accept(socket, host, host.protocols.clientPort, clients)),
  ];
  const port = listeners[0]?.port ?? 0;
  const host = createHost({ ...options, port }, limits, clients);
  const stopIdleChecks = closeIdleConnections(options.clock, limits, clients, host.counters);
  const clientPort = {
    port,
    /** Null without HTTP. */
    get httpPort() {
      return listeners[1]?.port ?? null;
    },
    get connections() {
      return clients.connections.size;
    },
    /** What is held for all of them; see `PortMemory`. */
    get heldBytes() {
      return host.memory.bytes;
    },
    connectionsMax: limits.connectionsMax,
    get subscribers() {
      return host.subscribers.summary();
    },
    /** Begin again at 0 with `stats reset`. */
    counters: host.counters,
    /** For connections from now on; changes nothing if the port is plain. */
    replaceIdentity(identity: TlsIdentity) {
      for (const listener of listeners) listener.replaceIdentity(identity);
    },
    /** Whether clients are to go to other nodes, because the cluster is about to remove this one. */
    leave: (isLeaving: boolean) => clients.leave(isLeaving),
    /**
     * Stops accepting, answers what has come, refuses what still comes, and closes. Resolves when all are closed. If
     * there is no answer within `drainMsMax`, or at once if there will be none (`failsAtOnce`), `giveUp` is called,
     * which must fail all that the replica was asked for.
     */
    async stop(giveUp = () => {}, failsAtOnce = false) {
      stopIdleChecks();
      const closed = listeners.map((listener) => listener.close());
      await Promise.all([...closed, clients.end(options.clock, limits, giveUp, failsAtOnce)]);
    },
    /** Closes all connections at once, without answers. Before `stop`, if the node has failed. */
    destroy() {
      for (const connection of clients) connection.destroy();
    },
  };
  if (!http) return clientPort;
  try {
    const httpAddress = { host: http.host, port: http.port, portName: 'HTTP port', setting: 'httpPort' };
    const open = openListener({ ...shared, ...httpAddress }, (socket) =>
      accept(socket, host, host.protocols.httpPort, clients),
    );
    listeners.push(await open);
    return clientPort;
  } catch (error) {
    await clientPort.stop();
    throw error;
  }
}

/** Separate from listening, so that tests can bring their own sockets. */
export function createHost(
  options: ClientPortOptions,
  limits: ClientLimits,
  clients: ConnectionSet,
): ConnectionHost<Connection> {
  return {
    ...createSharedState(options, limits, clients),
    serveSoon: createScheduler(),
    established: (connection) => clients.established(connection),
    closed: (connection) => clients.closed(connection),
  };
}

/**
 * Serves each connection once per burst of results. A microtask runs when the call that brought the burst has come to
 * its end, yet before the loop turns to the next event: the replies wait for nothing.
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
 * At the limit, the pending connection that is oldest for longest makes room. Otherwise connections that cost their
 * client nothing could keep all others out.
 */
function accept(socket: Socket, host: ConnectionHost<Connection>, protocol: Protocol, clients: ConnectionSet): void {
  host.counters.total_connections++;
  if (clients.connections.size >= host.limits.connectionsMax) {
    host.counters.rejected_connections++;
    const [oldest] = clients.pending;
    if (oldest === undefined) {
      refuse(socket, protocol);
      return;
    }
    oldest.destroy();
    clients.closed(oldest);
  }
  clients.add(new Connection(socket, host, protocol));
  host.replica.clientConnected();
}

function refuse(socket: Socket, { tooManyConnections }: Protocol): void {
  socket.on('error', () => {});
  socket.end(tooManyConnections, () => socket.destroy());
}

/** The shortest silence is measured in so many steps: it is ended between its limit and one step more. */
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
