import { statSync } from 'node:fs';
import { isatty } from 'node:tty';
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
import { printWarning } from '../../terminal/command.ts';
import { UsageError } from '../../terminal/output.ts';
import { standardInput } from '../../terminal/standard-input.ts';

/** Checks input to `raftkv cli`. What no cluster could store is refused with the code that a node would answer. */

/** @throws RaftkvError REQUEST_REFUSED */
export function readValueFile(path: string): Buffer {
  const value = readFileUpTo(path, LARGEST_ITEM_BYTES) ?? refuseValue(printable(path));
  // Such as /dev/stdin or /dev/tty. Other devices are empty or endless.
  return statSync(path, { throwIfNoEntry: false })?.isCharacterDevice() ? warnOfCutLines(value) : value;
}

/** A synchronous read would keep PID 1 from handling signals. @throws UsageError; RaftkvError REQUEST_REFUSED */
export async function readValueFromStdin(): Promise<Buffer> {
  const input = standardInput();
  const value = (await readStreamUpTo(input, LARGEST_ITEM_BYTES)) ?? refuseValue('the value on standard input');
  if (!input.isTTY) return value;
  // To its reader, a closed terminal looks like Ctrl-D.
  if (!isatty(input.fd)) throw new UsageError('the terminal was closed before the value ended, so nothing was stored');
  return warnOfCutLines(value);
}

/** Checks and returns what a terminal has delivered while it did the line editing itself. */
export function warnOfCutLines(typed: Buffer): Buffer {
  const { terminalLineBytesMax: bytesMax } = thisPlatform;
  const lines = typed.toString('latin1').split(/[\r\n]/);
  if (lines.some((line) => line.length >= bytesMax))
    printWarning(
      `the terminal may have cut a line short after ${countText(bytesMax)} bytes; check the value, and pass long ones with --file or through a pipe`,
    );
  return typed;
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
