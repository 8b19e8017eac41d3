import type { Server, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { connectionKeyOf } from '../../base/tls.ts';

/**
 * Connection and request limits that keep the admin port reachable for probes, no matter how many connections other
 * clients hold open. Otherwise an orchestrator could kill a healthy node.
 *
 * At the connection limit, a new connection evicts an idle one. Probe requests are always served; other requests are
 * subject to a concurrency limit.
 */

/** Enough for probes, metrics scrapers and a few operators. The admin port carries no application traffic. */
const CONNECTIONS_MAX = 64;
/**
 * Limit on concurrent requests, excluding probes. It is below `CONNECTIONS_MAX`, so there is always a connection that
 * can be evicted.
 */
const CONCURRENT_REQUESTS_MAX = 48;

interface Connection {
  /** Address and port of the client. */
  readonly key: string;
  readonly socket: Socket;
  /** Number of requests in progress on this connection, excluding probes. */
  activeRequests: number;
}

/**
 * Counts a request as in progress until its response is sent or its connection closes. Returns false if the request
 * limit has been reached.
 */
export type TryStartRequest = (socket: Socket, response: ServerResponse) => boolean;

export function limitConnections(server: Server): TryStartRequest {
  /** Open connections by `key`, least recently used first. */
  const connections = new Map<string, Connection>();

  const add = (socket: Socket) => {
    const key = connectionKeyOf(socket);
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
  // With TLS, requests arrive on the TLS socket, so it replaces the raw socket in the map.
  server.on('secureConnection', add);

  return (socket, response) => {
    const connection = connections.get(connectionKeyOf(socket));
    let totalActive = 0;
    for (const { activeRequests } of connections.values()) totalActive += activeRequests;
    // An unknown connection has already been closed, so no response could be delivered.
    if (connection === undefined || totalActive >= CONCURRENT_REQUESTS_MAX) return false;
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

/**
 * Returns the longest-idle connection of the client that has the most idle connections, so that a client flooding the
 * port cannot lock out others.
 */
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
