import { describe, expect, it } from 'vitest';
import { createReplyScanner } from '../../../../src/cli/commands/bench/reply-scanner.ts';

function scan(...chunks: readonly Buffer[]): string[] {
  const seen: string[] = [];
  const read = createReplyScanner((outcome, line) => seen.push(line === '' ? outcome : `${outcome}: ${line}`));
  for (const chunk of chunks) read(chunk);
  return seen;
}

const REPLIES = Buffer.from(
  [
    'STORED',
    'VALUE a 0 12\r\nEND\r\nSTORED\r\nEND',
    'END',
    'NOT_FOUND',
    'NOT_STORED',
    'VALUE key 7 0\r\n\r\nEND',
    '42',
    'DELETED',
    'TOUCHED',
    'SERVER_ERROR out of memory storing object',
    'ERROR',
    'VERSION 1.6.18',
    '',
  ].join('\r\n'),
);
const OUTCOMES = [
  'done',
  'done',
  'miss',
  'miss',
  'miss',
  'done',
  'done',
  'done',
  'done',
  'error: SERVER_ERROR out of memory storing object',
  'error: ERROR',
  'done',
];

describe('the reply scanner', () => {
  it('classifies replies and reports error messages', () => {
    expect(scan(REPLIES)).toEqual(OUTCOMES);
  });

  it('handles replies split at any byte', () => {
    for (let i = 1; i < REPLIES.length; i++)
      expect(scan(REPLIES.subarray(0, i), REPLIES.subarray(i)), `at ${i}`).toEqual(OUTCOMES);
    expect(scan(...Array.from(REPLIES, (byte) => Buffer.from([byte])))).toEqual(OUTCOMES);
  });

  it('rejects a value without a length', () => {
    expect(() => scan(Buffer.from('VALUE a 0'), Buffer.from(' x\r\n'))).toThrow('without a length');
  });
});
