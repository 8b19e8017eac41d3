import type { Socket } from 'node:net';
import type { Clock } from '../../src/base/clock.ts';
import { silentLogger } from '../../src/base/logger.ts';
import type { Replica } from '../../src/replica/replica.ts';
import { type Credential, createCredentials } from '../../src/server/access/credentials.ts';
import { createConnectionHost } from '../../src/server/clients/client-port.ts';
import { Connection } from '../../src/server/clients/connection.ts';
import { ConnectionSet } from '../../src/server/clients/connection-set.ts';
import { type ClientLimits, DEFAULT_CLIENT_LIMITS } from '../../src/server/sharing/limits.ts';
import type { NodeSocket } from './socket.ts';

/** A node's client port without the listening socket: the production connection code on simulated sockets. */
export interface ClientDoor {
  accept(socket: NodeSocket): void;
  /** See `ClientPort`. */
  leave(isLeaving: boolean): void;
  /**
   * Replies to the requests already received, then closes all connections. If that takes too long, it calls `giveUp`,
   * which must fail all of the replica's pending requests.
   */
  stop(giveUp: () => void): Promise<void>;
}

/** @param logins the content of `authFile`, with one character per byte; null for none */
export function openClientDoor(
  clock: Clock,
  replica: Replica,
  differing: Partial<ClientLimits>,
  logins: readonly Credential[] | null,
): ClientDoor {
  const clients = new ConnectionSet();
  const limits = { ...DEFAULT_CLIENT_LIMITS, ...differing };
  const port = { host: 'simulated', port: 11211, version: '0.0.0', storeBytesMax: 0, logger: silentLogger };
  const host = createConnectionHost(
    { ...port, clock, replica, ...(logins && { credentials: createCredentials(logins) }) },
    limits,
    clients,
  );
  return {
    accept(socket) {
      clients.add(new Connection(socket as unknown as Socket, host, host.protocols.clientPort));
      replica.onClientConnected();
    },
    leave: (isLeaving) => clients.setLeaving(isLeaving),
    stop: (giveUp) => clients.drainAndCloseAll(clock, limits, giveUp, false),
  };
}
