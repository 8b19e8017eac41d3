import { RaftkvError } from '../../base/errors.ts';
import { writeBackup } from '../../replay/backup.ts';
import { replay } from '../../replay/replay.ts';
import { formatTime } from '../../replay/times.ts';
import type { HistoryOptions } from '../archive/open-history.ts';
import { formatCountWithNoun } from '../terminal/output.ts';
import { warnOfPendingFlush, withHistory } from './replay-access.ts';

/**
 * Writes a backup of a past moment to `path`, and returns a description of its contents.
 * @throws RaftkvError HISTORY_UNAVAILABLE; see `openHistory` and `replay`; I/O errors
 */
export function saveBackupAt(path: string, at: number | 'latest', source: HistoryOptions): Promise<string> {
  return withHistory(source, async (history, progress) => {
    const target = at === 'latest' ? { index: history.ranges.at(-1)?.lastIndex ?? 0 } : { timeMs: at };
    const replayed = await replay(history, target, { onProgress: progress.onProgress });
    progress.end();
    const { items, appliedIndex, timeMs, flushAtMs } = replayed.stateMachine;
    // A mistyped date must not produce an empty backup that looks like a good one.
    if (timeMs === 0) {
      const message = `the cluster had no writes${at === 'latest' ? '' : ` by ${formatTime(at)}`}; nothing was written`;
      throw new RaftkvError('HISTORY_UNAVAILABLE', message, '`raftkv changes` lists the times of the writes.');
    }
    await writeBackup(path, history, replayed, source.config?.nodes.map(({ id }) => id) ?? [1]);
    warnOfPendingFlush(flushAtMs, 'It also fires in a cluster restored from this backup, so choose an earlier time.');
    return `${formatCountWithNoun(items, 'item')} as of ${formatTime(at === 'latest' ? timeMs : at)}, up to entry ${appliedIndex}`;
  });
}
