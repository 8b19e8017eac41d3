import { setTimeout as pause } from 'node:timers/promises';
import { hostAndPort } from '../../base/addresses.ts';
import { distinctCauses } from '../../base/cause.ts';
import { bytesText, formatCountWithNoun, sortedIds } from '../../base/format.ts';
import { findNode } from '../../config/load.ts';
import type { Config } from '../../config/schema.ts';
import type { ReplicaStatus } from '../../replica/replica.ts';
import type { StatusBody } from '../../server/admin/admin-port.ts';
import type { Resource } from '../../server/feed/capacity.ts';
import { describeNode, type Membership, membershipIn, reportedRoleOf } from '../../server/feed/phase.ts';
import {
  type CheckedNode,
  type ForeignNode,
  findHealthProblems,
  type HealthReport,
  type Problem,
  problemOf,
  reasonOf,
  warningsOf,
  withForeignNodes,
  wordCause,
} from '../../server/feed/problems.ts';
import { describeUpgrade } from '../../server/feed/upgrade.ts';
import { loadOperatorAccess, type OperatorAccess } from '../admin/admin-client.ts';
import { type ConfigOptions, loadClientConfig } from '../admin/client-config.ts';
import { waitUntilReady } from '../admin/cluster-ready.ts';
import { discoverMembers, memberIdsOf, mergeReports, newestStatus } from '../admin/members.ts';
import {
  fetchAllStatuses,
  filterByClusterId,
  mainClusterId,
  type NodeReport,
  requireStatusAccess,
} from '../admin/node-status.ts';
import {
  describeNextStep,
  describeRecoveryAdvice,
  findRecoveryAdvice,
  type RecoveryAdvice,
} from '../admin/recovery-steps.ts';
import { describeRequestIds } from '../admin/request-ids.ts';
import { describeLead, measureSkew } from '../history/clocks.ts';
import { widthOf } from '../terminal/capabilities.ts';
import { fitLine, fitTable } from '../terminal/fit.ts';
import { EXIT_FAILURE, EXIT_OK, jsonText, print } from '../terminal/output.ts';

/**
 * `raftkv status`: shows the state that each node reports. It covers the nodes in `cluster.json`, plus any other
 * members that those nodes know about.
 *
 *   GET /status from every node ─▶ pick the cluster id, membership and leader ─▶ health problems ─▶ table or JSON
 */

export interface StatusOptions extends ConfigOptions {
  readonly json: boolean;
  /** Fail on any health problem, even if the cluster is serving. */
  readonly strict: boolean;
  /** How many seconds to wait for every member to be ready. */
  readonly wait?: number | undefined;
}

interface ClusterOverview {
  readonly cluster: string;
  /** The cluster id of the nodes that have a leader, or else the most common one. Empty if unknown. */
  readonly clusterId: string;
  readonly reports: readonly NodeReport[];
  /** From the most up-to-date report, or the configured nodes if no report lists voters. */
  readonly voters: readonly number[];
  /** Voters and learners; null if no node reported them. */
  readonly members: readonly number[] | null;
  /** Members that the configuration does not list. */
  readonly unlisted: readonly number[];
  /** The leader that a majority of the voters agrees on for the same term; 0 if there is none. */
  readonly leader: number;
  readonly commitIndex: number;
  /** Whether the cluster rejects writes because the store, too many disks, or all connection tables are full. */
  readonly refusesWrites: boolean;
  /** Whether any node's connection table is full. Such a node is ready, so load balancers keep sending it clients. */
  readonly refusesConnections: boolean;
  /** The cluster level, which is its feature version (docs/internals/formats.md); null if no node reported it. */
  readonly level: number | null;
  /** A description of the upgrade in progress; empty if there is none. */
  readonly upgrade: string;
  /** Problems that the nodes report or that follow from comparing their reports, without duplicates. */
  readonly healthProblems: readonly Problem[];
}

/** Returns the exit code. */
export async function statusCommand({ json, strict, wait, ...options }: StatusOptions): Promise<number> {
  const config = await loadClientConfig(options);
  const access = await loadOperatorAccess(config);
  const collect = () => collectOverview(config, access);
  const { overview, isOk } =
    wait === undefined ? assess(await collect(), strict) : await waitUntilReady(collect, wait, strict);
  if (!json) requireStatusAccess(overview.reports);
  const recovery = findRecoveryAdvice(config, overview);
  print(json ? describeAsJson(overview, recovery) : describeAsTable(overview, recovery));
  return isOk ? EXIT_OK : EXIT_FAILURE;
}

/** The cluster must accept connections, reads and writes and, if `isStrict`, have no health problems. */
function assess(overview: ClusterOverview, isStrict: boolean) {
  const { leader, refusesWrites, refusesConnections, healthProblems } = overview;
  const isDegraded = isStrict && healthProblems.length > 0;
  return { overview, isOk: leader !== 0 && !refusesWrites && !refusesConnections && !isDegraded };
}

async function collectOverview(config: Config, access: OperatorAccess): Promise<ClusterOverview> {
  const found = await discoverMembers(config, access);
  const clusterId = mainClusterId(found);
  const newest = newestStatus(found);
  const isListed = (id: number) => config.nodes.some((node) => node.id === id);
  const members = memberIdsOf(newest);
  const unlisted = (members ?? []).filter((id) => !isListed(id));
  const reports = newest === null ? found : await waitForCatchUp(found, newest, access);
  const voters = newest?.voters.length ? newest.voters : config.nodes.map(({ id }) => id);
  const leader = agreedLeader(filterByClusterId(reports, clusterId), voters);
  const rejections = findRejections(filterByClusterId(reports, clusterId), leader);
  const versions = filterByClusterId(reports, clusterId).flatMap(({ node, response }) =>
    response === null ? [] : [{ ...response, ...response.replica, id: node.id }],
  );
  const upgrade = describeUpgrade(versions);
  const state = { voters, members, unlisted, leader, ...rejections, level: newest?.level ?? null, upgrade };
  const overview = { cluster: config.cluster, clusterId, reports, commitIndex: newest?.commitIndex ?? 0, ...state };
  return { ...overview, healthProblems: healthProblemsOf(overview, newest, config) };
}

/**
 * Polls the ready nodes that have not applied `commitIndex` until they catch up or time runs out. This distinguishes a
 * healthy node, which is always a few entries behind, from one that was paused or partitioned and may be gigabytes
 * behind.
 */
async function waitForCatchUp(
  reports: readonly NodeReport[],
  { clusterId, commitIndex }: ReplicaStatus,
  access: OperatorAccess,
): Promise<readonly NodeReport[]> {
  const deadlineMs = performance.now() + CATCH_UP_MS_MAX;
  for (let known = reports; ; ) {
    const lagging = filterByClusterId(known, clusterId).filter(
      ({ response }) => response?.ready && response.replica !== null && response.replica.appliedIndex < commitIndex,
    );
    if (lagging.length === 0 || performance.now() > deadlineMs) return known;
    await pause(POLL_INTERVAL_MS);
    const nodes = lagging.map(({ node }) => node);
    known = mergeReports(known, await fetchAllStatuses(access, nodes));
  }
}

function findRejections(reports: readonly NodeReport[], leader: number) {
  // The leader decides whether too many disks are full, and propagates that to the followers.
  const isLeaderRefusing = reports.some(({ node, response }) => node.id === leader && response?.replica?.refusesWrites);
  const refusesConnections = reports.some(hasFull('connections'));
  const isLockedOut =
    refusesConnections && reports.filter(({ response }) => response?.ready).every(hasFull('connections'));
  return { refusesWrites: isLeaderRefusing || reports.some(hasFull('store')) || isLockedOut, refusesConnections };
}

function hasFull(resource: Resource): (report: NodeReport) => boolean {
  return ({ response }) => response?.replica?.full?.includes(resource) === true;
}

function agreedLeader(reports: readonly NodeReport[], voters: readonly number[]): number {
  const majority = Math.floor(voters.length / 2) + 1;
  const supporters = new Map<string, number>();
  for (const { node, response } of reports) {
    const replica = response?.replica;
    if (!replica || replica.leader === 0 || !voters.includes(node.id)) continue;
    const claim = `${replica.term}/${replica.leader}`;
    const count = (supporters.get(claim) ?? 0) + 1;
    if (count >= majority) return replica.leader;
    supporters.set(claim, count);
  }
  return 0;
}

type ClusterFacts = Omit<ClusterOverview, 'healthProblems'>;

function healthProblemsOf(overview: ClusterFacts, newest: ReplicaStatus | null, config: Config): Problem[] {
  const { clusterId, reports, leader, commitIndex } = overview;
  const nodes = reports.flatMap(({ node: { id }, response, failure }): CheckedNode[] => {
    const membership = membershipOf(id, overview);
    if (membership === 'outside' || foreignClusterId(response, clusterId) !== '') return [];
    // A ready node was given time to catch up.
    const lagEntriesMax = response?.ready ? 0 : undefined;
    const report = response && toHealthReport(response);
    return [{ id, membership, report, failure: failure?.message ?? '', lagEntriesMax }];
  });
  const storeUsageRatio = (newest?.storeBytes ?? 0) / config.limits.storeBytesMax;
  const nowMs = Date.now();
  const { aheadMs } = measureSkew(filterByClusterId(reports, clusterId), nowMs);
  const skew = `${describeLead(aheadMs)}; see docs/guides/troubleshooting.md, "A clock is wrong"`;
  const foreign = findForeignNodes(overview);
  const reported = findHealthProblems(nodes, { hasLeader: leader !== 0, commitIndex, storeUsageRatio, nowMs });
  // A node of another cluster receives no data, although the leader lists it as joining.
  const isChangeBlocked = foreign.some(({ id }) => newest?.learners.includes(id));
  return distinctCauses([
    ...withForeignNodes(reported, foreign, leader),
    ...nodes.flatMap(({ report }) => (report === null ? [] : warningsOf(report))),
    ...findConfigProblems(overview, config),
    ...(newest?.memberChange && !isChangeBlocked
      ? [problemOf('memberChange', `membership change in progress: ${newest.memberChange}`)]
      : []),
    ...(aheadMs > 0 ? [problemOf('clockSkew', skew)] : []),
  ]);
}

function toHealthReport({ replica, ...response }: StatusBody): HealthReport {
  return replica === null ? response : { ...response, ...replica, role: reportedRoleOf(replica) };
}

function membershipOf(id: number, { voters, members }: ClusterFacts): Membership {
  return members === null ? 'unknown' : membershipIn(id, { voters, learners: members });
}

/** Returns an empty string unless the node belongs to a cluster other than `clusterId`. */
function foreignClusterId(response: StatusBody | null, clusterId: string): string {
  const own = response?.replica?.clusterId ?? '';
  return own === clusterId ? '' : own;
}

/** Returns the members whose data belongs to another cluster. */
function findForeignNodes(overview: ClusterFacts): ForeignNode[] {
  return overview.reports
    .map(({ node, response }) => ({ id: node.id, clusterId: foreignClusterId(response, overview.clusterId) }))
    .filter(({ id, clusterId }) => clusterId !== '' && membershipOf(id, overview) !== 'outside');
}

/** Compares the operator's cluster.json with the cluster. */
function findConfigProblems(overview: ClusterFacts, config: Config): Problem[] {
  const { reports, unlisted } = overview;
  const problems = reports.flatMap(({ node: { id, host }, response }) => {
    if (membershipOf(id, overview) === 'outside')
      return problemOf('notAdded', `node ${id} is in cluster.json, but not a member`);
    // A different host means the node responded at its membership address after the configured one failed.
    if (response === null || (findNode(config, id)?.host ?? host) === host) return [];
    return problemOf('addressMismatch', `node ${id} is at ${host}, but cluster.json lists a different host`);
  });
  const text = `not in cluster.json, but ${unlisted.length === 1 ? 'a member' : 'members'}: ${sortedIds(unlisted).join(', ')}`;
  return unlisted.length === 0 ? problems : [...problems, problemOf('nodeListConflict', text)];
}

/**
 * Names the groups of nodes whose files differ. A node that differs from the majority in a login or a grant reports
 * that itself, as a health problem.
 */
function findAccessDifferences(reports: readonly NodeReport[]): string[] {
  const describe = (subject: 'users' | 'passwords' | 'permissions', setting: string) => {
    const groups = new Map<string | null, number[]>();
    for (const { node, response } of reports) {
      const fingerprint = response?.access?.[subject];
      // A node withholds the fingerprint of its passwords from callers without full admin access.
      if (fingerprint === undefined || (fingerprint === null && subject === 'passwords')) continue;
      groups.set(fingerprint, [...(groups.get(fingerprint) ?? []), node.id]);
    }
    if (groups.size <= 1) return [];
    const names = [...groups].map(
      ([fingerprint, ids]) =>
        `${ids.length === 1 ? 'node' : 'nodes'} ${sortedIds(ids).join(', ')}${fingerprint === null ? ` (no ${setting})` : ''}`,
    );
    return [`the ${subject} differ between ${names.join(' and ')}; give all nodes the same ${setting}`];
  };
  const users = describe('users', 'authFile');
  return [
    ...(users.length > 0 ? users : describe('passwords', 'authFile')),
    ...describe('permissions', 'permissionsFile'),
  ];
}

/**
 * These are not health problems, because a node may be distant on purpose, a store may never fill up, and nobody may
 * need HTTP.
 */
function nodeWarnings({ node, response }: NodeReport): string[] {
  return [
    ...(response?.replica?.slowness ? [response.replica.slowness] : []),
    ...(response?.memoryWarning ? [`on node ${node.id}, ${response.memoryWarning}`] : []),
    ...(response?.httpWarning ? [`node ${node.id} is ${response.httpWarning}; give it a free one`] : []),
  ];
}

function describeAsJson(overview: ClusterOverview, recovery: RecoveryAdvice | null): string {
  const { cluster, clusterId, reports, leader, refusesWrites, voters, upgrade } = overview;
  const healthProblems = overview.healthProblems.map(({ text }) => text);
  const healthProblemCodes = overview.healthProblems.map(({ code }) => code);
  const nodes = reports.map(({ node: { id, host, adminPort }, response, failure }) => {
    return { id, host, adminPort, reachable: response !== null, ...(response ?? { error: failure.message }) };
  });
  const serves = leader !== 0;
  const acceptsWrites = serves && !refusesWrites;
  const acceptsConnections = serves && !overview.refusesConnections;
  const state = {
    leader: serves ? leader : null,
    serves,
    acceptsWrites,
    acceptsConnections,
    healthProblems,
    healthProblemCodes,
    upgrade,
  };
  const accessDifferences = findAccessDifferences(reports);
  return jsonText({ cluster, clusterId, ...state, accessDifferences, recovery, voters, nodes });
}

const TABLE_HEADER = [
  'node',
  'clients',
  'role',
  'term',
  'leader',
  'committed',
  'applied',
  'log',
  'snapshot',
  'build',
  'state',
];
const UNKNOWN_CELLS = ['-', '-', '-', '-', '-', '-'];

function describeAsTable(overview: ClusterOverview, recovery: RecoveryAdvice | null): string {
  const { cluster, clusterId, reports, leader, voters, refusesWrites, level, upgrade } = overview;
  const rows = reports.map((report) => nodeTableRow(report, overview));
  const rejected = overview.refusesConnections ? 'new clients' : refusesWrites ? 'writes' : '';
  const lines = [
    ...(clusterId === '' ? [] : [`Cluster id: ${clusterId}${level === null ? '' : `, level ${level}`}.`]),
    leader === 0
      ? `Cluster ${cluster} has no leader that a majority of its ${formatCountWithNoun(voters.length, 'voter')} follows.`
      : `Cluster ${cluster}: node ${leader} leads${rejected === '' ? '' : `, but ${rejected} are rejected`}.`,
    ...describeRequestIds(newestStatus(reports)?.requestIds),
    ...(upgrade === '' ? [] : [`Upgrade: ${upgrade}.`]),
    ...[...findAccessDifferences(reports), ...reports.flatMap(nodeWarnings)].map((warning) => `Warning: ${warning}.`),
    ...overview.healthProblems.map(({ text }) => `Health problem: ${text}`),
  ];
  // A pipe has no width, so scripts always get one row per node.
  const width = widthOf(process.stdout);
  const advice = recovery === null ? describeNextStep(overview, width) : describeRecoveryAdvice(recovery, width);
  return `${fitTable([TABLE_HEADER, ...rows], width)}\n\n${lines.map((line) => fitLine(line, width)).join('\n')}\n${advice}`;
}

function nodeTableRow({ node, response, failure }: NodeReport, overview: ClusterOverview): string[] {
  const membership = membershipOf(node.id, overview);
  const description = describeNode({
    membership,
    isReachable: response !== null,
    role: response?.replica ? reportedRoleOf(response.replica) : null,
    reasonCode: response?.reasonCode,
    followsLeader: Boolean(response?.replica?.leader),
  });
  // The state column already says that a member is unreachable, and why.
  const role = response === null && description.phase !== 'outside' ? '-' : description.label;
  const own = [String(node.id), hostAndPort(node.host, node.clientPort), role];
  if (response === null) return [...own, ...UNKNOWN_CELLS, '-', `unreachable: ${failure.message}`];
  const reason = wordCause(reasonOf(response), { id: node.id, membership }, overview.leader !== 0);
  const state = response.ready ? 'ready' : `not ready: ${reason.text}`;
  const { replica, build } = response;
  if (replica === null) return [...own, ...UNKNOWN_CELLS, build, state];
  return [
    ...own,
    String(replica.term),
    replica.leader === 0 ? '-' : String(replica.leader),
    String(replica.commitIndex),
    String(replica.appliedIndex),
    bytesText(replica.logBytes),
    replica.snapshotting ? 'writing' : replica.snapshotIndex > 0 ? bytesText(replica.snapshotBytes) : '-',
    build,
    state,
  ];
}

/** A node that needs longer to catch up is a health problem: writes would stall if the quorum came to depend on it. */
const CATCH_UP_MS_MAX = 1_000;
const POLL_INTERVAL_MS = 50;
