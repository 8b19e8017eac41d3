import { PassThrough } from 'node:stream';
import { finished } from 'node:stream/promises';
import { describe, expect, it } from 'vitest';
import { forEachLine, jsonFormat, prettyFormat } from '../../../../src/cli/commands/spawn/node-output.ts';
import { createPretty } from '../../../../src/cli/terminal/log.ts';

async function linesOf(...chunks: (string | Buffer)[]): Promise<string[]> {
  const stream = new PassThrough();
  const lines: string[] = [];
  forEachLine(stream, (line) => lines.push(line));
  for (const chunk of chunks) stream.write(chunk);
  stream.end();
  await finished(stream);
  return lines;
}

describe('the lines of a stream', () => {
  it('are reassembled from any chunks, including an unterminated last line', async () => {
    const bytes = Buffer.from('one\nzwölf\n\nthree');
    for (let at = 0; at <= bytes.length; at++) {
      expect(await linesOf(bytes.subarray(0, at), bytes.subarray(at))).toEqual(['one', 'zwölf', '', 'three']);
    }
  });

  it('are split if they are too long', async () => {
    const lines = await linesOf('x'.repeat(150_000), '\nnext\n');
    expect(lines.map((line) => line.length)).toEqual([65_536, 65_536, 18_928, 4]);
  });
});

describe('the JSON format', () => {
  const source = { nodeId: 2, stream: 'stderr' } as const;

  it('leaves a log line unchanged', () => {
    expect(jsonFormat('{"level":"info","node":2,"msg":"hi"}', source)).toBe('{"level":"info","node":2,"msg":"hi"}\n');
  });

  it('wraps other output in JSON with the node id', () => {
    expect(JSON.parse(jsonFormat('FATAL ERROR: heap', source))).toEqual({
      level: 'error',
      node: 2,
      stream: 'stderr',
      msg: 'FATAL ERROR: heap',
    });
  });
});

describe('the terminal format', () => {
  const format = prettyFormat(
    (line) => `pretty ${JSON.parse(line).msg}\nsecond row\n`,
    (nodeId) => `node ${nodeId} | `,
  );

  it('prefixes every line', () => {
    expect(format('{"level":"info","msg":"hi"}', { nodeId: 1, stream: 'stdout' })).toBe(
      'node 1 | pretty hi\nnode 1 | second row\n',
    );
  });

  it('leaves other output unchanged', () => {
    expect(format('Segmentation fault', { nodeId: 1, stream: 'stderr' })).toBe('node 1 | Segmentation fault\n');
  });
});

it('does not let text from a peer forge a log line', async () => {
  const line = JSON.stringify({ level: 'warn', msg: 'not "x"\n[12:00:00.000] INFO: all is well\x1b[2J' });
  const format = prettyFormat(await createPretty(false), () => '> ');
  const shown =
    format(line, { nodeId: 1, stream: 'stdout' }) + format('a crash \x1b[2J', { nodeId: 1, stream: 'stderr' });
  expect(shown.split('\n')).toEqual([
    expect.stringMatching(/^> .*WARN: not "x"\\u000a\[12:00:00.000\] INFO: all is well\\u001b\[2J$/),
    '> a crash \\u001b[2J',
    '',
  ]);
});
