import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Clock } from '../../base/clock.ts';
import { RaftkvError } from '../../base/errors.ts';
import type { Logger } from '../../base/logger.ts';
import type { LogExport } from '../../replica/snapshots/log-export.ts';
import { CLUSTER_ID_HEADER, encodeLogFrame } from './log-frames.ts';
import { targetOf } from './request-target.ts';
import { errorResponse, responseFromError, sendResponse } from './responses.ts';
import { streamBackup, waitForEvent, writeHead } from './snapshot.ts';

/**
 * The two read-only routes that `raftkv archive run` uses:
 *
 *   GET /log?from=INDEX    streams applied, durable entries until the client disconnects (admin/log-frames.ts)
 *   GET /snapshot/stored   downloads the snapshot that is on disk, without taking a new one; 204 if there is none
 *
 * The node keeps no log for a slow reader. If the next entry has been compacted, the stream ends, and a new request for
 * that entry gets a 410. Any other error also ends only the response.
 */

/** Limit on concurrent responses of both routes. Each buffers a frame or pins a snapshot file. */
const CONCURRENT_RESPONSES_MAX = 8;
/** As large as a replication message, so that reading a frame from disk delays clients no more than a follower does. */
const FRAME_BYTES = 1024 * 1024;
/** A stream that has caught up checks for new entries at this interval. Polling adds no work to the write path. */
const POLL_INTERVAL_MS = 100;
/** An idle stream sends an empty frame at this interval, so that both sides notice a dead connection. */
const HEARTBEAT_INTERVAL_MS = 1_000;

type ExportHandler = (log: LogExport, request: IncomingMessage, response: ServerResponse) => Promise<void>;

const TOO_MANY_READERS = errorResponse(
  429,
  `too many readers: this node is already sending ${CONCURRENT_RESPONSES_MAX} log streams or stored snapshots`,
  'Try again later, or use another node.',
);

/** Creates the handlers for `GET /log` and `GET /snapshot/stored`. */
export function createArchivingHandlers(cluster: string, clock: Clock, logger: Logger) {
  let activeResponses = 0;
  const limited =
    (handle: ExportHandler) =>
    async ({ logExport: log }: { logExport: LogExport }, request: IncomingMessage, response: ServerResponse) => {
      if (activeResponses >= CONCURRENT_RESPONSES_MAX) return sendResponse(response, TOO_MANY_READERS);
      activeResponses++;
      try {
        response.setHeader(CLUSTER_ID_HEADER, log.bounds().clusterId);
        await handle(log, request, response);
      } catch (error) {
        if (response.destroyed) return;
        if (!response.headersSent)
          return sendResponse(response, responseFromError(error instanceof RaftkvError ? 503 : 500, error));
        // A node that is stopping ends its streams, which is not worth a warning.
        if (!(error instanceof RaftkvError && error.code === 'BACKUP_INVALID'))
          logger.warn({ err: error }, 'a log stream or snapshot download failed');
        response.destroy();
      } finally {
        activeResponses--;
      }
    };
  return {
    sendLog: limited((log, request, response) => sendLog(log, request, response, clock)),
    sendStoredSnapshot: limited((log, _, response) => sendStoredSnapshot(log, response, cluster, clock)),
  };
}

async function sendLog(log: LogExport, request: IncomingMessage, response: ServerResponse, clock: Clock) {
  const from = targetOf(request).query.get('from') ?? '';
  if (!/^[1-9]\d{0,15}$/.test(from) || !Number.isSafeInteger(Number(from))) {
    const remedy = 'Pass the index of the first entry to send, as in /log?from=1.';
    return sendResponse(response, errorResponse(400, '`from` must be a positive integer', remedy));
  }
  const { firstIndex } = log.bounds();
  if (Number(from) < firstIndex) {
    const problem = `entry ${from} has been compacted; this node's log starts at entry ${firstIndex}`;
    return sendResponse(response, errorResponse(410, problem, 'Use another node, or start from /snapshot/stored.'));
  }
  response.writeHead(200, { 'content-type': 'application/octet-stream' });
  await streamEntries(log, Number(from), response, clock);
  response.end();
}

/** Resolves when the client has disconnected, or the next entry has been compacted. */
async function streamEntries(log: LogExport, fromIndex: number, response: ServerResponse, clock: Clock) {
  let nextIndex = fromIndex;
  let sentAtMs = Number.NEGATIVE_INFINITY;
  let resume = (): void => {};
  // A reader that has left must not keep its slot until the next poll: one command opens several streams in a row.
  response.once('close', () => resume());
  while (!response.destroyed) {
    const { firstIndex, lastIndex } = log.bounds();
    if (nextIndex < firstIndex) return;
    const run = nextIndex <= lastIndex ? await log.read(nextIndex, FRAME_BYTES) : { entries: [], timeMs: 0 };
    if (run.entries.length > 0 || clock.monotonicMs() - sentAtMs >= HEARTBEAT_INTERVAL_MS) {
      nextIndex += run.entries.length;
      sentAtMs = clock.monotonicMs();
      if (!response.write(encodeLogFrame(run))) await waitForEvent(response, 'drain', clock, () => response.destroy());
    }
    // Even a stream that is catching up yields to the event loop after each frame.
    await new Promise<void>((resolve) => {
      resume = resolve;
      if (nextIndex > lastIndex && !response.destroyed) clock.after(POLL_INTERVAL_MS, resolve);
      else clock.endOfIteration(resolve);
    });
  }
}

async function sendStoredSnapshot(log: LogExport, response: ServerResponse, cluster: string, clock: Clock) {
  const snapshot = log.storedSnapshot();
  if (snapshot === null) {
    response.writeHead(204).end();
    return;
  }
  try {
    writeHead(response, snapshot, cluster);
    await streamBackup(snapshot, response, clock);
  } finally {
    snapshot.release();
  }
}
