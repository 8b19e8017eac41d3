import { previewValue } from '../../base/errors.ts';
import { indexOfChange } from '../../replay/change-tracer.ts';
import type { Selection } from '../../replay/changes.ts';
import { formatTime, type TimeOption } from '../../replay/times.ts';
import { UsageError } from '../terminal/output.ts';
import { type ClockSkew, resolveTime } from './clocks.ts';
import { formatKey, formatUser } from './format.ts';

/** Turns the options of `raftkv changes` and `raftkv undo` into a selection, and describes it back to the user. */

export interface SelectionOptions {
  readonly change?: readonly string[];
  readonly session?: readonly number[];
  readonly lastEntry?: number;
  readonly prefix?: string;
  readonly user?: string;
  readonly since?: TimeOption;
  readonly until?: TimeOption;
}

/** @throws UsageError */
export function selectionOf(options: SelectionOptions, skew: ClockSkew, key?: string): Selection {
  const { change: ids, session: sessions, lastEntry: lastIndex, prefix, user } = options;
  const [since, until] = [options.since, options.until].map((time) => time && resolveTime(time, skew));
  if (since !== undefined && until !== undefined && since > until)
    throw new UsageError(`--since (${formatTime(since)}) is later than --until (${formatTime(until)})`);
  return {
    ids,
    sessions,
    lastIndex,
    user,
    sinceMs: since,
    untilMs: until,
    key: key && asStored(key),
    prefix: prefix && asStored(prefix),
  };
}

/**
 * Checks what can be checked before the history is opened.
 * @throws UsageError
 */
export function checkSelectors({
  change: ids,
  prefix,
  user,
  key,
}: SelectionOptions & { readonly key?: string | undefined }): void {
  const invalidId = ids?.find((id) => indexOfChange(id) === null);
  if (invalidId !== undefined)
    throw new UsageError(
      `--change: ${previewValue(invalidId)} is not a change id, such as 5512.0; see \`raftkv changes\``,
    );
  if (key !== undefined && prefix !== undefined) throw new UsageError('specify either a key or --prefix, not both');
  if (user === '') throw emptySelectorError('--user is empty, which matches no user');
  if (key === '') throw emptySelectorError('the key is empty, which matches no item');
}

export function emptySelectorError(problem: string): UsageError {
  return new UsageError(`${problem}; give it a value, or leave it out. Is a shell variable unset?`);
}

/** Encodes text as UTF-8, with one character per byte. */
function asStored(text: string): string {
  return Buffer.from(text).toString('latin1');
}

/** Describes the conditions, as in ` by deploy since 2026-03-14T14:02:00.000+01:00`. Empty if there are none. */
export function describeSelection({
  ids,
  sessions,
  user,
  key,
  prefix,
  sinceMs,
  untilMs,
  lastIndex,
}: Selection): string {
  return [
    ids === undefined ? '' : ` with id ${ids.join(' or ')}`,
    sessions === undefined ? '' : ` in client session ${sessions.join(' or ')}`,
    user === undefined ? '' : ` by ${formatUser(user)}`,
    key === undefined ? '' : ` to ${formatKey(key)}`,
    prefix === undefined ? '' : ` to keys that start with ${formatKey(prefix)}`,
    sinceMs === undefined ? '' : ` since ${formatTime(sinceMs)}`,
    untilMs === undefined ? '' : ` until ${formatTime(untilMs)}`,
    lastIndex === undefined ? '' : ` up to entry ${lastIndex}`,
  ].join('');
}

export function describeNoMatch({ user }: Selection): string {
  const hint = ' Changes have a user only if their client logged in and the upgrade to 0.3.0 was finished.';
  return `No changes match.${user === undefined ? '' : hint}`;
}
