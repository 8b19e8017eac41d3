import { formatReasonSuffix, type MissingPeer } from '../../transport/connection-problems.ts';

/**
 * Derives health problems from what the nodes report about themselves. Shared by `raftkv status` and the live view, so
 * that both report the same problems.
 */

/** These thresholds match the alerts in deploy/prometheus/raftkv.rules.yml. */
const LAG_ENTRIES_MAX = 10_000;
const CERTIFICATE_DAYS_MIN = 14;
const STORE_USAGE_RATIO_MAX = 0.9;
const DAY_MS = 24 * 3600 * 1000;

interface NodeReport {
  readonly id: number;
  /** Why the node is not ready; empty if it is ready. */
  readonly reason: string;
  /** The problems and warnings that the node reports itself. If `reason` is among them, it is not repeated. */
  readonly reported: readonly string[];
  readonly isRecovering: boolean;
  /** Null while the node is recovering its log. */
  readonly appliedIndex: number | null;
  /** Null without TLS. */
  readonly certificateExpiryMs: number | null;
}

/**
 * Returns the problems of one node. `commitIndex` is the highest known to any node; lagging behind it by up to `lagMax`
 * entries is not a problem.
 */
export function findNodeProblems(
  report: NodeReport,
  commitIndex: number,
  nowMs: number,
  lagMax = LAG_ENTRIES_MAX,
): string[] {
  const { id, reason, reported, isRecovering, appliedIndex, certificateExpiryMs } = report;
  const problems: string[] = [];
  if (reason !== '' && !reported.includes(reason)) problems.push(`node ${id} is not ready: ${reason}`);
  if (isRecovering && reason === '') problems.push(`node ${id} cannot vote until it has received all data`);
  const lag = appliedIndex === null ? 0 : commitIndex - appliedIndex;
  if (lag > lagMax) problems.push(`node ${id} is ${lag} log entries behind`);
  const days = certificateExpiryMs === null ? Number.POSITIVE_INFINITY : (certificateExpiryMs - nowMs) / DAY_MS;
  if (days <= 0) problems.push(`the certificate of node ${id} has expired, or its CA has`);
  else if (days < CERTIFICATE_DAYS_MIN)
    problems.push(`the certificate of node ${id} expires in ${days.toFixed(1)} days, or its CA does`);
  return problems;
}

export function findStoreProblems(storeBytes: number, storeBytesMax: number): string[] {
  const usageRatio = storeBytes / storeBytesMax;
  return usageRatio > STORE_USAGE_RATIO_MAX
    ? [`the store is ${Math.floor(usageRatio * 100)}% full; a full store rejects writes`]
    : [];
}

interface NodeConnectivity {
  readonly id: number;
  readonly peersConnected: readonly number[];
  readonly peersMissing?: readonly MissingPeer[] | undefined;
}

/**
 * Reports pairs of responding nodes that are not connected to each other. Unreachable nodes are reported separately.
 */
export function findMissingConnections(nodes: readonly NodeConnectivity[]): string[] {
  return nodes.flatMap((node) =>
    nodes
      .filter(({ id }) => id > node.id)
      .filter((other) => !(node.peersConnected.includes(other.id) && other.peersConnected.includes(node.id)))
      .map((other) => {
        const reasons = [...connectionProblems(other.id, node), ...connectionProblems(node.id, other)];
        return `nodes ${node.id} and ${other.id} are not connected to each other${formatReasonSuffix(reasons)}`;
      }),
  );
}

const connectionProblems = (id: number, { peersMissing = [] }: NodeConnectivity) =>
  peersMissing.filter((peer) => peer.id === id);
