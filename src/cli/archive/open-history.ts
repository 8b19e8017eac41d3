import { resolve } from 'node:path';
import { type Catalog, mergeCatalogs, problemsOf } from '../../archive/catalog.ts';
import { ArchiveHistory, describeRange } from '../../archive/history.ts';
import { unreachableSourceError } from '../../archive/log-copier.ts';
import { NO_SURVEY, type Source, type Survey } from '../../archive/source.ts';
import { RaftkvError } from '../../base/errors.ts';
import type { Config } from '../../config/schema.ts';
import type { History } from '../../replay/history.ts';
import { fileDisk } from '../../storage/disk/disk.ts';
import { loadOperatorAccess } from '../admin/admin-client.ts';
import { printError } from '../terminal/output.ts';
import { createClusterSource } from './cluster-source.ts';
import { chooseFolder, listFolders } from './locate.ts';
import { downloadRecent } from './temporary.ts';

export interface HistoryOptions {
  /** May be null if `archive` is given; the cluster is then not contacted. */
  readonly config: Config | null;
  /** The `--archive` option: an archive directory, or one cluster id's folder in it. Defaults to `archive.dir`. */
  readonly archive?: string | undefined;
  /** Fail unless the history is that of the running cluster and reaches the present, as `undo` needs. */
  readonly requirePresent?: boolean;
  /** Receives notes for the user, such as how far back a temporary archive reaches. Defaults to standard error. */
  readonly onNote?: (note: string) => void;
}

export interface OpenHistory {
  readonly history: History;
  /** Whether the last range includes every write that was acknowledged before the call. */
  readonly reachesPresent: boolean;
  /** Removes the temporary files. The history cannot be read afterward. */
  close(): void;
}

/**
 * Opens a cluster's history. It reads the archive if there is one, and downloads whatever the running cluster has
 * beyond it into a temporary directory. Without an archive, that is everything that the nodes still have.
 * @throws RaftkvError PEER_UNREACHABLE, QUORUM_LOST, WRONG_CLUSTER, FILE_MISSING, FORMAT_UNSUPPORTED, DISK_FULL
 */
export async function openHistory(options: HistoryOptions): Promise<OpenHistory> {
  const { config, requirePresent = false, onNote = printError } = options;
  const startedAtMs = Date.now();
  const source = config && (await connectSource(config, options));
  const survey = (await source?.survey()) ?? NO_SURVEY;
  const archived = await readArchive(options, survey.clusterId, onNote);
  for (const problem of archived ? problemsOf(archived) : []) onNote(`Warning: ${problem}.`);
  const archiveOnly = (error: unknown): OpenHistory => {
    if (archived === null || requirePresent || !(error instanceof RaftkvError)) throw error;
    if (config !== null) onNote(`Using only the archive, because ${error.message.split(':\n', 1)[0]}.`);
    return { history: new ArchiveHistory(fileDisk, archived), reachesPresent: false, close() {} };
  };
  if (config === null || source === null || survey.clusterId === '')
    return archiveOnly(unreachableSourceError(survey.failures));
  if (archived !== null && archived.clusterId !== survey.clusterId)
    return archiveOnly(otherClusterError(archived, survey));
  const hasLeader = survey.nodes.some(({ isLeader }) => isLeader);
  if (requirePresent && !hasLeader) throw noLeaderError();
  try {
    const recent = await downloadRecent(source, survey, config.cluster, archived);
    const catalog = archived === null ? recent.catalog : mergeCatalogs(archived, recent.catalog);
    const history = new ArchiveHistory(fileDisk, catalog, hasLeader ? startedAtMs : 0);
    const range = history.ranges.at(-1);
    if (archived === null && range !== undefined)
      onNote(`There is no archive. The nodes' own files reach ${describeRange(range)}.`);
    return { history, reachesPresent: hasLeader, close: recent.remove };
  } catch (error) {
    return archiveOnly(error);
  }
}

/** Returns null if the operator's credentials are unavailable and the archive can do without them. */
async function connectSource(config: Config, { archive, requirePresent }: HistoryOptions): Promise<Source | null> {
  try {
    const access = await loadOperatorAccess(config);
    return createClusterSource(config, () => access);
  } catch (error) {
    if (requirePresent === true || (archive ?? config.archive) === undefined) throw error;
    return null;
  }
}

async function readArchive(
  { config, archive }: HistoryOptions,
  runningId: string,
  onNote: (note: string) => void,
): Promise<Catalog | null> {
  const directory = archive === undefined ? config?.archive?.dir : resolve(archive);
  if (directory === undefined) return null;
  if (archive === undefined) {
    // The configured archive may be on another machine, or may not have this cluster id yet.
    const folders = await listFolders(directory);
    if (!folders.some(({ clusterId }) => runningId === '' || clusterId === runningId)) {
      for (const { path } of folders) onNote(`${path} has an earlier cluster id. To read it, pass it to --archive.`);
      return null;
    }
  }
  return (await chooseFolder(directory, config?.cluster, runningId)).catalog;
}

function otherClusterError({ clusterId }: Catalog, survey: Survey): RaftkvError {
  return new RaftkvError(
    'WRONG_CLUSTER',
    `the archive has the cluster id ${clusterId}, but the running cluster has the id ${survey.clusterId}`,
    'A restore starts a new cluster id. Use `raftkv export --at` to read items from the old one.',
  );
}

function noLeaderError(): RaftkvError {
  return new RaftkvError(
    'QUORUM_LOST',
    'the cluster has no leader, so its latest writes are unknown',
    'Try again in a moment. Run `raftkv status` to see which nodes are up.',
  );
}
