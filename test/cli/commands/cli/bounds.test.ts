import { Readable } from 'node:stream';
import { describe, expect, it, vi } from 'vitest';
import { runCommandInProcess } from '../../../support/command-in-process.ts';
import { serveCluster } from '../../served-cluster.ts';

const INT64_MAX = 2n ** 63n - 1n;
const UINT64_MAX = 2n ** 64n - 1n;
const REFUSAL = 'nothing was changed, because n would cross its bound\n';

async function newShell(count: string | null) {
  const { run, replica } = await serveCluster();
  if (count !== null) await run('cli', 'set', 'n', count);
  const stored = (key: string) => replica.get(key)?.value.toString() ?? null;
  const script = (lines: readonly string[], ...options: string[]) => {
    const stdin = Readable.from([Buffer.from(lines.join('\n'))]);
    vi.spyOn(process, 'stdin', 'get').mockReturnValue(stdin as typeof process.stdin);
    return run('cli', ...options);
  };
  const ways = {
    'a single command': (line: string) => run('cli', ...line.split(' ')),
    'a script': (line: string) => script([line]),
    'a transaction': (line: string) => script(['begin', line, 'commit']),
    'a transaction that reads the counter': (line: string) => script(['begin', 'get n', line, 'commit']),
  };
  return { run, replica, stored, script, ways };
}

describe.each(['a single command', 'a script', 'a transaction', 'a transaction that reads the counter'] as const)(
  'a bound in %s',
  (way) => {
    it.each([
      ['10', 'decr n 10 --min 0', '0'],
      ['3', 'decr n --min=2', '2'],
      ['3', 'incr n 2 --max 5', '5'],
      [null, 'incr n --max 1', '1'],
      [`${INT64_MAX - 1n}`, `incr n --max ${UINT64_MAX}`, `${INT64_MAX}`],
    ])('lets %s pass `%s`', async (before, line, after) => {
      const { ways, stored } = await newShell(before);
      expect({ code: (await ways[way](line)).code, count: stored('n') }).toEqual({ code: 0, count: after });
    });

    it.each([
      ['10', 'decr n 11 --min 0'],
      ['2', 'decr n --min 2'],
      ['3', 'incr n 3 --max 5'],
      [null, 'decr n --min 0'],
      [null, 'incr n --max 0'],
      [`${INT64_MAX}`, `incr n --max ${UINT64_MAX}`],
    ])('keeps %s after `%s`, and exits with 1', async (before, line) => {
      const { ways, stored } = await newShell(before);
      expect(await ways[way](line)).toMatchObject({ code: 1, stderr: expect.stringContaining(REFUSAL) });
      expect(stored('n')).toBe(before);
    });

    it('changes nothing if it is invalid or misplaced', async () => {
      const { ways, stored } = await newShell('5');
      const invalid = ['', '-1', '0.5', '1e3', '0x1', 'x', `${UINT64_MAX + 1n}`].map(
        (bound) => `decr n --min=${bound}`,
      );
      const misplaced = ['decr n --max 9', 'incr n --min 0', 'set n 1 --max 9', 'decr n --min 0 --min 1', '--min 0'];
      for (const line of [...invalid, ...misplaced, 'incr n --max=-1'])
        expect({ line, code: (await ways[way](line)).code, count: stored('n') }).toEqual({ line, code: 2, count: '5' });
    });

    it('does not report a value that is not a number as a crossed bound', async () => {
      const { ways, stored } = await newShell('x');
      expect({ code: (await ways[way]('decr n --min 0')).code, value: stored('n') }).toEqual({ code: 65, value: 'x' });
    });
  },
);

describe('incr and decr in a shell transaction', () => {
  it('read only the other keys, so that a top-up commits while the account is in use', async () => {
    const { script, replica, stored } = await newShell('2');
    const { reads } = replica;
    const { code, stdout } = await script(['begin', 'add topup:7 500', 'incr n 500', 'decr fees', 'commit']);
    expect({ code, count: stored('n'), reads: replica.reads }).toEqual({ code: 0, count: '502', reads: reads + 1 });
    expect(stdout).not.toContain('502');
  });

  it('fail the commit if the value is not a number', async () => {
    const { script, stored } = await newShell('x');
    const { code } = await script(['begin', 'set a 1', 'incr n', 'commit']);
    expect({ code, n: stored('n'), a: stored('a') }).toEqual({ code: 65, n: 'x', a: null });
  });
});

describe('a bound of raftkv cli', () => {
  it('leaves standard output to the count, or to JSON', async () => {
    const { run, script } = await newShell('2');
    const take = ['cli', 'decr', 'n', '--min', '0'];
    expect(await run(...take)).toEqual({ code: 0, stdout: '1\n', stderr: '' });
    expect(await run(...take, '--json')).toEqual({ code: 0, stdout: '{"value":"0"}\n', stderr: '' });
    expect(await run(...take)).toEqual({ code: 1, stdout: '', stderr: REFUSAL });
    const refusal = '{"done":false,"reason":"OUT_OF_BOUNDS","key":"n"}\n';
    expect(await run(...take, '--json')).toEqual({ code: 1, stdout: refusal, stderr: '' });
    expect(await script(['begin', 'decr n --min 0', 'commit'], '--json')).toEqual({
      code: 1,
      stdout: `{"done":true}\n{"done":true}\n${refusal}`,
      stderr: '',
    });
  });

  it('refuses the whole transaction, but not the lines after it', async () => {
    const { script, stored } = await newShell('0');
    const { code } = await script(['begin', 'set a 1', 'decr n --min 0', 'set b 1', 'commit', 'set c 1']);
    expect({ code, a: stored('a'), b: stored('b'), c: stored('c') }).toEqual({ code: 1, a: null, b: null, c: '1' });
  });

  it.each([
    [['decr n 5 --min 0', 'incr n 3'], 0, '0'],
    [['decr n --min 0', 'decr n 2'], 1, '2'],
    [['decr n 2', 'decr n --min 0'], 1, '2'],
    [['decr n 3 --min 0', 'set n 9'], 1, '2'],
    [['decr n 3 --min 0', 'delete n'], 1, '2'],
  ])('limits the net change of %j', async (lines, code, count) => {
    const { script, stored } = await newShell('2');
    expect({ code: (await script(['begin', ...lines, 'commit'])).code, count: stored('n') }).toEqual({ code, count });
  });

  it('does not make a transaction read the counter, so that buyers cannot conflict', async () => {
    const { script, replica, stored } = await newShell('2');
    const { reads } = replica;
    const { code } = await script(['begin', 'decr n --min 0', 'set order 1', 'commit']);
    expect({ code, count: stored('n'), reads: replica.reads }).toEqual({ code: 0, count: '1', reads });
  });

  it('is in the help and in the completion script', async () => {
    expect((await runCommandInProcess(['cli', 'help', 'decr'])).stdout).toContain('--min');
    expect((await runCommandInProcess(['cli', 'help', 'incr'])).stdout).toContain('--max');
    expect((await runCommandInProcess(['cli', '--help'])).stdout).toMatch(/--min <.*--max </s);
    expect((await runCommandInProcess(['completion', 'bash'])).stdout).toMatch(/--min\b.*--max\b/);
  });
});
