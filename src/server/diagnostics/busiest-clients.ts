import type { Clock } from '../../base/clock.ts';

/** Finds the clients that send the most, by comparing each connection's counters at two points in time. */

/** Long enough to even out batching, and short enough to wait for. */
export const TRAFFIC_SAMPLE_MS = 1000;
/** A flood comes from a few clients. */
const CLIENTS_MAX = 10;

export interface Traffic {
  requests: number;
  writes: number;
  receivedBytes: number;
}

export interface CountedConnection {
  /** Since the connection was opened. */
  readonly traffic: Readonly<Traffic>;
  readonly remoteAddress: string;
  readonly user: { readonly name: string } | null;
}

/** What one user sent from one host during the sample. */
export interface ClientTraffic extends Traffic {
  /** The address and port of the busiest connection. */
  readonly client: string;
  readonly user: string | null;
  /** The number of connections that sent anything. */
  connections: number;
}

/**
 * Resolves with the busiest clients, ordered by requests. It misses connections that close during the sample.
 * @param connections a live collection of the open connections
 */
export async function sampleBusiestClients(
  connections: Iterable<CountedConnection>,
  clock: Pick<Clock, 'after'>,
): Promise<ClientTraffic[]> {
  const before = new Map(Array.from(connections, (connection) => [connection, { ...connection.traffic }]));
  await new Promise<void>((resolve) => clock.after(TRAFFIC_SAMPLE_MS, resolve));
  const active = Array.from(connections, (connection) => {
    const increase = (name: keyof Traffic) => connection.traffic[name] - (before.get(connection)?.[name] ?? 0);
    return { connection, requests: increase('requests'), writes: increase('writes'), bytes: increase('receivedBytes') };
  }).filter(({ requests, bytes }) => requests + bytes > 0);
  const clients = new Map<string, ClientTraffic>();
  for (const { connection, requests, writes, bytes } of active.sort(byRequests)) {
    const client = connection.remoteAddress;
    const user = connection.user?.name ?? null;
    const group = `${client.slice(0, client.lastIndexOf(':'))} ${user}`;
    const sum = clients.get(group) ?? { client, user, connections: 0, requests: 0, writes: 0, receivedBytes: 0 };
    clients.set(group, sum);
    sum.connections++;
    sum.requests += requests;
    sum.writes += writes;
    sum.receivedBytes += bytes;
  }
  // A client that floods with large values sends few requests.
  const all = [...clients.values()];
  const largest = all.toSorted((a, b) => b.receivedBytes - a.receivedBytes).slice(0, CLIENTS_MAX / 2);
  return [...new Set([...largest, ...all.sort(byRequests)])].slice(0, CLIENTS_MAX).sort(byRequests);
}

const byRequests = (a: { requests: number }, b: { requests: number }) => b.requests - a.requests;
