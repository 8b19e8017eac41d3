import { truncateSync } from 'node:fs';
import { Readable } from 'node:stream';
import { describe, expect, it, vi } from 'vitest';
import * as quoting from '../../../../src/cli/commands/cli/quoting.ts';
import { readScript } from '../../../../src/cli/commands/cli/script.ts';
import { parseRequest } from '../../../../src/cli/commands/cli/words.ts';
import { serveCluster, tempFile } from '../../served-cluster.ts';

const MIB = 1024 * 1024;

/** Pipes `start` and then `mibs` times 1 MiB of `fill` into the command, and counts how many of them it reads. */
function pipe(start: string, fill = 'x', mibs = 0) {
  const input = { mibsRead: 0 };
  const chunk = Buffer.alloc(MIB, fill);
  function* chunks() {
    yield Buffer.from(start);
    for (; input.mibsRead < mibs; input.mibsRead++) yield chunk;
  }
  const stream = Readable.from(chunks(), { highWaterMark: 1 });
  vi.spyOn(process, 'stdin', 'get').mockReturnValue(stream as typeof process.stdin);
  return input;
}

async function commandsOf(text: string, chunkBytes: number) {
  const bytes = Buffer.from(text);
  const chunks = [];
  for (let at = 0; at < bytes.length; at += chunkBytes) chunks.push(bytes.subarray(at, at + chunkBytes));
  const commands = [];
  for await (const { text, error } of readScript(Readable.from(chunks))) commands.push(error?.message ?? text);
  return commands;
}

describe('a value that no cluster can store', () => {
  const refusal = { code: 65, stderr: expect.stringMatching(/at most 8 MiB.*\n.*\n\(REQUEST_REFUSED\)/) };

  it('is refused before the end of standard input, and the old value stays', async () => {
    const { run } = await serveCluster();
    await run('cli', 'set', 'a', 'old');
    const input = pipe('', 'x', 20);
    const result = await run('cli', 'set', 'a', '-');
    expect(input.mibsRead).toBeLessThan(12);
    expect(result).toMatchObject(refusal);
    expect((await run('cli', 'get', 'a')).stdout).toBe('old');
  });

  it('is refused from --file, on the command line and in a script', async () => {
    const { run } = await serveCluster();
    const file = tempFile('');
    truncateSync(file, 8 * MIB + 1);
    expect(await run('cli', 'set', 'a', '--file', file)).toMatchObject(refusal);
    pipe(`set a --file '${file}'\nset b 1`);
    expect(await run('cli')).toMatchObject({ ...refusal, stdout: 'stored\n' });
  });
});

describe('a script', () => {
  it.each([64, MIB])(
    'is read once, however many lines follow a forgotten quote, in chunks of %i bytes',
    async (bytes) => {
      const script = `set a "b\n${'set c d\n'.repeat(200)}`;
      const [scan, decode] = [vi.spyOn(quoting, 'nextQuoteState'), vi.spyOn(Buffer.prototype, 'toString')];
      const commands = await commandsOf(script, bytes);
      const [scans, decodings] = [scan.mock.calls.length, decode.mock.calls.length];
      for (const spy of [scan, decode]) spy.mockRestore();
      expect(commands).toEqual(['a quote is not closed, so nothing from line 1 on was run']);
      expect(scans).toBe(script.length);
      expect(decodings).toBeLessThan(script.length / bytes + 10);
    },
  );

  it.each([1, 2, 1000])('joins the lines of a command, in chunks of %i bytes', async (chunkBytes) => {
    const script = `\ufeff"a\r\nb"\r\nc 'd'\\\r\ne\n--f="g\nh" it's\n-f="i\n"j"\\\n`;
    expect(await commandsOf(script, chunkBytes)).toEqual([
      '"a\nb"',
      "c 'd'\\\ne",
      `--f="g\nh" it's`,
      '-f="i',
      'a quote is not closed, so nothing from line 8 on was run',
    ]);
  });

  it('may escape every byte of the largest value', { tags: 'long' }, () => {
    const { words } = parseRequest(`set a "${'\\n'.repeat(8 * MIB)}"`);
    expect(words[2] === '\n'.repeat(8 * MIB)).toBe(true);
  });

  it('stops at a command that does not end, and commits nothing of its transaction', { tags: 'long' }, async () => {
    const { run, replica } = await serveCluster();
    const input = pipe('begin\nset a 1\nset b "', 'x', 80);
    const result = await run('cli');
    expect(input.mibsRead).toBeLessThan(68);
    expect(result).toMatchObject({ code: 65, stderr: expect.stringContaining('64 MiB, so nothing from line 3 on') });
    expect(replica.get('a')).toBeFalsy();
  });

  it('refuses a command with over a million words', () => {
    expect(() => parseRequest(`get${' a'.repeat(1_000_000)}`)).toThrow('more than 1,000,000 words');
  });

  it('aborts a transaction whose writes keep growing, but not one that overwrites a key', async () => {
    const { run } = await serveCluster();
    const file = tempFile('');
    truncateSync(file, 8 * MIB);
    const script = (keys: string) => `begin\n${[...keys].map((key) => `set ${key} --file '${file}'\n`).join('')}abort`;
    pipe(script('abcdefghi'));
    expect((await run('cli')).stderr).toContain('the transaction takes more than 64 MiB');
    pipe(script('aaaaaaaaa'));
    expect((await run('cli')).stderr).toBe('');
  });

  it('aborts a transaction that keeps reading new keys', { tags: 'long' }, async () => {
    const { run } = await serveCluster();
    pipe(`begin\n${Array.from({ length: 70_000 }, (_, i) => `delete k${i}\n`).join('')}abort`);
    expect((await run('cli')).stderr.includes('the transaction takes more than 64 MiB')).toBe(true);
  });
});

it('import stops at a line that does not end', async () => {
  const { run } = await serveCluster();
  const input = pipe('{"key":"a","value":"', 'x', 80);
  expect(await run('import', '-')).toMatchObject({ code: 1, stderr: expect.stringContaining('line 1: longer than') });
  expect(input.mibsRead).toBeLessThan(68);
});
