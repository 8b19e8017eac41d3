import { join } from 'node:path';
import { RaftkvError } from '../../base/errors.ts';
import type { Logger } from '../../base/logger.ts';
import { newerRemedy } from '../../base/versions.ts';
import { closeSegment, isTemporary, repairName, repairNumber, segmentNumbers, walDamaged } from '../segments/files.ts';
import { GuardedSink } from './guarded-sink.ts';
import { LogScan } from './log-scan.ts';
import { completeRepair, prepareRepair, type RepairContext } from './salvage.ts';
import type { RecoveredLog, RecoverySink } from './types.ts';

export interface RecoverLogOptions<Sink extends RecoverySink> extends RepairContext {
  /**
   * Whether the node has had a log (`Meta.logCreated`). If so, a missing log is damage. If not, a new log is created.
   */
  readonly mustExist: boolean;
  /**
   * Called if the log is damaged, before anything is changed on the disk. It must record durably that this node may
   * have lost entries that it acknowledged, and return the folder to which damaged files are moved. Called again if a
   * repair was interrupted. If it is null, the damage is thrown as an error.
   */
  readonly onDamage: ((error: RaftkvError) => Promise<string>) | null;
  /**
   * The program that last wrote to the directory (`Meta.writer`), for the message if it wrote something that this one
   * does not know.
   */
  readonly writer?: string | undefined;
  /**
   * Returns the receiver of the log's content. Called before the log is read, and again after each repair: then the log
   * is read from its beginning, and what earlier receivers got does not count.
   */
  readonly newSink: () => Promise<Sink>;
  readonly logger: Logger;
}

/**
 * The number of repairs at one start. One repairs any damage; if the log is damaged again and again, the disk is
 * failing.
 */
const REPAIRS_MAX = 3;

interface Recovery<Sink> {
  /** Null if the folder contains no log. */
  readonly log: RecoveredLog | null;
  /** Null if there was none. If the log is missing although the node had one, `log` is null and this is not. */
  readonly damage: string | null;
  /** What has received the content of the log. */
  readonly sink: Sink;
}

/**
 * Opens the files of a log for appending, and passes their content to a sink while it examines them. If there is
 * damage, and `onDamage` allows it, it repairs the log and reads it again, for a new sink.
 * @throws RaftkvError WAL_DAMAGED, FORMAT_UNSUPPORTED, DATA_DIR_FOREIGN; errors of the disk and of the sink
 */
export async function recoverLog<Sink extends RecoverySink>(options: RecoverLogOptions<Sink>): Promise<Recovery<Sink>> {
  const { disk, directory, clusterName } = options;
  let damage: string | null = null;
  for (let repairs = 0; ; repairs++) {
    const sink = await options.newSink();
    const names = await disk.list(directory);
    const numbers = segmentNumbers(names);
    const guardedSink = new GuardedSink(sink);
    const scan = new LogScan(disk, directory, clusterName, numbers, guardedSink);
    const result = await scanLog(options, scan, names, numbers).catch(rethrowUnlessCorruption);
    if (!(result instanceof RaftkvError)) {
      if (result !== null && guardedSink.rejection !== null)
        return closeAndThrow(options, result, guardedSink.rejection.error);
      // Only now, so that a log stays as it was if it is refused, or damaged and not repaired.
      await removeTemporaries(options, names);
      return { log: result && { ...result, report: { ...result.report, damage } }, damage, sink };
    }
    if (options.onDamage === null || repairs === REPAIRS_MAX) throw result;
    damage ??= result.message;
    options.logger.error({ directory, error: result.message }, 'the log is damaged; keeping its intact part');
    const quarantineDirectory = await options.onDamage(result);
    await removeTemporaries(options, names);
    const interrupted = repairNumber(names);
    if (interrupted === null && numbers.length === 0) return { log: null, damage, sink };
    if (interrupted === null) await prepareRepair(options, numbers, scan.intactPrefix, sink.begin);
    const number = interrupted ?? repairNumber(await disk.list(directory));
    if (number !== null) await completeRepair(options, number, quarantineDirectory);
  }
}

/** Returns null if there is no log. @throws RaftkvError WAL_DAMAGED, before any file was changed */
async function scanLog(
  { directory, mustExist }: Pick<RecoverLogOptions<RecoverySink>, 'directory' | 'mustExist'>,
  scan: LogScan,
  names: readonly string[],
  numbers: readonly number[],
): Promise<RecoveredLog | null> {
  const interrupted = repairNumber(names);
  if (interrupted !== null) {
    const path = join(directory, repairName(interrupted));
    throw walDamaged(path, 0, 'a repair of the log was interrupted and must be completed');
  }
  if (numbers.length > 0) return scan.run();
  if (mustExist) throw walDamaged(directory, 0, 'the log is missing: this node had one before');
  return null;
}

/** Returns the error if it says that the log is damaged, and throws every other one. */
function rethrowUnlessCorruption(error: unknown): RaftkvError {
  if (error instanceof RaftkvError && error.code === 'WAL_DAMAGED') return error;
  throw error;
}

/** Closes the log and throws what the sink threw. */
async function closeAndThrow(
  { directory, writer }: Pick<RecoverLogOptions<RecoverySink>, 'directory' | 'writer'>,
  log: RecoveredLog,
  error: unknown,
): Promise<never> {
  for (const segment of [log.active, ...log.spares]) await closeSegment(segment);
  if (!(error instanceof RaftkvError && error.code === 'FORMAT_UNSUPPORTED')) throw error;
  throw new RaftkvError(error.code, `${error.message} (${directory})`, newerRemedy(writer), error);
}

async function removeTemporaries({ disk, directory }: RepairContext, names: readonly string[]): Promise<void> {
  for (const name of names.filter(isTemporary)) await disk.remove(join(directory, name));
}
