import { resolve } from 'node:path';
import { type Catalog, chainsOf, mergeCatalogs, problemsOf, rangeOf } from '../../archive/catalog.ts';
import { ArchiveHistory, describeRange } from '../../archive/history.ts';
import { baseIndexOf } from '../../archive/log-copier.ts';
import { startAtRestore } from '../../archive/restored-start.ts';
import { NO_SURVEY } from '../../archive/source.ts';
import { RaftkvError } from '../../base/errors.ts';
import type { Config } from '../../config/schema.ts';
import { type History, rangeAt } from '../../replay/history.ts';
import type { TimeOption } from '../../replay/times.ts';
import { fileDisk } from '../../storage/disk/disk.ts';
import { printError } from '../terminal/output.ts';
import { type ClockSkew, leadMs, NO_SKEW, resolveTime, skewWarnings } from './clocks.ts';
import {
  type ArchiveFolder,
  chooseFolder,
  describeOtherFolder,
  isFolderOf,
  readFolders,
  requireArchiveDirectory,
} from './locate.ts';
import {
  compareHistories,
  describeNoNode,
  hasLeader,
  noNodeError,
  type RunningCluster,
  surveyCluster,
} from './running-cluster.ts';
import { downloadRecent } from './temporary.ts';

export interface HistoryOptions {
  /** May be null if `archive` is given; the cluster is then not contacted. */
  readonly config: Config | null;
  /** The `--archive` option: an archive directory, or one cluster id's folder in it. Defaults to `archive.dir`. */
  readonly archive?: string | undefined;
  /** Read the archive alone, even if the cluster is running. */
  readonly offline?: boolean | undefined;
  /** The only moment that the caller needs. A time may be in the folder of an earlier cluster id. */
  readonly at?: TimeOption | 'latest';
  /** Fail unless the history is that of the running cluster and reaches the present, as `undo` needs. */
  readonly requirePresent?: boolean;
  /** Receives the description of the source, and warnings. Defaults to standard error. */
  readonly onNote?: (note: string) => void;
}

export interface OpenHistory {
  readonly history: History;
  /** Null if the history comes from the nodes alone. */
  readonly folder: ArchiveFolder | null;
  /** The archive's folders that are not part of this history. */
  readonly otherFolders: readonly ArchiveFolder[];
  /** Whether the last range includes every write that was acknowledged before the call. */
  readonly reachesPresent: boolean;
  readonly skew: ClockSkew;
  /** Removes the temporary files. The history cannot be read afterward. */
  close(): void;
}

type ResolvedAt = number | 'latest' | undefined;

interface Opened extends Omit<OpenHistory, 'otherFolders' | 'skew'> {
  readonly description: string;
}

/**
 * Opens a cluster's history, and names its source. It reads the archive if there is one, and downloads whatever else
 * the running cluster has into a temporary directory.
 * @throws RaftkvError PEER_UNREACHABLE, ACCESS_REFUSED, QUORUM_LOST, WRONG_CLUSTER, DIVERGED, FILE_MISSING,
 *   FORMAT_UNSUPPORTED, DISK_FULL; UsageError
 */
export async function openHistory(options: HistoryOptions): Promise<OpenHistory> {
  const { onNote = printError } = options;
  const startedAtMs = Date.now();
  const cluster = await connect(options, onNote);
  const nodesSkew = cluster?.skew ?? NO_SKEW;
  const at = typeof options.at === 'object' ? resolveTime(options.at, nodesSkew) : options.at;
  const { folders, current } = await readArchive(options, cluster?.survey.clusterId ?? '', onNote);
  // After a rollback, two folders span the same time. Clients were using the one that ended first.
  const covering = typeof at === 'number' ? folders.find((each) => covers(each, at)) : undefined;
  const folder = covering ?? current;
  for (const problem of folder ? problemsOf(folder.catalog) : []) onNote(`Warning: ${problem}.`);
  const { description, ...opened } =
    folder !== null && (covering !== undefined || cluster === null)
      ? openFolder(folder)
      : await openWithNodes(cluster, folder, { ...options, at }, startedAtMs + nodesSkew.offsetMs).catch(
          (error: unknown) => fallBackToFolder(error, folder, cluster, options),
        );
  const otherFolders = folders.filter((each) => each !== folder);
  onNote(`Source: cluster id ${opened.history.clusterId}, from ${description}.`);
  for (const other of otherFolders) onNote(describeOtherFolder(other));
  const archiveAheadMs = leadMs(opened.history.ranges.at(-1)?.lastTimeMs ?? 0, Date.now() + nodesSkew.offsetMs);
  const skew = opened.reachesPresent ? nodesSkew : { ...nodesSkew, aheadMs: archiveAheadMs };
  for (const warning of skewWarnings(skew)) onNote(warning);
  return { ...opened, otherFolders, skew };
}

function covers({ history }: ArchiveFolder, timeMs: number): boolean {
  return rangeAt(history, { timeMs }) !== undefined;
}

function openFolder(folder: ArchiveFolder): Opened {
  const description = `${folder.path} alone, without the live nodes`;
  return { history: folder.history, folder, description, reachesPresent: false, close() {} };
}

async function openWithNodes(
  cluster: RunningCluster | null,
  folder: ArchiveFolder | null,
  { at, requirePresent, onNote = printError }: Omit<HistoryOptions, 'at'> & { readonly at: ResolvedAt },
  startedAtMs: number,
): Promise<Opened> {
  if (cluster === null || cluster.survey.clusterId === '') throw noNodeError(cluster?.survey ?? NO_SURVEY);
  const { source, survey, config } = cluster;
  if (folder !== null && !isFolderOf(folder, survey.clusterId)) throw otherClusterError(folder, survey.clusterId);
  const reachesPresent = hasLeader(survey);
  if (requirePresent && !reachesPresent) throw noLeaderError();
  const comparison = folder && (await compareHistories(cluster, folder.catalog));
  if (comparison?.kind === 'diverged') throw comparison.error;
  const downloadAfter = (archived: Catalog | null) => downloadRecent(source, survey, config.cluster, archived);
  const recent =
    folder !== null && shouldLookBack(cluster, folder, at)
      ? await downloadAfter(null).catch((error: unknown) => {
          // The older entries take far more temporary space than the newer ones, and the caller may not need them.
          if (!(error instanceof RaftkvError)) throw error;
          onNote(`Warning: the nodes' older entries are left out, because ${error.message}.`);
          return downloadAfter(folder.catalog);
        })
      : await downloadAfter(folder?.catalog ?? null);
  const merged = folder === null ? recent.catalog : mergeCatalogs(folder.catalog, recent.catalog);
  const completeUntilMs = reachesPresent ? startedAtMs : 0;
  // An undo concerns only the writes that this cluster has, and it has none from between a backup and its restore.
  const catalog = requirePresent ? merged : await startAtRestore(fileDisk, merged, completeUntilMs);
  const history = new ArchiveHistory(fileDisk, catalog, completeUntilMs);
  const description = describeSources(folder, catalog);
  return { history, folder, description, reachesPresent, close: recent.remove };
}

/** Whether a node still has entries from before the archive's newest range, and the caller may need them. */
function shouldLookBack({ survey }: RunningCluster, { history }: ArchiveFolder, at: ResolvedAt): boolean {
  const range = history.ranges.at(-1);
  if (range === undefined || at === 'latest' || (at !== undefined && at >= range.firstTimeMs)) return false;
  return survey.nodes.some((node) => node.appliedIndex > 0 && baseIndexOf(node) < range.firstIndex);
}

function describeSources(folder: ArchiveFolder | null, catalog: Catalog): string {
  if (folder === null) {
    const reach = chainsOf(catalog).map((chain) => describeRange(rangeOf(chain)));
    return `the live nodes alone, without an archive. Their files reach ${reach.join(', and ')}`;
  }
  const entries = folder.history.ranges.map(({ firstIndex, lastIndex }) => `entries ${firstIndex} to ${lastIndex}`);
  return `${folder.path} (${entries.join(', ') || 'nothing is restorable'}) and the live nodes`;
}

/** Rethrows `error` unless the archive alone can answer the caller. */
function fallBackToFolder(
  error: unknown,
  folder: ArchiveFolder | null,
  cluster: RunningCluster | null,
  { at, requirePresent, onNote = printError }: HistoryOptions,
): Opened {
  if (folder === null || requirePresent || !(error instanceof RaftkvError)) throw error;
  if (error.code === 'DIVERGED' && at !== undefined) {
    const choices = `To read ${folder.path} alone, add --offline. For the cluster's current state, omit --at.`;
    throw new RaftkvError('DIVERGED', error.message, `${choices} ${error.remedy}`);
  }
  const reason = cluster?.survey.clusterId === '' ? describeNoNode(cluster.survey) : error.message;
  onNote(`Using only the archive, because ${reason}.`);
  return openFolder(folder);
}

/** Returns null if the cluster is not to be contacted, or the archive has to do without the operator's credentials. */
async function connect(options: HistoryOptions, onNote: (note: string) => void): Promise<RunningCluster | null> {
  const { config, archive, offline, requirePresent } = options;
  if (config === null || offline) return null;
  try {
    return await surveyCluster(config);
  } catch (error) {
    if (requirePresent || (archive ?? config.archive?.dir) === undefined || !(error instanceof Error)) throw error;
    onNote(`Using only the archive, because ${error.message}.`);
    return null;
  }
}

async function readArchive(
  { config, archive, offline }: HistoryOptions,
  runningId: string,
  onNote: (note: string) => void,
): Promise<{ readonly folders: readonly ArchiveFolder[]; readonly current: ArchiveFolder | null }> {
  if (archive !== undefined || offline)
    return chooseFolder(requireArchiveDirectory(config, archive), config?.cluster, runningId);
  if (config?.archive?.dir === undefined) return { folders: [], current: null };
  // The configured archive may be on another machine, or may not have this cluster id yet.
  const directory = resolve(config.archive.dir);
  const { folders } = await readFolders(directory, config.cluster, runningId);
  if (folders.length === 0)
    onNote(
      `On this machine, ${directory} (archive.dir) contains no archive of this cluster, so only the nodes' logs are used. ` +
        "For older changes, run this command on the archiver's machine, or pass --archive.",
    );
  return { folders, current: folders.findLast((each) => runningId === '' || isFolderOf(each, runningId)) ?? null };
}

function otherClusterError({ path }: ArchiveFolder, runningId: string): RaftkvError {
  return new RaftkvError(
    'WRONG_CLUSTER',
    `${path} is not the folder of the running cluster, which has the id ${runningId}`,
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
