import { formatCountWithNoun, sortedIds } from '../../../base/format.ts';
import { loadConfig, nodeDirectory } from '../../../config/load.ts';
import type { Config } from '../../../config/schema.ts';
import { type BootstrapResult, bootstrapCluster } from '../../../offline/bootstrap.ts';
import { checkEmpty, replaceData, withLockedDirectory } from '../../../offline/directory.ts';
import { bootstrapSettings } from '../../files/bootstrap-settings.ts';
import { type LoadedBackup, readBackup, staleNote } from '../../history/backup-file.ts';
import { type CommonOptions, requireNode } from '../../terminal/options.ts';
import { print } from '../../terminal/output.ts';

/**
 * `raftkv snapshot restore`: creates a cluster with a new cluster id from a backup
 * (docs/internals/design/membership.md, "A restore seeds one node"). The backup is restored to one node, which starts
 * as the only voter. The other nodes start empty, and that node replicates the data to them and promotes them.
 *
 *   verify FILE ─▶ node-N/unfinished: snapshot, empty log after it, meta with the new cluster id ─▶ node-N
 */

export interface SnapshotRestoreOptions extends CommonOptions {
  /** The node to restore to. Defaults to the one with the lowest id. */
  readonly id?: number;
}

/** @throws RaftkvError BACKUP_INVALID, SNAPSHOT_DAMAGED, FORMAT_UNSUPPORTED, DATA_DIR_LOCKED, DATA_DIR_NOT_EMPTY. */
export async function snapshotRestoreCommand(file: string, options: SnapshotRestoreOptions): Promise<void> {
  const { config } = loadConfig({ file: options.config, environment: process.env, flags: options });
  const { id } = requireNode(config, options.id ?? Math.min(...config.nodes.map((node) => node.id)));
  // The other nodes must start empty too. Remote nodes cannot be checked here, but old data is rejected by cluster id.
  for (const node of config.nodes) checkEmpty(nodeDirectory(config, node.id));
  const backup = await readBackup(file);
  const { clusterId, warning } = await restoreNode(config, id, backup);
  const others = sortedIds(config.nodes.map((node) => node.id)).filter((other) => other !== id);
  const what = `${formatCountWithNoun(backup.state.items, 'item')}, as of entry ${backup.head.index}`;
  print(
    `Restored ${what}, into node ${id} of cluster ${config.cluster}, which now has the cluster id ${clusterId}.\n${staleNote(backup.head, backup.state.timeMs)}${warning}${describeNextSteps(id, others)}\n`,
  );
}

function describeNextSteps(id: number, others: readonly number[]): string {
  if (others.length === 0) return 'Start the node.';
  const steps =
    others.length === 1
      ? `Start both nodes. Node ${others[0]} starts with an empty data directory; node ${id} serves once it has joined, replicates the data to it and promotes it to a voter.`
      : `Start all nodes. Nodes ${others.join(', ')} start with empty data directories; node ${id} serves once a majority has joined, replicates the data to them and promotes them to voters.`;
  return `Do not restore on the other ${others.length === 1 ? 'node' : 'nodes'}: a restored node cannot join another.\n${steps}`;
}

function restoreNode(config: Config, id: number, { head, state }: LoadedBackup): Promise<BootstrapResult> {
  const directory = nodeDirectory(config, id);
  const { index, term } = head;
  return withLockedDirectory(directory, async (disk) => {
    // A node may have started since the first check.
    checkEmpty(directory);
    const node = bootstrapSettings(config, id, disk);
    const { result } = await replaceData(disk, directory, (stagingDirectory) =>
      bootstrapCluster(
        { index, term, currentTerm: term, state },
        { ...node, directory: stagingDirectory },
        'withMajority',
      ),
    );
    return result;
  });
}
