import { join } from 'node:path';
import { RaftkvError } from '../base/errors.ts';
import { silentLogger } from '../base/logger.ts';
import { validateBatch } from '../kv/operations/batch-validation.ts';
import { SnapshotLoader } from '../kv/snapshot.ts';
import { decodeConfiguration } from '../raft/state/configuration.ts';
import { digestBefore, digestOf, ENTRY_HEADER_BYTES, NO_DIGEST, readEntry } from '../raft/state/entry.ts';
import type { Entry, HardState } from '../raft/state/types.ts';
import { decodeHardState } from '../replica/log/hard-state.ts';
import { DAMAGED_DIRECTORY } from '../storage/damaged.ts';
import { type Disk, readFile } from '../storage/disk/disk.ts';
import { META_FILE_NAME, type MetaContent, readMeta, SNAPSHOTS_DIRECTORY, WAL_DIRECTORY } from '../storage/meta.ts';
import { closeSegment, segmentName, segmentNumbers, wrongClusterError } from '../storage/segments/files.ts';
import { readSegmentHeader, SECTOR_BYTES } from '../storage/segments/format.ts';
import { isSnapshotName } from '../storage/snapshots/names.ts';
import { readSnapshotFile, readSnapshotHead, type SnapshotFileHead } from '../storage/snapshots/reader.ts';
import { readEntries } from '../storage/wal/entries.ts';
import { type RecoverLogOptions, recoverLog } from '../storage/wal/recover-log.ts';
import type { LogBase, RecoveryReport, RecoverySink } from '../storage/wal/types.ts';
import { type DataEnd, DataEndTracker, endOfSnapshot, NO_DATA } from './data-end.ts';

/**
 * Inspects and verifies a stopped node's data directory, trusting nothing in it until it has been checked:
 *
 *   meta ─▶ cluster ownership ─▶ each snapshot, chunk by chunk ─▶ the log after the newest intact one, entry by entry
 */

interface StoredSnapshot extends SnapshotFileHead {
  readonly path: string;
  /** The number of items in the snapshot, or null if only its metadata was read. */
  readonly items: number | null;
}

interface Finding {
  readonly path: string;
  /** What is wrong with the file, or null if it is intact. */
  readonly fault: RaftkvError | null;
}

export interface Examination {
  readonly findings: readonly Finding[];
  /** Null if `meta` is missing or corrupt. */
  readonly meta: MetaContent | null;
  /** The intact snapshots, sorted by index. */
  readonly snapshots: readonly StoredSnapshot[];
  /** Null if the log is missing or corrupt. */
  readonly log: OfflineLog | null;
  /** Where the data ends; null if `log` is. */
  readonly end: DataEnd | null;
}

export interface ExamineOptions {
  /** Must be a read-only disk. */
  readonly disk: Disk;
  readonly directory: string;
  /** Reads only each snapshot's header and trailer, which is enough to read the log. */
  readonly skipsSnapshotChunks?: boolean;
  /** Called for each log entry in index order. The entry's bytes are valid only during the call. */
  readonly onEntry?: (entry: Entry) => void;
}

/**
 * Verifies `meta`, the snapshots and the log, and reports a finding for each.
 * @throws RaftkvError DATA_DIR_FOREIGN if `directory` is not a data directory; FORMAT_UNSUPPORTED; I/O errors
 */
export async function examineNode({
  disk,
  directory,
  skipsSnapshotChunks: headsOnly = false,
  onEntry,
}: ExamineOptions): Promise<Examination> {
  const findings: Finding[] = [];
  const runCheck = async <T>(path: string, check: () => Promise<T>): Promise<T | null> => {
    try {
      const result = await check();
      findings.push({ path, fault: null });
      return result;
    } catch (error) {
      // An unsupported format is not corruption.
      if (!(error instanceof RaftkvError) || error.code === 'FORMAT_UNSUPPORTED') throw error;
      findings.push({ path, fault: error });
      return null;
    }
  };
  const names = await disk.list(directory);
  const found = await findClusterName(disk, directory);
  if (found === null && !names.includes(META_FILE_NAME) && !names.includes(DAMAGED_DIRECTORY))
    throw notDataDirectoryError(directory, names);
  // Without a cluster name, `meta` is corrupt or missing, which is reported below.
  const clusterName = found ?? '';
  const meta = await runCheck(join(directory, META_FILE_NAME), () => readRequiredMeta(disk, directory));

  const snapshots: StoredSnapshot[] = [];
  let snapshotBase = NO_DATA;
  for (const path of await snapshotPaths(disk, directory)) {
    const read = await runCheck(path, () => readSnapshot(disk, path, clusterName, headsOnly));
    if (read === null) continue;
    snapshots.push(read.snapshot);
    snapshotBase = read.end;
  }
  const tracker = new DataEndTracker(snapshotBase);
  const checks = createEntryChecks();
  const log = await runCheck(join(directory, WAL_DIRECTORY), async () => {
    const read = await readOfflineLog({
      disk,
      directory,
      clusterName,
      snapshotBase,
      mustExist: meta?.logCreated ?? true,
      writer: meta?.writer,
      onDamage: null,
      random: () => 0,
      segmentBytes: SECTOR_BYTES,
      onEntry(entry) {
        checks.checkEntry(entry);
        tracker.add(entry);
        onEntry?.(entry);
      },
    });
    checks.checkCommitIndex(read);
    return read;
  });
  return { findings, meta, snapshots, log, end: log && tracker.end };
}

/** The snapshot files of a node, oldest first. */
export async function snapshotPaths(disk: Disk, directory: string): Promise<string[]> {
  const snapshotsDirectory = join(directory, SNAPSHOTS_DIRECTORY);
  return (await disk.list(snapshotsDirectory)).filter(isSnapshotName).map((name) => join(snapshotsDirectory, name));
}

async function readSnapshot(
  disk: Disk,
  path: string,
  clusterName: string,
  headsOnly: boolean,
): Promise<{ readonly snapshot: StoredSnapshot; readonly end: DataEnd }> {
  const loader = new SnapshotLoader();
  const head = headsOnly
    ? await readSnapshotHead(disk, path)
    : await readSnapshotFile(disk, path, (chunk) => loader.push(chunk));
  decodeConfiguration(head.configuration, 0);
  if (head.clusterName !== clusterName) {
    throw wrongClusterError(path, head.clusterName, clusterName);
  }
  const state = headsOnly ? null : loader.finish();
  return { snapshot: { ...head, path, items: state?.items ?? null }, end: endOfSnapshot(head, state?.timeMs ?? 0) };
}

/** Creates the log consistency checks that go beyond checksums: digests, terms, payloads and the commit index. */
function createEntryChecks() {
  let lastTerm = 0;
  let lastDigest = NO_DIGEST;
  return {
    checkEntry(entry: Entry): void {
      const { index, term, kind, bytes } = entry;
      const recordedDigest = digestBefore(entry);
      if (recordedDigest !== NO_DIGEST && lastDigest !== NO_DIGEST && recordedDigest !== lastDigest)
        throw inconsistentLogError(`entry ${index} records a digest that does not match the previous entry`);
      lastDigest = digestOf(entry);
      if (term < lastTerm)
        throw inconsistentLogError(`entry ${index} has term ${term}, but the entry before it has term ${lastTerm}`);
      lastTerm = term;
      if (kind === 'data') validateBatch(bytes, ENTRY_HEADER_BYTES);
      if (kind === 'configuration') decodeConfiguration(bytes, ENTRY_HEADER_BYTES);
    },
    checkCommitIndex(log: OfflineLog | null): void {
      const committed = log?.hardState?.commitIndex ?? 0;
      if (log === null || committed <= log.lastIndex) return;
      throw inconsistentLogError(`entry ${committed} was committed, but the log ends with entry ${log.lastIndex}`);
    },
  };
}

function inconsistentLogError(problem: string): RaftkvError {
  return new RaftkvError('WAL_DAMAGED', `the log is inconsistent: ${problem}`, 'Keep a copy of the data directory.');
}

/** @throws RaftkvError META_DAMAGED if `meta` is corrupt or missing; FORMAT_UNSUPPORTED */
export async function readRequiredMeta(disk: Disk, directory: string): Promise<MetaContent> {
  const meta = await readMeta(disk, directory);
  if (meta === null) throw new RaftkvError('META_DAMAGED', `${join(directory, META_FILE_NAME)} is missing`);
  return meta;
}

/**
 * Looks for the cluster name in the log, then the snapshots, then `meta`, since any of them may be corrupt. Returns
 * null if none has it.
 */
export async function findClusterName(disk: Disk, directory: string): Promise<string | null> {
  const wal = join(directory, WAL_DIRECTORY);
  for (const number of segmentNumbers(await disk.list(wal))) {
    const header = readSegmentHeader(await readFile(disk, join(wal, segmentName(number)), SECTOR_BYTES));
    if (header !== null) return header.clusterName;
  }
  for (const path of await snapshotPaths(disk, directory)) {
    const head = await readSnapshotHead(disk, path).catch(() => null);
    if (head !== null) return head.clusterName;
  }
  return (await readMeta(disk, directory).catch(() => null))?.clusterName ?? null;
}

function notDataDirectoryError(directory: string, names: readonly string[]): RaftkvError {
  const nodes = names.filter((name) => /^node-\d+$/.test(name)).map((name) => join(directory, name));
  const remedy =
    nodes.length > 0
      ? `Pass the data directory of one node: ${nodes.join(', ')}.`
      : 'Pass the data directory of a node.';
  return new RaftkvError('DATA_DIR_FOREIGN', `${directory} is not the data directory of a node`, remedy);
}

/** Options for reading a stopped node's log. `disk` must be read-only unless `onDamage` is set to repair the log. */
export interface OfflineLogOptions extends Omit<RecoverLogOptions<RecoverySink>, 'newSink' | 'logger'> {
  /** The node's data directory. */
  readonly directory: string;
  /** The last entry included in the newest intact snapshot; index 0 without a snapshot. */
  readonly snapshotBase: LogBase;
  /** Called in index order for each entry that was not overwritten. Its bytes are valid only during the call. */
  onEntry(entry: Entry): void;
}

export interface OfflineLog {
  /** `lastIndex + 1` if the log is empty. */
  readonly firstIndex: number;
  readonly lastIndex: number;
  /**
   * The term of the last entry, or of the base of an empty log. As in Raft elections, the log with the higher last
   * term, then the higher last index, is more up to date.
   */
  readonly lastTerm: number;
  /** The latest hard state, or null if none was written. */
  readonly hardState: HardState | null;
  readonly report: RecoveryReport;
}

/** The most entry bytes held in memory at a time. */
const READ_BATCH_BYTES_MAX = 4 * 1024 * 1024;

/**
 * Reads a stopped node's log, or returns null if there is none. This takes two passes, because only the end of the
 * first reveals which entries were overwritten.
 * @throws RaftkvError WAL_DAMAGED, FORMAT_UNSUPPORTED, DATA_DIR_FOREIGN; errors thrown by `onEntry`
 */
export async function readOfflineLog(options: OfflineLogOptions): Promise<OfflineLog | null> {
  const { disk, snapshotBase } = options;
  let hardState: HardState | null = null;
  let lastTerm = 0;
  const directory = join(options.directory, WAL_DIRECTORY);
  const { log } = await recoverLog({
    ...options,
    directory,
    logger: silentLogger,
    newSink: async () => ({
      snapshotBase,
      onLogReset(_index, term) {
        lastTerm = term;
      },
      onEntry(_index, bytes) {
        lastTerm = readEntry(bytes, 0).term;
      },
      onHardState(bytes) {
        hardState = decodeHardState(bytes);
      },
    }),
  });
  if (log === null) return null;
  for (const segment of [log.active, ...log.spares]) await closeSegment(segment);
  const { locations, report } = log;
  for (let index = locations.firstIndex; index <= locations.lastIndex; ) {
    const entries = await readEntries(disk, directory, locations, index, locations.lastIndex, READ_BATCH_BYTES_MAX);
    for (const bytes of entries) options.onEntry(readEntry(bytes, 0));
    index += entries.length;
  }
  if (locations.isEmpty && locations.lastIndex < snapshotBase.index) {
    const { index, term } = snapshotBase;
    return { firstIndex: index + 1, lastIndex: index, lastTerm: term, hardState, report };
  }
  return { firstIndex: locations.firstIndex, lastIndex: locations.lastIndex, lastTerm, hardState, report };
}
