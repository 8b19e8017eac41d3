import { dirname } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { type Catalog, chainsOf } from '../../archive/catalog.ts';
import { commitIndexOf, NO_SURVEY, type Survey } from '../../archive/source.ts';
import { RaftkvError } from '../../base/errors.ts';
import type { Config } from '../../config/schema.ts';
import { loadOperatorAccess } from '../admin/admin-client.ts';
import type { Command } from '../terminal/command.ts';
import { EXIT_FAILURE, EXIT_OK, jsonText, print } from '../terminal/output.ts';
import { createClusterSource } from './cluster-source.ts';
import {
  type ArchiveOptions,
  chooseFolder,
  listFolders,
  loadOptionalConfig,
  requireArchiveDirectory,
} from './locate.ts';
import { formatReport, reportOf } from './report.ts';

/** `raftkv archive status`: shows the restorable ranges, and checks that the archive keeps up with the cluster. */

/** How long the archive may take to reach the cluster's commit index. A healthy archiver needs less than a second. */
const CATCH_UP_MS_MAX = 3_000;
const POLL_MS = 100;

/** @throws RaftkvError FILE_MISSING, WRONG_CLUSTER, FORMAT_UNSUPPORTED; UsageError */
export async function archiveStatusCommand(options: ArchiveOptions & { readonly json: boolean }, command: Command) {
  const config = loadOptionalConfig(options, command);
  const directory = requireArchiveDirectory(config, options.archive);
  const survey = config === null ? NO_SURVEY : await surveyCluster(config);
  const { folder, catalog } = await awaitCatchUp(directory, config, survey);
  const report = reportOf(folder.path, catalog);
  const lag = lagOf(catalog, survey);
  const otherFolders = (await listFolders(dirname(folder.path)))
    .map(({ path }) => path)
    .filter((p) => p !== folder.path);
  if (options.json) {
    const commitIndex = survey.nodes.length === 0 ? null : commitIndexOf(survey);
    print(jsonText({ ...report, otherFolders, commitIndex, isUpToDate: lag === '' }));
  } else {
    const others = otherFolders.map((path) => `The archive of another cluster id is in ${path}.\n`);
    print(`${formatReport(report)}${others.join('')}${lag || 'The archive is up to date.'}\n`);
  }
  return lag === '' && report.problems.length === 0 ? EXIT_OK : EXIT_FAILURE;
}

async function surveyCluster(config: Config): Promise<Survey> {
  const access = await loadOperatorAccess(config);
  return createClusterSource(config, () => access).survey();
}

/** Rereads the archive until it has the surveyed commit index, or the time is up. */
async function awaitCatchUp(directory: string, config: Config | null, survey: Survey) {
  const deadlineMs = performance.now() + (survey.nodes.length === 0 ? 0 : CATCH_UP_MS_MAX);
  for (; ; await pause(POLL_MS)) {
    const isLast = performance.now() >= deadlineMs;
    try {
      const found = await chooseFolder(directory, config?.cluster, survey.clusterId);
      if (isLast || lagOf(found.catalog, survey) === '') return found;
    } catch (error) {
      // An archiver that has just started has no folder yet.
      if (isLast || !(error instanceof RaftkvError && error.code === 'FILE_MISSING')) throw error;
    }
  }
}

/** Explains why the archive is not known to be up to date, or returns an empty string if it is. */
function lagOf(catalog: Catalog, survey: Survey): string {
  if (!survey.nodes.some(({ isLeader }) => isLeader))
    return 'The archive may be behind: no leader of the cluster could be reached to compare with.';
  const remedy = 'Check that `raftkv archive run` is running, and read its log.';
  if (catalog.clusterId !== survey.clusterId)
    return `The archive is behind: it has nothing of the running cluster, whose id is ${survey.clusterId}. ${remedy}`;
  const behind = commitIndexOf(survey) - (chainsOf(catalog).at(-1)?.end.index ?? 0);
  return behind > 0 ? `The archive is behind by ${behind === 1 ? '1 entry' : `${behind} entries`}. ${remedy}` : '';
}
