import type { Config } from '../../../config/schema.ts';
import { writeBackup } from '../../../replay/backup.ts';
import { formatTime } from '../../../replay/times.ts';
import { warnOfPendingFlush } from '../../history/replay-access.ts';
import type { PastState } from '../../history/state-at.ts';
import { formatCountWithNoun } from '../../terminal/output.ts';

/**
 * Writes a backup of a past moment to `path`, and returns a description of its contents.
 * @throws I/O errors
 */
export async function saveBackupAt(path: string, past: PastState, config: Config | null): Promise<string> {
  const { clusterName, clusterId, timeMs, ...replayed } = past;
  const { items, appliedIndex, flushAtMs } = replayed.stateMachine;
  await writeBackup(path, { clusterName, clusterId }, replayed, config?.nodes.map(({ id }) => id) ?? [1]);
  warnOfPendingFlush(flushAtMs, 'It also fires in a cluster restored from this backup, so choose an earlier time.');
  return `${formatCountWithNoun(items, 'item')} as of ${formatTime(timeMs)}, up to entry ${appliedIndex}`;
}
