import { systemClock, systemRandom } from '../../base/clock.ts';
import { RaftkvError } from '../../base/errors.ts';
import { createSender, type GracefulSender } from '../../client/nodes/failover.ts';
import { onFirstInterruption } from '../terminal/signals.ts';
import { withAnyNode } from './any-node.ts';
import { credentialSettingsOf } from './client-access.ts';
import { createVerifyingDial } from './cluster-check.ts';
import { readStats, type ServerAccess } from './text-connection.ts';

/** What `copy`, `import` and `undo` share. Each has its own rules for conflicts. */

/** Long enough for a command to survive the restart of a node. */
const TARGET_TIMEOUT_MS = 60_000;

const NODE_TIMEOUT_MS = 3_000;

/** @param onSession receives the name of each client session, which is empty if the cluster offers none */
export function connectNodes(nodes: readonly ServerAccess[], onSession?: (session: string) => void): GracefulSender {
  return createSender({
    nodes: nodes.map(({ address }) => address),
    ...credentialSettingsOf(nodes),
    timeoutMs: TARGET_TIMEOUT_MS,
    nodeTimeoutMs: NODE_TIMEOUT_MS,
    clock: systemClock,
    random: systemRandom,
    hasSession: true,
    ...(onSession && { onSession }),
    dial: createVerifyingDial(nodes),
    isOperator: true,
  });
}

/**
 * Reads the size limits, the store's size and the time from a running node, because the operator's configuration file
 * and clock may differ from the cluster's.
 * @throws RaftkvError see `withAnyNode`
 */
export function readLimits(nodes: readonly ServerAccess[]) {
  return withAnyNode(nodes, async (server) => {
    const stats = await readStats(server, 'stats');
    const settings = await readStats(server, 'stats settings');
    return {
      storeBytes: Number(stats.get('bytes')),
      storeBytesMax: Number(stats.get('limit_maxbytes')),
      itemBytesMax: Number(settings.get('item_size_max')),
      nowMs: Number(stats.get('time')) * 1000,
    };
  });
}

/**
 * Runs `write` with a signal that the first SIGINT, SIGTERM or SIGHUP aborts, so that the writes in flight can finish
 * and the summary is exact. The process then dies by that signal, or immediately by a second one.
 * @throws whatever `write` throws, with a remedy if the store or a quota is full
 */
export async function runBulkWrite<Result>(write: (signal: AbortSignal) => Promise<Result>): Promise<Result> {
  const stop = new AbortController();
  const unwatch = onFirstInterruption(() => stop.abort());
  try {
    return await write(stop.signal);
  } catch (error) {
    throw explainFullStore(error);
  } finally {
    unwatch();
  }
}

function explainFullStore(error: unknown): unknown {
  if (!(error instanceof RaftkvError)) return error;
  if (error.code === 'QUOTA_EXCEEDED')
    return new RaftkvError(error.code, error.message, `${error.remedy} Then run the command again.`);
  if (error.reason !== 'STORE_FULL') return error;
  const remedy =
    'Other clients cannot store items either. Raise limits.storeBytesMax on all nodes, or remove items. Then run ' +
    'the command again.';
  return new RaftkvError('REQUEST_REFUSED', 'the store is full (limits.storeBytesMax)', remedy, error);
}
