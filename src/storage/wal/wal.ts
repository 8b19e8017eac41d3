import type { Clock } from '../../base/clock.ts';
import type { RaftkvError } from '../../base/errors.ts';
import { createSegment } from '../segments/files.ts';
import { LOG_VERSIONS, SECTOR_BYTES } from '../segments/format.ts';
import { checkLimits, WAL_LIMITS, type WalLimits } from '../segments/limits.ts';
import type { PreallocationOptions } from '../segments/preallocator.ts';
import { EntryLocations } from './entries.ts';
import { type RecoverLogOptions, recoverLog } from './recover-log.ts';
import { SegmentedWal, type SegmentedWalOptions } from './segmented-wal.ts';
import type { RecoveredLog, RecoveryReport, RecoverySink, Wal } from './types.ts';

export type { WalLimits };

/**
 * The entry point of the write-ahead log. The storage layer holds everything that must survive a restart: the log and
 * hard state (`wal/`), snapshots (`snapshots/`) and the node's identity (`meta`). `LOCK` keeps other processes out of
 * the data directory.
 *
 * ```
 *  append ──► queue ──► block buffer ──► one O_DSYNC write ──► done, in order
 *             (writes queued meanwhile form the next block)  │
 *                                                            ▼
 *  preallocation ──► active segment │ block │ block │ seal   spare segment │ …
 *        ▲               │
 *        │ file reuse    └──► at startup: verify every block ──► onEntry, onHardState ──► the Raft core's log
 *        │
 *  oldest segment │ … ◄── compacted one at a time after a snapshot
 * ```
 *
 * - A write is on stable storage when its `done` is called. So is everything that recovery returns.
 * - A torn write at the end of the log is truncated. Anything else is reported as corruption (`wal/log-scan.ts`): the
 *   log either fails to open, or is cut back to its intact prefix once the caller has recorded the loss
 *   (`wal/salvage.ts`).
 * - A failed write, sync or preallocation is fatal. It is reported once and the log accepts no more writes, because the
 *   disk's content is unknown and a second sync might succeed without the lost bytes. The one exception is a full disk
 *   during preallocation, in which case the log waits for space.
 *
 * See `segments/format.ts` for the on-disk format, `segmented-wal.ts` for the write path, and
 * `segments/preallocator.ts` for preallocation.
 */
export interface WalOptions<Sink extends RecoverySink> extends Omit<RecoverLogOptions<Sink>, 'segmentBytes'> {
  readonly clock: Clock;
  /** Called once, on the first disk failure. No `done` callback runs afterwards. The process should log it and exit. */
  readonly onFatal: (error: RaftkvError) => void;
  /** Called when `Wal.full` changes, possibly before `openWal` has returned. */
  readonly onFull: (full: boolean) => void;
  /** Returns the format version for new segments; the newest by default. Tests use it to create old logs. */
  readonly version?: () => number;
  readonly limits?: Partial<WalLimits>;
}

export interface OpenWalResult<Sink> {
  readonly wal: Wal;
  readonly report: RecoveryReport;
  /** The sink that the log was replayed into. */
  readonly sink: Sink;
}

/**
 * Recovers the existing log, or creates a new one.
 * @throws RaftkvError WAL_DAMAGED, FORMAT_UNSUPPORTED, DATA_DIR_FOREIGN, CONFIG_INVALID; I/O errors
 */
export async function openWal<Sink extends RecoverySink>(options: WalOptions<Sink>): Promise<OpenWalResult<Sink>> {
  const { disk, clock, directory, clusterName, logger } = options;
  const limits = { ...WAL_LIMITS, ...options.limits };
  checkLimits(limits, clusterName);
  const startedMs = clock.monotonicMs();
  const settings: SegmentedWalOptions = {
    ...options,
    limits,
    version: options.version ?? (() => LOG_VERSIONS.newest),
    onFull: (full) => {
      if (full) logger.warn({ directory }, 'the disk is full: log writes wait for space');
      else logger.info({ directory }, 'the disk has space for the log again');
      options.onFull(full);
    },
  };
  await disk.makeDirectory(directory);
  const { sink, ...recovered } = await recoverLog({ ...options, segmentBytes: limits.walSegmentBytes });
  const log = recovered.log ?? (await createLog(settings, recovered.damage));
  const { report, locations } = log;
  if (report.tornBytes > 0)
    logger.warn({ directory, ...report }, 'truncated an unfinished write at the end of the log');
  const tookMs = Math.round(clock.monotonicMs() - startedMs);
  logger.debug({ directory, ...report, lastIndex: locations.lastIndex, tookMs }, 'log opened');
  const wal = new SegmentedWal(settings, log);
  // An empty log that follows a snapshot must record where it starts. This reset is the first write, so it becomes
  // durable before any other.
  const { snapshotBase } = sink;
  if (snapshotBase.index > 0 && report.entries === 0 && log.lastResetSegmentNumber === 0) {
    wal.append({ reset: snapshotBase, hardState: null, firstIndex: 0, entries: [], done() {} });
  }
  return { wal, report, sink };
}

async function createLog(options: PreallocationOptions, damage: string | null): Promise<RecoveredLog> {
  const active = await createSegment(options, 1, options.version());
  return {
    active,
    spares: [],
    nextBlockPosition: SECTOR_BYTES,
    nextSequence: 1,
    lastRecordCrc: active.saltCrc,
    hardState: null,
    sealedSegments: [],
    locations: new EntryLocations(),
    lastResetSegmentNumber: 0,
    report: { segments: 1, blocks: 0, entries: 0, tornBytes: 0, damage },
  };
}
