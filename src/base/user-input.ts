import { existsSync, realpathSync } from 'node:fs';
import { homedir } from 'node:os';
import { dirname, relative, resolve } from 'node:path';
import { printable } from './printable.ts';

/** Normalizes paths and variables, which often reach us without passing through a shell. */

/** Removes the padding and quotes that `docker --env-file`, cmd.exe and CRLF line endings leave in a variable. */
export function unquote(text: string): string {
  return text.trim().replace(/^(["'])(.*)\1$/s, '$2');
}

const HOME_PATTERN = /^(~|\$HOME|\$\{HOME\}|%USERPROFILE%)(?=$|[/\\])/;
/** Matches `~user`, `$NAME`, `${NAME}`, `$(command)` and `%NAME%`. */
const SHELL_SYNTAX_PATTERN = /^~[^/\\]*|(?<=^|[/\\])\$\w+|\$[{(][^})]*[})]|%[A-Za-z_]\w+%/;

export function expandHome(path: string): string {
  return path.replace(HOME_PATTERN, () => homedir());
}

interface PathOrigin {
  /** The flag, variable or setting that has the path. */
  readonly source: string;
  readonly isVariable: boolean;
  readonly exists?: (path: string) => boolean;
  readonly warn: (warning: string) => void;
}

/**
 * Expands the home directory, and unquotes a variable. A path that exists as written is kept: versions up to 0.4.0
 * stored data under a directory named `~`, and a node that looked elsewhere would start empty.
 */
export function normalizePath(text: string, { source, isVariable, exists = existsSync, warn }: PathOrigin): string {
  const path = expandHome(isVariable ? unquote(text) : text);
  const warnThat = (problem: string) => warn(printable(`${source}: ${JSON.stringify(text)} ${problem}`));
  if (path !== text && exists(text)) {
    warnThat(`exists under that literal name, so it is used instead of ${path}; move it there while nothing uses it`);
    return text;
  }
  const [syntax] = SHELL_SYNTAX_PATTERN.exec(path) ?? [];
  if (syntax !== undefined) warnThat(`is taken literally, because ${syntax} is not expanded; write the full path`);
  else if (unquote(path) !== path) warnThat('has spaces or quotes around it, which count as part of the path');
  return path;
}

/** Lists the ways to split an absolute path into an ancestor and the rest, starting with the nearest ancestor. */
function splitAtAncestors(path: string): { readonly ancestor: string; readonly rest: string }[] {
  const splits = [];
  for (let child = path; dirname(child) !== child; child = dirname(child))
    splits.push({ ancestor: dirname(child), rest: relative(dirname(child), path) });
  return splits;
}

/** Returns where an absolute path would lead if its quotes, padding or home directory had not been taken literally. */
export function nonLiteralReadings(path: string): string[] {
  const readings = splitAtAncestors(path).map(({ ancestor, rest }) => resolve(ancestor, expandHome(unquote(rest))));
  return readings.filter((reading) => reading !== path);
}

/** Whether creating an absolute path would put shell syntax, quotes or padding into the name of a new directory. */
export function wouldCreateLiteralName(path: string): boolean {
  if (existsSync(path)) return false;
  const missing = splitAtAncestors(path).find(({ ancestor }) => existsSync(ancestor))?.rest ?? '';
  return SHELL_SYNTAX_PATTERN.test(missing) || unquote(missing) !== missing;
}

/** Whether two paths name the same file, also through symbolic links. */
export function isSamePath(first: string, second: string): boolean {
  const canonical = (path: string) => (existsSync(path) ? realpathSync.native(path) : resolve(path));
  return canonical(first) === canonical(second);
}
