import { lastNamedIndex } from '../../archive/catalog.ts';
import { damagedError } from '../../archive/history.ts';
import { RaftkvError } from '../../base/errors.ts';
import { shellQuote } from '../../base/shell.ts';
import type { StateMachine } from '../../kv/state-machine.ts';
import type { History } from '../../replay/history.ts';
import { type Replayed, replay } from '../../replay/replay.ts';
import { formatTime, type TimeOption } from '../../replay/times.ts';
import { clockAheadError, resolveTime } from './clocks.ts';
import { type ArchiveFolder, endTimeOf } from './locate.ts';
import type { HistoryOptions, OpenHistory } from './open-history.ts';
import { withHistory } from './replay-access.ts';

/** The `--at` option: rebuilds what a client would have read at that moment, or fails and says where to look. */

export interface PastState extends Replayed, Pick<History, 'clusterName' | 'clusterId'> {
  /** The requested time, which may be later than the last entry. For `latest`, the time of the last entry. */
  readonly timeMs: number;
}

/** @throws RaftkvError HISTORY_UNAVAILABLE, ARCHIVE_DAMAGED, CLOCK_WRONG; see `withHistory` and `replay` */
export function readStateAt(source: HistoryOptions, option: TimeOption | 'latest'): Promise<PastState> {
  return withHistory({ ...source, at: option }, async (history, { onProgress }, opened) => {
    if (option !== 'latest' && option.isRelative && opened.skew.aheadMs > 0)
      throw clockAheadError(opened.skew, 'Pass --at latest, or a time as `raftkv changes` lists it.');
    const at = option === 'latest' ? option : resolveTime(option, opened.skew);
    const replayed = await replay(history, at === 'latest' ? { index: latestIndex(opened) } : { timeMs: at }, {
      onProgress,
    });
    const state = replayed.stateMachine;
    requireWrites(state, at, opened);
    if (at !== 'latest') requireNoAbandonedWrites(state, at, opened);
    const { clusterName, clusterId } = history;
    return { ...replayed, clusterName, clusterId, timeMs: at === 'latest' ? state.timeMs : at };
  });
}

/** A file that is lost from the middle of the log must not turn an old state into the latest one. */
function latestIndex({ history, folder }: OpenHistory): number {
  const index = history.ranges.at(-1)?.lastIndex ?? 0;
  if (folder === null || lastNamedIndex(folder.catalog) <= index) return index;
  throw damagedError(`the latest entries of ${folder.path} cannot be restored`, folder.catalog);
}

/** Neither a mistyped date nor a restart on empty disks may produce an empty result that looks like a good one. */
function requireWrites(state: StateMachine, at: number | 'latest', { otherFolders }: OpenHistory): void {
  const other = at === 'latest' ? otherFolders.at(-1) : otherFolders.findLast((each) => endTimeOf(each) <= at);
  const mayHaveLostData = at === 'latest' && other !== undefined && state.casCounter === 0;
  if (state.timeMs > 0 && !mayHaveLostData) return;
  throw new RaftkvError(
    'HISTORY_UNAVAILABLE',
    `the cluster had no writes${at === 'latest' ? '' : ` by ${formatTime(at)}`}; nothing was written`,
    other === undefined ? '`raftkv changes` lists the times of the writes.' : latestOfRemedy(other),
  );
}

/** A log that was rolled back looks idle for the time during which clients saw the abandoned writes. */
function requireNoAbandonedWrites(state: StateMachine, atMs: number, opened: OpenHistory): void {
  const abandoned = opened.otherFolders.find(
    (each) =>
      each.history.clusterId === opened.history.clusterId &&
      state.timeMs < endTimeOf(each) &&
      endTimeOf(each) < endTimeOf(opened),
  );
  if (abandoned === undefined) return;
  throw new RaftkvError(
    'HISTORY_UNAVAILABLE',
    `the cluster was rolled back after ${formatTime(atMs)}, so its log may lack writes that clients saw at that time`,
    `${latestOfRemedy(abandoned)} To read the rolled-back log anyway, pass its folder to --archive.`,
  );
}

function latestOfRemedy({ path }: ArchiveFolder): string {
  return `For the last state of the previous history, use --at latest --archive ${shellQuote(path)}.`;
}
