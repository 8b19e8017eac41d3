import type { IncomingMessage } from 'node:http';
import { RaftkvError } from '../../base/errors.ts';
import { bytesText } from '../../base/format.ts';
import { terminalProgressLine } from '../terminal/progress-line.ts';
import { type OperatorAccess, requestChecked } from './admin-client.ts';
import { createIdleTimeout, type IdleTimeout } from './idle-timeout.ts';
import { whileResponsive } from './liveness.ts';
import {
  type AdminAddress,
  allFailedError,
  type FailedNode,
  failureOf,
  formatFailures,
  NodeFailure,
} from './node-failure.ts';

/** Downloads a backup from a node's admin port. There is no overall timeout. */

/** A download that makes no progress for this long has failed. */
const IDLE_TIMEOUT_MS = 60_000;

/** The connection broke before the download was complete. The message gives the offset and the cause. */
export class InterruptedDownloadError extends NodeFailure {}

/** Starts a download and returns its chunks. @throws NodeFailure */
async function requestDownload(
  access: OperatorAccess,
  node: AdminAddress,
  path: string,
): Promise<AsyncIterable<Buffer>> {
  const idleTimeout = createIdleTimeout(IDLE_TIMEOUT_MS);
  // The node writes the whole snapshot to its disk before it responds.
  idleTimeout.pause();
  const timeout = { msMax: IDLE_TIMEOUT_MS, signal: idleTimeout.signal };
  const responding = requestChecked(access, node, { path, ...timeout }, timeout);
  return readChunks(await whileResponsive(access, node, idleTimeout.end, responding), idleTimeout);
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
        ? failureOf(error, IDLE_TIMEOUT_MS).message
        : `the output was blocked for ${Math.round(longestPauseMs / 1000)} s, so the node closed the connection`;
    throw new InterruptedDownloadError('silent', `${reason}, after ${receivedBytes} of ${byteLength} bytes`);
  } finally {
    idleTimeout.end();
    line.end();
  }
}

export interface BackupSource {
  readonly access: OperatorAccess;
  /** The nodes to try, in order. */
  readonly nodes: readonly AdminAddress[];
  /** Whether a node may send its own state without confirming it with a majority. */
  readonly isStale: boolean;
}

/**
 * Passes the backup stream to `consume`, failing over to the next node if a download is rejected or interrupted.
 * @throws RaftkvError PEER_UNREACHABLE, ACCESS_REFUSED, WRONG_CLUSTER; errors from `consume` are rethrown, since
 * another node would not help
 */
export async function downloadWithFailover<T>(
  { access, nodes, isStale }: BackupSource,
  consume: (chunks: AsyncIterable<Buffer>, node: AdminAddress) => Promise<T>,
): Promise<{ readonly node: AdminAddress; readonly result: T }> {
  const path = isStale ? '/snapshot?stale' : '/snapshot';
  const failed: FailedNode[] = [];
  for (const node of nodes) {
    try {
      return { node, result: await consume(await requestDownload(access, node, path), node) };
    } catch (error) {
      if (!(error instanceof NodeFailure)) throw error;
      failed.push({ node, failure: error });
    }
  }
  if (failed.some(({ failure }) => failure instanceof InterruptedDownloadError)) throw incompleteBackupError(failed);
  const remedy = isStale
    ? 'Run `raftkv status` to see which nodes are up. If they have lost their data, it lists the steps of a recovery.'
    : 'Run `raftkv status` to see which nodes are up and ready. If the majority is lost, use --stale to back up the data of a single node.';
  throw allFailedError(failed, ['no node could send a snapshot', remedy]);
}

export function incompleteBackupError(failed: readonly FailedNode[]): RaftkvError {
  return new RaftkvError(
    'PEER_UNREACHABLE',
    `the backup download was interrupted:\n${formatFailures(failed)}`,
    "Check the node's log, and run the command again. If the connection keeps breaking, run the command on a node's machine " +
      'and copy the file from there.',
  );
}
