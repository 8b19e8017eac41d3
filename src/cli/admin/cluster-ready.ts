import { setTimeout as pause } from 'node:timers/promises';
import type { CauseCode } from '../../base/cause.ts';
import { hasCode } from '../../server/feed/phase.ts';
import { findMissingConnections, type Problem } from '../../server/feed/problems.ts';
import { printError } from '../terminal/output.ts';
import { isDenied } from './node-failure.ts';
import type { NodeReport } from './node-status.ts';
import { findStatusMistake } from './node-status.ts';

/** `raftkv status --wait`: waits until the cluster has its full fault tolerance, so that a node can be restarted. */

interface ClusterState {
  readonly reports: readonly NodeReport[];
  readonly members: readonly number[] | null;
  readonly leader: number;
  /** What was committed when the nodes were first queried. */
  readonly commitIndex: number;
  readonly healthProblems: readonly Problem[];
}

/**
 * Waiting resolves none of these, and their effects look like progress, such as a node that is about to get its data.
 */
const ROOT_CAUSE_CODES: readonly CauseCode[] = ['clusterIdMismatch', 'overlookedData'];

const POLL_INTERVAL_MS = 250;
/** How often to report what the command is waiting for. An ordinary restart is over before the first report. */
const NOTICE_INTERVAL_MS = 5_000;

/** Returns the last state seen. Gives up at once if access is denied, because waiting would not change that. */
export async function waitUntilReady<State extends ClusterState>(
  collect: () => Promise<State>,
  seconds: number,
  isStrict: boolean,
): Promise<{ readonly overview: State; readonly isOk: boolean }> {
  const startMs = performance.now();
  for (let noticeAtMs = NOTICE_INTERVAL_MS; ; await pause(POLL_INTERVAL_MS)) {
    const overview = await collect();
    const problems = isStrict ? overview.healthProblems.map(({ text }) => text) : [];
    const [obstacle] = [...findObstacles(overview), ...problems];
    if (obstacle === undefined || isDenied(findStatusMistake(overview.reports)))
      return { overview, isOk: obstacle === undefined };
    const elapsedMs = performance.now() - startMs;
    if (elapsedMs >= seconds * 1000) {
      printError(`Gave up after ${seconds} s: ${obstacle}`);
      return { overview, isOk: false };
    }
    if (elapsedMs < noticeAtMs) continue;
    printError(`Waiting: ${obstacle}`);
    noticeAtMs = elapsedMs + NOTICE_INTERVAL_MS;
  }
}

/** Not every health problem is an obstacle: a rolling restart is how an operator raises a limit that was reached. */
function findObstacles(state: ClusterState): string[] {
  const { reports, members, leader, healthProblems } = state;
  const ofMembers = reports.filter(({ node }) => members?.includes(node.id) ?? true);
  const replicas = ofMembers.flatMap(({ node, response }) =>
    response?.replica ? [{ id: node.id, ...response.replica }] : [],
  );
  const unqueried = (members ?? []).filter((id) => !reports.some(({ node }) => node.id === id));
  return [
    ...healthProblems.filter(({ code }) => hasCode(ROOT_CAUSE_CODES, code)).map(({ text }) => text),
    // The other nodes' problems usually follow from an unreachable node, so it comes before them.
    ...ofMembers.flatMap(({ node, response, failure }) =>
      response ? [] : [`node ${node.id} is unreachable: ${failure.message}`],
    ),
    ...unqueried.map((id) => `the address of node ${id} is unknown`),
    ...ofMembers.flatMap(({ response }) => (response && findNodeObstacle(response, state)) || []),
    ...(leader === 0 ? ['the cluster has no leader'] : []),
    ...findMissingConnections(replicas).map(({ text }) => text),
  ];
}

/** Returns an empty string if a quorum can rely on this node. */
function findNodeObstacle(response: NonNullable<NodeReport['response']>, state: ClusterState): string {
  const { nodeId: id, ready, reason, replica, certificateExpiryMs } = response;
  if (!ready || replica === null) return `node ${id} is not ready: ${reason}`;
  if (replica.lifecycle !== 'normal') return `node ${id} cannot vote until it has received all data`;
  if (replica.appliedIndex < state.commitIndex)
    return `node ${id} is ${state.commitIndex - replica.appliedIndex} log entries behind`;
  if (replica.memberChange) return `membership change in progress: ${replica.memberChange}`;
  // Its connections still work, but a restarted node could not open new ones.
  if (certificateExpiryMs !== null && certificateExpiryMs <= Date.now())
    return `the certificate of node ${id} has expired, or its CA has`;
  return replica.replicaProblem;
}
