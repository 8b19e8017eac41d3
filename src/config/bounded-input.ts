import { closeSync, openSync, readSync } from 'node:fs';
import { isError } from '../base/errors.ts';

/** Reads a whole input up to a limit, so that the wrong file, a device or an endless pipe cannot exhaust memory. */

/** The highest value of `limits.itemBytesMax`, and so the most that any cluster can store under one key. */
export const LARGEST_ITEM_BYTES = 8 * 1024 * 1024;
/** The most text that may describe one item. A byte takes up to six characters, as in `\u0000`. The rest is slack. */
export const ITEM_TEXT_BYTES_MAX = 8 * LARGEST_ITEM_BYTES;

const READ_BYTES = 64 * 1024;

/** Returns null, and stops reading, as soon as the input exceeds `bytesMax`. */
export async function readStreamUpTo(input: AsyncIterable<Buffer>, bytesMax: number): Promise<Buffer | null> {
  const chunks: Buffer[] = [];
  let length = 0;
  for await (const chunk of input) {
    length += chunk.length;
    if (length > bytesMax) return null;
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
}

/** Like `readStreamUpTo`. It ignores the file's reported size, which is 0 for a pipe or a device. */
export function readFileUpTo(path: string, bytesMax: number): Buffer | null {
  const file = openSync(path, 'r');
  try {
    const chunks: Buffer[] = [];
    const buffer = Buffer.allocUnsafe(READ_BYTES);
    for (let length = 0; length <= bytesMax; ) {
      const read = readSync(file, buffer);
      if (read === 0) return Buffer.concat(chunks);
      length += read;
      chunks.push(Buffer.from(buffer.subarray(0, read)));
    }
    return null;
  } catch (error) {
    // Node's EISDIR error from a read does not include the path.
    throw isError(error) && 'code' in error ? Object.assign(error, { path }) : error;
  } finally {
    closeSync(file);
  }
}
