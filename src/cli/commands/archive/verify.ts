import { type Catalog, wasPruned } from '../../../archive/catalog.ts';
import { type ClusterDigest, type Verification, verifyByReplay } from '../../../archive/verify.ts';
import { RaftkvError } from '../../../base/errors.ts';
import { formatCountWithNoun } from '../../../base/format.ts';
import { fileDisk } from '../../../storage/disk/disk.ts';
import { createMembersClient } from '../../admin/members-client.ts';
import {
  type ArchiveFolder,
  type ArchiveOptions,
  chooseFolder,
  describeOtherFolder,
  isFolderOf,
  loadOptionalConfig,
  PRUNED_ATTEMPTS_MAX,
  prunedError,
  readFolder,
  requireArchiveDirectory,
} from '../../history/locate.ts';
import {
  compareHistories,
  describeNoNode,
  entriesBehind,
  type RunningCluster,
  surveyCluster,
} from '../../history/running-cluster.ts';
import { downloadRecent, type TemporaryArchive } from '../../history/temporary.ts';
import type { Command } from '../../terminal/command.ts';
import { EXIT_FAILURE, EXIT_OK, jsonText, print } from '../../terminal/output.ts';
import { terminalProgressLine } from '../../terminal/progress-line.ts';
import { formatReport, reportOf } from './report.ts';

/** `raftkv archive verify`: checks every byte of the archive, replays it, and compares it with the running cluster. */

type Comparison =
  /** The cluster's digest, and the entries between the end of the archive and that digest. */
  | { readonly kind: 'possible'; readonly digest: ClusterDigest; readonly recent: TemporaryArchive }
  | { readonly kind: 'skipped' | 'otherHistory'; readonly reason: string };

/** @throws RaftkvError FILE_MISSING, WRONG_CLUSTER, FORMAT_UNSUPPORTED, HISTORY_UNAVAILABLE; UsageError */
export async function archiveVerifyCommand(options: ArchiveOptions & { readonly json: boolean }, command: Command) {
  const config = await loadOptionalConfig(options, command);
  const directory = requireArchiveDirectory(config, options.archive);
  const cluster = config === null || options.offline ? null : await surveyCluster(config);
  const { current, folders } = await chooseFolder(directory, config?.cluster, cluster?.survey.clusterId ?? '');
  const { folder, comparison, verification } = await verifyFolder(current.path, directory, cluster);
  const files = reportOf(folder);
  const report = { ...files, ...verification, problems: [...files.problems, ...verification.problems] };
  const isSameHistory = comparison.kind !== 'otherHistory';
  const isIntact = report.problems.length === 0 && report.ranges.length > 0 && isSameHistory;
  const isRunning = cluster !== null && isSameHistory && isFolderOf(folder, cluster.survey.clusterId);
  const behind = isRunning ? entriesBehind(folder.catalog, cluster.survey) : null;
  if (options.json) {
    const reason = comparison.kind === 'possible' ? '' : comparison.reason;
    print(jsonText({ ...report, isIntact, entriesBehind: behind, reason }));
  } else {
    const lines = [
      ...folders.filter((each) => each !== current).map(describeOtherFolder),
      ...describeOutcome(verification, comparison, behind ?? 0),
      isIntact ? 'The archive is intact.' : 'The archive failed verification.',
    ];
    print(`${formatReport(report)}${lines.join('\n')}\n`);
  }
  return isIntact ? EXIT_OK : EXIT_FAILURE;
}

async function verifyFolder(path: string, directory: string, cluster: RunningCluster | null) {
  const progress = terminalProgressLine();
  const onProgress = (index: number) => progress.show('replay', `replaying entry ${index}`);
  try {
    for (let attempt = 1; attempt <= PRUNED_ATTEMPTS_MAX; attempt++) {
      progress.show('read', 'verifying checksums');
      const folder = await readFolder(path, 'full');
      const comparison = await prepareComparison(cluster, folder, directory);
      const verification = await replayAll(folder.catalog, comparison, onProgress);
      if (verification.problems.length === 0 || !(await wasPruned(fileDisk, path, folder.catalog)))
        return { folder, comparison, verification };
    }
    throw prunedError(path);
  } finally {
    progress.end();
  }
}

async function prepareComparison(
  cluster: RunningCluster | null,
  folder: ArchiveFolder,
  directory: string,
): Promise<Comparison> {
  if (cluster === null) return { kind: 'skipped', reason: 'the live nodes were not contacted' };
  const { config, access, source, survey } = cluster;
  if (survey.clusterId === '') return { kind: 'skipped', reason: describeNoNode(survey) };
  if (!isFolderOf(folder, survey.clusterId)) {
    // Whoever names an earlier folder does not take it for a backup of the running cluster.
    if (folder.path === directory) return { kind: 'skipped', reason: 'this folder has another history' };
    const reason = `${directory} has no folder for its id, ${survey.clusterId}. Check that the archiver is running.`;
    return { kind: 'otherHistory', reason };
  }
  try {
    const continuity = await compareHistories(cluster, folder.catalog);
    if (continuity.kind === 'diverged') throw continuity.error;
    const { index, digest } = await createMembersClient(access, config).check();
    if (digest === '') return { kind: 'skipped', reason: 'no majority of the nodes reported the same digest' };
    const recent = await downloadRecent(source, await source.survey(), config.cluster, folder.catalog);
    return { kind: 'possible', digest: { index, digest }, recent };
  } catch (error) {
    if (!(error instanceof RaftkvError)) throw error;
    if (error.code === 'DIVERGED') return { kind: 'otherHistory', reason: `${error.message}. ${error.remedy}` };
    return { kind: 'skipped', reason: error.message };
  }
}

async function replayAll(catalog: Catalog, comparison: Comparison, onProgress: (index: number) => void) {
  if (comparison.kind !== 'possible') return verifyByReplay(catalog, null, onProgress);
  // Leave out any downloaded base: comparing the cluster with its own snapshot would say nothing about the archive.
  const logs = [...catalog.logs, ...comparison.recent.catalog.logs].sort((a, b) => a.start.index - b.start.index);
  return verifyByReplay({ ...catalog, logs }, comparison.digest, onProgress).finally(comparison.recent.remove);
}

function* describeOutcome(verification: Verification, comparison: Comparison, behind: number): Generator<string> {
  const { matchingBases, matchesCluster, problems } = verification;
  if (matchingBases > 0) yield `The replayed log matches ${formatCountWithNoun(matchingBases, 'base snapshot')}.`;
  if (behind > 0)
    yield `The archive is behind the running cluster by ${formatCountWithNoun(behind, 'entry', 'entries')}, which it cannot restore.`;
  switch (comparison.kind) {
    case 'skipped':
      yield `Not compared with the running cluster: ${comparison.reason}.`;
      break;
    case 'otherHistory':
      yield `This is not a backup of the running cluster: ${comparison.reason}`;
      yield 'To verify the files on their own, add --offline.';
      break;
    case 'possible': {
      const state = behind > 0 ? 'With the rest of the log from the live nodes, the state' : 'The replayed state';
      if (matchesCluster) yield `${state} matches the running cluster at entry ${comparison.digest.index}.`;
      else if (problems.length === 0) yield 'Not compared with the running cluster: the archive is too far behind.';
    }
  }
}
