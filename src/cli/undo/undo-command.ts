import { systemClock, systemRandom } from '../../base/clock.ts';
import { createSender } from '../../client/nodes/failover.ts';
import { formatTime } from '../../replay/times.ts';
import { applyUndo, isAtomic } from '../../undo/apply.ts';
import { type Plan, planUndo } from '../../undo/plan.ts';
import { SpillFile } from '../../undo/spill-file.ts';
import { withAnyNode } from '../admin/any-node.ts';
import { loadNodeAccess } from '../admin/client-access.ts';
import { loadClientConfig } from '../admin/client-config.ts';
import { createVerifyingDial } from '../admin/cluster-check.ts';
import { readStats, type ServerAccess } from '../admin/text-connection.ts';
import type { ArchiveOptions } from '../archive/locate.ts';
import { EXIT_FAILURE, EXIT_OK, printError, UsageError } from '../terminal/output.ts';
import { createDelayedProgressLine } from '../terminal/progress-line.ts';
import { onFirstInterruption } from '../terminal/signals.ts';
import { warnOfPendingFlush, withHistory } from './replay-access.ts';
import { describeSelection, type SelectionOptions, selectionOf } from './selection.ts';
import { type Outcomes, printJsonReport, printTextReport } from './undo-report.ts';

/**
 * `raftkv undo`: reverts selected changes in the running cluster.
 *
 *   history ─▶ replay to the present ─▶ plan, with old values on disk ─▶ preview, or conditional writes
 */

export interface UndoOptions extends SelectionOptions, ArchiveOptions {
  readonly apply: boolean;
  readonly force: boolean;
  readonly json: boolean;
}

/** Long enough for an undo to survive the restart of a node. */
const WRITE_TIMEOUT_MS = 60_000;
const NODE_TIMEOUT_MS = 3_000;

/** Returns the exit code. @throws RaftkvError see `openHistory`, `planUndo` and `applyUndo`; UsageError */
export async function undoCommand(options: UndoOptions): Promise<number> {
  const selection = selectionOf(options);
  // An empty prefix, as from an unset shell variable, and --until alone would both select the entire history.
  if ((selection.ids ?? selection.sinceMs ?? selection.user) === undefined && !selection.prefix)
    throw new UsageError('select the changes to undo with --change, --since, --user or --prefix; see `raftkv changes`');
  const config = loadClientConfig(options.config);
  const nodes = await loadNodeAccess(config);
  const values = new SpillFile();
  try {
    const source = { config, archive: options.archive, requirePresent: true };
    const { plan, itemBytesMax } = await withHistory(source, async (history, { onProgress }) => {
      printError(`Selecting changes${describeSelection(selection)}.`);
      const startMs = history.ranges.at(-1)?.firstTimeMs ?? 0;
      if ((selection.ids ?? selection.sinceMs) === undefined && startMs > 0)
        printError(`The history starts at ${formatTime(startMs)}, so earlier changes are not selected.`);
      const settings = await readSettings(nodes);
      const planOptions = { ...settings, force: options.force, values, onProgress };
      return { plan: await planUndo(history, selection, planOptions), ...settings };
    });
    const outcomes: Outcomes | null = options.apply ? new Map() : null;
    try {
      if (outcomes !== null) await apply(plan, nodes, values, itemBytesMax, outcomes);
    } finally {
      // Report even after a failure, because the items that were restored until then remain.
      const report = { plan, selection, outcomes, isAtomic: isAtomic(plan.groups, itemBytesMax) };
      (options.json ? printJsonReport : printTextReport)(report);
      warnOfPendingFlush(plan.flushAtMs, 'To postpone it, send flush_all with a longer delay.');
    }
    const isIncomplete = outcomes !== null && (outcomes.size < plan.groups.length || plan.skipped.length > 0);
    return isIncomplete ? EXIT_FAILURE : EXIT_OK;
  } finally {
    values.close();
  }
}

/** Asks a node, because the operator's configuration file and clock may differ from the cluster's. */
function readSettings(nodes: readonly ServerAccess[]): Promise<{ itemBytesMax: number; nowMs: number }> {
  return withAnyNode(nodes, async (server) => ({
    itemBytesMax: Number((await readStats(server, 'stats settings')).get('item_size_max')),
    nowMs: Number((await readStats(server, 'stats')).get('time')) * 1000,
  }));
}

async function apply(
  { groups }: Plan,
  nodes: readonly ServerAccess[],
  values: SpillFile,
  itemBytesMax: number,
  outcomes: Outcomes,
): Promise<void> {
  const sender = createSender({
    nodes: nodes.map(({ address }) => address),
    tls: nodes[0]?.tls ?? null,
    login: nodes[0]?.login ?? null,
    timeoutMs: WRITE_TIMEOUT_MS,
    nodeTimeoutMs: NODE_TIMEOUT_MS,
    clock: systemClock,
    random: systemRandom,
    // Without a session, a transaction resent after a failover would conflict with its own first attempt.
    hasSession: true,
    dial: createVerifyingDial(nodes),
  });
  const progress = createDelayedProgressLine();
  const stop = new AbortController();
  // The first signal lets the transactions in flight finish and prints the report. The second exits immediately.
  const unwatch = onFirstInterruption(() => stop.abort());
  try {
    await applyUndo(groups, {
      sender,
      values,
      itemBytesMax,
      signal: stop.signal,
      onOutcome(group, outcome) {
        outcomes.set(group, outcome);
        progress.show('undo', `restoring items: ${Math.floor((100 * outcomes.size) / groups.length)}%`);
      },
    });
  } finally {
    unwatch();
    progress.end();
    await sender.close();
  }
}
