import { onAbort } from '../../../base/abort.ts';
import { RaftkvError } from '../../../base/errors.ts';
import { formatCountWithNoun } from '../../../base/format.ts';
import { TemporaryFile } from '../../../base/temporary-files.ts';
import { rejectWildcardPrefix } from '../../../base/wildcard-prefix.ts';
import type { Selection } from '../../../replay/changes.ts';
import { type ApplyJob, applyUndo, isAtomic } from '../../../undo/apply.ts';
import { type Plan, planUndo } from '../../../undo/plan.ts';
import { connectNodes, readLimits, runBulkWrite } from '../../admin/bulk-write.ts';
import { loadNodeAccess } from '../../admin/client-access.ts';
import { loadClientConfig } from '../../admin/client-config.ts';
import type { ServerAccess } from '../../admin/text-connection.ts';
import { type ClockSkew, clockAheadError } from '../../history/clocks.ts';
import { noteHistoryStart, warnOfPendingFlush, withHistory } from '../../history/replay-access.ts';
import { checkSelectors, describeSelection, emptySelectorError, selectionOf } from '../../history/selection.ts';
import { type PlanningOptions, rerunCommand, revertCommand, sessionIdOf } from '../../history/undo-commands.ts';
import {
  describeError,
  EXIT_FAILURE,
  EXIT_OK,
  print,
  printData,
  printError,
  UsageError,
} from '../../terminal/output.ts';
import { createDelayedProgressLine } from '../../terminal/progress-line.ts';
import { canPrompt, confirm } from '../../terminal/prompt.ts';
import { describePlan, writesOutsidePrefix } from './overview.ts';
import { type Outcomes, printJsonReport, printTextReport } from './report.ts';

/**
 * `raftkv undo`: reverts selected changes in the running cluster.
 *
 *   history ─▶ replay to the present ─▶ plan, with old values on disk ─▶ preview, or conditional writes
 */

export interface UndoOptions extends PlanningOptions {
  readonly apply: boolean;
  readonly json: boolean;
}

/** Returns the exit code. @throws RaftkvError see `openHistory` and `planUndo`; UsageError */
export async function undoCommand(options: UndoOptions): Promise<number> {
  // An empty prefix, as from an unset shell variable, and --until alone would both select the entire history.
  if ((options.change ?? options.session ?? options.since ?? options.user) === undefined && !options.prefix)
    throw new UsageError('select the changes to undo with --change, --since, --user or --prefix; see `raftkv changes`');
  if (options.prefix === '') throw emptySelectorError('--prefix is empty, which matches every key');
  checkSelectors(options);
  const config = await loadClientConfig(options);
  const nodes = await loadNodeAccess(config);
  const values = new TemporaryFile();
  try {
    const source = { config, archive: options.archive, requirePresent: true };
    const { selection, plan, itemBytesMax } = await withHistory(source, async (history, { onProgress }, { skew }) => {
      const selection = selectionOf(options, skew);
      if (options.apply) requireMeaningfulTimes(selection, skew);
      printError(`Selecting changes${describeSelection(selection)}.`);
      noteHistoryStart(selection, history.ranges.at(-1));
      const settings = await readLimits(nodes);
      const { force, splitTransactions } = options;
      const plan = await planUndo(history, selection, { ...settings, force, splitTransactions, values, onProgress });
      return { selection, plan, ...settings };
    });
    if (plan.span === null) rejectWildcardPrefix(options.prefix);
    return await previewOrApply({ options, selection, plan, nodes, values, itemBytesMax });
  } finally {
    values.close();
  }
}

/** A time in the future was copied from the log. So were those of printed commands, which also have ids. */
function requireMeaningfulTimes({ ids, sessions, lastIndex, sinceMs, untilMs }: Selection, skew: ClockSkew): void {
  const hasPastTime = [sinceMs, untilMs].some((ms) => ms !== undefined && ms <= Date.now() + skew.offsetMs);
  if (skew.aheadMs === 0 || !hasPastTime || (ids ?? sessions ?? lastIndex) !== undefined) return;
  throw clockAheadError(
    skew,
    'Find the mistake with `raftkv changes`, and pass its id to --change. Or omit --apply, check the preview, and run the command that it prints.',
  );
}

interface PlannedUndo {
  readonly options: UndoOptions;
  readonly selection: Selection;
  readonly plan: Plan;
  readonly nodes: readonly ServerAccess[];
  readonly values: TemporaryFile;
  readonly itemBytesMax: number;
}

/** Returns the exit code. */
async function previewOrApply(undo: PlannedUndo): Promise<number> {
  const { options, selection, plan, itemBytesMax } = undo;
  const outsideCount = writesOutsidePrefix(plan, selection).count;
  if (!options.json) printData(describePlan(plan, selection));
  const isRefused = outsideCount > 0 && !(await mayWriteOutsidePrefix(options, outsideCount));
  const rerun = isRefused ? null : rerunCommand(options, plan);
  const shouldApply = options.apply && !isRefused;
  if (shouldApply && plan.groups.length > 0) {
    const note = `To repeat this undo without selecting newer writes, run:\n  ${rerun}`;
    if (options.json) printError(note);
    else print(`${note}\n`);
  }
  const result = shouldApply ? await apply(undo) : null;
  await (options.json ? printJsonReport : printTextReport)({
    plan,
    selection,
    outcomes: result?.outcomes ?? null,
    isAtomic: isAtomic(plan.groups, itemBytesMax),
    isRefused,
    rerunCommand: rerun,
    revertCommand: result?.revertCommand ?? null,
  });
  warnOfPendingFlush(plan.flushAtMs, 'To postpone it, send flush_all with a longer delay.');
  // Throwing would exit at once, and cut off a long report in a pipe.
  if (isRefused) printError(describeError(outsidePrefixError(outsideCount)));
  if (result === null) return isRefused ? EXIT_FAILURE : EXIT_OK;
  if (result.failure !== null) printError(result.failure);
  const isComplete = result.failure === null && result.outcomes.size === plan.groups.length;
  const hasConflicts = plan.conflicts.length > 0 || [...result.outcomes.values()].includes('changed');
  if (hasConflicts) printError('raftkv: the undo is incomplete, because other writes conflict with it');
  return isComplete && plan.skipped.length === 0 && !hasConflicts ? EXIT_OK : EXIT_FAILURE;
}

/** Only a user at a terminal can agree. Their preview goes ahead, because the command that it prints will ask. */
async function mayWriteOutsidePrefix({ apply }: UndoOptions, count: number): Promise<boolean> {
  if (!canPrompt()) return false;
  return !apply || confirm(`Also change ${formatCountWithNoun(count, 'item')} outside --prefix?`);
}

function outsidePrefixError(count: number): RaftkvError {
  return new RaftkvError(
    'REQUEST_REFUSED',
    `this undo would change ${formatCountWithNoun(count, 'item')} outside --prefix; nothing was changed`,
    'Select only the mistake, with --user or --change. To undo only the part of each transaction that is inside the ' +
      'prefix, add --split-transactions. To undo the whole transactions, replace --prefix with --change and the ids ' +
      'that `raftkv changes` lists for the same selection.',
  );
}

interface ApplyResult {
  readonly outcomes: Outcomes;
  readonly revertCommand: string | null;
  /** The description of the error that stopped the undo. The items restored until then remain. */
  readonly failure: string | null;
}

const NO_SESSION_WARNING =
  'Warning: the cluster offered no client session, so no command reverts exactly this undo. ' +
  'To revert it, find its writes with `raftkv changes`.';

async function apply({ options, plan, nodes, values, itemBytesMax }: PlannedUndo): Promise<ApplyResult> {
  const outcomes: Outcomes = new Map();
  const sessions = new Set<number | null>();
  // Without a session, a transaction resent after a failover would conflict with its own first attempt.
  const sender = connectNodes(nodes, (name) => sessions.add(sessionIdOf(name)));
  const revert = () => revertCommand(options, plan.present.timeMs, sessions);
  const progress = createDelayedProgressLine();
  const onOutcome: ApplyJob['onOutcome'] = (group, outcome) => {
    outcomes.set(group, outcome);
    progress.show('undo', `restoring items: ${Math.floor((100 * outcomes.size) / plan.groups.length)}%`);
  };
  const failure = await runBulkWrite((signal) => {
    // A second signal would exit without the report.
    onAbort(signal, () => {
      progress.end();
      const command = revert();
      if (command !== null) printError(`Stopping. To revert the writes made so far, run:\n  ${command}`);
    });
    return applyUndo(plan.groups, { sender, values, itemBytesMax, signal, onOutcome });
  }).then(() => null, describeError);
  progress.end();
  if (sessions.has(null)) printError(NO_SESSION_WARNING);
  const result = { outcomes, failure, revertCommand: revert() };
  await sender.close();
  return result;
}
