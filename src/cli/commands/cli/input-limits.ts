import { on } from 'node:events';
import { statSync } from 'node:fs';
import { isatty, ReadStream } from 'node:tty';
import { RaftkvError } from '../../../base/errors.ts';
import { bytesText, countText } from '../../../base/format.ts';
import { thisPlatform } from '../../../base/platform.ts';
import { printable } from '../../../base/printable.ts';
import {
  ITEM_TEXT_BYTES_MAX,
  LARGEST_ITEM_BYTES,
  readFileUpTo,
  readStreamUpTo,
} from '../../../config/bounded-input.ts';
import { discardTypeahead, filterTypeahead } from '../../terminal/line-editor.ts';
import { printError, UsageError } from '../../terminal/output.ts';
import { standardInput } from '../../terminal/standard-input.ts';

/** Checks input to `raftkv cli`. What no cluster could store is refused with the code that a node would answer. */

/** @throws UsageError; RaftkvError REQUEST_REFUSED */
export function readValueFile(path: string): Buffer {
  const value = readFileUpTo(path, LARGEST_ITEM_BYTES) ?? refuseValue(printable(path));
  // Such as /dev/stdin or /dev/tty. Other devices are empty or endless.
  if (statSync(path, { throwIfNoEntry: false })?.isCharacterDevice() && mayBeCut(value)) throw cutValueError();
  return value;
}

/** A synchronous read would keep PID 1 from handling signals. @throws UsageError; RaftkvError REQUEST_REFUSED */
export async function readValueFromStdin(): Promise<Buffer> {
  const input = standardInput();
  const source = input.isTTY ? readTerminal(input) : input;
  return (await readStreamUpTo(source, LARGEST_ITEM_BYTES)) ?? refuseValue('the value on standard input');
}

/** Judges each read by itself, because a program can send a long line whole, in parts that each end with Ctrl-D. */
async function* readTerminal(input: typeof process.stdin): AsyncGenerator<Buffer> {
  let isCut = false;
  // Reads to the end in any case, or else the user's shell would run the rest of the paste.
  for await (const [piece] of on(input, 'data', { close: ['end'] })) {
    isCut ||= mayBeCut(piece);
    yield piece;
  }
  // To its reader, a closed terminal looks like Ctrl-D.
  if (!isatty(input.fd)) throw new UsageError('the terminal was closed before the value ended, so nothing was stored');
  if (isCut) throw cutValueError();
}

/** Discards all that was typed before the shell started if a line may be cut, because it may have lost a quote too. */
export async function refuseCutTypeahead(input: NodeJS.ReadableStream): Promise<void> {
  if (!(input instanceof ReadStream) || !editsLines(input)) return;
  let isCut = false;
  await filterTypeahead(input, (typed) => {
    // Lines that were pasted while the user's shell still had the terminal in raw mode end with a carriage return.
    isCut = mayBeCut(typed, /[\r\n]/);
    return typed;
  });
  if (!isCut) return;
  await discardTypeahead(input);
  printError(`${describeCut()}, so nothing that was typed ahead was run; enter it again at the prompt`);
}

/** False if a program has put the terminal into raw mode, which cuts nothing. Node.js cannot read the mode itself. */
function editsLines(terminal: ReadStream): boolean {
  const { spawnSync } = process.getBuiltinModule('node:child_process');
  const { stdout } = spawnSync('stty', ['-a'], { stdio: [terminal, 'pipe', 'ignore'] });
  return !stdout?.includes('-icanon');
}

/** @param typed what a terminal has delivered while it did the line editing itself */
function mayBeCut(typed: Buffer, lineEnd = /\n/): boolean {
  const lines = typed.toString('latin1').split(lineEnd);
  return lines.some((line) => line.length >= thisPlatform.terminalLineBytesMax);
}

function describeCut(): string {
  return `the terminal may have cut a line short after ${countText(thisPlatform.terminalLineBytesMax)} bytes`;
}

function cutValueError(): UsageError {
  return new UsageError(
    `${describeCut()}, so nothing was stored; pass the value in a file with --file, or through a pipe`,
  );
}

function refuseValue(source: string): never {
  throw tooLargeError(
    `${source} is too large: limits.itemBytesMax is at most ${bytesText(LARGEST_ITEM_BYTES)}; nothing was stored`,
    'Check that this is the right input, or split it into several items.',
  );
}

export function commandTooLargeError(lineNumber: number): RaftkvError {
  return tooLargeError(
    `a command is longer than ${bytesText(ITEM_TEXT_BYTES_MAX)}, so nothing from line ${lineNumber} on was run`,
    'Check that the input is a script, and that this line closes its quotes.',
  );
}

export function tooManyWordsError(countMax: number): RaftkvError {
  return tooLargeError(
    `a command has more than ${countText(countMax)} words, and was not run`,
    'Check that the input is a script, and put a value with spaces in quotes.',
  );
}

export function transactionTooLargeError(bytesMax: number): RaftkvError {
  return tooLargeError(
    `the transaction takes more than ${bytesText(bytesMax)} of memory, which is too large to commit`,
    'Check that `commit` is not missing, or split the transaction.',
  );
}

function tooLargeError(message: string, remedy: string): RaftkvError {
  return new RaftkvError('REQUEST_REFUSED', message, remedy, undefined, 'TOO_LARGE');
}
