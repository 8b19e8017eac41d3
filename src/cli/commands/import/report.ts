import { countText, formatCountWithNoun } from '../../../base/format.ts';
import { keyText } from '../../terminal/output.ts';
import type { Outcome, OutcomeTally } from './run.ts';

/** Formats the summary of `raftkv import`. */

export interface ImportSummary {
  readonly cluster: string;
  /** The number of items in the input. */
  readonly items: number;
  readonly tally: OutcomeTally;
  readonly isDryRun: boolean;
}

const OUTCOME_LABELS: Readonly<Record<Outcome, string>> = {
  added: 'added',
  replaced: 'replaced',
  unchanged: 'already up to date',
  kept: 'kept, because the cluster has different contents (--overwrite replaces them)',
  expired: 'skipped, because they have expired',
  unknown: 'sent, but not confirmed',
};
/** The outcomes for which sample keys are shown. */
const OUTCOMES_WITH_SAMPLE_KEYS: readonly Outcome[] = ['replaced', 'kept', 'unknown'];
const COUNT_COLUMNS = 11;

export function isComplete({ items, tally }: ImportSummary): boolean {
  return tally.total === items && tally.counts.unknown === 0;
}

export function describeImport(summary: ImportSummary): string {
  const { cluster, items, tally, isDryRun } = summary;
  const written = `${countText(tally.counts.added + tally.counts.replaced)} of ${formatCountWithNoun(items, 'item')}`;
  const lines = [
    isDryRun
      ? `Would import ${written} into cluster ${cluster}. Nothing was changed.`
      : `${isComplete(summary) ? 'Imported' : 'Stopped after importing'} ${written} into cluster ${cluster}.`,
  ];
  const addRow = (count: number, label: string) => lines.push(`${countText(count).padStart(COUNT_COLUMNS)}  ${label}`);
  for (const outcome of Object.keys(OUTCOME_LABELS) as Outcome[]) {
    const count = tally.counts[outcome];
    if (count === 0) continue;
    addRow(count, OUTCOME_LABELS[outcome]);
    if (!OUTCOMES_WITH_SAMPLE_KEYS.includes(outcome)) continue;
    const keys = (tally.samples.get(outcome) ?? []).map((key) => JSON.stringify(keyText(key)));
    lines.push(`${' '.repeat(COUNT_COLUMNS)}  ${keys.join(', ')}${count > keys.length ? ', …' : ''}`);
  }
  if (tally.total < items) addRow(items - tally.total, 'not imported');
  if (!isComplete(summary)) lines.push('To import the rest, run the same command again.');
  return `${lines.join('\n')}\n`;
}

/** Builds the result object that `--json` prints. */
export function importJson(summary: ImportSummary): unknown {
  const { cluster, items, tally, isDryRun: dryRun } = summary;
  return { cluster, items, ...tally.counts, notImported: items - tally.total, dryRun, complete: isComplete(summary) };
}
