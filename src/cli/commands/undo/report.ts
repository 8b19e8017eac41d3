import { formatCountWithNoun } from '../../../base/format.ts';
import { type Selection, selectsKey } from '../../../replay/changes.ts';
import { formatTime } from '../../../replay/times.ts';
import type { Cause, Plan } from '../../../undo/plan.ts';
import type { Group } from '../../../undo/writes.ts';
import { formatKey, formatList, formatUser, KEYS_SHOWN } from '../../history/format.ts';
import { waitForReader } from '../../terminal/backpressure.ts';
import { bytesField, print } from '../../terminal/output.ts';
import { prefixRows, writesOutsidePrefix } from './overview.ts';

/** Prints the preview or the result of `raftkv undo`. */

/** What happened to each group. A group is absent if the undo stopped before its outcome was known. */
export type Outcomes = Map<Group, 'restored' | 'changed'>;

export interface UndoReport {
  readonly plan: Plan;
  readonly selection: Selection;
  /** Null for a preview. */
  readonly outcomes: Outcomes | null;
  readonly isAtomic: boolean;
  /** Whether the plan must not be applied, because it writes outside `--prefix`. */
  readonly isRefused: boolean;
  /** Null if no change is selected, or if the plan is refused. */
  readonly rerunCommand: string | null;
  /** Null if nothing was sent, or if the writes cannot be told from those of other clients. */
  readonly revertCommand: string | null;
}

/** The names of the outcomes are part of the JSON output. */
const OUTCOMES = ['restored', 'deleted', 'conflict', 'changed', 'skipped', 'unfinished'] as const;
type Outcome = (typeof OUTCOMES)[number];

interface KeyResult {
  readonly key: string;
  readonly outcome: Outcome;
  readonly cause?: Cause;
  readonly reason?: Plan['skipped'][number]['reason'];
}

function* keyResults({ plan, outcomes }: UndoReport): Generator<KeyResult> {
  for (const group of plan.groups) {
    const outcome = outcomes === null ? 'restored' : (outcomes.get(group) ?? 'unfinished');
    for (const { key, action } of group)
      if (action !== 'keep')
        yield { key, outcome: outcome === 'restored' && action === 'delete' ? 'deleted' : outcome };
  }
  for (const conflict of plan.conflicts) yield { ...conflict, outcome: 'conflict' };
  for (const skipped of plan.skipped) yield { ...skipped, outcome: 'skipped' };
}

function tally(report: UndoReport): { outcome: Outcome; count: number; examples: KeyResult[] }[] {
  const tallies = OUTCOMES.map((outcome) => ({ outcome, count: 0, examples: [] as KeyResult[] }));
  for (const result of keyResults(report)) {
    const entry = tallies[OUTCOMES.indexOf(result.outcome)];
    if (entry !== undefined && entry.count++ < KEYS_SHOWN) entry.examples.push(result);
  }
  return tallies;
}

/** Prints what follows the overview from `describePlan`. */
export function printTextReport(report: UndoReport): void {
  const { plan, outcomes } = report;
  if (plan.span === null) return;
  const lines: string[] = [];
  for (const { outcome, count, examples } of tally(report)) {
    const title = heading(outcome, formatCountWithNoun(count, 'item'), outcomes === null);
    if (count > 0) lines.push(...formatList(title, examples.map(formatResult), count));
  }
  lines.push(...adviceFor(plan));
  if (plan.locks > 0)
    lines.push(`Locks, which undo neither restores nor removes: ${formatCountWithNoun(plan.locks, 'item')}.`);
  if (plan.unchanged > 0) lines.push(`Already in the earlier state: ${formatCountWithNoun(plan.unchanged, 'item')}.`);
  if (plan.expired > 0) lines.push(`Expired by now, so not restored: ${formatCountWithNoun(plan.expired, 'item')}.`);
  if (plan.forced > 0) lines.push(`--force overrides the conflicts of ${formatCountWithNoun(plan.forced, 'item')}.`);
  if (plan.groups.length === 0) {
    lines.push(plan.conflicts.length + plan.skipped.length === 0 ? 'Nothing to restore.' : 'Nothing can be restored.');
  } else if (outcomes === null && !report.isRefused) {
    if (!report.isAtomic) lines.push('This takes several transactions, so clients may see a partial result meanwhile.');
    lines.push('This was a preview. To undo exactly these changes, run:', `  ${report.rerunCommand}`);
  } else if (outcomes !== null && outcomes.size < plan.groups.length) {
    lines.push('The undo is incomplete. To finish it, run:', `  ${report.rerunCommand}`);
  }
  if (report.revertCommand !== null) lines.push('To revert this undo, run:', `  ${report.revertCommand}`);
  print(`${lines.join('\n')}\n`);
}

/** `--force` comes last, because it is the only remedy that loses data. */
function adviceFor({ conflicts, skipped }: Plan): string[] {
  const lines: string[] = [];
  if (conflicts.some(({ key, cause }) => cause.key !== key)) {
    lines.push(
      'Some items conflict only through another key of their transaction. To restore them without that key, and keep ' +
        'the later writes, select them with --prefix and add --split-transactions.',
    );
  } else if (skipped.length > 0) {
    lines.push('To restore the keys of a transaction independently, add --split-transactions.');
  }
  if (conflicts.length > 0)
    lines.push("To see an item's later writes, run `raftkv changes KEY --values`. Adding --force would erase them.");
  return lines;
}

function heading(outcome: Outcome, items: string, isPreview: boolean): string {
  switch (outcome) {
    case 'restored':
      return `${isPreview ? 'Would restore' : 'Restored'} ${items}`;
    case 'deleted':
      return `${isPreview ? 'Would delete' : 'Deleted'} ${items} that did not exist before, or would have expired`;
    case 'conflict':
      return `${isPreview ? 'Would leave' : 'Left'} ${items} alone because of later writes`;
    case 'changed':
      return `Left ${items} alone because of writes during the undo`;
    case 'skipped':
      return `${isPreview ? 'Would skip' : 'Skipped'} ${items} that cannot be restored atomically`;
    case 'unfinished':
      return `Stopped before ${items} could be confirmed as restored`;
  }
}

const SKIP_REASONS = {
  tooLarge: 'the item or its transaction exceeds the size limits',
  unsupportedKey: 'its transaction has a key with a space or a line break',
  possibleUndo: 'tied to keys outside --prefix by what may be an undo made by 0.3.0',
};

function formatResult({ key, cause, reason }: KeyResult): string {
  if (cause === undefined) return `  ${formatKey(key)}${reason === undefined ? '' : `  ${SKIP_REASONS[reason]}`}`;
  const via = cause.key === key ? '' : `in a transaction with ${formatKey(cause.key)}: `;
  const by = cause.user === null ? '' : ` by ${formatUser(cause.user)}`;
  return `  ${formatKey(key)}  ${via}${cause.operation}${by} at ${formatTime(cause.timeMs)} (change ${cause.id})`;
}

/** The keys are printed in pieces of this size, because millions of them would not fit in one string. */
const PRINT_CHARACTERS = 64 * 1024;

export async function printJsonReport(report: UndoReport): Promise<void> {
  const { changes, span, unchanged, expired, forced, locks, flushAtMs } = report.plan;
  const summary = {
    applied: report.outcomes !== null,
    atomic: report.isAtomic,
    changes,
    since: span && formatTime(span.firstMs),
    until: span && formatTime(span.lastMs),
    pendingFlushAt: flushAtMs === Number.POSITIVE_INFINITY ? null : formatTime(flushAtMs),
    counts: {
      ...Object.fromEntries(tally(report).map(({ outcome, count }) => [outcome, count])),
      unchanged,
      expired,
      forced,
      locks,
    },
    prefixes: prefixRows(report.plan, report.selection).map(({ prefix, counts }) => ({
      ...bytesField('prefix', prefix),
      ...counts,
    })),
    outsidePrefix: writesOutsidePrefix(report.plan, report.selection).count,
    rerunCommand: report.rerunCommand,
    revertCommand: report.revertCommand,
  };
  let text = `${JSON.stringify(summary, null, 2).slice(0, -'\n}'.length)},\n  "keys": [`;
  let separator = '';
  for (const { key, outcome, cause, reason } of keyResults(report)) {
    const outsidePrefix = selectsKey(report.selection, { key }) ? undefined : true;
    const entry = { ...bytesField('key', key), outcome, reason, outsidePrefix, cause: cause && causeJson(cause) };
    text += `${separator}\n    ${JSON.stringify(entry)}`;
    separator = ',';
    if (text.length < PRINT_CHARACTERS) continue;
    print(text);
    text = '';
    await waitForReader();
  }
  print(`${text}\n  ]\n}\n`);
}

function causeJson({ id, timeMs, user, operation, key }: Cause): object {
  return { change: id, time: formatTime(timeMs), user, operation, ...bytesField('key', key) };
}
