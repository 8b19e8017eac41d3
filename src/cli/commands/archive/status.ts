import { dirname } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import type { Comparison } from '../../../archive/continuity.ts';
import { commitIndexOf, NO_SURVEY, type Survey } from '../../../archive/source.ts';
import { RaftkvError } from '../../../base/errors.ts';
import { formatCountWithNoun } from '../../../base/format.ts';
import type { Config } from '../../../config/schema.ts';
import { isDenied } from '../../admin/node-failure.ts';
import {
  type ArchiveFolder,
  type ArchiveOptions,
  chooseFolder,
  isFolderOf,
  listFolders,
  loadOptionalConfig,
  readFolder,
  requireArchiveDirectory,
} from '../../history/locate.ts';
import {
  compareHistories,
  describeNoNode,
  entriesBehind,
  hasLeader,
  surveyCluster,
} from '../../history/running-cluster.ts';
import type { Command } from '../../terminal/command.ts';
import { EXIT_FAILURE, EXIT_OK, jsonText, print, printError } from '../../terminal/output.ts';
import { formatReport, reportOf } from './report.ts';

/** `raftkv archive status`: shows the restorable ranges, and checks that the archive keeps up with the cluster. */

interface StatusOptions extends ArchiveOptions {
  readonly json: boolean;
  readonly quick?: boolean;
}

/** How long the archive may take to reach the cluster's commit index. A healthy archiver needs less than a second. */
const CATCH_UP_MS_MAX = 3_000;
/** Outlasts an election, but is shorter than for other commands, so that monitoring learns of an outage in time. */
const MONITORING_LEADER_WAIT_MS = 2_000;
const POLL_MS = 100;

/** @throws RaftkvError FILE_MISSING, WRONG_CLUSTER, FORMAT_UNSUPPORTED; UsageError */
export async function archiveStatusCommand(options: StatusOptions, command: Command) {
  const config = await loadOptionalConfig(options, command);
  const directory = requireArchiveDirectory(config, options.archive);
  const cluster = config && (await surveyCluster(config, MONITORING_LEADER_WAIT_MS));
  const survey = cluster?.survey ?? NO_SURVEY;
  const folder = await awaitCatchUp(directory, config, survey);
  // Compare first: verifying a large archive gives the nodes time to compact the entry to compare.
  const isRunning = cluster !== null && isFolderOf(folder, survey.clusterId);
  const comparison = isRunning ? await compareHistories(cluster, folder.catalog) : null;
  const reason = explainNotUpToDate(folder, survey, comparison);
  // A monitoring user may see the nodes' status, but not their logs.
  if (reason === '' && comparison?.kind === 'unknown')
    printError(`Warning: only the number of entries was compared with the cluster (${comparison.reason}).`);
  const report = reportOf(options.quick ? folder : await readFolder(folder.path, 'full'));
  const otherFolders = (await listFolders(dirname(folder.path))).filter((path) => path !== folder.path);
  if (options.json) {
    const commitIndex = survey.nodes.length === 0 ? null : commitIndexOf(survey);
    print(jsonText({ ...report, otherFolders, commitIndex, isUpToDate: reason === '', reason }));
  } else {
    const lines = [
      ...otherFolders.map((path) => `Another history is in ${path}.`),
      ...(options.quick ? ['Only the beginning and the end of each file were checked.'] : []),
      reason || (report.problems.length === 0 ? 'The archive is up to date.' : 'The archive is damaged.'),
    ];
    print(`${formatReport(report)}${lines.join('\n')}\n`);
  }
  return reason === '' && report.problems.length === 0 ? EXIT_OK : EXIT_FAILURE;
}

/** Rereads the archive until it has the surveyed commit index, or the time is up. */
async function awaitCatchUp(directory: string, config: Config | null, survey: Survey): Promise<ArchiveFolder> {
  const deadlineMs = performance.now() + (survey.nodes.length === 0 ? 0 : CATCH_UP_MS_MAX);
  for (; ; await pause(POLL_MS)) {
    const isLast = performance.now() >= deadlineMs;
    try {
      const { current } = await chooseFolder(directory, config?.cluster, survey.clusterId);
      if (isLast || (isFolderOf(current, survey.clusterId) && entriesBehind(current.catalog, survey) === 0))
        return current;
    } catch (error) {
      // An archiver that has just started has no folder yet.
      if (isLast || !(error instanceof RaftkvError && error.code === 'FILE_MISSING')) throw error;
    }
  }
}

/** Explains why the archive is not known to be up to date, or returns an empty string if it is. */
function explainNotUpToDate(folder: ArchiveFolder, survey: Survey, comparison: Comparison | null): string {
  if (isDenied(survey.mistake)) return `The archive may be behind: ${describeNoNode(survey)}.`;
  if (!hasLeader(survey))
    return 'The archive may be behind: no leader of the cluster could be reached to compare with.';
  const remedy = 'Check that `raftkv archive run` is running, and read its log.';
  if (comparison === null)
    return `The archive is behind: it has nothing of the running cluster, whose id is ${survey.clusterId}. ${remedy}`;
  if (comparison.kind === 'diverged')
    return `The archive is out of date: ${comparison.error.message}. ${comparison.error.remedy}`;
  const behind = entriesBehind(folder.catalog, survey);
  return behind > 0 ? `The archive is behind by ${formatCountWithNoun(behind, 'entry', 'entries')}. ${remedy}` : '';
}
