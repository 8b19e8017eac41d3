import { describe, expect, it } from 'vitest';
import { createLineReader } from '../../../src/client/nodes/line-reader.ts';

/** Reads the bytes in chunks of this size. */
function read(bytes: Buffer, chunkBytes: number): (readonly [string, string | null])[] {
  const lines: (readonly [string, string | null])[] = [];
  const take = createLineReader('latin1', (line, value) => lines.push([line, value?.toString('latin1') ?? null]));
  for (let at = 0; at < bytes.length; at += chunkBytes) take(bytes.subarray(at, at + chunkBytes));
  return lines;
}

describe('the line reader', () => {
  it('finds the same lines and values however they are split', () => {
    const replies = Buffer.from(
      'VALUE k\xa0y 7 8\r\nEND\r\nEND\r\nEND\r\nVA 0 f1\r\n\r\nEN\r\nkey=a exp=-1 \nOK\r\n',
      'latin1',
    );
    const expected = [
      ['VALUE k\xa0y 7 8', 'END\r\nEND'],
      ['END', null],
      ['VA 0 f1', ''],
      ['EN', null],
      ['key=a exp=-1 ', null],
      ['OK', null],
    ];
    for (let chunkBytes = 1; chunkBytes <= replies.length; chunkBytes++)
      expect(read(replies, chunkBytes)).toEqual(expected);
  });

  it('gives up on an unterminated line', () => {
    expect(() => read(Buffer.alloc(10_000, 'x'), 1000)).toThrow('too long');
  });
});
