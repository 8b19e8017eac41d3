import { closeSync, openSync, readSync } from 'node:fs';
import { isError } from '../base/errors.ts';

/**
 * The one way to read a file that a person has written: the configuration, passwords, certificates. Editors and shells
 * save text in other ways than UTF-8. What says its encoding is read as it says; what does not is refused with its
 * cause, never misread.
 */

/** Far above any such file. A device or a backup that is named by mistake must not fill the memory. */
const TEXT_BYTES_MAX = 1024 * 1024;

/** The byte-order marks that Windows writes; that of UTF-8 changes nothing. */
const UTF16_BOMS = [
  { encoding: 'utf-16le', mark: Buffer.of(0xff, 0xfe) },
  { encoding: 'utf-16be', mark: Buffer.of(0xfe, 0xff) },
] as const;

/**
 * Returns the text without its byte-order mark. Lines may end in `\r\n`.
 * @param defaultEncoding the encoding of a file without a mark. `latin1` takes every byte, for formats in which only comments
 * are not ASCII.
 * @throws Error with a message that says what is wrong with "it", for `messageOf`
 */
export function readTextFile(path: string, defaultEncoding: 'utf-8' | 'latin1' = 'utf-8'): string {
  const bytes = readBounded(path);
  const detected = UTF16_BOMS.find(({ mark }) => bytes.subarray(0, mark.length).equals(mark));
  const encoding = detected?.encoding ?? defaultEncoding;
  if (encoding === 'latin1') return bytes.toString('latin1').replaceAll('\xef\xbb\xbf', '');
  const text = decode(bytes, encoding);
  if (text === null) throw new Error(`${describeEncodingError(bytes, encoding)}; save it as UTF-8`);
  if (text.includes('\0'))
    throw new Error('it contains NUL, as UTF-16 without a byte-order mark does; save it as UTF-8');
  // Files that were joined have one in the middle, too.
  return text.replaceAll('\uFEFF', '');
}

function readBounded(path: string): Buffer {
  const file = openSync(path, 'r');
  try {
    const bytes = Buffer.alloc(TEXT_BYTES_MAX + 1);
    let length = 0;
    // A pipe gives its content in parts.
    for (let read = -1; read !== 0 && length < bytes.length; length += read) {
      read = readSync(file, bytes, length, bytes.length - length, null);
    }
    if (length > TEXT_BYTES_MAX) throw new Error(`it is larger than ${TEXT_BYTES_MAX} bytes, so it is another file`);
    return bytes.subarray(0, length);
  } catch (error) {
    // The error of a folder does not say which one.
    throw isError(error) && 'code' in error ? Object.assign(error, { path }) : error;
  } finally {
    closeSync(file);
  }
}

function decode(bytes: Buffer, encoding: string): string | null {
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes);
  } catch {
    return null;
  }
}

function describeEncodingError(bytes: Buffer, encoding: string): string {
  if (encoding !== 'utf-8') return 'it begins as UTF-16 and goes on as something else';
  const lines = bytes.toString('latin1').split('\n');
  const index = lines.findIndex((line) => decode(Buffer.from(line, 'latin1'), encoding) === null);
  return `line ${index + 1} is not UTF-8`;
}
