import { writeBackup } from '../../replay/backup.ts';
import { formatTime } from '../../replay/times.ts';
import type { HistoryOptions } from '../archive/open-history.ts';
import { readStateAt } from '../archive/state-at.ts';
import { formatCountWithNoun } from '../terminal/output.ts';
import { warnOfPendingFlush } from './replay-access.ts';

/**
 * Writes a backup of a past moment to `path`, and returns a description of its contents.
 * @throws RaftkvError see `readStateAt`; I/O errors
 */
export async function saveBackupAt(path: string, at: number | 'latest', source: HistoryOptions): Promise<string> {
  const { clusterName, clusterId, timeMs, ...replayed } = await readStateAt(source, at);
  const { items, appliedIndex, flushAtMs } = replayed.stateMachine;
  await writeBackup(path, { clusterName, clusterId }, replayed, source.config?.nodes.map(({ id }) => id) ?? [1]);
  warnOfPendingFlush(flushAtMs, 'It also fires in a cluster restored from this backup, so choose an earlier time.');
  return `${formatCountWithNoun(items, 'item')} as of ${formatTime(timeMs)}, up to entry ${appliedIndex}`;
}
