import type { History } from '../../replay/history.ts';
import type { ReplayOptions } from '../../replay/replay.ts';
import { formatTime } from '../../replay/times.ts';
import { type HistoryOptions, openHistory } from '../archive/open-history.ts';
import { printError } from '../terminal/output.ts';
import { createDelayedProgressLine } from '../terminal/progress-line.ts';

/** What the commands that replay a history have in common: opening it, showing progress, and warning about a flush. */

export interface ReplayProgress {
  readonly onProgress: NonNullable<ReplayOptions['onProgress']>;
  /** Clears the progress line. Call this before printing anything else. */
  end(): void;
}

/** Opens the history for the duration of `use`. @throws RaftkvError see `openHistory` */
export async function withHistory<Result>(
  options: HistoryOptions,
  use: (history: History, progress: ReplayProgress) => Promise<Result>,
): Promise<Result> {
  const { history, close } = await openHistory(options);
  const line = createDelayedProgressLine();
  try {
    return await use(history, {
      onProgress: (index, { lastIndex }) => line.show('replay', `replaying the log: entry ${index} of ${lastIndex}`),
      end: line.end,
    });
  } finally {
    line.end();
    close();
  }
}

/** Warns if `flushAtMs` is the time of a pending delayed flush. */
export function warnOfPendingFlush(flushAtMs: number, advice: string): void {
  if (flushAtMs === Number.POSITIVE_INFINITY) return;
  printError(`Warning: a delayed flush_all is pending, and erases all items at ${formatTime(flushAtMs)}. ${advice}`);
}
