import type { NodeConfig } from '../../config/schema.ts';
import type { StatusBody } from '../../server/admin/admin-port.ts';
import {
  accessDeniedError,
  clusterMismatch,
  explainFailure,
  formatNodeFailure,
  isBody,
  isDenial,
  isFailureBody,
  type Mistake,
  mistakeOf,
  NOT_A_NODE,
  type OperatorAccess,
  requestAdminJson,
  unreachableError,
} from './admin-client.ts';

/** Fetches the nodes' statuses from their admin ports, and determines which cluster id they have. */

/** Status request timeout. A slower node is effectively unreachable, and a user is waiting. */
const RESPONSE_TIMEOUT_MS = 2_000;

/** A node to query. Its address comes from `cluster.json` or from the cluster's membership. */
export type StatusTarget = Pick<NodeConfig, 'id' | 'host' | 'clientPort' | 'adminPort'>;

export interface NodeReport {
  readonly node: StatusTarget;
  /** Null if the node was unreachable or its response was not valid for this node and cluster. */
  readonly response: StatusBody | null;
  /** Why the request failed; empty on success. */
  readonly failure: string;
  /** Set if the node responded, but denied access. */
  readonly isDenied?: boolean;
  readonly mistake?: Mistake | undefined;
  /** The node's wall clock, from the `Date` header of its response. */
  readonly serverTimeMs?: number;
}

export function fetchAllStatuses(access: OperatorAccess, nodes: readonly StatusTarget[]): Promise<NodeReport[]> {
  return Promise.all(nodes.map((node) => fetchStatus(access, node)));
}

/** Fetches one node's status from its admin port. Never rejects: failures are recorded in the report. */
export async function fetchStatus(access: OperatorAccess, node: StatusTarget): Promise<NodeReport> {
  const failed = (failure: string): NodeReport => ({ node, response: null, failure });
  try {
    const request = { path: '/status', msMax: RESPONSE_TIMEOUT_MS };
    const { status, body, serverTimeMs } = await requestAdminJson(access, node, request);
    if (status !== 200 && isFailureBody(body)) return { ...failed(body.error), isDenied: isDenial(status) };
    if (!isBody<StatusBody>(body, 'cluster', 'nodeId', 'replica') || typeof body.replica !== 'object')
      return failed(NOT_A_NODE);
    const mismatch = await clusterMismatch(body, access);
    if (mismatch !== null) return { ...failed(mismatch), mistake: 'WRONG_CLUSTER' };
    if (body.nodeId !== node.id) return failed(`the server is node ${body.nodeId} of cluster ${body.cluster}`);
    return { node, response: body, failure: '', serverTimeMs };
  } catch (error) {
    return { ...failed(explainFailure(error, RESPONSE_TIMEOUT_MS)), mistake: mistakeOf(error) };
  }
}

/** Whether nodes are running, but none of them lets this user see its status. */
export function isStatusDenied(reports: readonly NodeReport[]): boolean {
  return reports.every(({ response }) => response === null) && reports.some(({ isDenied }) => isDenied);
}

/** @throws RaftkvError ACCESS_REFUSED if `isStatusDenied`; WRONG_CLUSTER, TLS_REFUSED */
export function requireStatusAccess(reports: readonly NodeReport[]): void {
  if (reports.some(({ response }) => response !== null)) return;
  const failures = reports.map(({ node, failure }) => formatNodeFailure(node, failure));
  const mistake = findMistake(reports);
  if (mistake) throw unreachableError(failures.join('\n'), mistake);
  if (isStatusDenied(reports)) throw accessDeniedError(failures);
}

/** A node that denies access was reached, so its denial explains more than another node's mistake. */
export function findMistake(failures: readonly Pick<NodeReport, 'mistake' | 'isDenied'>[]): Mistake | undefined {
  return failures.some(({ isDenied }) => isDenied) ? undefined : failures.find(({ mistake }) => mistake)?.mistake;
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
