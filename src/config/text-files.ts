import { type Stats, statSync } from 'node:fs';
import { readFileUpTo } from './bounded-input.ts';

/**
 * Reads hand-edited files: the configuration, passwords and certificates. Editors and shells do not always save UTF-8,
 * so a byte-order mark is honored, and a file in any other encoding is rejected with an explanation instead of being
 * misread.
 */

/** Far above any real file's size. Keeps a mistyped path to a device or a backup from exhausting memory. */
const TEXT_BYTES_MAX = 1024 * 1024;

/** The UTF-16 byte-order marks that Windows tools write. A UTF-8 mark does not affect decoding. */
const UTF16_BOMS = [
  { encoding: 'utf-16le', mark: Buffer.of(0xff, 0xfe) },
  { encoding: 'utf-16be', mark: Buffer.of(0xfe, 0xff) },
] as const;

/**
 * Returns a file's text without byte-order marks. Lines may end in `\r\n`.
 * @param defaultEncoding applies to files without a byte-order mark. `latin1` accepts every byte, which suits formats
 * that are ASCII except for comments.
 * @throws Error whose message refers to the file as "it", for `describeFileError`
 */
export function readTextFile(path: string, defaultEncoding: 'utf-8' | 'latin1' = 'utf-8'): string {
  const bytes = readFileUpTo(path, TEXT_BYTES_MAX);
  if (bytes === null) throw new Error(`it is larger than ${TEXT_BYTES_MAX} bytes, so it is probably the wrong file`);
  const detected = UTF16_BOMS.find(({ mark }) => bytes.subarray(0, mark.length).equals(mark));
  const encoding = detected?.encoding ?? defaultEncoding;
  if (encoding === 'latin1') return bytes.toString('latin1').replaceAll('\xef\xbb\xbf', '');
  const text = tryDecode(bytes, encoding);
  if (text === null) throw new Error(`${describeEncodingError(bytes, encoding)}; save it as UTF-8`);
  if (text.includes('\0'))
    throw new Error('it contains NUL characters, so it may be UTF-16 without a byte-order mark; save it as UTF-8');
  // Concatenated files can have byte-order marks in the middle too.
  return text.replaceAll('\uFEFF', '');
}

function tryDecode(bytes: Buffer, encoding: string): string | null {
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes);
  } catch {
    return null;
  }
}

function describeEncodingError(bytes: Buffer, encoding: string): string {
  if (encoding !== 'utf-8') return 'it has a UTF-16 byte-order mark but is not valid UTF-16';
  const lines = bytes.toString('latin1').split('\n');
  const index = lines.findIndex((line) => tryDecode(Buffer.from(line, 'latin1'), encoding) === null);
  return `line ${index + 1} is not UTF-8`;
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
