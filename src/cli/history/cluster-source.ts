import { type Source, SourceError, type SourceNode, type Survey } from '../../archive/source.ts';
import type { Config } from '../../config/schema.ts';
import { CLUSTER_ID_HEADER, decodeLogFrames } from '../../server/admin/log-frames.ts';
import { type OperatorAccess, requestAdmin } from '../admin/admin-client.ts';
import { createIdleTimeout } from '../admin/idle-timeout.ts';
import { whileResponsive } from '../admin/liveness.ts';
import { discoverMembers } from '../admin/members.ts';
import { type AdminAddress, failureOf, formatNodeFailure } from '../admin/node-failure.ts';
import { findStatusMistake, mainClusterId, type NodeReport } from '../admin/node-status.ts';

/** Reads a cluster's log and snapshots through the nodes' admin ports. */

/** Time spent by the consumer does not count. */
interface Timeouts {
  /** For the response headers. */
  readonly firstMsMax: number;
  /** Between two chunks. */
  readonly idleMsMax: number;
  /** Without heartbeats, only probes can tell a busy node from a frozen one. */
  readonly hasHeartbeats: boolean;
}

/** A log stream has a heartbeat every second. */
const LOG_TIMEOUTS: Timeouts = { firstMsMax: 5_000, idleMsMax: 5_000, hasHeartbeats: true };
const STORED_SNAPSHOT_TIMEOUTS: Timeouts = { firstMsMax: 60_000, idleMsMax: 60_000, hasHeartbeats: false };
/** A node sends nothing while it writes a new snapshot. This is enough for the largest store on a slow disk. */
const NEW_SNAPSHOT_TIMEOUTS: Timeouts = { ...STORED_SNAPSHOT_TIMEOUTS, firstMsMax: 30 * 60_000 };

/**
 * Creates a source that starts with the configured nodes and then tracks the membership, so it keeps working after
 * members are replaced or moved.
 */
export function createClusterSource(
  config: Config,
  access: OperatorAccess,
  onReports?: (reports: readonly NodeReport[]) => void,
): Source {
  let reports: readonly NodeReport[] = [];
  return {
    async survey() {
      reports = await discoverMembers(config, access, reports);
      onReports?.(reports);
      return surveyOf(access, reports);
    },
  };
}

function surveyOf(access: OperatorAccess, reports: readonly NodeReport[]): Survey {
  const clusterId = mainClusterId(reports);
  const nodes: SourceNode[] = [];
  const failures: string[] = [];
  let leaderTimeMs = 0;
  for (const { node, response, failure, serverTimeMs = 0 } of reports) {
    const replica = response?.replica;
    if (!replica || replica.clusterId === '' || replica.clusterId !== clusterId) {
      const reason = replica?.clusterId ? `it has the cluster id ${replica.clusterId}` : 'it is starting or empty';
      failures.push(formatNodeFailure(node, failure?.message ?? reason));
      continue;
    }
    if (replica.role === 'leader') leaderTimeMs = serverTimeMs;
    const { commitIndex, appliedIndex, firstLogIndex, lastLogIndex, snapshotIndex } = replica;
    const get = (path: string, signal: AbortSignal, timeouts: Timeouts) =>
      download({ access, node, clusterId, path, signal }, timeouts);
    nodes.push({
      ...{ id: node.id, isLeader: replica.role === 'leader' },
      ...{ commitIndex, appliedIndex, firstLogIndex, lastLogIndex, snapshotIndex },
      streamLog: (fromIndex, signal) =>
        withSourceErrors(decodeLogFrames(get(`/log?from=${fromIndex}`, signal, LOG_TIMEOUTS))),
      downloadSnapshot: (which, signal) =>
        which === 'stored'
          ? get('/snapshot/stored', signal, STORED_SNAPSHOT_TIMEOUTS)
          : get('/snapshot', signal, NEW_SNAPSHOT_TIMEOUTS),
    });
  }
  return { clusterId, nodes, failures, mistake: findStatusMistake(reports), leaderTimeMs };
}

interface Download {
  readonly access: OperatorAccess;
  readonly node: AdminAddress;
  readonly clusterId: string;
  readonly path: string;
  readonly signal: AbortSignal;
}

async function* download({ access, node, clusterId, path, signal }: Download, timeouts: Timeouts) {
  const { firstMsMax, idleMsMax, hasHeartbeats } = timeouts;
  const request = new AbortController();
  const abort = () => request.abort();
  let msMax = firstMsMax;
  const timeout = createIdleTimeout(msMax);
  for (const each of [signal, timeout.signal]) each.addEventListener('abort', abort);
  try {
    signal.throwIfAborted();
    const responding = requestAdmin(access, node, { path, msMax: firstMsMax, signal: request.signal });
    const response = await (hasHeartbeats ? responding : whileResponsive(access, node, abort, responding));
    // A new snapshot has no such header, but every snapshot is checked by its content.
    const found = response.headers[CLUSTER_ID_HEADER] ?? clusterId;
    if (found !== clusterId) throw new Error(`it has the cluster id ${found}`);
    msMax = idleMsMax;
    timeout.reset(msMax);
    for await (const chunk of response) {
      timeout.pause();
      yield chunk as Buffer;
      timeout.reset(msMax);
    }
  } catch (error) {
    const { status, message } = failureOf(timeout.signal.aborted ? timeout.signal.reason : error, msMax);
    throw new SourceError(status === 204 ? 'it has no snapshot' : message);
  } finally {
    signal.removeEventListener('abort', abort);
    timeout.end();
  }
}

/** A corrupt frame is a failure of this node's connection, so another node may do better. */
async function* withSourceErrors<T>(items: AsyncIterable<T>): AsyncGenerator<T> {
  try {
    yield* items;
  } catch (error) {
    throw error instanceof SourceError ? error : new SourceError(failureOf(error, LOG_TIMEOUTS.idleMsMax).message);
  }
}
