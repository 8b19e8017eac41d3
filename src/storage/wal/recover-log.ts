import { join } from 'node:path';
import { RaftkvError } from '../../base/errors.ts';
import type { Logger } from '../../base/logger.ts';
import { newerVersionRemedy } from '../../base/versions.ts';
import {
  closeSegment,
  findInterruptedRepairSegment,
  isTemporary,
  repairFileName,
  segmentNumbers,
  walCorruptError,
} from '../segments/files.ts';
import { ErrorDeferringSink } from './error-deferring-sink.ts';
import { LogScan } from './log-scan.ts';
import { completeRepair, prepareRepair, type RepairContext } from './salvage.ts';
import type { RecoveredLog, RecoverySink } from './types.ts';

/**
 * WAL recovery at startup: scans the log (`log-scan.ts`), and if it is corrupt, repairs it (`salvage.ts`) and rescans.
 */

export interface RecoverLogOptions<Sink extends RecoverySink> extends RepairContext {
  /**
   * Whether the node has ever had a log (`Meta.logCreated`). If so, a missing log counts as corruption; otherwise a new
   * log is created.
   */
  readonly mustExist: boolean;
  /**
   * Called if the log is corrupt, before anything on disk changes. It must durably record that this node may have lost
   * acknowledged entries, and return a quarantine directory for the corrupt files. It is called again when an
   * interrupted repair resumes. If null, corruption is thrown as an error.
   */
  readonly onDamage: ((error: RaftkvError) => Promise<string>) | null;
  /** The raftkv version that last wrote the data directory (`Meta.writer`), named in unsupported-format errors. */
  readonly writer?: string | undefined;
  /**
   * Creates the sink that the log is replayed into. Called before the first scan and again after each repair, when
   * replay restarts from the beginning and the previous sink must be discarded.
   */
  readonly newSink: () => Promise<Sink>;
  readonly logger: Logger;
}

/**
 * Limits repairs per startup. One repair fixes any corruption, so repeated corruption means that the disk is failing.
 */
const REPAIR_ATTEMPTS_PER_STARTUP_MAX = 3;

interface LogRecoveryResult<Sink> {
  /** Null if the directory contains no log. */
  readonly log: RecoveredLog | null;
  /** Describes the corruption that was found, or null. A log that should exist but is missing counts as corruption. */
  readonly damage: string | null;
  /** The sink that the log was replayed into. */
  readonly sink: Sink;
}

/**
 * Verifies the log, replays it into a sink, and opens its files for appending. If the log is corrupt and `onDamage` is
 * set, repairs it and replays it again into a new sink.
 * @throws RaftkvError WAL_DAMAGED, FORMAT_UNSUPPORTED, DATA_DIR_FOREIGN; I/O errors; errors thrown by the sink
 */
export async function recoverLog<Sink extends RecoverySink>(
  options: RecoverLogOptions<Sink>,
): Promise<LogRecoveryResult<Sink>> {
  const { disk, directory, clusterName } = options;
  let damage: string | null = null;
  for (let repairs = 0; ; repairs++) {
    const sink = await options.newSink();
    const names = await disk.list(directory);
    const numbers = segmentNumbers(names);
    const guardedSink = new ErrorDeferringSink(sink);
    const scan = new LogScan(disk, directory, clusterName, numbers, guardedSink);
    const result = await scanLog(options, scan, names, numbers).catch(rethrowUnlessCorruption);
    if (!(result instanceof RaftkvError)) {
      if (result !== null && guardedSink.deferredError !== null)
        return closeAndThrow(options, result, guardedSink.deferredError.error);
      // Clean up last, so that a log that is rejected, or corrupt and not repaired, stays untouched.
      await removeTemporaries(options, names);
      return { log: result && { ...result, report: { ...result.report, damage } }, damage, sink };
    }
    if (options.onDamage === null || repairs === REPAIR_ATTEMPTS_PER_STARTUP_MAX) throw result;
    damage ??= result.message;
    options.logger.error({ directory, error: result.message }, 'the log is corrupt; keeping its intact prefix');
    const quarantineDirectory = await options.onDamage(result);
    await removeTemporaries(options, names);
    const interrupted = findInterruptedRepairSegment(names);
    if (interrupted === null && numbers.length === 0) return { log: null, damage, sink };
    if (interrupted === null) await prepareRepair(options, numbers, scan.intactPrefix, sink.snapshotBase);
    const number = interrupted ?? findInterruptedRepairSegment(await disk.list(directory));
    if (number !== null) await completeRepair(options, number, quarantineDirectory);
  }
}

/** Returns null if there is no log. @throws RaftkvError WAL_DAMAGED, before changing any file */
async function scanLog(
  { directory, mustExist }: Pick<RecoverLogOptions<RecoverySink>, 'directory' | 'mustExist'>,
  scan: LogScan,
  names: readonly string[],
  numbers: readonly number[],
): Promise<RecoveredLog | null> {
  const interrupted = findInterruptedRepairSegment(names);
  if (interrupted !== null) {
    const path = join(directory, repairFileName(interrupted));
    throw walCorruptError(path, 0, 'a repair of the log was interrupted and must be completed');
  }
  if (numbers.length > 0) return scan.run();
  if (mustExist) throw walCorruptError(directory, 0, 'the log is missing: this node had one before');
  return null;
}

/** Returns the error if it reports WAL corruption, and rethrows any other error. */
function rethrowUnlessCorruption(error: unknown): RaftkvError {
  if (error instanceof RaftkvError && error.code === 'WAL_DAMAGED') return error;
  throw error;
}

/** Closes the log's files and rethrows the sink's error. */
async function closeAndThrow(
  { directory, writer }: Pick<RecoverLogOptions<RecoverySink>, 'directory' | 'writer'>,
  log: RecoveredLog,
  error: unknown,
): Promise<never> {
  for (const segment of [log.active, ...log.spares]) await closeSegment(segment);
  if (!(error instanceof RaftkvError && error.code === 'FORMAT_UNSUPPORTED')) throw error;
  throw new RaftkvError(error.code, `${error.message} (${directory})`, newerVersionRemedy(writer), error);
}

async function removeTemporaries({ disk, directory }: RepairContext, names: readonly string[]): Promise<void> {
  for (const name of names.filter(isTemporary)) await disk.remove(join(directory, name));
}
