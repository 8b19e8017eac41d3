import type { IncomingMessage } from 'node:http';
import { RaftkvError } from '../../base/errors.ts';
import { bytesText } from '../../base/format.ts';
import type { NodeConfig } from '../../config/schema.ts';
import { terminalProgressLine } from '../terminal/progress-line.ts';
import {
  type AdminAddress,
  accessDeniedError,
  explainFailure,
  fetchClusterMismatch,
  formatNodeFailure,
  isDenial,
  isFailureBody,
  type Mistake,
  mistakeOf,
  type OperatorAccess,
  readJson,
  requestAdmin,
  unreachableError,
} from './admin-client.ts';
import { createIdleTimeout, type IdleTimeout } from './idle-timeout.ts';

/**
 * Downloads a backup from a node's admin port. There is no overall timeout, only an idle timeout. The node first writes
 * the whole snapshot to its disk and sends nothing meanwhile, so during that phase a successful `/livez` probe counts
 * as activity.
 */

/** A node that shows no activity for this long is considered dead. */
const IDLE_TIMEOUT_MS = 60_000;
const LIVENESS_CHECK_MS = 10_000;

/** The connection broke before the download was complete. The message gives the offset and the cause. */
export class InterruptedDownloadError extends Error {}

/** Starts a download and returns its chunks, or the reason if the node does not send a backup. */
async function requestDownload(
  access: OperatorAccess,
  node: AdminAddress,
  path: string,
): Promise<
  | AsyncIterable<Buffer>
  | {
      readonly reason: string;
      readonly wasReached: boolean;
      readonly isDenied: boolean;
      readonly mistake?: Mistake | undefined;
    }
> {
  const idleTimeout = createIdleTimeout(IDLE_TIMEOUT_MS);
  let mismatch: string | null = null;
  const liveChecks = setInterval(() => {
    void isAlive(access, node).then((alive) => {
      if (alive) idleTimeout.reset();
    });
  }, LIVENESS_CHECK_MS);
  try {
    mismatch = await fetchClusterMismatch(access, node, AbortSignal.timeout(IDLE_TIMEOUT_MS));
    if (mismatch !== null) throw new Error(mismatch);
    const response = await requestAdmin(access, node, { path, signal: idleTimeout.signal });
    if (response.statusCode === 200) return readChunks(response, idleTimeout);
    const reason = await readRejection(response);
    idleTimeout.end();
    return { reason, wasReached: true, isDenied: isDenial(response.statusCode) };
  } catch (error) {
    idleTimeout.end();
    return {
      reason: explainFailure(error, IDLE_TIMEOUT_MS),
      wasReached: false,
      isDenied: false,
      mistake: mismatch === null ? mistakeOf(error) : 'WRONG_CLUSTER',
    };
  } finally {
    clearInterval(liveChecks);
  }
}

async function isAlive(access: OperatorAccess, node: AdminAddress): Promise<boolean> {
  try {
    const response = await requestAdmin({ ...access, login: null }, node, {
      path: '/livez',
      signal: AbortSignal.timeout(LIVENESS_CHECK_MS),
    });
    response.resume();
    return response.statusCode === 200;
  } catch {
    return false;
  }
}

/**
 * Yields the response body and shows progress. Time that the consumer spends between chunks does not count toward the
 * idle timeout.
 * @throws InterruptedDownloadError
 */
async function* readChunks(response: IncomingMessage, idleTimeout: IdleTimeout): AsyncGenerator<Buffer> {
  const byteLength = Number(response.headers['content-length']);
  let receivedBytes = 0;
  let longestPauseMs = 0;
  const line = terminalProgressLine();
  idleTimeout.reset();
  try {
    for await (const chunk of response) {
      idleTimeout.pause();
      receivedBytes += chunk.length;
      line.show('download', `${bytesText(receivedBytes)} of ${bytesText(byteLength)}`);
      const yieldedAtMs = performance.now();
      yield chunk;
      longestPauseMs = Math.max(longestPauseMs, performance.now() - yieldedAtMs);
      idleTimeout.reset();
    }
  } catch (error) {
    const reason =
      longestPauseMs < IDLE_TIMEOUT_MS
        ? explainFailure(error, IDLE_TIMEOUT_MS)
        : `the output was blocked for ${Math.round(longestPauseMs / 1000)} s, so the node closed the connection`;
    throw new InterruptedDownloadError(`${reason}, after ${receivedBytes} of ${byteLength} bytes`, { cause: error });
  } finally {
    idleTimeout.end();
    line.end();
  }
}

async function readRejection(response: IncomingMessage): Promise<string> {
  try {
    const body = await readJson(response);
    if (isFailureBody(body)) return body.error;
  } catch {
    // The body is not a raftkv error, so report just the status code.
  }
  return `HTTP status ${response.statusCode}`;
}

export interface BackupSource {
  readonly access: OperatorAccess;
  /** The nodes to try, in order. */
  readonly nodes: readonly NodeConfig[];
  readonly path: string;
}

/**
 * Passes the backup stream to `consume`, failing over to the next node if a download is rejected or interrupted.
 * @throws RaftkvError PEER_UNREACHABLE, ACCESS_REFUSED, WRONG_CLUSTER; errors from `consume` are rethrown, since
 * another node would not help
 */
export async function downloadWithFailover<T>(
  { access, nodes, path }: BackupSource,
  consume: (chunks: AsyncIterable<Buffer>, node: NodeConfig) => Promise<T>,
): Promise<{ readonly node: NodeConfig; readonly result: T }> {
  const failures: string[] = [];
  let wasInterrupted = false;
  let wasDenied = false;
  let mistake: Mistake | undefined;
  let wasReached = false;
  for (const node of nodes) {
    const download = await requestDownload(access, node, path);
    if ('reason' in download) {
      failures.push(formatNodeFailure(node, download.reason));
      wasDenied ||= download.isDenied;
      mistake ??= download.mistake;
      wasReached ||= download.wasReached;
      continue;
    }
    try {
      return { node, result: await consume(download, node) };
    } catch (error) {
      if (!(error instanceof InterruptedDownloadError)) throw error;
      failures.push(formatNodeFailure(node, error.message));
      wasInterrupted = true;
    }
  }
  if (wasInterrupted) throw incompleteBackupError(failures);
  if (mistake && !wasReached) throw unreachableError(failures.join('\n'), mistake);
  if (wasDenied) throw accessDeniedError(failures);
  throw new RaftkvError(
    'PEER_UNREACHABLE',
    `no node could send a snapshot:\n${failures.join('\n')}`,
    'Run `raftkv status` to see which nodes are up and ready. If the majority is lost, use --stale to back up the data of a single node.',
  );
}

export function incompleteBackupError(failures: readonly string[]): RaftkvError {
  return new RaftkvError(
    'PEER_UNREACHABLE',
    `the backup download was interrupted:\n${failures.join('\n')}`,
    "Check the node's log, and run the command again. If the connection keeps breaking, run the command on a node's machine " +
      'and copy the file from there.',
  );
}
