import { Readable } from 'node:stream';
import { describe, expect, it } from 'vitest';
import { readLines } from '../../../../src/cli/commands/import/input-lines.ts';
import { decodeStream } from '../../../../src/config/text-decoding.ts';

async function linesOf(bytes: Buffer, chunkBytes: number) {
  const chunks = [];
  for (let at = 0; at < bytes.length; at += chunkBytes) chunks.push(bytes.subarray(at, at + chunkBytes));
  const lines = [];
  for await (const batch of readLines(decodeStream(Readable.from(chunks), { isJson: true }), 20)) lines.push(...batch);
  return lines;
}

const TEXT = '{"é🙂"}\n\n  \n{"\u2028b"}\n';
const utf16 = (text: string) => Buffer.from(text, 'utf16le');

describe.each([1, 3, 1000])('import input in chunks of %i bytes', (chunkBytes) => {
  it.each([
    ['UTF-8', Buffer.from(TEXT)],
    ['no final line break', Buffer.from(TEXT.trimEnd())],
    ['byte-order marks', Buffer.from(TEXT.replaceAll('{', '\ufeff{'))],
    ['CRLF and Ctrl-Z', Buffer.from(`${TEXT.replaceAll('\n', '\r\n')}\x1a`)],
    ['CR', Buffer.from(TEXT.replaceAll('\n', '\r'))],
    ['UTF-16LE', utf16(`\ufeff${TEXT.replaceAll('\n', '\r\n')}`)],
    ['UTF-16BE', utf16(`\ufeff${TEXT}`).swap16()],
    ['UTF-16LE without a mark', utf16(TEXT)],
    ['UTF-16BE without a mark', utf16(TEXT).swap16()],
  ])('is read with %s', async (_, bytes) => {
    expect(await linesOf(bytes, chunkBytes)).toEqual([
      { number: 1, text: '{"é🙂"}' },
      { number: 4, text: '{"\u2028b"}' },
    ]);
  });

  it('reports lines of too many bytes, and continues', async () => {
    expect(await linesOf(Buffer.from(`${'x'.repeat(21)}\n${'é'.repeat(11)}\nok`), chunkBytes)).toEqual([
      { number: 1, text: 'x'.repeat(20), problem: expect.stringContaining('longer than 20 B') },
      { number: 2, text: 'é'.repeat(11), problem: expect.stringContaining('longer than 20 B') },
      { number: 3, text: 'ok' },
    ]);
  });

  it('may be empty', async () => {
    expect(await linesOf(Buffer.alloc(0), chunkBytes)).toEqual([]);
  });

  it.each([
    ['Latin-1', Buffer.from('ok\n\xe9\nok', 'latin1'), 2],
    ['truncated UTF-8', Buffer.from('ok\né').subarray(0, -1), 2],
    ['truncated UTF-16', utf16('\ufeffok\nok').subarray(0, -1), 2],
    ['UTF-16 with a lone surrogate', utf16('\ufeffok\n\udc00\n'), 2],
    ['UTF-32 without a mark', Buffer.from('7b0000007d000000', 'hex'), 1],
    ['UTF-32', Buffer.from('fffe00007b000000', 'hex'), 1],
  ])('is refused in %s', async (_, bytes, line) => {
    await expect(linesOf(bytes, chunkBytes)).rejects.toThrow(`line ${line} is not UTF-8 text`);
  });
});
