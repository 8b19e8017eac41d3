import { RaftkvError } from '../../../base/errors.ts';
import { countText } from '../../../base/format.ts';
import { printable } from '../../../base/printable.ts';
import { withAnyNode } from '../../admin/any-node.ts';
import { readStats, type ServerAccess } from '../../admin/text-connection.ts';
import { formatTable } from '../../terminal/output.ts';

/** Adds up each user's connections and subscriptions over all nodes. */

export interface UserUsage {
  readonly user: string;
  readonly connections: number;
  readonly busiestNodeConnections: number;
  /** Per node; null without a limit. */
  readonly connectionsMax: number | null;
  readonly subscriptions: number;
}

/** Leaves out the nodes that are down, are too old, or do not let this user see the others. */
export async function readUserUsage(nodes: readonly ServerAccess[]): Promise<UserUsage[]> {
  const replies = await Promise.all(nodes.map(readUserStats));
  const names = new Set(replies.flatMap((stats) => [...stats.keys()].map((key) => key.slice(0, key.lastIndexOf(':')))));
  const users = [...names].sort().map((name) => {
    const valuesOf = (field: string) => replies.flatMap((stats) => stats.get(`${name}:${field}`) ?? []).map(Number);
    const sumOf = (field: string) => valuesOf(field).reduce((sum, value) => sum + value, 0);
    const limits = valuesOf('max_connections');
    return {
      user: decodeURIComponent(name),
      connections: sumOf('connections'),
      busiestNodeConnections: Math.max(...valuesOf('connections')),
      connectionsMax: limits.length === 0 ? null : Math.min(...limits),
      subscriptions: sumOf('subscriptions'),
    };
  });
  return users.sort((a, b) => b.connections - a.connections);
}

async function readUserStats(node: ServerAccess): Promise<ReadonlyMap<string, string>> {
  try {
    return await withAnyNode([node], (server) => readStats(server, 'stats users'));
  } catch (error) {
    if (error instanceof RaftkvError) return new Map();
    throw error;
  }
}

export function describeUsers(users: readonly UserUsage[]): string {
  const rows = users.map(({ user, connections, busiestNodeConnections, connectionsMax, subscriptions }) => [
    printable(user),
    countText(connections),
    countText(busiestNodeConnections),
    connectionsMax === null ? 'none' : countText(connectionsMax),
    countText(subscriptions),
  ]);
  return formatTable([['USER', 'CONNECTIONS', 'BUSIEST NODE', 'LIMIT PER NODE', 'SUBSCRIPTIONS'], ...rows], 1);
}
