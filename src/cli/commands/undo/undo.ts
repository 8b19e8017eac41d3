import { onAbort } from '../../../base/abort.ts';
import { TemporaryFile } from '../../../base/temporary-files.ts';
import type { Selection } from '../../../replay/changes.ts';
import { formatTime } from '../../../replay/times.ts';
import { type ApplyJob, applyUndo, isAtomic } from '../../../undo/apply.ts';
import { type Plan, planUndo } from '../../../undo/plan.ts';
import { connectNodes, readLimits, runBulkWrite } from '../../admin/bulk-write.ts';
import { loadNodeAccess } from '../../admin/client-access.ts';
import { loadClientConfig } from '../../admin/client-config.ts';
import type { ServerAccess } from '../../admin/text-connection.ts';
import { warnOfPendingFlush, withHistory } from '../../history/replay-access.ts';
import { checkEmptySelectors, describeSelection, selectionOf } from '../../history/selection.ts';
import { type PlanningOptions, rerunCommand, revertCommand, sessionIdOf } from '../../history/undo-commands.ts';
import {
  describeError,
  EXIT_FAILURE,
  EXIT_OK,
  print,
  printError,
  printWildcardHint,
  UsageError,
} from '../../terminal/output.ts';
import { createDelayedProgressLine } from '../../terminal/progress-line.ts';
import { describePlan } from './overview.ts';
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
  const selection = selectionOf(options);
  // An empty prefix, as from an unset shell variable, and --until alone would both select the entire history.
  if ((selection.ids ?? selection.sessions ?? selection.sinceMs ?? selection.user) === undefined && !selection.prefix)
    throw new UsageError('select the changes to undo with --change, --since, --user or --prefix; see `raftkv changes`');
  checkEmptySelectors(options, options.apply ? 'reject' : 'warn');
  const config = loadClientConfig(options.config);
  const nodes = await loadNodeAccess(config);
  const values = new TemporaryFile();
  try {
    const source = { config, archive: options.archive, requirePresent: true };
    const { plan, itemBytesMax } = await withHistory(source, async (history, { onProgress }) => {
      printError(`Selecting changes${describeSelection(selection)}.`);
      const startMs = history.ranges.at(-1)?.firstTimeMs ?? 0;
      if ((selection.ids ?? selection.sinceMs) === undefined && startMs > 0)
        printError(`The history starts at ${formatTime(startMs)}, so earlier changes are not selected.`);
      const settings = await readLimits(nodes);
      const { force, splitTransactions } = options;
      const planOptions = { ...settings, force, splitTransactions, values, onProgress };
      return { plan: await planUndo(history, selection, planOptions), ...settings };
    });
    return await previewOrApply({ options, selection, plan, nodes, values, itemBytesMax });
  } finally {
    values.close();
  }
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
  const rerun = rerunCommand(options, plan);
  if (!options.json) print(describePlan(plan, selection));
  if (plan.span === null) printWildcardHint(options.prefix);
  if (options.apply && plan.groups.length > 0) {
    const note = `To repeat this undo without selecting newer writes, run:\n  ${rerun}`;
    if (options.json) printError(note);
    else print(`${note}\n`);
  }
  const result = options.apply ? await apply(undo) : null;
  (options.json ? printJsonReport : printTextReport)({
    plan,
    selection,
    outcomes: result?.outcomes ?? null,
    isAtomic: isAtomic(plan.groups, itemBytesMax),
    rerunCommand: rerun,
    revertCommand: result?.revertCommand ?? null,
  });
  warnOfPendingFlush(plan.flushAtMs, 'To postpone it, send flush_all with a longer delay.');
  if (result === null) return EXIT_OK;
  // Throwing would exit at once, and cut off a long report in a pipe.
  if (result.failure !== null) printError(result.failure);
  const isComplete = result.failure === null && result.outcomes.size === plan.groups.length;
  return isComplete && plan.skipped.length === 0 ? EXIT_OK : EXIT_FAILURE;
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
