import { isMissingFile, wasPruned } from '../../archive/catalog.ts';
import { RaftkvError } from '../../base/errors.ts';
import type { Selection } from '../../replay/changes.ts';
import type { History, RestorableRange } from '../../replay/history.ts';
import type { ReplayOptions } from '../../replay/replay.ts';
import { formatTime } from '../../replay/times.ts';
import { fileDisk } from '../../storage/disk/disk.ts';
import { printError } from '../terminal/output.ts';
import { createDelayedProgressLine } from '../terminal/progress-line.ts';
import { PRUNED_ATTEMPTS_MAX, prunedError } from './locate.ts';
import { type HistoryOptions, type OpenHistory, openHistory } from './open-history.ts';

/** What the commands that replay a history have in common: opening it, showing progress, and warning about a flush. */

export interface ReplayProgress {
  readonly onProgress: NonNullable<ReplayOptions['onProgress']>;
  /** Clears the progress line. Call this before printing anything else. */
  end(): void;
}

/**
 * Opens the history for the duration of `use`. If the archiver prunes a file that is needed for `options.at`, `use` is
 * called again. Other callers are not retried, because they may have printed part of their output.
 * @throws RaftkvError HISTORY_UNAVAILABLE; see `openHistory`
 */
export async function withHistory<Result>(
  options: HistoryOptions,
  use: (history: History, progress: ReplayProgress, opened: OpenHistory) => Promise<Result>,
): Promise<Result> {
  for (let attempt = 1; ; attempt++) {
    const opened = await openHistory(options);
    const { history, folder } = opened;
    const line = createDelayedProgressLine();
    const onProgress: ReplayProgress['onProgress'] = (index, { lastIndex }) =>
      line.show('replay', `replaying the log: entry ${index} of ${lastIndex}`);
    try {
      return await use(history, { onProgress, end: line.end }, opened);
    } catch (error) {
      const lacksFile = error instanceof RaftkvError ? error.code === 'ARCHIVE_DAMAGED' : isMissingFile(error);
      if (!lacksFile || folder === null || !(await wasPruned(fileDisk, folder.path, folder.catalog))) throw error;
      if (options.at === undefined || attempt === PRUNED_ATTEMPTS_MAX) throw prunedError(folder.path);
    } finally {
      line.end();
      opened.close();
    }
    printError('The archiver has pruned files that were being read. Starting again.');
  }
}

/** A selection without a start seems to cover the cluster's whole life, so this says if `range` begins later. */
export function noteHistoryStart({ ids, sinceMs }: Selection, range: RestorableRange | undefined): void {
  if ((ids ?? sinceMs) !== undefined || range === undefined || range.firstTimeMs === 0) return;
  printError(`The history starts at ${formatTime(range.firstTimeMs)}, so earlier changes are not selected.`);
}

/** Warns if `flushAtMs` is the time of a pending delayed flush. */
export function warnOfPendingFlush(flushAtMs: number, advice: string): void {
  if (flushAtMs === Number.POSITIVE_INFINITY) return;
  printError(`Warning: a delayed flush_all is pending, and erases all items at ${formatTime(flushAtMs)}. ${advice}`);
}
