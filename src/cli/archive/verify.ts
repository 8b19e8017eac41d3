import { type Catalog, readCatalog } from '../../archive/catalog.ts';
import { NO_SURVEY, type Source } from '../../archive/source.ts';
import { type ClusterDigest, type Verification, verifyByReplay } from '../../archive/verify.ts';
import { RaftkvError } from '../../base/errors.ts';
import type { Config } from '../../config/schema.ts';
import { fileDisk } from '../../storage/disk/disk.ts';
import { createMembersClient, loadOperatorAccess, type OperatorAccess } from '../admin/admin-client.ts';
import type { Command } from '../terminal/command.ts';
import { EXIT_FAILURE, EXIT_OK, jsonText, pluralize, print } from '../terminal/output.ts';
import { terminalProgressLine } from '../terminal/progress-line.ts';
import { createClusterSource } from './cluster-source.ts';
import { type ArchiveOptions, chooseFolder, loadOptionalConfig, requireArchiveDirectory } from './locate.ts';
import { formatReport, reportOf } from './report.ts';
import { downloadRecent, type TemporaryArchive } from './temporary.ts';

/** `raftkv archive verify`: checks every byte of the archive, replays it, and compares it with the running cluster. */

interface RunningCluster {
  readonly config: Config;
  readonly access: OperatorAccess;
  readonly source: Source;
}

/** The cluster's digest, and the entries between the end of the archive and that digest. */
interface Comparison {
  readonly digest: ClusterDigest;
  readonly recent: TemporaryArchive;
}

/** @throws RaftkvError FILE_MISSING, WRONG_CLUSTER, FORMAT_UNSUPPORTED; UsageError */
export async function archiveVerifyCommand(options: ArchiveOptions & { readonly json: boolean }, command: Command) {
  const config = loadOptionalConfig(options, command);
  const directory = requireArchiveDirectory(config, options.archive);
  const cluster = config && (await connect(config));
  const { clusterId } = (await cluster?.source.survey()) ?? NO_SURVEY;
  const { folder } = await chooseFolder(directory, config?.cluster, clusterId);
  const progress = terminalProgressLine();
  progress.show('read', 'verifying checksums');
  const catalog = await readCatalog(fileDisk, folder.path, folder.clusterId, 0);
  const comparison = await prepareComparison(clusterId === '' ? null : cluster, clusterId, catalog);
  const verification = await replayAll(catalog, comparison, (index) =>
    progress.show('replay', `replaying entry ${index}`),
  ).finally(() => progress.end());
  const files = reportOf(folder.path, catalog);
  const report = { ...files, ...verification, problems: [...files.problems, ...verification.problems] };
  const isIntact = report.problems.length === 0 && report.ranges.length > 0;
  if (options.json) print(jsonText({ ...report, isIntact }));
  else print(`${formatReport(report)}${formatOutcome(verification, comparison, isIntact)}`);
  return isIntact ? EXIT_OK : EXIT_FAILURE;
}

async function connect(config: Config): Promise<RunningCluster> {
  const access = await loadOperatorAccess(config);
  return { config, access, source: createClusterSource(config, () => access) };
}

/** Returns the reason instead if the archive cannot be compared with the cluster. */
async function prepareComparison(
  cluster: RunningCluster | null,
  runningId: string,
  catalog: Catalog,
): Promise<Comparison | string> {
  if (cluster === null) return 'no node could be reached';
  if (runningId !== catalog.clusterId) return 'it has another cluster id';
  const { config, access, source } = cluster;
  try {
    const { index, digest } = await createMembersClient(access, config).check();
    if (digest === '') return 'no majority of the nodes reported the same digest';
    const recent = await downloadRecent(source, await source.survey(), config.cluster, catalog);
    return { digest: { index, digest }, recent };
  } catch (error) {
    if (error instanceof RaftkvError) return error.message;
    throw error;
  }
}

async function replayAll(catalog: Catalog, comparison: Comparison | string, onProgress: (index: number) => void) {
  if (typeof comparison === 'string') return verifyByReplay(catalog, null, onProgress);
  // Leave out any downloaded base: comparing the cluster with its own snapshot would say nothing about the archive.
  const logs = [...catalog.logs, ...comparison.recent.catalog.logs].sort((a, b) => a.start.index - b.start.index);
  return verifyByReplay({ ...catalog, logs }, comparison.digest, onProgress).finally(comparison.recent.remove);
}

function formatOutcome(verification: Verification, comparison: Comparison | string, isIntact: boolean): string {
  const { matchingBases, matchesCluster } = verification;
  const lines = matchingBases === 0 ? [] : [`The replayed log matches ${pluralize(matchingBases, 'base snapshot')}.`];
  if (typeof comparison === 'string') lines.push(`Not compared with the running cluster: ${comparison}.`);
  else if (matchesCluster)
    lines.push(`The replayed state matches the running cluster at entry ${comparison.digest.index}.`);
  else if (isIntact) lines.push('Not compared with the running cluster: the archive is too far behind.');
  return `${[...lines, isIntact ? 'The archive is intact.' : 'The archive failed verification.'].join('\n')}\n`;
}
