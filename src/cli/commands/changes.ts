import { formatCountWithNoun } from '../../base/format.ts';
import { rejectWildcardPrefix } from '../../base/wildcard-prefix.ts';
import type { Change, ItemChange } from '../../replay/change-tracer.ts';
import { listChanges, overlappingRanges, type Selection, selectsKey } from '../../replay/changes.ts';
import type { History } from '../../replay/history.ts';
import { requireRange } from '../../replay/replay.ts';
import { formatTime } from '../../replay/times.ts';
import { formatKey, formatState, formatUser, stateJson } from '../history/format.ts';
import { type ArchiveOptions, historyOptionsOf } from '../history/locate.ts';
import { noteHistoryStart, warnOfPendingFlush, withHistory } from '../history/replay-access.ts';
import {
  checkSelectors,
  describeNoMatch,
  describeSelection,
  type SelectionOptions,
  selectionOf,
} from '../history/selection.ts';
import { atReadersPace, waitForReader } from '../terminal/backpressure.ts';
import type { Command } from '../terminal/command.ts';
import { bytesField, exitWhenOutputCloses, printData, printError, printWildcardHint } from '../terminal/output.ts';
import { writeOutputInBackground } from '../terminal/standard-streams.ts';

/** `raftkv changes`: prints the selected changes while the log is replayed. Notes go to standard error. */

export interface ChangesOptions extends SelectionOptions, ArchiveOptions {
  readonly values: boolean;
  readonly json: boolean;
}

/** One line of output: the change to one item, or the number of items that a flush erased. */
type Row = ItemChange | number;

/** @throws RaftkvError HISTORY_UNAVAILABLE; see `openHistory` and `replay`; UsageError */
export async function changesCommand(
  key: string | undefined,
  options: ChangesOptions,
  command: Command,
): Promise<void> {
  checkSelectors({ ...options, key });
  const source = await historyOptionsOf(options, command);
  // A blocked process could not handle SIGTERM, for which it removes its temporary files.
  writeOutputInBackground();
  exitWhenOutputCloses();
  await withHistory(source, async (history, progress, { skew }) => {
    const selection = selectionOf(options, skew, key);
    checkCoverage(history, selection);
    const zone = Intl.DateTimeFormat().resolvedOptions().timeZone;
    printError(`Listing changes${describeSelection(selection)} (time zone: ${zone}).`);
    noteHistoryStart(selection, history.ranges[0]);
    const idColumns = `${history.ranges.at(-1)?.lastIndex}.000`.length;
    let rows = 0;
    const printChange = (change: Change) => {
      for (const row of rowsOf(change, selection, options.values)) {
        // Progress is useful only while nothing else appears.
        progress.end();
        if (rows++ === 0 && !options.json) printData(formatColumns(idColumns, 'CHANGE', 'TIME', 'USER', 'OPERATION'));
        printData(
          options.json ? formatJson(change, row, options.values) : formatRow(change, row, options.values, idColumns),
        );
      }
    };
    const onProgress: typeof progress.onProgress = (index, range) => rows === 0 && progress.onProgress(index, range);
    const flushAtMs = await listChanges(waitingForReader(history), selection, printChange, onProgress);
    progress.end();
    if (rows === 0) {
      rejectWildcardPrefix(options.prefix);
      printError(describeNoMatch(selection));
      printWildcardHint(key);
    }
    if (selection.untilMs !== undefined || flushAtMs === Number.POSITIVE_INFINITY) return;
    // With `2>&1`, the warning would overtake the queued rows.
    await waitForReader(undefined, 0);
    warnOfPendingFlush(flushAtMs, 'It is listed once it has fired.');
  });
}

/** Changes are reported while their log entry is applied, so the replay can wait only between entries. */
function waitingForReader(history: History): History {
  const { clusterName, clusterId, ranges } = history;
  const baseAt: History['baseAt'] = async (moment) => {
    const base = await history.baseAt(moment);
    return { snapshotFile: base.snapshotFile, entries: () => atReadersPace(base.entries()) };
  };
  return { clusterName, clusterId, ranges, baseAt };
}

/** Rejects a time span that is entirely outside the history, and warns about the missing parts of any other. */
function checkCoverage(history: History, selection: Selection): void {
  const { sinceMs, untilMs } = selection;
  const ranges = overlappingRanges(history, selection);
  if (ranges.length === 0) requireRange(history, { timeMs: untilMs ?? sinceMs ?? 0 });
  let knownUntilMs = sinceMs;
  for (const { firstTimeMs, lastTimeMs } of ranges) {
    if (knownUntilMs !== undefined && knownUntilMs < firstTimeMs)
      printError(`Warning: there is no history from ${formatTime(knownUntilMs)} to ${formatTime(firstTimeMs)}.`);
    knownUntilMs = lastTimeMs;
  }
  const isFollowedByGap = ranges.at(-1)?.lastIndex !== history.ranges.at(-1)?.lastIndex;
  if (isFollowedByGap && knownUntilMs !== undefined && untilMs !== undefined && knownUntilMs < untilMs)
    printError(`Warning: there is no history from ${formatTime(knownUntilMs)} to ${formatTime(untilMs)}.`);
}

function* rowsOf(change: Change, selection: Selection, showsValues: boolean): Generator<Row> {
  const isSummarized = change.kind === 'flush' && !showsValues && selection.key === undefined;
  let items = 0;
  for (const item of change.items) {
    if (!selectsKey(selection, item)) continue;
    items++;
    if (!isSummarized) yield item;
  }
  if (isSummarized && items > 0) yield items;
}

function formatRow({ id, timeMs, user, kind }: Change, row: Row, showsValues: boolean, idColumns: number): string {
  const line = (operation: string) => formatColumns(idColumns, id, formatTime(timeMs), formatUser(user), operation);
  if (typeof row === 'number') return line(`flush_all (${formatCountWithNoun(row, 'item')})`);
  const { operation, key, before, after } = row;
  const notes = [
    ...(kind === 'transaction' ? ['in a transaction'] : []),
    // A rejected `set` removes the old item, and so does a negative TTL.
    ...(after === null && !['delete', 'md', 'flush_all'].includes(operation) ? ['removed the item'] : []),
  ];
  const values = showsValues ? `    old: ${formatState(before)}\n    new: ${formatState(after)}\n` : '';
  return line(`${operation} ${formatKey(key)}${notes.length === 0 ? '' : ` (${notes.join(', ')})`}`) + values;
}

/** The widths are fixed, because rows are printed before the later ones are known. */
const TIME_COLUMNS = '2026-03-14T14:02:11.250+01:00'.length;
const USER_COLUMNS = 8;

function formatColumns(idColumns: number, id: string, time: string, user: string, operation: string): string {
  const idCell = id.padEnd(Math.max(idColumns, 'CHANGE'.length));
  return `${idCell}  ${time.padEnd(TIME_COLUMNS)}  ${user.padEnd(USER_COLUMNS)}  ${operation}\n`;
}

function formatJson({ id, timeMs, user, session, kind }: Change, row: Row, showsValues: boolean): string {
  const details =
    typeof row === 'number'
      ? { operation: 'flush_all', items: row }
      : {
          operation: row.operation,
          ...bytesField('key', row.key),
          ...(kind === 'transaction' && { transaction: true }),
          ...(showsValues && { old: stateJson(row.before), new: stateJson(row.after) }),
        };
  return `${JSON.stringify({ change: id, time: formatTime(timeMs), user, ...details, ...(session !== null && { session }) })}\n`;
}
