import { type Stats, statSync } from 'node:fs';
import { readFileUpTo } from './bounded-input.ts';
import { type DecodingOptions, decodeText } from './text-decoding.ts';

/** Reads hand-edited files: the configuration, passwords and certificates. */

/** Far above any real file's size. Keeps a mistyped path to a device or a backup from exhausting memory. */
const TEXT_BYTES_MAX = 1024 * 1024;

/**
 * Returns a file's text without byte order marks. Lines may end in `\r\n`.
 * @throws Error whose message refers to the file as "it", for `describeFileError`
 */
export function readTextFile(path: string, options: DecodingOptions = {}): string {
  const bytes = readFileUpTo(path, TEXT_BYTES_MAX);
  if (bytes === null) throw new Error(`it is larger than ${TEXT_BYTES_MAX} bytes, so it is probably the wrong file`);
  // Concatenated files can have byte order marks in the middle too.
  return decodeText(bytes, options).replaceAll('\uFEFF', '');
}

/** Changes whenever the file does, including its owner or mode, and if a link or a directory above it is replaced. */
export function fileVersion(stats: Stats | null): string {
  return stats?.isFile() ? `${stats.ino} ${stats.mtimeMs} ${stats.ctimeMs} ${stats.size}` : `${stats?.ino}`;
}

export function statIfPossible(path: string): Stats | null {
  try {
    return statSync(path);
  } catch {
    return null;
  }
}
