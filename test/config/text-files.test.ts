import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, describe, expect, it } from 'vitest';
import { describeFileError } from '../../src/base/file-errors.ts';
import type { DecodingOptions } from '../../src/config/text-decoding.ts';
import { readTextFile } from '../../src/config/text-files.ts';
import { platformHas } from '../support/platform.ts';

const folder = mkdtempSync(join(tmpdir(), 'raftkv-text-'));
const file = join(folder, 'text');
afterAll(() => rmSync(folder, { recursive: true }));

const TEXT = 'schlüssel: 🔑\r\n日本\n';
const utf16 = Buffer.from(TEXT, 'utf16le');
const bigEndian = Buffer.from(utf16).swap16();

function read(bytes: string | Buffer, options?: DecodingOptions): string {
  writeFileSync(file, bytes);
  return readTextFile(file, options);
}

/** Returns the error message that a caller would show for the file. */
function refusal(bytes: Buffer): string {
  try {
    return `accepted: ${read(bytes)}`;
  } catch (error) {
    return describeFileError(error, file);
  }
}

const notText = (line: number) =>
  `line ${line} is not UTF-8 text, or UTF-16 with a byte order mark; save it as uncompressed UTF-8`;

describe('a text file', () => {
  it.each<[how: string, bytes: string | Buffer]>([
    ['UTF-8', TEXT],
    ['UTF-8 with a byte-order mark', `\uFEFF${TEXT}`],
    ['UTF-16, as PowerShell and the Editor of Windows write it', Buffer.concat([Buffer.of(0xff, 0xfe), utf16])],
    ['UTF-16 with the high bytes first', Buffer.concat([Buffer.of(0xfe, 0xff), bigEndian])],
  ])('is decoded correctly from %s', (_how, bytes) => {
    expect(read(bytes)).toBe(TEXT);
  });

  it('may be a concatenation of files with byte-order marks', () => {
    expect(read('\uFEFFone\n\uFEFFtwo\n')).toBe('one\ntwo\n');
  });

  it.each<[how: string, bytes: Buffer, message: string]>([
    ['in Latin-1', Buffer.from('one\ntwö\n', 'latin1'), notText(2)],
    ['in UTF-16 without a mark', Buffer.from('one\n', 'utf16le'), notText(1)],
    ['that ends within a letter of UTF-16', Buffer.concat([Buffer.of(0xff, 0xfe), utf16.subarray(0, 5)]), notText(1)],
    [
      'of more than a MiB',
      Buffer.alloc(1024 * 1024 + 1, 'x'),
      'it is larger than 1048576 bytes, so it is probably the wrong file',
    ],
  ])('%s is rejected with an explanation', (_how, bytes, message) => {
    expect(refusal(bytes)).toBe(message);
  });

  it('may have comments in any encoding if the format is otherwise ASCII', () => {
    expect(read(Buffer.from('schlüssel\n', 'latin1'), { allowsInvalidBytes: true })).toBe('schl\ufffdssel\n');
    expect(read(Buffer.concat([Buffer.of(0xff, 0xfe), utf16]), { allowsInvalidBytes: true })).toBe(TEXT);
  });

  it.runIf(platformHas('FIFOs'))('may be a pipe, but not an endless device', async () => {
    const pipe = join(folder, 'pipe');
    execFileSync('mkfifo', [pipe]);
    // More than the pipe buffer holds, so it takes several reads.
    const writer = spawn('sh', ['-c', 'yes x | head -c 300000 > "$0"', pipe], { stdio: 'ignore' });
    expect(readTextFile(pipe)).toHaveLength(300_000);
    await once(writer, 'exit');
    expect(() => readTextFile('/dev/zero')).toThrow('larger than');
  });

  it('is named in the error if it is a directory or missing', () => {
    expect(() => readTextFile(folder)).toThrow(expect.objectContaining({ code: 'EISDIR', path: folder }));
    expect(() => readTextFile(join(folder, 'none'))).toThrow(expect.objectContaining({ code: 'ENOENT' }));
  });
});
