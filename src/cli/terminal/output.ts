import { isUtf8 } from 'node:buffer';
import { type ErrorCode, RaftkvError } from '../../base/errors.ts';
import { explainFileError } from '../../base/file-errors.ts';
import { printable } from '../../base/logger.ts';

/** Exit codes; scripts rely on the numbers. */
export const EXIT_OK = 0;
export const EXIT_FAILURE = 1;
export const EXIT_USAGE = 2;

/** A request on the command line that can't be meant, such as a node that the cluster doesn't have. */
export class UsageError extends Error {}

/** An error for a person: what happened, its code, what to do. A stack only if the fault is ours. */
export function describeError(thrown: unknown): string {
  if (thrown instanceof UsageError) return `raftkv: ${thrown.message}`;
  const error = explainFileError(thrown) ?? thrown;
  if (error instanceof RaftkvError) {
    const remedy = error.remedy === '' ? '' : `\n${error.remedy}`;
    return `raftkv: ${error.message}${remedy}\n(${error.code})`;
  }
  if (error instanceof Error) return `raftkv: unexpected error\n${error.stack ?? error.message}`;
  return `raftkv: unexpected error\n${String(error)}`;
}

/** For `catch`: an error with this code is thrown on with another remedy, any other as it is. */
export function withRemedy(code: ErrorCode, remedy: string): (error: unknown) => never {
  return (error) => {
    if (!(error instanceof RaftkvError) || error.code !== code) throw error;
    throw new RaftkvError(code, error.message, remedy, error);
  };
}

export function exitCodeOf(error: unknown): number {
  return error instanceof UsageError ? EXIT_USAGE : EXIT_FAILURE;
}

/**
 * Prints the result of a command. It may contain what a server answered or a file holds, so a terminal must not obey
 * it: only line breaks and tabs pass as they are.
 */
export function print(text: string): void {
  printBytes(printableLines(text));
}

/** Prints the bytes as they are. Ends the process if they cannot be written. */
export function printBytes(bytes: string | Buffer): void {
  if (process.stdout.listenerCount('error') === 0) process.stdout.on('error', handleOutputError);
  process.stdout.write(bytes);
}

/**
 * The reader of the output may have gone, as in `raftkv log dump … | head`. On a full disk, the output is incomplete.
 */
function handleOutputError(error: NodeJS.ErrnoException): void {
  if (error.code === 'EPIPE' || error.code === 'ECONNRESET') process.exit(EXIT_OK);
  printError(describeError(explainFileError(error, 'the output') ?? error));
  process.exit(EXIT_FAILURE);
}

/** Messages repeat what was given, which can be as long as a command line may be. No path is longer. */
const LINE_CHARACTERS_MAX = 4_096;
/** What is left of a longer one: enough to recognize it. */
const TRUNCATED_CHARACTERS = 200;

export function printError(text: string): void {
  const lines = text.split('\n').map((line) => {
    return line.length <= LINE_CHARACTERS_MAX
      ? line
      : `${line.slice(0, TRUNCATED_CHARACTERS)}… (${line.length} characters)`;
  });
  process.stderr.write(`${printableLines(lines.join('\n'))}\n`);
}

/** What commands print for `--json`: several lines, which a person can read too. */
export function jsonText(value: unknown): string {
  return `${JSON.stringify(value, null, 2)}\n`;
}

/** `1 item`, `2 items`. */
export function pluralize(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? '' : 's'}`;
}

/**
 * A key with one character per byte, as the store has it, as text. Clients can store bytes that no text has: they stay.
 */
export function keyText(key: string): string {
  const bytes = Buffer.from(key, 'latin1');
  return isUtf8(bytes) ? bytes.toString() : key;
}

/** `printable` for text of several lines. */
export function printableLines(text: string): string {
  return text.split(/\r?\n/).map(printable).join('\n');
}

/**
 * Rows as columns of equal width, the first row being the head; two spaces between, none at the end of a line.
 * @param rightAlignFrom columns of numbers, from this one on
 */
export function formatTable(
  untrusted: readonly (readonly string[])[],
  rightAlignFrom = Number.POSITIVE_INFINITY,
): string {
  const rows = untrusted.map((row) => row.map(printable));
  const widths = (rows[0] ?? []).map((_, i) => Math.max(...rows.map((row) => row[i]?.length ?? 0)));
  const aligned = (cell: string, i: number) =>
    i < rightAlignFrom ? cell.padEnd(widths[i] ?? 0) : cell.padStart(widths[i] ?? 0);
  return rows.map((row) => row.map(aligned).join('  ').trimEnd()).join('\n');
}

/** The parts as lines that are no longer than `columnsMax`, unless one part is. */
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
