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
 * Storage keeps everything that must survive a restart: the log with the hard state (`wal/`), snapshots (`snapshots/`),
 * and the identity of the node (`meta`). `LOCK` keeps other processes off the data directory.
 *
 * ```
 *  append ──► waiting ──► staging buffer ──► one O_DSYNC write ──► done, in order
 *             (writes queued in the meantime form the next block)     │
 *                                                                     ▼
 *  room, in advance ─────► active segment │ block │ block │ seal   spare segment │ …
 *        ▲                     │
 *        │ its file    start:  └──► every block verified ──► onEntry, onHardState ──► the log of the Raft core
 *        │
 *  oldest segment │ … ◄── taken out of the log one by one after a snapshot
 * ```
 *
 * - When `done` is called, the write is on stable storage. So is everything that recovery returns.
 * - An unfinished write at the end of the log is truncated. Any other damage is reported (`wal/log-scan.ts`). The log
 *   then fails to open, or its intact part is kept after the caller has recorded the damage (`wal/salvage.ts`).
 * - A failed write, sync or fill is final: it is reported once, and the log accepts no writes after it. The content of
 *   the disk is then unknown, and a second sync might succeed without the bytes of the first. The only exception is a
 *   full disk while zeros are written ahead: the log waits for space.
 *
 * `segments/format.ts` describes the bytes, `segmented-wal.ts` is the write path, `segments/filler.ts` writes zeros.
 */
export interface WalOptions<Sink extends RecoverySink> extends Omit<RecoverLogOptions<Sink>, 'segmentBytes'> {
  readonly clock: Clock;
  /**
   * Called once, at the first failure of the disk. No `done` is called afterwards. The process should report it and
   * exit.
   */
  readonly onFatal: (error: RaftkvError) => void;
  /** Called when `Wal.full` changes, possibly before `openWal` has returned. */
  readonly onFull: (full: boolean) => void;
  /** The version of the format in which new segments are written; the oldest if it is not given. */
  readonly version?: () => number;
  readonly limits?: Partial<WalLimits>;
}

export interface OpenedWal<Sink> {
  readonly wal: Wal;
  readonly report: RecoveryReport;
  /** What has received the content of the log. */
  readonly sink: Sink;
}

/**
 * Recovers the log, or creates one.
 * @throws RaftkvError WAL_DAMAGED, FORMAT_UNSUPPORTED, DATA_DIR_FOREIGN, CONFIG_INVALID; errors of the disk
 */
export async function openWal<Sink extends RecoverySink>(options: WalOptions<Sink>): Promise<OpenedWal<Sink>> {
  const { disk, clock, directory, clusterName, logger } = options;
  const limits = { ...WAL_LIMITS, ...options.limits };
  checkLimits(limits, clusterName);
  const startedMs = clock.monotonicMs();
  const settings: SegmentedWalOptions = {
    ...options,
    limits,
    version: options.version ?? (() => LOG_VERSIONS.oldest),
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
  // A log without entries after a snapshot must record where it begins. This is the first write, so it is durable
  // first.
  const { begin } = sink;
  if (begin.index > 0 && report.entries === 0 && log.resetSegment === 0) {
    wal.append({ reset: begin, hardState: null, firstIndex: 0, entries: [], done() {} });
  }
  return { wal, report, sink };
}

async function createLog(options: PreallocationOptions, damage: string | null): Promise<RecoveredLog> {
  const active = await createSegment(options, 1, options.version());
  return {
    active,
    spares: [],
    position: SECTOR_BYTES,
    nextSequence: 1,
    chain: active.saltCrc,
    hardState: null,
    sealed: [],
    locations: new EntryLocations(),
    resetSegment: 0,
    report: { segments: 1, blocks: 0, entries: 0, tornBytes: 0, damage },
  };
}
