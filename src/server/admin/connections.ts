import type { Server, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { addressOf } from '../../base/tls.ts';

/**
 * Keeps the admin port reachable for probes, however many connections others hold open. An orchestrator would otherwise
 * kill a healthy node.
 *
 *   new connection ─▶ all taken? the longest idle one makes room ─▶ request ─▶ answered: a probe always, others
 *                                                                              within a limit
 */

/** Probes, scrapers and a curious operator; not a service port. */
const CONNECTIONS_MAX = 64;
/** Requests other than probes that are being answered. The rest of the connections are always idle, or about to be. */
const REQUESTS_MAX = 48;

interface Connection {
  /** Address and port of the client. */
  readonly key: string;
  readonly socket: Socket;
  /** Being answered, probes not counted. */
  activeRequests: number;
}

/** Counts a request until its answer is sent or its connection closed. Returns false if too many are being answered. */
export type TryStartRequest = (socket: Socket, response: ServerResponse) => boolean;

export function limitConnections(server: Server): TryStartRequest {
  /** By `key`. The one that was idle for longest comes first. */
  const connections = new Map<string, Connection>();

  const add = (socket: Socket) => {
    const key = addressOf(socket);
    connections.set(key, { key, socket, activeRequests: 0 });
    socket.once('close', () => {
      if (connections.get(key)?.socket === socket) connections.delete(key);
    });
  };
  server.prependListener('connection', (socket: Socket) => {
    const idle = connections.size < CONNECTIONS_MAX ? undefined : pickConnectionToEvict([...connections.values()]);
    if (idle !== undefined) {
      connections.delete(idle.key);
      idle.socket.destroy();
    }
    add(socket);
  });
  // With TLS, this socket takes over the connection.
  server.on('secureConnection', add);

  return (socket, response) => {
    const connection = connections.get(addressOf(socket));
    let totalActive = 0;
    for (const { activeRequests: requests } of connections.values()) totalActive += requests;
    // Undefined: it has been closed, so the answer goes nowhere.
    if (connection === undefined || totalActive >= REQUESTS_MAX) return false;
    connection.activeRequests++;
    response.once('close', () => {
      connection.activeRequests--;
      const { key } = connection;
      if (connections.get(key) !== connection) return;
      connections.delete(key);
      connections.set(key, connection);
    });
    return true;
  };
}

/** Of the client with the most idle connections, so that one that floods the port shuts out no other. */
function pickConnectionToEvict(connections: readonly Connection[]): Connection | undefined {
  const byClient = new Map<string, Connection[]>();
  for (const connection of connections) {
    if (connection.activeRequests > 0) continue;
    const client = connection.socket.remoteAddress ?? '';
    byClient.set(client, [...(byClient.get(client) ?? []), connection]);
  }
  const [largestGroup] = [...byClient.values()].sort((a, b) => b.length - a.length);
  return largestGroup?.[0];
}
