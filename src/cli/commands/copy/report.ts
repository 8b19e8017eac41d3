import { bytesText, countText, formatCountWithNoun } from '../../../base/format.ts';
import type { CopyCounts } from './run.ts';

/** Formats the progress and the final summary of `raftkv copy`. */

export interface CopySummary {
  /** The address of the source. */
  readonly from: string;
  /** The name of the target cluster. */
  readonly to: string;
  readonly counts: CopyCounts;
  /** The number of items that the source listed. */
  readonly listed: number;
  readonly seconds: number;
  readonly isDryRun: boolean;
}

/** Returns the number of items processed so far, whatever their outcome. */
function processedItemCount(counts: CopyCounts): number {
  const { added, replaced, unchanged, kept, gone, tooLarge, unreadable, passwords } = counts;
  return added + replaced + unchanged + kept + gone + tooLarge + unreadable + passwords;
}

/** Whether every listed item was processed and none was skipped as too large or unreadable. */
export function isComplete({ counts, listed }: Pick<CopySummary, 'counts' | 'listed'>): boolean {
  return processedItemCount(counts) >= listed && counts.tooLarge + counts.unreadable === 0;
}

export function describeProgress({
  counts,
  listed,
  seconds,
}: Pick<CopySummary, 'counts' | 'listed' | 'seconds'>): string {
  const settled = processedItemCount(counts);
  const perSecond = settled / Math.max(seconds, 0.001);
  const secondsLeft = Math.ceil((listed - settled) / Math.max(perSecond, 1));
  return `${countText(settled)} of ${formatCountWithNoun(listed, 'item')}, ${countText(perSecond)} per second, ${secondsLeft} s left`;
}

export function describeRun(run: CopySummary): string {
  const { from, to, counts, listed, seconds, isDryRun } = run;
  const { added, replaced, unchanged, kept, gone, tooLarge, unreadable, bytes, leftOut } = counts;
  const copied = `${formatCountWithNoun(added + replaced, 'item')} (${bytesText(bytes)})`;
  const headline = isDryRun
    ? `Would copy ${copied} from ${from} to cluster ${to}. Nothing was changed.`
    : `Copied ${copied} from ${from} to cluster ${to} in ${seconds.toFixed(1)} s.`;
  const rows: readonly (readonly [number, string])[] = [
    [replaced, 'of them replaced an older copy'],
    [unchanged, 'already up to date'],
    [kept, 'kept because clients wrote them to the cluster (--overwrite replaces them)'],
    [gone, 'expired or deleted at the source during the copy, or placeholders without a value'],
    [tooLarge, 'too large for the cluster (limits.itemBytesMax)'],
    [unreadable, 'with keys that the text protocol cannot express'],
    [counts.passwords, 'skipped: the item `login` holds a password; delete it at the source and change the password'],
    [listed - processedItemCount(counts), 'not copied yet: run the command again'],
  ];
  const shown = rows.filter(([count]) => count > 0).map(([count, what]) => `${countText(count).padStart(11)}  ${what}`);
  if (leftOut.length > 0) shown.push(`Skipped keys include: ${leftOut.join(' ')}`);
  return [headline, ...shown].join('\n');
}

/** Builds the result object that `--json` prints. */
export function summaryToJson(run: CopySummary): unknown {
  const { counts, isDryRun: dryRun, ...rest } = run;
  return { ...rest, dryRun, ...counts, complete: isComplete(run) };
}
