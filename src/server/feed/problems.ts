import { type MissingPeer, reasonOf } from '../../transport/link-problems.ts';

/**
 * What is wrong in a cluster, from what its nodes say of themselves. `raftkv status` and the live view name the same
 * problems.
 */

/** Alerts have the same limits: deploy/prometheus/raftkv.rules.yml. */
const LAG_ENTRIES_MAX = 10_000;
const CERTIFICATE_DAYS_MIN = 14;
const STORE_USAGE_RATIO_MAX = 0.9;
const DAY_MS = 24 * 3600 * 1000;

interface NodeReport {
  readonly id: number;
  /** Why it cannot serve; empty if it can. */
  readonly reason: string;
  /** What it says of the cluster. If the reason is among this, it is not named again. */
  readonly reported: readonly string[];
  readonly isRecovering: boolean;
  /** Null if it recovers its log. */
  readonly appliedIndex: number | null;
  /** Null without TLS. */
  readonly certificateExpiryMs: number | null;
}

/** `commitIndex` is the newest that any node knows. Up to `lagMax` entries behind it are no problem. */
export function problemsOfNode(
  report: NodeReport,
  commitIndex: number,
  nowMs: number,
  lagMax = LAG_ENTRIES_MAX,
): string[] {
  const { id, reason, reported, isRecovering, appliedIndex, certificateExpiryMs } = report;
  const problems: string[] = [];
  if (reason !== '' && !reported.includes(reason)) problems.push(`node ${id} is not ready: ${reason}`);
  // Such a node of 0.1.0 says that it is ready.
  if (isRecovering && reason === '') problems.push(`node ${id} has no vote until it has received all data`);
  const lag = appliedIndex === null ? 0 : commitIndex - appliedIndex;
  if (lag > lagMax) problems.push(`node ${id} is ${lag} log entries behind`);
  const days = certificateExpiryMs === null ? Number.POSITIVE_INFINITY : (certificateExpiryMs - nowMs) / DAY_MS;
  if (days <= 0) problems.push(`the certificate of node ${id} has expired`);
  else if (days < CERTIFICATE_DAYS_MIN)
    problems.push(`the certificate of node ${id} expires in ${days.toFixed(1)} days`);
  return problems;
}

export function problemsOfStore(storeBytes: number, storeBytesMax: number): string[] {
  const usageRatio = storeBytes / storeBytesMax;
  return usageRatio > STORE_USAGE_RATIO_MAX
    ? [`the store is ${Math.floor(usageRatio * 100)} % full; a full store refuses writes`]
    : [];
}

interface NodeConnectivity {
  readonly id: number;
  readonly peersConnected: readonly number[];
  /** Nodes of 0.1.0 do not report this. */
  readonly peersMissing?: readonly MissingPeer[] | undefined;
}

/** Between nodes that both answer; one that does not is named already. */
export function missingLinks(nodes: readonly NodeConnectivity[]): string[] {
  return nodes.flatMap((node) =>
    nodes
      .filter(({ id }) => id > node.id)
      .filter((other) => !(node.peersConnected.includes(other.id) && other.peersConnected.includes(node.id)))
      .map((other) => {
        const reasons = [...connectionProblems(other.id, node), ...connectionProblems(node.id, other)];
        return `nodes ${node.id} and ${other.id} are not connected with each other${reasonOf(reasons)}`;
      }),
  );
}

const connectionProblems = (id: number, { peersMissing = [] }: NodeConnectivity) =>
  peersMissing.filter((peer) => peer.id === id);
