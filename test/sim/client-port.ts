import type { Socket } from 'node:net';
import type { Clock } from '../../src/base/clock.ts';
import { silentLogger } from '../../src/base/logger.ts';
import type { Replica } from '../../src/replica/replica.ts';
import { createConnectionHost } from '../../src/server/clients/client-port.ts';
import { Connection } from '../../src/server/clients/connection.ts';
import type { ClientPortOptions } from '../../src/server/clients/connection-host.ts';
import { ConnectionSet } from '../../src/server/clients/connection-set.ts';
import { type ClientLimits, DEFAULT_CLIENT_LIMITS } from '../../src/server/sharing/limits.ts';
import type { NodeSocket } from './socket.ts';

/** Who may log in, and what the node tells the clients about its cluster. */
type PortAccess = Pick<ClientPortOptions, 'credentials' | 'access' | 'cluster' | 'members'>;

/** A connection in the listen backlog. That of a flood is only a function, which is called when it is accepted. */
type PendingConnection = NodeSocket | (() => void);

/** A node's client port without the listening socket: the production connection code on simulated sockets. */
export interface SimClientPort {
  accept(socket: NodeSocket): void;
  /** Like `accept`, for the HTTP port, which takes one connection per iteration from its backlog. */
  acceptHttp(connection: PendingConnection): void;
  /** See `ClientPort`. */
  setLeaving(isLeaving: boolean): void;
  /**
   * Replies to the requests already received, then closes all connections. If that takes too long, it calls
   * `failPending`, which must fail all of the replica's pending requests.
   */
  stop(failPending: () => void): Promise<void>;
}

export function openSimClientPort(
  clock: Clock,
  replica: Replica,
  limitOverrides: Partial<ClientLimits>,
  access: PortAccess,
  activeMs = () => 0,
  hasHttp = false,
): SimClientPort {
  const clients = new ConnectionSet();
  const limits = { ...DEFAULT_CLIENT_LIMITS, ...limitOverrides };
  const port = { host: 'simulated', port: 11211, version: '0.0.0', storeBytesMax: 0, logger: silentLogger };
  const host = createConnectionHost({ ...port, ...access, clock, replica, activeMs }, limits, clients);
  access.credentials?.onGrantsChanged(() => {
    host.quotas.configure(access.credentials?.permissions ?? null);
    for (const connection of [...clients]) connection.reauthorize();
  });
  if (hasHttp) host.readProgress.start();
  const backlog: PendingConnection[] = [];
  const acceptNext = () => {
    host.acceptBursts.noteAccepted();
    const [next] = backlog;
    if (typeof next === 'function') next();
    else clients.add(new Connection(next?.resume() as unknown as Socket, host, host.protocols.httpPort));
    clock.endOfIteration(() => {
      backlog.shift();
      if (backlog.length > 0) acceptNext();
    });
  };
  return {
    acceptHttp(connection) {
      const socket = typeof connection === 'function' ? null : connection.pause();
      if (backlog.length > limits.backlogMax) socket?.destroy();
      else if (backlog.push(connection) === 1) acceptNext();
    },
    accept(socket) {
      clients.add(new Connection(socket as unknown as Socket, host, host.protocols.clientPort));
      replica.onClientConnected();
    },
    setLeaving: (isLeaving) => clients.setLeaving(isLeaving),
    stop: (failPending) => clients.drainAndCloseAll(clock, limits, failPending, false),
  };
}
