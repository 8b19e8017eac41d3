import { RaftkvError } from '../../../base/errors.ts';
import { bytesText, countText } from '../../../base/format.ts';
import { printable } from '../../../base/printable.ts';
import {
  ITEM_TEXT_BYTES_MAX,
  LARGEST_ITEM_BYTES,
  readFileUpTo,
  readStreamUpTo,
} from '../../../config/bounded-input.ts';
import { standardInput } from '../../terminal/standard-input.ts';

/** Refuses input to `raftkv cli` that no cluster could store, with the code that a node would have answered. */

/** @throws RaftkvError REQUEST_REFUSED */
export function readValueFile(path: string): Buffer {
  return readFileUpTo(path, LARGEST_ITEM_BYTES) ?? refuseValue(printable(path));
}

/** A synchronous read would keep PID 1 from handling signals. @throws RaftkvError REQUEST_REFUSED */
export async function readValueFromStdin(): Promise<Buffer> {
  return (await readStreamUpTo(standardInput(), LARGEST_ITEM_BYTES)) ?? refuseValue('the value on standard input');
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
