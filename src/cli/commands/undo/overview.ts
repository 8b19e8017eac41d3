import { countText, formatCountWithNoun } from '../../../base/format.ts';
import { type Selection, selectsKey } from '../../../replay/changes.ts';
import { formatTime } from '../../../replay/times.ts';
import type { Plan } from '../../../undo/plan.ts';
import { formatKey, formatList, KEYS_SHOWN } from '../../history/format.ts';
import { describeNoMatch } from '../../history/selection.ts';
import { formatTable } from '../../terminal/output.ts';
import { ACTIONS, type Action, countByPrefix, type PrefixRow } from './prefix-counts.ts';

/** Summarizes the whole plan of an undo, so that a selection that is too wide shows even if few keys can be listed. */

interface KeyAction {
  readonly key: string;
  readonly action: Action;
}

function* writesOf({ groups }: Plan): Generator<KeyAction> {
  for (const group of groups)
    for (const { key, cas, action } of group) {
      if (action === 'delete') yield { key, action };
      else if (action !== 'keep') yield { key, action: cas === null ? 'recreate' : 'overwrite' };
    }
}

function* actionsOf(plan: Plan): Generator<KeyAction> {
  yield* writesOf(plan);
  for (const { key } of plan.conflicts) yield { key, action: 'conflict' };
  for (const { key } of plan.skipped) yield { key, action: 'skip' };
}

export function prefixRows(plan: Plan, { prefix }: Selection): PrefixRow[] {
  return countByPrefix(actionsOf(plan), prefix);
}

export function writesOutsidePrefix(plan: Plan, selection: Selection): { count: number; examples: KeyAction[] } {
  const outside = { count: 0, examples: [] as KeyAction[] };
  for (const write of writesOf(plan))
    if (!selectsKey(selection, write) && outside.count++ < KEYS_SHOWN) outside.examples.push(write);
  return outside;
}

export function describePlan(plan: Plan, selection: Selection): string {
  if (plan.span === null) return `${describeNoMatch(selection)}\n`;
  const [first, last] = [formatTime(plan.span.firstMs), formatTime(plan.span.lastMs)];
  const when = first === last ? `at ${first}` : `from ${first} to ${last}`;
  const lines = [`Found ${formatCountWithNoun(plan.changes, 'change')}, ${when}.`];
  const rows = prefixRows(plan, selection);
  if (rows.length > 0) lines.push('', formatRows(rows), '');
  const deletions = rows.reduce((sum, { counts }) => sum + counts.delete, 0);
  if (deletions > 0) lines.push(`Warning: this undo deletes ${formatCountWithNoun(deletions, 'item')}.`);
  const { count, examples } = writesOutsidePrefix(plan, selection);
  if (count > 0) {
    const heading = `Warning: this undo changes ${formatCountWithNoun(count, 'item')} outside --prefix, to keep transactions whole`;
    const entries = examples.map(({ key, action }) => `  ${formatKey(key)}  ${action}`);
    lines.push(...formatList(heading, entries, count));
  }
  return `${lines.join('\n')}\n`;
}

function formatRows(rows: readonly PrefixRow[]): string {
  const label = (prefix: string) => {
    const isRemainder = rows.some((row) => row.prefix !== prefix && row.prefix.startsWith(prefix));
    if (prefix === '') return isRemainder ? '(other keys)' : '(all keys)';
    return `${formatKey(prefix)}${isRemainder ? ' (other keys)' : ''}`;
  };
  const body = rows.map(({ prefix, counts }) => [
    label(prefix),
    ...ACTIONS.map((action) => (counts[action] === 0 ? '-' : countText(counts[action]))),
  ]);
  return formatTable([['PREFIX', ...ACTIONS.map((action) => action.toUpperCase())], ...body], 1);
}
