import { sortedIds } from '../../base/format.ts';
import type { Config } from '../../config/schema.ts';
import type { ReplicaStatus } from '../../replica/replica.ts';
import type { NodeStatus } from '../../server/feed/reading.ts';
import { UsageError } from '../terminal/output.ts';
import { loadOperatorAccess, type OperatorAccess } from './admin-client.ts';
import { createMembersClient } from './members-client.ts';
import type { AdminAddress } from './node-failure.ts';
import {
  fetchAllStatuses,
  filterByClusterId,
  mainClusterId,
  type NodeReport,
  type StatusTarget,
} from './node-status.ts';

/** Member discovery: finds the nodes that were added or moved after the configuration file was written. */

/**
 * Fetches the status of every configured node and every member, one report for each id. A node that does not respond
 * is also tried at the address in the cluster's membership. Never rejects.
 * @param previous an earlier result, whose addresses are tried first. Passing it lets a long-running process outlive
 * all of the configured addresses.
 */
export async function discoverMembers(
  config: Config,
  access: OperatorAccess,
  previous: readonly NodeReport[] = [],
): Promise<readonly NodeReport[]> {
  const known = new Map([...config.nodes, ...previous.map(({ node }) => node)].map((node) => [node.id, node]));
  const reports = await fetchAllStatuses(access, [...known.values()]);
  const memberIds = memberIdsOf(newestStatus(reports)) ?? [...known.keys()];
  const isMissing = (id: number) => !reports.some(({ node, response }) => node.id === id && response !== null);
  const logged = memberIds.some(isMissing) ? await fetchLoggedAddresses(config, access, reports) : [];
  const untried = [...logged, ...config.nodes].filter(
    (candidate) => isMissing(candidate.id) && !reports.some(({ node }) => isSameAddress(node, candidate)),
  );
  // Forget a removed member only on a leader's word: the membership of any other node may be outdated.
  const hasLeader = reports.some(isLeader);
  return mergeReports(reports, await fetchAllStatuses(access, untried)).filter(
    ({ node }) => !hasLeader || memberIds.includes(node.id) || config.nodes.some(({ id }) => id === node.id),
  );
}

export interface MissingNode {
  readonly node: number;
  readonly reason: string;
}

/** Returns the members that `discoverMembers` has no report of. A command that means every node must name them. */
export function findUnlocated(reports: readonly NodeReport[]): MissingNode[] {
  return (memberIdsOf(newestStatus(reports)) ?? [])
    .filter((id) => !reports.some(({ node }) => node.id === id))
    .map((node) => ({ node, reason: 'cluster.json does not list it, and no leader has reported its address' }));
}

export function describeMissing({ node, reason }: MissingNode): string {
  return `node ${node} is not included: ${reason}`;
}

/**
 * Returns the node selected with `--node`, which may be any member, or by default the configured nodes.
 * @throws UsageError if the node cannot be found
 */
export async function selectNodes(config: Config, id: number | undefined): Promise<readonly StatusTarget[]> {
  const configured = config.nodes.filter((node) => id === undefined || node.id === id);
  if (configured.length > 0) return configured;
  const known = (await discoverMembers(config, await loadOperatorAccess(config))).map(({ node }) => node);
  const member = known.find((node) => node.id === id);
  if (member !== undefined) return [member];
  const ids = sortedIds(known.map((node) => node.id));
  throw new UsageError(
    `cluster.json does not list node ${id}, and no leader has reported it; the known ${ids.length === 1 ? 'node is' : 'nodes are'} ${ids.join(', ')}`,
  );
}

/** Returns the addresses in the leader's view of the membership, or none if no leader responds. */
async function fetchLoggedAddresses(
  config: Config,
  access: OperatorAccess,
  reports: readonly NodeReport[],
): Promise<StatusTarget[]> {
  const responders = filterByClusterId(reports, mainClusterId(reports))
    .filter(({ response }) => response?.replica?.leader)
    .sort((a, b) => Number(isLeader(b)) - Number(isLeader(a)))
    .map(({ node }) => node);
  try {
    const { members } = await createMembersClient(access, config, responders, 0).view();
    return members.flatMap(({ id, address }) => (address === null ? [] : [{ id, ...address }]));
  } catch {
    return [];
  }
}

function isLeader({ response }: NodeReport): boolean {
  return response?.replica?.role === 'leader';
}

export function isSameAddress(a: AdminAddress, b: AdminAddress): boolean {
  return a.id === b.id && a.host === b.host && a.adminPort === b.adminPort;
}

/** Replaces reports with newer ones, except that a failed request never replaces an existing report. */
export function mergeReports(reports: readonly NodeReport[], newer: readonly NodeReport[]): readonly NodeReport[] {
  const byId = new Map(reports.map((report) => [report.node.id, report]));
  for (const report of newer)
    if (report.response !== null || !byId.has(report.node.id)) byId.set(report.node.id, report);
  return [...byId.values()];
}

/** Returns the most up-to-date status among the nodes that have the main cluster id. */
export function newestStatus(reports: readonly NodeReport[]): NodeStatus | null {
  let newest: NodeStatus | null = null;
  for (const { response } of filterByClusterId(reports, mainClusterId(reports))) {
    const replica = response?.replica;
    if (!replica?.voters) continue;
    const order = newest === null ? 1 : replica.term - newest.term || replica.commitIndex - newest.commitIndex;
    if (order > 0) newest = replica;
  }
  return newest;
}

/** Returns the voters and learners, or null if the node does not know them. */
export function memberIdsOf(status: ReplicaStatus | null): readonly number[] | null {
  return status?.voters.length ? [...status.voters, ...status.learners] : null;
}
