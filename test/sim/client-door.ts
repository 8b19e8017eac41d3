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

/** The client port of one node without the listening socket: shipped connections on simulated sockets. */
export interface ClientDoor {
  accept(socket: NodeSocket): void;
  /** See `ClientPort`. */
  leave(isLeaving: boolean): void;
  /**
   * Answers what has come, then closes all. `giveUp` is called if that takes too long: it must fail all that the
   * replica was asked for.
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
