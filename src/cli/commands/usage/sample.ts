import { setTimeout as pause } from 'node:timers/promises';
import { RaftkvError } from '../../../base/errors.ts';
import { connectNode, replyError } from '../../admin/any-node.ts';
import { type Mistake, mistakeOf, unreachableError } from '../../admin/node-failure.ts';
import { NODE_REMEDIES, readStats, type ServerAccess, type TextConnection } from '../../admin/text-connection.ts';
import { Activity, type ActivityCounts } from './activity.ts';
import type { Scope } from './scan.ts';

/**
 * Samples the cluster's requests with `watch`. A node reports only the reads of its own clients, so every node is
 * watched. Each node applies all writes, so they are taken from just one: the most up to date.
 */

export interface ActivitySample extends ActivityCounts {
  readonly seconds: number;
  /** The ids of the nodes that were watched. */
  readonly nodes: readonly number[];
  /** Says which requests are missing because of a node that could not be watched. */
  readonly warnings: readonly string[];
}

interface WatchedNode {
  readonly id: number;
  readonly server: TextConnection;
  readonly appliedIndex: number;
}

const PROGRESS_INTERVAL_MS = 250;
const DENIED_REMEDY = '--seconds needs read access to all keys. Omit it, or set RAFTKV_AUTH_FILE to another login.';
const WATCHERS_REMEDY = 'Close another `watch` connection, or raise limits.watchersMax.';

/** @throws RaftkvError PEER_UNREACHABLE if no node responds; ACCESS_REFUSED, REQUEST_REFUSED, WRONG_CLUSTER */
export async function sampleActivity(
  nodes: readonly ServerAccess[],
  scope: Scope,
  seconds: number,
  onProgress: (secondsLeft: number) => void,
): Promise<ActivitySample> {
  const activity = new Activity(scope);
  const warnings: string[] = [];
  const servers: TextConnection[] = [];
  let mistake: Mistake | undefined;
  const stop = new AbortController();
  const warnIfUnreachable = (missing: string) => (error: unknown) => {
    if (!(error instanceof RaftkvError) || error.code !== 'PEER_UNREACHABLE') throw error;
    mistake ??= mistakeOf(error);
    if (!stop.signal.aborted) warnings.push(`${missing}: ${error.message}`);
  };
  const open = async (node: ServerAccess): Promise<WatchedNode> => {
    const server = await connectNode(node, nodes);
    servers.push(server);
    const stats = await readStats(server, 'stats');
    return { id: Number(stats.get('node_id')), server, appliedIndex: Number(stats.get('applied_index')) };
  };
  try {
    const opening = nodes.map((node) => open(node).catch(warnIfUnreachable("one node's reads are missing")));
    // Wait for every connection before failing, so that all of them get closed.
    await Promise.allSettled(opening);
    const watched = (await Promise.all(opening)).flatMap((node) => node ?? []);
    if (watched.length === 0)
      throw unreachableError(warnings.join('\n'), mistake, ['no node could be watched', NODE_REMEDIES.connection]);
    const streams = watched
      .toSorted((a, b) => b.appliedIndex - a.appliedIndex)
      .map((node, i) =>
        watchNodeActivity(node, i === 0 ? 'fetchers mutations' : 'fetchers', activity).catch(
          warnIfUnreachable(i === 0 ? 'some writes and reads are missing' : 'some reads are missing'),
        ),
      );
    const startMs = performance.now();
    await Promise.race([countDown(seconds, stop.signal, onProgress), Promise.all(streams)]);
    // The sample ends early once every node has closed its stream.
    const sampledSeconds = Math.min(seconds, Math.ceil((performance.now() - startMs) / 1000));
    return { ...activity.counts(), seconds: sampledSeconds, nodes: watched.map(({ id }) => id), warnings };
  } finally {
    stop.abort();
    for (const server of servers) server.close();
  }
}

/** Runs until the connection closes, and then rejects. */
function watchNodeActivity({ id, server }: WatchedNode, topics: string, activity: Activity): Promise<void> {
  let hasStarted = false;
  server.disableIdleTimeout();
  return server.send(`watch ${topics}\r\n`, (line) => {
    if (hasStarted) activity.addLine(line);
    else if (line === 'OK') hasStarted = true;
    else if (!line.startsWith('WATCHER_TOO_MANY')) throw replyError(line, DENIED_REMEDY);
    else throw new RaftkvError('REQUEST_REFUSED', `node ${id} has too many watchers`, WATCHERS_REMEDY);
    return false;
  });
}

async function countDown(seconds: number, signal: AbortSignal, onProgress: (left: number) => void): Promise<void> {
  const endMs = performance.now() + seconds * 1000;
  for (let leftMs = seconds * 1000; leftMs > 0 && !signal.aborted; leftMs = endMs - performance.now()) {
    onProgress(Math.ceil(leftMs / 1000));
    await pause(Math.min(leftMs, PROGRESS_INTERVAL_MS));
  }
}
