import { isUtf8 } from 'node:buffer';
import { type ErrorCode, RaftkvError } from '../../base/errors.ts';
import { explainFileError } from '../../base/file-errors.ts';
import { printable, printableLines } from '../../base/printable.ts';
import { CommandError, detailedExitCodeOf, EXIT_OUTCOME_UNKNOWN } from './exit-codes.ts';
import { processInvocation } from './invocation.ts';
import { exitAfterOutput } from './standard-streams.ts';
import { adaptMessage } from './suggested-commands.ts';

/** Output helpers for all commands: exit codes, error formatting, terminal-safe printing and tables. */

/** Exit codes. Scripts depend on these values. */
export const EXIT_OK = 0;
export const EXIT_FAILURE = 1;
export const EXIT_USAGE = 2;

/** An invalid command line, such as one that names a node that the cluster does not have. */
export class UsageError extends Error {}

/** Formats an error for the user with its message, remedy and code. Only unexpected errors get a stack trace. */
export function describeError(thrown: unknown): string {
  if (thrown instanceof UsageError) return `raftkv: ${thrown.message}`;
  const error = explainFileError(thrown) ?? thrown;
  if (error instanceof RaftkvError || error instanceof CommandError) {
    const remedy = error.remedy === '' ? '' : `\n${error.remedy}`;
    return `raftkv: ${error.message}${remedy}\n(${error.code})`;
  }
  if (error instanceof Error) return `raftkv: unexpected error\n${error.stack ?? error.message}`;
  return `raftkv: unexpected error\n${String(error)}`;
}

/** Returns a `catch` handler that rethrows errors with this code with a new remedy, and all others unchanged. */
export function rethrowWithRemedy(code: ErrorCode, remedy: string): (error: unknown) => never {
  return (error) => {
    if (!(error instanceof RaftkvError) || error.code !== code) throw error;
    throw new RaftkvError(code, error.message, remedy, error);
  };
}

export function exitCodeOf(error: unknown, isDetailed = false): number {
  if (error instanceof UsageError) return EXIT_USAGE;
  if (error instanceof CommandError) return error.exitCode;
  return isDetailed ? detailedExitCodeOf(error) : EXIT_FAILURE;
}

/**
 * Prints a command's report. Use `printData` for stored items, in which commands must not be rewritten.
 * @param unquoted see `adaptMessage`
 */
export function print(text: string, unquoted?: readonly string[]): void {
  printData(adaptMessage(text, unquoted));
}

/** The text may come from a server or a file, so control characters other than line breaks and tabs are escaped. */
export function printData(text: string): void {
  printBytes(printableLines(text));
}

/** Writes to stdout without escaping. Exits the process if the write fails, unless the reader has closed the pipe. */
export function printBytes(bytes: string | Buffer): void {
  if (process.stdout.listenerCount('error') === 0) process.stdout.on('error', handleOutputError);
  if (!outputClosed.aborted) process.stdout.write(bytes);
}

const outputController = new AbortController();
/** Aborted once the reader of stdout has closed the pipe. */
export const outputClosed = outputController.signal;

/** For a command that only lists things: its work is done once the reader has enough, as in `raftkv changes | head`. */
export function exitWhenOutputCloses(): void {
  outputClosed.onabort = () => process.exit();
}

/**
 * After a closed pipe, the command continues without output, so that its exit code still reports its result. Any other
 * error, such as a full disk, means that the output is incomplete.
 */
function handleOutputError(error: NodeJS.ErrnoException): void {
  if (error.code === 'EPIPE' || error.code === 'ECONNRESET') {
    outputController.abort();
    return;
  }
  printError(describeError(explainFileError(error, 'the output') ?? error));
  exitAfterOutput(processInvocation().hasDetailedExitCodes ? EXIT_OUTCOME_UNKNOWN : EXIT_FAILURE);
}

/** Longer error lines are truncated, since messages may echo arbitrarily long input. Any valid path still fits. */
const LINE_CHARACTERS_MAX = 4_096;
/** How much of a truncated line is kept: enough to recognize it. */
const TRUNCATED_CHARACTERS = 200;

/** @param unquoted see `adaptMessage` */
export function printError(text: string, unquoted?: readonly string[]): void {
  const lines = text.split('\n').map((line) => {
    return line.length <= LINE_CHARACTERS_MAX
      ? line
      : `${line.slice(0, TRUNCATED_CHARACTERS)}… (${line.length} characters)`;
  });
  // There is nowhere to report a failure, and `2>&1 | head` must not crash a command halfway through its writes.
  if (process.stderr.listenerCount('error') === 0) process.stderr.on('error', () => {});
  process.stderr.write(`${printableLines(adaptMessage(lines.join('\n'), unquoted))}\n`);
}

/** Prints advice that is neither an error nor a warning. A script cannot use it, and cron would mail it. */
export function printHint(text: string): void {
  if (process.stderr.isTTY && !processInvocation().isJson) printError(text);
}

/** Explains why a key that looks like a pattern matched nothing. Call this only if nothing matched. */
export function printWildcardHint(key = ''): void {
  if (!key.includes('*')) return;
  printHint('Note: * is not a wildcard. A prefix matches every key that starts with it, so leave out the *.');
  printHint('To find keys by a pattern, use `raftkv cli keys --match <pattern>`.');
}

/** Formats `--json` output, indented for readability. */
export function jsonText(value: unknown): string {
  return `${JSON.stringify(value, null, 2)}\n`;
}

/** Decodes a stored key (latin1, one character per byte) as UTF-8. A key that is not valid UTF-8 is returned as is. */
export function keyText(key: string): string {
  const bytes = Buffer.from(key, 'latin1');
  return isUtf8(bytes) ? bytes.toString() : key;
}

/** Returns the JSON field `name` for a latin1 string that holds UTF-8 text, and `nameBase64` for any other bytes. */
export function bytesField(name: string, latin1: string): Record<string, string> {
  const bytes = Buffer.from(latin1, 'latin1');
  return isUtf8(bytes) ? { [name]: bytes.toString() } : { [`${name}Base64`]: bytes.toString('base64') };
}

/**
 * Formats rows as aligned columns, separated by two spaces and without trailing whitespace.
 * @param rightAlignFrom the index of the first right-aligned (numeric) column
 */
export function formatTable(
  untrusted: readonly (readonly string[])[],
  rightAlignFrom = Number.POSITIVE_INFINITY,
): string {
  const rows = untrusted.map((row) => row.map(printable));
  const widths = (rows[0] ?? []).map((_, i) => rows.reduce((width, row) => Math.max(width, row[i]?.length ?? 0), 0));
  const aligned = (cell: string, i: number) =>
    i < rightAlignFrom ? cell.padEnd(widths[i] ?? 0) : cell.padStart(widths[i] ?? 0);
  return rows.map((row) => row.map(aligned).join('  ').trimEnd()).join('\n');
}

/** Joins `parts` into lines of at most `columnsMax` characters. A longer part gets a line of its own. */
export function wrapLines(parts: readonly string[], separator: string, columnsMax: number): string[] {
  const lines: string[] = [];
  let line = '';
  for (const part of parts) {
    const isFull = line !== '' && line.length + separator.length + part.length > columnsMax;
    if (isFull) lines.push(line);
    line = line === '' || isFull ? part : `${line}${separator}${part}`;
  }
  return [...lines, line];
}
