import { type CauseCode, describeNotAdded, distinctCauses } from '../../base/cause.ts';
import { formatReasonSuffix, type MissingPeer } from '../../transport/connection-problems.ts';
import { hasCode, type Membership, NO_MEMBERSHIP_CODES } from './phase.ts';
import type { NodeSample } from './types.ts';

/** Words and assembles the health problems, for both `raftkv status` and the live view. */

/** These thresholds match the alerts in deploy/prometheus/raftkv.rules.yml. */
const LAG_ENTRIES_MAX = 10_000;
const CERTIFICATE_DAYS_MIN = 14;
const STORE_USAGE_RATIO_MAX = 0.9;
const DAY_MS = 24 * 3600 * 1000;

/** A `Cause` from any node. Another version may send no code, or one that this version does not know. */
export interface Problem {
  readonly code: string;
  readonly text: string;
}

export const problemOf = (code: CauseCode, text: string): Problem => ({ code, text });

/** What a node says about itself, in its sample or its status. Only readiness is known while it loads its log. */
export interface HealthReport
  extends Pick<NodeSample, 'reason'>,
    Partial<Pick<NodeSample, 'role' | 'healthProblem' | 'healthProblemCode' | 'appliedIndex' | 'certificateExpiryMs'>> {
  /** A node that is ready has none. */
  readonly reasonCode?: string | undefined;
  readonly leader?: number | null;
  readonly warnings?: readonly string[];
  readonly warningCodes?: readonly string[] | undefined;
  readonly full?: readonly string[] | undefined;
  readonly peersMissing?: readonly MissingPeer[] | undefined;
}

export interface CheckedNode {
  readonly id: number;
  readonly membership: Membership;
  /** Null if the node is unreachable. */
  readonly report: HealthReport | null;
  /** Why the node is unreachable; may be empty. */
  readonly failure: string;
  /** Whether the reader is told elsewhere that the node is receiving the data. */
  readonly isExplained?: boolean;
  /** How many entries the node may be behind. */
  readonly lagEntriesMax?: number | undefined;
}

interface ClusterFacts {
  readonly hasLeader: boolean;
  /** The node that the reader takes "this node" to mean, if any. */
  readonly seenBy?: number;
  /** The highest known to any node. */
  readonly commitIndex: number;
  readonly storeUsageRatio: number;
  readonly nowMs: number;
}

/** The causes whose sentences call the reporting node "this node". */
const FIRST_PERSON_CODES: readonly CauseCode[] = ['notAdded', 'awaitingLeader', 'nodeListConflict'];

/** Words a node's cause in the light of what the node itself may not know: its membership, and the leader. */
export function wordCause(
  cause: Problem,
  { id, membership }: Pick<CheckedNode, 'id' | 'membership'>,
  hasLeader: boolean,
): Problem {
  const { code } = cause;
  const feelsOutside = hasCode(NO_MEMBERSHIP_CODES, code);
  const notAdded = problemOf('notAdded', describeNotAdded('this node', id, hasLeader));
  const waiting = problemOf('catchingUp', `node ${id} is waiting for the data`);
  switch (membership) {
    case 'outside':
      return feelsOutside ? notAdded : cause;
    case 'unknown':
      return code === 'notAdded' ? notAdded : cause;
    case 'learner':
      return feelsOutside || code === 'bootstrapping' ? waiting : cause;
    case 'voter':
      return code === 'notAdded' ? waiting : cause;
  }
}

export const reasonOf = ({ reason, reasonCode = '' }: HealthReport): Problem => ({ code: reasonCode, text: reason });

export const warningsOf = ({ warnings = [], warningCodes = [] }: HealthReport): Problem[] =>
  warnings.map((text, i) => ({ code: warningCodes[i] ?? '', text }));

/** A member whose data belongs to another cluster. */
export type ForeignNode = { readonly id: number } & (
  | { readonly clusterId: string }
  /** Why the node refuses connections, which names both cluster ids. */
  | { readonly refusal: string }
);

/**
 * Names the foreign nodes first. Each of their peers reports the same mismatch, without knowing which side has a
 * leader.
 */
export function withForeignNodes(
  reported: readonly Problem[],
  foreign: readonly ForeignNode[],
  leader: number,
): Problem[] {
  return [
    ...foreign.map((node) => problemOf('clusterIdMismatch', describeForeignNode(node, leader))),
    ...reported.filter(({ code }) => foreign.length === 0 || code !== 'clusterIdMismatch'),
  ];
}

/** Only a leader can rebuild an emptied node. Even then, the node's data may be the data that the operator wants. */
function describeForeignNode(node: ForeignNode, leader: number): string {
  const { id } = node;
  const cause =
    'clusterId' in node
      ? `node ${id} belongs to a different cluster (cluster id ${node.clusterId}) and is not participating`
      : `node ${id} belongs to a different cluster and is not participating: ${node.refusal}`;
  const guide = 'see docs/guides/troubleshooting.md, "Cluster id mismatch"';
  if (leader === 0) return `${cause}; ${guide}`;
  return (
    `${cause}. First decide whose data to keep: node ${leader} may lack writes of node ${id}, or have started empty. ` +
    `To give node ${id} the data of node ${leader}, stop node ${id}, move its data directory away, and start it; ${guide}`
  );
}

export function findHealthProblems(nodes: readonly CheckedNode[], facts: ClusterFacts): Problem[] {
  // A node opens its peer port only after it has loaded its log.
  const responding = nodes.flatMap(({ id, report, isExplained }) =>
    report?.role && !isExplained ? { ...report, id } : [],
  );
  const isStoreFull = nodes.some(({ report }) => report?.full?.includes('store'));
  return distinctCauses([
    ...nodes.flatMap((node) => findNodeProblems(node, facts)),
    ...(isStoreFull ? [] : findStoreProblems(facts.storeUsageRatio)),
    ...findMissingConnections(responding),
  ]);
}

function findNodeProblems(node: CheckedNode, { hasLeader, seenBy, commitIndex, nowMs }: ClusterFacts): Problem[] {
  const { id, report, failure, isExplained, lagEntriesMax = LAG_ENTRIES_MAX } = node;
  if (report === null)
    return isExplained ? [] : [problemOf('unreachable', `node ${id} is unreachable${failure && `: ${failure}`}`)];
  const { role, healthProblem = '', healthProblemCode = '', appliedIndex = commitIndex } = report;
  const own = wordCause({ code: healthProblemCode, text: healthProblem }, node, hasLeader);
  const isOfOtherNode = id !== seenBy && hasCode(FIRST_PERSON_CODES, own.code);
  const attributed = isOfOtherNode ? { ...own, text: `node ${id} reports: ${own.text}` } : own;
  const certificate = findCertificateProblems(id, report.certificateExpiryMs ?? null, nowMs);
  // Until a node has heard from the leader, its health problem only says what it is waiting for.
  if (isExplained) return role === 'uninitialized' || !report.leader ? certificate : [attributed, ...certificate];
  const problems = [attributed];
  const reason = wordCause(reasonOf(report), node, hasLeader);
  if (reason.text !== '' && reason.text !== own.text)
    problems.push({ ...reason, text: `node ${id} is not ready: ${reason.text}` });
  if (reason.text === '' && role === 'recovering')
    problems.push(problemOf('catchingUp', `node ${id} cannot vote until it has received all data`));
  const lag = commitIndex - appliedIndex;
  if (lag > lagEntriesMax)
    problems.push(problemOf('lagging', `node ${id} is ${lag} log ${lag === 1 ? 'entry' : 'entries'} behind`));
  return [...problems, ...certificate];
}

function findCertificateProblems(id: number, expiryMs: number | null, nowMs: number): Problem[] {
  const days = expiryMs === null ? Number.POSITIVE_INFINITY : (expiryMs - nowMs) / DAY_MS;
  if (days >= CERTIFICATE_DAYS_MIN) return [];
  const state = days <= 0 ? 'has expired, or its CA has' : `expires in ${days.toFixed(1)} days, or its CA does`;
  return [problemOf('certificateExpiry', `the certificate of node ${id} ${state}`)];
}

function findStoreProblems(usageRatio: number): Problem[] {
  const text = `the store is ${Math.floor(usageRatio * 100)}% full; a full store rejects writes`;
  return usageRatio > STORE_USAGE_RATIO_MAX ? [problemOf('nearlyFull', text)] : [];
}

type NodeConnectivity = Pick<HealthReport, 'peersMissing'> & { readonly id: number };

/**
 * Reports pairs of responding nodes of which one misses the other. Absence from `peersConnected` proves nothing: a node
 * lists only the members that it knows of, and a new one knows none until it has its snapshot.
 */
export function findMissingConnections(nodes: readonly NodeConnectivity[]): Problem[] {
  const missing = (id: number, { peersMissing = [] }: NodeConnectivity) =>
    peersMissing.filter((peer) => peer.id === id);
  return nodes.flatMap((node) =>
    nodes.flatMap((other) => {
      const reasons = other.id > node.id ? [...missing(other.id, node), ...missing(node.id, other)] : [];
      const text = `nodes ${node.id} and ${other.id} are not connected to each other${formatReasonSuffix(reasons)}`;
      return reasons.length === 0 ? [] : [problemOf('notConnected', text)];
    }),
  );
}
