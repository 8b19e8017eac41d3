import { resolve } from 'node:path';
import { thisPlatform } from '../../base/platform.ts';
import { printable } from '../../base/printable.ts';
import { shellQuote } from '../../base/shell.ts';
import { formatTime } from '../../replay/times.ts';
import type { Plan } from '../../undo/plan.ts';
import type { ArchiveOptions } from './locate.ts';
import type { SelectionOptions } from './selection.ts';

/** Builds the `raftkv undo` commands that are printed for users to copy. They work from any directory and time zone. */

export interface PlanningOptions extends SelectionOptions, ArchiveOptions {
  readonly force: boolean;
  readonly splitTransactions: boolean;
}

/**
 * Returns the command that applies the plan's selection, or null if that is empty. The user's own command would not
 * do: `--since 10m` moves with the clock, and an open end picks up new writes.
 */
export function rerunCommand(options: PlanningOptions, { span, present }: Plan): string | null {
  if (span === null) return null;
  return formatCommand(options, {
    change: options.change,
    session: options.session,
    user: options.user,
    prefix: options.prefix,
    since: formatTime(span.firstMs),
    until: formatTime(span.lastMs),
    // A later write can have the same millisecond as the last selected one.
    'last-entry': Math.min(options.lastEntry ?? present.index, present.index),
    ...(isSelectedByIdsAlone(options) && { since: undefined, until: undefined, 'last-entry': undefined }),
    force: options.force,
    'split-transactions': options.splitTransactions,
  });
}

function isSelectedByIdsAlone({ change, since, until, lastEntry }: SelectionOptions): boolean {
  return change !== undefined && (since ?? until ?? lastEntry) === undefined;
}

/**
 * Returns the command that reverts the writes made in `sessions`. Unlike a user or a time span, a client session is
 * shared with nobody, and it also covers writes whose responses were lost.
 * Returns null unless all writes were made in a session.
 * @param sinceMs the cluster time before the first write, if it is known
 */
export function revertCommand(
  source: Partial<ArchiveOptions>,
  sinceMs: number | undefined,
  sessions: ReadonlySet<number | null>,
): string | null {
  if (sessions.size === 0 || sessions.has(null)) return null;
  // With --since, a history that has lost the first writes is an error, instead of a partial revert.
  const since = sinceMs === undefined ? undefined : formatTime(sinceMs);
  return formatCommand(source, { session: [...sessions].filter((id) => id !== null), since });
}

/** The protocol names a session CLUSTER-ID, and the log records the id. An empty name means that there is no session. */
export function sessionIdOf(name: string): number | null {
  return name === '' ? null : Number(name.split('-').at(-1));
}

type OptionValue = string | number | boolean | undefined;

function formatCommand(
  { config, archive }: Partial<ArchiveOptions>,
  options: Readonly<Record<string, OptionValue | readonly OptionValue[]>>,
): string {
  // --apply comes last, where it is easy to remove and where a truncated copy loses it.
  const all = { ...options, config: config && resolve(config), archive: archive && resolve(archive), apply: true };
  const words = Object.entries(all).flatMap(([name, values]) => [values].flat().flatMap((v) => formatOption(name, v)));
  return `raftkv undo ${words.join(' ')}`;
}

function formatOption(name: string, value: OptionValue): string[] {
  if (value === undefined || value === false) return [];
  if (value === true) return [`--${name}`];
  const text = String(value);
  // On its own, a value such as -V would be read as an option.
  return [`--${name}${text.startsWith('-') ? '=' : ' '}${quoteArgument(text)}`];
}

/** Control characters cannot be printed or pasted, so they need a POSIX shell's `$'…'` escapes. */
function quoteArgument(text: string): string {
  if (thisPlatform.shell !== 'posix' || (printable(text) === text && !text.includes('\t'))) return shellQuote(text);
  const bytes = Buffer.from(text).toString('latin1');
  return `$'${bytes.replace(/[^ -~]|['\\]/g, (byte) => `\\${byte.charCodeAt(0).toString(8).padStart(3, '0')}`)}'`;
}
