import type { StateMachine } from '../../../kv/state-machine.ts';
import { formatTime, type TimeOption } from '../../../replay/times.ts';
import { readBackup } from '../../history/backup-file.ts';
import type { HistoryOptions } from '../../history/open-history.ts';
import { warnOfPendingFlush } from '../../history/replay-access.ts';
import { readStateAt } from '../../history/state-at.ts';
import type { ItemSink } from './exported-items.ts';

/** The sources of `export --backup` and `export --at`. Each loads a whole store, and returns its description. */

/** @throws RaftkvError see `readBackup` */
export async function readBackupFile(file: string, sink: ItemSink): Promise<string> {
  const { head, state } = await readBackup(file);
  readItemsAt(state, state.timeMs, sink);
  const time = state.timeMs === 0 ? '' : ` as of ${formatTime(state.timeMs)}`;
  return `a ${head.isStale ? 'stale ' : ''}backup of cluster ${head.clusterName}${time} (entry ${head.index})`;
}

/** @throws RaftkvError see `readStateAt` */
export async function readPastMoment(
  source: HistoryOptions,
  at: TimeOption | 'latest',
  sink: ItemSink,
): Promise<string> {
  const { stateMachine, clusterName, timeMs } = await readStateAt(source, at);
  readItemsAt(stateMachine, timeMs, sink);
  return `cluster ${clusterName} as of ${formatTime(timeMs)} (entry ${stateMachine.appliedIndex})`;
}

/** @param timeMs may be later than the last entry, so expiration and a delayed flush may have taken effect since */
function readItemsAt(state: StateMachine, timeMs: number, { prefix, items, onProgress }: ItemSink): void {
  if (state.flushAtMs <= timeMs) return;
  warnOfPendingFlush(state.flushAtMs, 'The export still includes them.');
  for (const [key, item] of state.entries()) {
    if (!key.startsWith(prefix) || item.expiresAtMs <= timeMs) continue;
    items.set({ key, value: Buffer.from(item.value, 'latin1'), flags: item.flags, expiresAtMs: item.expiresAtMs });
    onProgress();
  }
}
