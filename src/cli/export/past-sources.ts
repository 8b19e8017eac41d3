import { RaftkvError } from '../../base/errors.ts';
import type { StateMachine } from '../../kv/state-machine.ts';
import { replay } from '../../replay/replay.ts';
import { formatTime } from '../../replay/times.ts';
import type { HistoryOptions } from '../archive/open-history.ts';
import { readBackup } from '../commands/snapshot.ts';
import { warnOfPendingFlush, withHistory } from '../undo/replay-access.ts';
import type { ItemSink } from './exported-items.ts';

/** The sources of `export --backup` and `export --at`. Each loads a whole store, and returns a description of it. */

/** @throws RaftkvError see `readBackup` */
export async function readBackupFile(file: string, sink: ItemSink): Promise<string> {
  const { head, state } = await readBackup(file);
  readItemsAt(state, state.timeMs, sink);
  const time = state.timeMs === 0 ? '' : ` as of ${formatTime(state.timeMs)}`;
  return `a ${head.isStale ? 'stale ' : ''}backup of cluster ${head.clusterName}${time} (entry ${head.index})`;
}

/** @throws RaftkvError HISTORY_UNAVAILABLE; see `openHistory` and `replay` */
export function readPastMoment(source: HistoryOptions, at: number | 'latest', sink: ItemSink): Promise<string> {
  return withHistory(source, async (history, progress) => {
    const target = at === 'latest' ? { index: history.ranges.at(-1)?.lastIndex ?? 0 } : { timeMs: at };
    const { stateMachine: state } = await replay(history, target, { onProgress: progress.onProgress });
    progress.end();
    // A mistyped date must not produce an empty export that looks like a good one.
    if (state.timeMs === 0) {
      const message = `the cluster had no writes${at === 'latest' ? '' : ` by ${formatTime(at)}`}; nothing was exported`;
      throw new RaftkvError('HISTORY_UNAVAILABLE', message, '`raftkv changes` lists the times of the writes.');
    }
    const timeMs = at === 'latest' ? state.timeMs : at;
    readItemsAt(state, timeMs, sink);
    return `cluster ${history.clusterName} as of ${formatTime(timeMs)} (entry ${state.appliedIndex})`;
  });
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
