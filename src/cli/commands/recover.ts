import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { RaftkvError } from '../../base/errors.ts';
import { formatCountWithNoun, sortedIds } from '../../base/format.ts';
import { loadConfig, nodeDirectory } from '../../config/load.ts';
import type { Config } from '../../config/schema.ts';
import { bootstrapCluster } from '../../offline/bootstrap.ts';
import { type DataCopy, surveyNode } from '../../offline/copies.ts';
import { NO_DATA } from '../../offline/data-end.ts';
import { completeReplacement, replaceData, withLockedDirectory } from '../../offline/directory.ts';
import { type Examination, examineNode } from '../../offline/examination.ts';
import { noUsableDataError, readMetaIfIntact, recoverState } from '../../offline/recovery.ts';
import { damagedFolderAt } from '../../storage/damaged.ts';
import type { Disk } from '../../storage/disk/disk.ts';
import { checkOwnership, WAL_DIRECTORY } from '../../storage/meta.ts';
import { findInterruptedRepairSegment } from '../../storage/segments/files.ts';
import { bootstrapSettings } from '../files/bootstrap-settings.ts';
import { describeOrigin, describeOtherCluster } from '../files/data-copies.ts';
import { type CommonOptions, requireNode } from '../terminal/options.ts';
import { print, UsageError } from '../terminal/output.ts';
import { promptForLine } from '../terminal/prompt.ts';
import { readWithProgress } from '../terminal/read-progress.ts';

/**
 * `raftkv recover --force-new-cluster`: disaster recovery after a majority of the nodes is permanently lost. Creates a
 * single-node cluster from one node's data.
 *
 *   node-N: latest intact snapshot + all later entries, committed or not ─▶ node-N/unfinished ─▶ node-N
 *                                                          the old files ─▶ node-N/before-recovery-<time>
 *
 * The snapshot and the entries come from node-N/damaged/<time> if the node has set aside newer data than it has now.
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
    const source = await readWithProgress(directory, (view) => chooseSource(config, id, view));
    print(describeRecoveryPlan(config, id, source));
    if (!options.yes) await promptForConfirmation();
    await recover(config, id, source.copy.directory, disk);
  });
}

interface Source {
  readonly copy: DataCopy;
  /** That of the copy. */
  readonly examination: Examination;
  /** What the operator must know about the cluster that the copy belongs to. */
  readonly notes: readonly string[];
}

/**
 * Finds the node's most recent data. That of an earlier cluster is the last resort.
 * @throws RaftkvError BACKUP_INVALID if there is none. The repair would otherwise move away a log that lacks only its
 * snapshot, and recover nothing.
 */
async function chooseSource(config: Config, id: number, view: Disk): Promise<Source> {
  const directory = nodeDirectory(config, id);
  const meta = await readMetaIfIntact(view, directory);
  if (meta !== null) checkOwnership(meta, directory, config.cluster, id, 'Check --config and --id.');
  const current = await examineNode({ disk: view, directory });
  const { latest, ofOtherClusters } = await surveyNode(view, directory, current);
  // A log cannot be read until its interrupted repair is completed.
  const isBeingRepaired = findInterruptedRepairSegment(await view.list(join(directory, WAL_DIRECTORY))) !== null;
  const copy = latest ?? (isBeingRepaired ? { ...NO_DATA, directory } : ofOtherClusters.at(-1));
  if (copy === undefined) throw noUsableDataError(directory);
  const notes = [
    ...(latest === null ? [] : describeOrigin(latest, meta)),
    ...ofOtherClusters.map((other) =>
      other === copy
        ? `WARNING: ${describeOtherCluster(other)}. It is used because the node has no data of its current cluster`
        : `${describeOtherCluster(other)}, which is not used`,
    ),
  ];
  const isSetAside = copy.directory !== directory;
  return {
    copy,
    notes,
    examination: isSetAside ? await examineNode({ disk: view, directory: copy.directory }) : current,
  };
}

function describeRecoveryPlan(config: Config, id: number, { copy, examination, notes }: Source): string {
  const { meta, snapshots, log, findings } = examination;
  const committed = Math.max(log?.hardState?.commitIndex ?? 0, snapshots.at(-1)?.index ?? 0);
  const lines = [
    `Node ${id} of cluster ${config.cluster}, in ${copy.directory}:`,
    `  the log ends with entry ${copy.index} of term ${copy.term}; entries up to ${committed} are known to be committed`,
  ];
  for (const { fault } of findings) if (fault !== null) lines.push(`  problem: ${fault.message}`);
  // A sole voter without a vote is a restored node that waits for its members.
  if (meta !== null && meta.lifecycle !== 'normal' && meta.onlyVoter !== true) {
    lines.push('  the node had lost data and was recovering: another node is probably more up to date');
  }
  lines.push(
    ...notes.map((note) => `  ${note}`),
    '',
    'If a majority of the nodes still has its disks, start those nodes with them instead: that loses nothing.',
    'This creates a new cluster from this node alone. Writes that reached only other nodes will be lost,',
    'even if they were acknowledged. Writes that were never acknowledged may appear. First compare the nodes with',
    '`raftkv log verify`: choose the one whose last entry has the highest term, breaking ties by the highest index.',
    'If the cluster was ever restored or recovered, and the cluster ids differ or are missing, take the latest write.',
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

async function recover(config: Config, id: number, source: string, disk: Disk): Promise<void> {
  const directory = nodeDirectory(config, id);
  const node = bootstrapSettings(config, id, disk);
  const damagedDirectory = damagedFolderAt(directory, Date.now());
  const beginning = await readWithProgress(source, (view) =>
    recoverState({ ...node, directory: source }, view, damagedDirectory),
  );
  const { result, aside } = await replaceData(disk, directory, (stagingDirectory) =>
    bootstrapCluster(beginning, { ...node, directory: stagingDirectory }),
  );
  const { items } = beginning.state;
  const others = config.nodes.filter((other) => other.id !== id).map((other) => other.id);
  const kept = [...(source === directory ? [] : [source]), ...(aside === null ? [] : [aside])].join(' and ');
  print(
    `Node ${id} now forms a new cluster with ${formatCountWithNoun(items, 'item')}. Its old files are in ${kept}.\n${result.warning}${nextSteps(id, others)}`,
  );
}

function nextSteps(id: number, others: readonly number[]): string {
  const next = `Next: start node ${id} (raftkv node --id ${id}) and check its data. Until then, keep the old files of all nodes.\n`;
  if (others.length === 0) return next;
  if (others.length === 1)
    return `${next}Then move the data directory of node ${others[0]} away, and start it as usual: it will catch up and become a voter automatically.\n`;
  return `${next}Then move the data directories of nodes ${sortedIds(others).join(', ')} away, and start them as usual: they will catch up and become voters automatically.\n`;
}
