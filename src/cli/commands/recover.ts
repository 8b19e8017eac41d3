import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { RaftkvError } from '../../base/errors.ts';
import { loadConfig, nodeDirectory } from '../../config/load.ts';
import type { Config } from '../../config/schema.ts';
import { bootstrapCluster } from '../../offline/bootstrap.ts';
import { completeReplacement, replaceData, withLockedDirectory } from '../../offline/directory.ts';
import { examineNode } from '../../offline/examination.ts';
import { recoverState } from '../../offline/recovery.ts';
import type { Disk } from '../../storage/disk/disk.ts';
import { bootstrapSettings } from '../files/bootstrap-settings.ts';
import { type CommonOptions, requireNode } from '../terminal/options.ts';
import { pluralize, print, UsageError } from '../terminal/output.ts';
import { promptForLine } from '../terminal/prompt.ts';
import { readWithProgress } from '../terminal/read-progress.ts';

/**
 * `raftkv recover --force-new-cluster`: disaster recovery after a majority of the nodes is permanently lost. Creates a
 * single-node cluster from one node's data.
 *
 *   node-N: latest intact snapshot + all later entries, committed or not ─▶ node-N/unfinished ─▶ node-N
 *                                                          the old files ─▶ node-N/before-recovery-<time>
 */

export interface RecoverOptions extends CommonOptions {
  readonly id: number;
  readonly forceNewCluster: boolean;
  /** Skip the confirmation prompt. */
  readonly yes: boolean;
}

/** @throws RaftkvError DATA_DIR_LOCKED, DATA_DIR_FOREIGN, FILE_MISSING; BACKUP_INVALID if nothing is intact */
export async function recoverCommand(options: RecoverOptions): Promise<void> {
  const { config } = loadConfig({ file: options.config, environment: process.env, flags: options });
  const { id } = options;
  if (!options.forceNewCluster) {
    throw new UsageError(
      '--force-new-cluster is required: this command creates a new single-node cluster from the data of node --id',
    );
  }
  requireNode(config, id);
  const directory = nodeDirectory(config, id);
  if (!existsSync(directory)) {
    throw new RaftkvError(
      'FILE_MISSING',
      `${directory} does not exist`,
      'Pass the data directory of the nodes with --data-dir.',
    );
  }
  await withLockedDirectory(directory, async (disk) => {
    await completeReplacement(disk, directory);
    print(await describeRecoveryPlan(config, id, directory));
    if (!options.yes) await promptForConfirmation();
    await recover(config, id, directory, disk);
  });
}

async function describeRecoveryPlan(config: Config, id: number, directory: string): Promise<string> {
  const { meta, snapshots, log, findings } = await readWithProgress(directory, (disk) =>
    examineNode({ disk, directory }),
  );
  const lines = [`Node ${id} of cluster ${config.cluster}, in ${directory}:`];
  const newest = snapshots.at(-1);
  const { lastIndex, lastTerm } = log ?? { lastIndex: newest?.index ?? 0, lastTerm: newest?.term ?? 0 };
  const committed = Math.max(log?.hardState?.commitIndex ?? 0, newest?.index ?? 0);
  lines.push(
    `  the log ends with entry ${lastIndex} of term ${lastTerm}; entries up to ${committed} are known to be committed`,
  );
  for (const { fault } of findings) if (fault !== null) lines.push(`  problem: ${fault.message}`);
  if (meta !== null && meta.lifecycle !== 'normal') {
    lines.push('  the node had lost data and was recovering: another node is probably more up to date');
  }
  lines.push(
    '',
    'This creates a new cluster from this node alone. Writes that reached only other nodes will be lost,',
    'even if they were acknowledged. Writes that were never acknowledged may appear. First compare the nodes with',
    '`raftkv log verify`: choose the one whose last entry has the highest term, breaking ties by the highest index.',
    'The new cluster gets a new cluster id and will reject any node that still has its old data.',
    '',
  );
  return `${lines.join('\n')}\n`;
}

async function promptForConfirmation(): Promise<void> {
  if (process.stdin.isTTY !== true)
    throw new UsageError('stdin is not a terminal, so confirmation is not possible: pass --yes');
  const answer = await promptForLine('Type "yes" to continue: ');
  if (answer?.trim() !== 'yes') throw new UsageError('nothing was changed');
}

async function recover(config: Config, id: number, directory: string, disk: Disk): Promise<void> {
  const node = bootstrapSettings(config, id, disk);
  const damagedDirectory = join(directory, 'damaged', new Date().toISOString().replaceAll(':', '-'));
  const beginning = await readWithProgress(directory, (view) =>
    recoverState({ ...node, directory }, view, damagedDirectory),
  );
  const { result, aside } = await replaceData(disk, directory, (stagingDirectory) =>
    bootstrapCluster(beginning, { ...node, directory: stagingDirectory }),
  );
  const { items } = beginning.state;
  const others = config.nodes.filter((other) => other.id !== id).map((other) => other.id);
  print(
    `Node ${id} now forms a new cluster with ${pluralize(items, 'item')}. Its old files are in ${aside}.\n${result.warning}${nextSteps(id, others)}`,
  );
}

function nextSteps(id: number, others: readonly number[]): string {
  const next = `Next: start node ${id} (raftkv node --id ${id}) and check its data.\n`;
  if (others.length === 0) return next;
  const otherNodes = `node${others.length === 1 ? '' : 's'} ${others.join(', ')}`;
  return `${next}Then move the data directories of ${otherNodes} away, and start them as usual: they will catch up and become voters automatically.\n`;
}
