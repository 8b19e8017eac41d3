import type { NodeConfig } from '../../config/schema.ts';
import type { StatusBody } from '../../server/admin/admin-port.ts';
import { describeServer, type OperatorAccess, readCheckedStatus, requestAdmin } from './admin-client.ts';
import {
  allFailedError,
  type FailedNode,
  failureOf,
  findMistake,
  type Mistake,
  NOT_A_NODE,
  type NodeFailure,
} from './node-failure.ts';

/** Fetches the nodes' statuses from their admin ports, and determines which cluster id they have. */

/** Status request timeout. A slower node is effectively unreachable, and a user is waiting. */
const RESPONSE_TIMEOUT_MS = 2_000;

/** A node to query. Its address comes from `cluster.json` or from the cluster's membership. */
export type StatusTarget = Pick<NodeConfig, 'id' | 'host' | 'clientPort' | 'adminPort'>;

/** A response counts only if it is valid for this node and cluster. */
export type NodeReport = {
  readonly node: StatusTarget;
  /** The node's wall clock, from the `Date` header of its response. */
  readonly serverTimeMs?: number;
} & (
  | { readonly response: StatusBody; readonly failure: null }
  | { readonly response: null; readonly failure: NodeFailure }
);

export function fetchAllStatuses(access: OperatorAccess, nodes: readonly StatusTarget[]): Promise<NodeReport[]> {
  return Promise.all(nodes.map((node) => fetchStatus(access, node)));
}

/** Fetches one node's status from its admin port. Never rejects: failures are recorded in the report. */
export async function fetchStatus(access: OperatorAccess, node: StatusTarget): Promise<NodeReport> {
  try {
    const response = await requestAdmin(access, node, { path: '/status', msMax: RESPONSE_TIMEOUT_MS });
    const status = await readCheckedStatus(response, access);
    if (typeof status.replica !== 'object') throw new Error(NOT_A_NODE);
    if (status.nodeId !== node.id) throw new Error(describeServer(status));
    return { node, response: status, failure: null, serverTimeMs: Date.parse(response.headers.date ?? '') || 0 };
  } catch (error) {
    return { node, response: null, failure: failureOf(error, RESPONSE_TIMEOUT_MS) };
  }
}

/** Returns the mistake because of which no node sent its status. */
export function findStatusMistake(reports: readonly NodeReport[]): Mistake | undefined {
  return reports.every(hasFailed) ? findMistake(reports) : undefined;
}

/** @throws RaftkvError with the code from `findStatusMistake` */
export function requireStatusAccess(reports: readonly NodeReport[]): void {
  if (findStatusMistake(reports)) throw allFailedError(reports.filter(hasFailed));
}

export function hasFailed(report: NodeReport): report is NodeReport & FailedNode {
  return report.failure !== null;
}

export function filterByClusterId(reports: readonly NodeReport[], clusterId: string): readonly NodeReport[] {
  return reports.filter(({ response }) => (response?.replica?.clusterId ?? '') === clusterId);
}

/**
 * Picks the cluster id to report on, preferring one with a leader, then the most common. Nodes in one configuration can
 * have data directories from different clusters, which know nothing about each other.
 */
export function mainClusterId(reports: readonly NodeReport[]): string {
  const ids = new Set(reports.map(({ response }) => response?.replica?.clusterId ?? ''));
  const weightOf = (clusterId: string) => {
    const same = filterByClusterId(reports, clusterId);
    const hasLeader = same.some(({ response }) => response?.replica?.leader);
    return (clusterId === '' ? 0 : same.length) + (hasLeader ? reports.length : 0);
  };
  return [...ids].sort((a, b) => weightOf(b) - weightOf(a))[0] ?? '';
}
