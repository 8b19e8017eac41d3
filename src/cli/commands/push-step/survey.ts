import { existsSync, lstatSync, readdirSync, readFileSync, statfsSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { type Catalog, type Chain, chainsOf, lastNamedIndex } from '../../../archive/catalog.ts';
import { EMPTY_BASE } from '../../../archive/files.ts';
import { ArchiveHistory } from '../../../archive/history.ts';
import { isError, RaftkvError } from '../../../base/errors.ts';
import { surveyNode } from '../../../offline/copies.ts';
import { type DataEnd, DataEndTracker, endOfSnapshot, NO_DATA } from '../../../offline/data-end.ts';
import { listData, readOnlyDisk } from '../../../offline/directory.ts';
import { examineNode } from '../../../offline/examination.ts';
import { listDamagedFolders } from '../../../storage/damaged.ts';
import { readSnapshotHead } from '../../../storage/snapshots/reader.ts';
import { listFolders, readFolder } from '../../history/locate.ts';
import { CONFIG_FILE } from '../../terminal/options.ts';
import { type Copy, RECORD_FILE, type Request, recordSchema, type Survey } from './messages.ts';

/**
 * Finds all copies of the data on one machine, and where each ends. It changes nothing, and takes no lock, so a node
 * that is writing may appear unreadable. That errs on the safe side, because unreadable data counts as newer.
 */

export const SET_ASIDE_PREFIX = 'old.';

/** @throws RaftkvError FILE_SYSTEM_FAILED if a node's directory could not be set aside */
export async function surveyMachine({ configDir, dataDir, archiveDir }: Request): Promise<Survey> {
  const copies: Copy[] = [];
  for (const path of listNodeDirectories(dataDir)) {
    requireMovable(path);
    copies.push(await surveyCopy('node', path));
  }
  for (const path of listMatching(dataDir, (name) => name.startsWith(SET_ASIDE_PREFIX)).flatMap(listNodeDirectories))
    copies.push(await surveyCopy('set-aside', path));
  copies.push(...(await surveyArchive(archiveDir)));
  const { bavail, bsize } = statfsSync(existsSync(dataDir) ? dataDir : dirname(dataDir));
  const record = readIfPresent(join(dataDir, RECORD_FILE));
  const isInstalled = readIfPresent(join(configDir, CONFIG_FILE)) !== '';
  return {
    bundleId: isInstalled ? readIfPresent(join(configDir, 'bundle-id')) : null,
    freeBytes: bavail * bsize,
    copies,
    restored: record === '' ? null : recordSchema.parse(JSON.parse(record)),
  };
}

export async function surveyArchive(directory: string): Promise<Copy[]> {
  const copies: Copy[] = [];
  for (const path of await listFolders(directory)) copies.push(await surveyCopy('archive', path));
  return copies;
}

export const listNodeDirectories = (parent: string): string[] =>
  listMatching(parent, (name) => /^node-\d+$/.test(name));

function listMatching(parent: string, matches: (name: string) => boolean): string[] {
  const names = statSync(parent, { throwIfNoEntry: false })?.isDirectory() ? readdirSync(parent) : [];
  return names.filter(matches).map((name) => join(parent, name));
}

const readIfPresent = (file: string): string => (existsSync(file) ? readFileSync(file, 'utf8').trim() : '');

function requireMovable(path: string): void {
  if (lstatSync(path).dev === statSync(dirname(path)).dev) return;
  const remedy = `Mount the disk at ${dirname(path)} instead, with the node's directory on it.`;
  throw new RaftkvError('FILE_SYSTEM_FAILED', `${path} is a mount point, so it cannot be set aside`, remedy);
}

interface Reading {
  readonly clusterName: string;
  readonly data: DataEnd;
  readonly problem: string;
}

const NOTHING: Reading = { clusterName: '', data: NO_DATA, problem: '' };

async function surveyCopy(kind: Copy['kind'], path: string): Promise<Copy> {
  const { clusterName, data, problem } = await (kind === 'archive' ? readArchived(path) : readNode(path)).catch(
    (error: unknown) => ({ ...NOTHING, problem: isError(error) ? error.message : String(error) }),
  );
  const { clusterId, index, term, timeMs, lastWrite } = data;
  return { kind, path, clusterName, clusterId, end: { index, term, timeMs }, lastWrite, problem };
}

async function readNode(directory: string): Promise<Reading> {
  if (listData(directory).length === 0) return NOTHING;
  const examination = await examineNode({ disk: readOnlyDisk, directory });
  const { meta, findings } = examination;
  const data = (await surveyNode(readOnlyDisk, directory, examination)).latest ?? NO_DATA;
  // A node regains its vote only after a leader has replaced what it lost.
  const [damaged] = meta?.lifecycle === 'normal' ? [] : await listDamagedFolders(readOnlyDisk, directory);
  const fault = findings.find((finding) => finding.fault !== null)?.fault;
  return {
    clusterName: meta?.clusterName ?? '',
    data: { ...data, clusterId: meta?.clusterId || data.clusterId },
    problem: fault?.message ?? (damaged === undefined ? '' : `the node has moved damaged files to ${damaged}`),
  };
}

async function readArchived(folder: string): Promise<Reading> {
  const { catalog } = await readFolder(folder, 'quick');
  const chain = chainsOf(catalog).at(-1);
  const data = chain === undefined ? NO_DATA : await findEnd(catalog, chain);
  return {
    clusterName: catalog.clusterName,
    data: { ...data, clusterId: catalog.clusterId },
    problem: lastNamedIndex(catalog) > data.index ? `the entries after ${data.index} are damaged or missing` : '',
  };
}

/** Reads the log files backward, because they can hold gigabytes, and the last write is usually in the last one. */
async function findEnd(catalog: Catalog, { bases: [base], logs }: Chain): Promise<DataEnd> {
  const history = new ArchiveHistory(readOnlyDisk, catalog);
  let end: DataEnd | undefined;
  for (const log of logs.toReversed()) {
    const tracker = new DataEndTracker({ ...NO_DATA, index: log.start.index, timeMs: log.start.timeMs });
    for await (const entry of history.entriesAfter({ ...EMPTY_BASE, position: log.start }, [log])) tracker.add(entry);
    end ??= tracker.end;
    if (tracker.end.lastWrite.index > 0) return { ...end, lastWrite: tracker.end.lastWrite };
  }
  const head = base.path === null ? null : await readSnapshotHead(readOnlyDisk, base.path);
  const start = head === null ? NO_DATA : endOfSnapshot(head, base.position.timeMs);
  return { ...(end ?? start), lastWrite: start.lastWrite };
}
