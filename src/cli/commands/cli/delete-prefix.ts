import { settleAll } from '../../../base/abort.ts';
import { bytesText, countText, formatCountWithNoun } from '../../../base/format.ts';
import { rejectWildcardPrefix } from '../../../base/wildcard-prefix.ts';
import type { Config } from '../../../config/schema.ts';
import { STORE_OVERHEAD_BYTES_PER_ITEM } from '../../../kv/items/store.ts';
import { base64Key } from '../../../memcached/encoding.ts';
import { loadOperatorAccess } from '../../admin/admin-client.ts';
import { withAnyNode } from '../../admin/any-node.ts';
import { connectNodes, runBulkWrite } from '../../admin/bulk-write.ts';
import { listInCluster, listOnNode } from '../../admin/listing-pages.ts';
import { newestStatus } from '../../admin/members.ts';
import { fetchAllStatuses } from '../../admin/node-status.ts';
import type { ServerAccess } from '../../admin/text-connection.ts';
import { revertCommand, sessionIdOf } from '../../history/undo-commands.ts';
import { detailedExitCodeOf, EXIT_OUTCOME_UNKNOWN } from '../../terminal/exit-codes.ts';
import { describeError, EXIT_USAGE, keyText, printError } from '../../terminal/output.ts';
import { createDelayedProgressLine } from '../../terminal/progress-line.ts';
import type { StoreResult } from './store-commands.ts';
import { formatKey } from './words.ts';

/**
 * `delete --prefix`: counts the items, asks for confirmation, and deletes them one page at a time. The deletes use a
 * client session of their own, so that `raftkv undo` can select exactly them.
 */

export interface PrefixDeletion {
  /** A latin1 string (one character per byte), not empty. */
  readonly prefix: string;
  readonly nodes: readonly ServerAccess[];
  readonly cluster: string;
  /** Absent on an application's machine. */
  readonly configFile?: string | undefined;
  /** Returns undefined if this user cannot find out. */
  readClusterTimeMs(): Promise<number | undefined>;
  /** Null if there is no terminal to ask on. */
  readonly confirm: ((question: string) => Promise<boolean>) | null;
  readonly signal: AbortSignal;
}

interface Matches {
  items: number;
  bytes: number;
  lastKey: string;
}

const DENIED_REMEDY = 'Pass a prefix that this user may write, or connect as another user.';

/** @throws RaftkvError see `withAnyNode`, but only before anything is deleted */
export async function deletePrefix(job: PrefixDeletion): Promise<StoreResult> {
  const { prefix, cluster, confirm, signal } = job;
  const matches = await countMatches(job);
  const unchanged = (text: string): StoreResult => {
    return { text, json: { done: false, matched: matches.items, deleted: 0, undoCommand: null }, isSuccess: false };
  };
  if (signal.aborted) return unchanged('nothing was deleted');
  if (matches.items === 0) {
    rejectWildcardPrefix(keyText(prefix));
    return unchanged('not found');
  }
  const amount = `${formatCountWithNoun(matches.items, 'item')} (${bytesText(matches.bytes)})`;
  printError(`Cluster ${cluster} has ${amount} with the prefix ${formatKey(prefix)}`);
  if (confirm === null)
    return { ...unchanged('nothing was deleted; pass --yes to confirm'), detailedExitCode: EXIT_USAGE };
  if (!(await confirm('Delete all items with this prefix?'))) return unchanged('nothing was deleted');
  const { deleted, problem, failure, undoCommand } = await deleteMatches(job, matches);
  if (problem !== '') printError(problem);
  const undo = undoCommand === null ? '' : `; to undo this, run:\n  ${undoCommand}`;
  return {
    text: `deleted ${formatCountWithNoun(deleted, 'item')}${deleted === 0 ? '' : undo}`,
    json: { done: problem === '', matched: matches.items, deleted, undoCommand },
    isSuccess: problem === '',
    ...(problem !== '' && { detailedExitCode: deleted === 0 ? detailedExitCodeOf(failure) : EXIT_OUTCOME_UNKNOWN }),
  };
}

/** Unlike the deletion, which waits for a node to restart, this fails quickly if the cluster is down. */
async function countMatches({ nodes, prefix, signal }: PrefixDeletion): Promise<Matches> {
  const matches = { items: 0, bytes: 0, lastKey: '' };
  const progress = createDelayedProgressLine();
  await withAnyNode(nodes, async (server) => {
    for await (const entries of listOnNode(server, { prefix, flags: 's', after: matches.lastKey }, DENIED_REMEDY)) {
      for (const { key, valueBytes } of entries) {
        matches.items++;
        matches.bytes += key.length + valueBytes + STORE_OVERHEAD_BYTES_PER_ITEM;
        matches.lastKey = key;
      }
      progress.show('count', `counting: ${formatCountWithNoun(matches.items, 'item')}`);
      if (signal.aborted) break;
    }
  }).finally(progress.end);
  return matches;
}

/** The returned `problem` says why items remain, and is empty if none do. */
async function deleteMatches(job: PrefixDeletion, { items, lastKey }: Matches) {
  const sinceMs = await job.readClusterTimeMs();
  const sessions = new Set<number | null>();
  const sender = connectNodes(job.nodes, (name) => sessions.add(sessionIdOf(name)));
  const progress = createDelayedProgressLine();
  let deleted = 0;
  let failure: unknown;
  const deleteKey = async (key: string) => {
    const { line } = await sender.send([], Buffer.from(`md ${base64Key(key)} b\r\n`), 'once');
    if (line === 'HD') deleted++;
  };
  const problem = await runBulkWrite(async (interrupted) => {
    for await (const page of listInCluster(sender, { prefix: job.prefix })) {
      if (interrupted.aborted || job.signal.aborted) return 'Interrupted. Run the command again to delete the rest.';
      await settleAll(page.entries.filter(({ key }) => key <= lastKey).map(({ key }) => deleteKey(key)));
      progress.show('delete', `deleting: ${countText(deleted)} of ${formatCountWithNoun(items, 'item')}`);
      // Stopping at the last counted key avoids chasing an application that keeps appending keys.
      if (page.lastKey >= lastKey) break;
    }
    for await (const { entries } of listInCluster(sender, { prefix: job.prefix }))
      if (entries.length > 0) return 'New items have this prefix. Stop their writer, and run the command again.';
    return '';
  }).catch((error: unknown) => {
    failure = error;
    return describeError(error);
  });
  progress.end();
  await sender.close();
  return {
    deleted,
    problem,
    failure,
    undoCommand: revertCommand(job.configFile === undefined ? {} : { config: job.configFile }, sinceMs, sessions),
  };
}

/** Only the admin port reports the exact cluster time, and a user of `cli` may have no access to it. */
export async function fetchClusterTimeMs(config: Config | null): Promise<number | undefined> {
  if (config === null) return undefined;
  const access = await loadOperatorAccess(config).catch(() => null);
  return access === null ? undefined : newestStatus(await fetchAllStatuses(access, config.nodes))?.clusterTimeMs;
}
