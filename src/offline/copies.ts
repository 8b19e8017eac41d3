import { join } from 'node:path';
import { RaftkvError } from '../base/errors.ts';
import { silentLogger } from '../base/logger.ts';
import { readBatchHeader } from '../kv/operations/batch.ts';
import { ENTRY_HEADER_BYTES, readEntry } from '../raft/state/entry.ts';
import type { Disk } from '../storage/disk/disk.ts';
import { DAMAGED_DIRECTORY, WAL_DIRECTORY } from '../storage/meta.ts';
import { closeSegment } from '../storage/segments/files.ts';
import { SECTOR_BYTES } from '../storage/segments/format.ts';
import { recoverLog } from '../storage/wal/recover-log.ts';
import type { LogBase, RecoverySink } from '../storage/wal/types.ts';
import { findClusterName } from './examination.ts';
import { loadNewestSnapshot, readMetaIfIntact } from './recovery.ts';

/**
 * Compares the copies of the data in a node's directory. A node that starts without an intact `meta` moves its log and
 * snapshots to `damaged/<time>/`, and waits for a leader to send new ones. If none does, they may be the last copy.
 */

/** The last entry that a recovery from `directory` would apply. */
export interface DataCopy extends LogBase {
  readonly directory: string;
  /** The cluster time of the latest write. */
  readonly timeMs: number;
}

/**
 * Returns the most recent copy that a node set aside, or null if the node's current files are at least as recent.
 * @param disk a read-only disk
 * @throws RaftkvError FORMAT_UNSUPPORTED; I/O errors
 */
export async function findNewerSetAsideCopy(disk: Disk, directory: string): Promise<DataCopy | null> {
  const meta = await readMetaIfIntact(disk, directory);
  // A node regains its vote only after it has received all data.
  if (meta?.lifecycle === 'normal') return null;
  const damaged = join(directory, DAMAGED_DIRECTORY);
  const names = (await disk.list(damaged)).filter((name) => FOLDER_NAME_PATTERN.test(name));
  if (names.length === 0) return null;
  let newest: DataCopy | null = null;
  for (const each of [...names.sort().map((name) => join(damaged, name)), directory]) {
    const copy = await surveyCopy(disk, each, meta?.clusterName);
    if (copy !== null && (newest === null || compareCopies(copy, newest) >= 0)) newest = copy;
  }
  return newest?.directory === directory ? null : newest;
}

/** Leaves out files that an operator or a file manager has put there. */
const FOLDER_NAME_PATTERN = /^\d{4}-\d\d-\d\dT[\d.-]+Z$/;

/**
 * Time comes first, because a copy may be left from an earlier cluster, whose terms and indexes say nothing about this
 * one. Within one cluster, time never goes backward along the log.
 */
function compareCopies(a: DataCopy, b: DataCopy): number {
  return a.timeMs - b.timeMs || a.term - b.term || a.index - b.index;
}

/**
 * Finds where the intact data in `directory` ends, even if its log is corrupt. Returns null if there is none.
 * @param disk a read-only disk
 * @param knownName the cluster's name; by default, the one in the files
 */
export async function surveyCopy(disk: Disk, directory: string, knownName?: string): Promise<DataCopy | null> {
  const clusterName = knownName ?? (await findClusterName(disk, directory));
  if (clusterName === null) return null;
  const { state, snapshotBase } = await loadNewestSnapshot(disk, directory, clusterName);
  const end = new LogEnd(snapshotBase, state.timeMs);
  try {
    const { log } = await recoverLog({
      disk,
      directory: join(directory, WAL_DIRECTORY),
      clusterName,
      mustExist: false,
      onDamage: null,
      random: () => 0,
      segmentBytes: SECTOR_BYTES,
      logger: silentLogger,
      newSink: async () => end,
    });
    for (const segment of log === null ? [] : [log.active, ...log.spares]) await closeSegment(segment);
  } catch (error) {
    // The sink has received the entries that precede the corruption.
    if (!(error instanceof RaftkvError) || error.code === 'FORMAT_UNSUPPORTED') throw error;
  }
  return end.last.index === 0 ? null : { directory, ...end.last, timeMs: end.timeMs };
}

/** Tracks the last entry that follows the snapshot without a gap. */
class LogEnd implements RecoverySink {
  readonly snapshotBase: LogBase;
  last: LogBase;
  timeMs: number;

  constructor(snapshotBase: LogBase, timeMs: number) {
    this.snapshotBase = snapshotBase;
    this.last = snapshotBase;
    this.timeMs = timeMs;
  }

  onEntry(index: number, bytes: Buffer): void {
    if (index <= this.snapshotBase.index || index > this.last.index + 1) return;
    const { term, kind } = readEntry(bytes, 0);
    this.last = { index, term };
    if (kind === 'data') this.timeMs = Math.max(this.timeMs, readBatchHeader(bytes, ENTRY_HEADER_BYTES).timeMs);
  }

  onLogReset(): void {}

  onHardState(): void {}
}
