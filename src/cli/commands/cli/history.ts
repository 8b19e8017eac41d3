import { appendFileSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { dirname, join } from 'node:path';

/** Persists the command history of the `raftkv cli` shell. */

/** The number of lines kept from earlier sessions. */
const HISTORY_LINES_MAX = 1_000;

/** Returns the history file's path by the XDG Base Directory Specification, or null without a home directory. */
export function historyFile(environment: NodeJS.ProcessEnv): string | null {
  const folder = environment['XDG_STATE_HOME'] ?? '';
  try {
    return join(folder === '' ? join(homedir(), '.local/state') : folder, 'raftkv', 'history');
  } catch {
    // HOME is unset and the user id has no account.
    return null;
  }
}

/**
 * Loads the history. New lines are appended immediately, because several shells may run at once. Lines that start with
 * a space are not saved. History is best effort: a container, for example, may have no home directory.
 */
export function openHistory(file: string | null) {
  if (file === null) return { lines: [], add(_line: string) {} };
  let lines: string[] = [];
  try {
    const all = readFileSync(file, 'utf8').split('\n').slice(0, -1);
    lines = all.slice(-HISTORY_LINES_MAX);
    if (all.length > 2 * HISTORY_LINES_MAX) writeFileSync(file, `${lines.join('\n')}\n`);
  } catch {
    // There is no history yet.
  }
  return {
    /** Newest first, as node:readline expects. */
    lines: lines.reverse(),
    add(line: string) {
      if (line === '' || line.startsWith(' ')) return;
      try {
        mkdirSync(dirname(file), { recursive: true, mode: 0o700 });
        // Owner-only, because commands may contain secret values.
        appendFileSync(file, `${line}\n`, { mode: 0o600 });
      } catch {
        // History is best effort.
      }
    },
  };
}
