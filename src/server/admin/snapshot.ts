import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Clock } from '../../base/clock.ts';
import { RaftkvError } from '../../base/errors.ts';
import type { Logger } from '../../base/logger.ts';
import type { Backup, Replica } from '../../replica/replica.ts';
import { targetOf } from './request-target.ts';
import { errorResponse, responseFromError, sendResponse } from './responses.ts';

/**
 * `GET /snapshot` downloads a backup file that contains every write acknowledged before the request. `GET
 * /snapshot?stale` downloads this node's applied state without contacting a quorum, and the file is marked as stale.
 *
 * A backup writes the whole store to disk, so the replica takes only one at a time. Requests that arrive in the
 * meantime share the next backup, because the current one may lack writes acknowledged before they arrived. A backup is
 * abandoned once no request is waiting for one.
 *
 * Downloads have no overall timeout. A client is disconnected only if it stops reading.
 */

/**
 * Limit on distinct snapshots being downloaded. Each keeps its file, and so its disk space, until its downloads end.
 */
const CONCURRENT_SNAPSHOTS_MAX = 2;
/** A client that does not read a chunk within this time is disconnected, so that the snapshot file can be released. */
const STALLED_DOWNLOAD_TIMEOUT_MS = 60_000;
/**
 * Each download holds one chunk in memory. Even a slow network can transfer a chunk within
 * `STALLED_DOWNLOAD_TIMEOUT_MS`.
 */
const CHUNK_BYTES = 64 * 1024;

/** Creates the handler for `GET /snapshot`. */
export function createSnapshotHandler(cluster: string, clock: Clock, logger: Logger) {
  const backups = new Set<Backup>();
  /** Responses that are still waiting for their backup to be taken. */
  const waiting = new Set<ServerResponse>();
  /** Counts the distinct snapshots being downloaded, plus the one being taken, if any. */
  const countActiveSnapshots = () =>
    new Set(Array.from(backups, ({ info }) => info.index)).size + Math.min(1, waiting.size);
  return async (
    replica: Pick<Replica, 'backup'>,
    request: IncomingMessage,
    response: ServerResponse,
  ): Promise<void> => {
    if (countActiveSnapshots() >= CONCURRENT_SNAPSHOTS_MAX) {
      const rejection = errorResponse(
        429,
        `too many snapshot downloads: ${CONCURRENT_SNAPSHOTS_MAX} snapshots are already being downloaded from this node`,
        'Try again later, or use another node.',
      );
      return sendResponse(response, rejection);
    }
    const stale = targetOf(request).query.get('stale') ?? 'false';
    const isStale = /^(|1|true)$/i.test(stale);
    if (!isStale && !/^(0|false)$/i.test(stale))
      return sendResponse(
        response,
        errorResponse(400, '`stale` must be true or false', 'Omit it for a current backup.'),
      );
    waiting.add(response);
    response.once('close', () => waiting.delete(response));
    let backup: Backup | null = null;
    try {
      backup = await replica
        .backup({ isWanted: () => waiting.size > 0, isStale })
        .finally(() => waiting.delete(response));
      backups.add(backup);
      if (response.destroyed) return;
      writeHead(response, backup, cluster);
      const { sentBytes, hasStalled, isComplete } = await streamBackup(backup, response, clock);
      if (isComplete) return;
      const reason = hasStalled
        ? `the client read nothing for ${STALLED_DOWNLOAD_TIMEOUT_MS / 1000} s`
        : 'the connection was lost';
      const reader = request.socket.remoteAddress;
      logger.warn({ reader, sentBytes, bytes: backup.info.byteLength }, `a backup download was interrupted: ${reason}`);
    } catch (error) {
      if (response.destroyed) return;
      if (!response.headersSent)
        return sendResponse(response, responseFromError(error instanceof RaftkvError ? 503 : 500, error));
      logger.warn({ err: error }, 'a snapshot download failed');
      // Abort the response, so that the client cannot mistake a partial file for a complete one.
      response.destroy();
    } finally {
      if (backup !== null) {
        backups.delete(backup);
        backup.release();
      }
    }
  };
}

export function writeHead(response: ServerResponse, { info }: Backup, cluster: string): void {
  response.writeHead(200, {
    'content-type': 'application/octet-stream',
    'content-length': info.byteLength,
    'content-disposition': `attachment; filename="${cluster}-${info.index}.snapshot"`,
    'x-raftkv-cluster': cluster,
    'x-raftkv-index': info.index,
    'x-raftkv-term': info.term,
  });
}

/** Writes the backup to the response. Resolves once all bytes are handed to the kernel or the client is gone. */
export async function streamBackup(backup: Backup, response: ServerResponse, clock: Clock) {
  const { byteLength } = backup.info;
  let sentBytes = 0;
  let hasStalled = false;
  let isComplete = false;
  response.once('finish', () => {
    isComplete = true;
  });
  const onStalled = () => {
    hasStalled = true;
    response.destroy();
  };
  while (sentBytes < byteLength && !response.destroyed) {
    const chunk = await backup.read(sentBytes, Math.min(CHUNK_BYTES, byteLength - sentBytes));
    if (chunk.length === 0) throw new Error(`the snapshot ends at byte ${sentBytes} of ${byteLength}`);
    if (!response.write(chunk)) await waitForEvent(response, 'drain', clock, onStalled);
    if (!response.destroyed) sentBytes += chunk.length;
  }
  if (!response.destroyed) {
    response.end();
    await waitForEvent(response, 'finish', clock, onStalled);
  }
  return { sentBytes, hasStalled, isComplete };
}

/**
 * Resolves when `event` fires or the connection closes. Calls `onStalled` if neither happens within
 * `STALLED_DOWNLOAD_TIMEOUT_MS`.
 */
export function waitForEvent(
  response: ServerResponse,
  event: 'drain' | 'finish',
  clock: Clock,
  onStalled: () => void,
): Promise<void> {
  return new Promise((resolve) => {
    if (response.destroyed) return resolve();
    const cancel = clock.after(STALLED_DOWNLOAD_TIMEOUT_MS, onStalled);
    const finish = () => {
      cancel();
      response.off(event, finish);
      response.off('close', finish);
      resolve();
    };
    response.once(event, finish);
    response.once('close', finish);
  });
}
