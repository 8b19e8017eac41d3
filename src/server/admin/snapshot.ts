import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Clock } from '../../base/clock.ts';
import { RaftkvError } from '../../base/errors.ts';
import type { Logger } from '../../base/logger.ts';
import type { Backup, Replica } from '../../replica/replica.ts';
import { errorResponse, responseFromError, send } from './answers.ts';

/**
 * `GET /snapshot`: everything that had been acknowledged before the request, as one file. `GET /snapshot?stale`: what
 * this node has applied, without asking a quorum; the file is marked as such.
 *
 * A backup writes the whole store to the disk. So the replica takes only one at a time, and those who ask meanwhile
 * share the next one, because the present one may lack what was acknowledged before they asked. It is abandoned when
 * nobody waits for one any more.
 *
 * A download takes as long as the line needs. Only a reader that takes nothing any more is dropped.
 */

/** Each keeps its file, and with it room on the disk, until it is read. */
const SNAPSHOTS_MAX = 2;
/** A reader that does not take a piece for this long is gone, and must not keep the file. */
const STALLED_MS_MAX = 60_000;
/** One is in memory per download. Any line carries so much in that time. */
const CHUNK_BYTES = 64 * 1024;

/** Returns what answers `GET /snapshot`. */
export function createSnapshotHandler(cluster: string, clock: Clock, logger: Logger) {
  const backups = new Set<Backup>();
  /** Those who have no backup yet. */
  const waiting = new Set<ServerResponse>();
  /** How many snapshots are read or taken. */
  const countActiveSnapshots = () =>
    new Set(Array.from(backups, ({ info }) => info.index)).size + Math.min(1, waiting.size);
  return async (
    replica: Pick<Replica, 'backup'>,
    request: IncomingMessage,
    response: ServerResponse,
  ): Promise<void> => {
    if (countActiveSnapshots() >= SNAPSHOTS_MAX) {
      const rejection = errorResponse(
        429,
        `too many snapshot downloads: ${SNAPSHOTS_MAX} snapshots are being read on this node`,
        'Try again later, or ask another node.',
      );
      return send(request, response, rejection);
    }
    const isStale = new URLSearchParams(request.url?.split('?', 2)[1]).has('stale');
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
      const reason = hasStalled ? `its reader took nothing for ${STALLED_MS_MAX / 1000} s` : 'the connection was lost';
      const reader = request.socket.remoteAddress;
      logger.warn({ reader, sentBytes, bytes: backup.info.byteLength }, `a backup was not sent to its end: ${reason}`);
    } catch (error) {
      if (response.destroyed) return;
      if (!response.headersSent)
        return send(request, response, responseFromError(error instanceof RaftkvError ? 503 : 500, error));
      logger.warn({ err: error }, 'a snapshot download failed');
      // Abort the response, so that no client takes the part for the whole.
      response.destroy();
    } finally {
      if (backup !== null) {
        backups.delete(backup);
        backup.release();
      }
    }
  };
}

function writeHead(response: ServerResponse, { info }: Backup, cluster: string): void {
  response.writeHead(200, {
    'content-type': 'application/octet-stream',
    'content-length': info.byteLength,
    'content-disposition': `attachment; filename="${cluster}-${info.index}.snapshot"`,
    'x-raftkv-cluster': cluster,
    'x-raftkv-index': info.index,
    'x-raftkv-term': info.term,
  });
}

/** Returns when the system has all bytes, or the reader is gone. */
async function streamBackup(backup: Backup, response: ServerResponse, clock: Clock) {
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

/** Resolves with the event, or when the other end is gone. */
function waitForEvent(
  response: ServerResponse,
  event: 'drain' | 'finish',
  clock: Clock,
  onStalled: () => void,
): Promise<void> {
  return new Promise((resolve) => {
    if (response.destroyed) return resolve();
    const cancel = clock.after(STALLED_MS_MAX, onStalled);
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
