import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { PassThrough, Readable } from 'node:stream';
import { setImmediate as nextIteration, setTimeout as sleep } from 'node:timers/promises';
import fc from 'fast-check';
import { beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { runLines, runShell, type ShellContext } from '../../../../src/cli/commands/cli/shell.ts';
import type { StoreRequest } from '../../../../src/cli/commands/cli/words.ts';
import { SEED } from '../../../support/seed.ts';

const [CTRL_C, CTRL_D, LEFT] = ['\x03', '\x04', '\x1b[D'];
const KEYS = ['apple', '"big box"'];
const keys = async (prefix: string) => KEYS.filter((key) => key.startsWith(prefix));

let errors = '';
beforeEach(() => {
  const folder = mkdtempSync(join(tmpdir(), 'raftkv-typeahead-'));
  vi.stubEnv('XDG_STATE_HOME', folder);
  vi.stubEnv('TERM', 'xterm');
  errors = '';
  vi.spyOn(process.stderr, 'write').mockImplementation((text) => {
    errors += text;
    return true;
  });
  onTestFinished(() => {
    vi.unstubAllEnvs();
    rmSync(folder, { recursive: true });
  });
});

/** Starts a shell whose commands are only recorded, and then passed to `run`. */
function startShell(run?: (...args: Parameters<ShellContext['run']>) => unknown, context: Partial<ShellContext> = {}) {
  const [input, output] = [new PassThrough(), new PassThrough()];
  let screen = '';
  output.on('data', (text) => {
    screen += text;
  });
  const requests: StoreRequest[] = [];
  const record: ShellContext['run'] = async (request, ...rest) => {
    requests.push(request);
    await run?.(request, ...rest);
    return 0;
  };
  const ended = runShell({ cluster: 'c', keys, run: record, ...context }, { input, output });
  return {
    input,
    screen: () => screen,
    commands: () => requests.map(({ words }) => words.join(' ')),
    async type(...pieces: (string | Buffer)[]) {
      for (const piece of pieces) {
        input.write(piece);
        await nextIteration();
      }
    },
    async exit() {
      // A line that is left over would make the editor ignore Ctrl-D.
      input.end(CTRL_D);
      await ended;
      return requests;
    },
  };
}

const untilAborted = (signal: AbortSignal) => new Promise((resolve) => signal.addEventListener('abort', resolve));

describe('text that is pasted or typed ahead', () => {
  const textOf = (...units: string[]) => fc.string({ unit: fc.constantFrom(...units), maxLength: 30, size: 'max' });
  const common = ['a', 'b', ' ', '\t', '\t', '\n', 'ü', '漢', '😀', '\u2028', '\ufffd', '-', 'exit', '\ndelete a\n'];
  const word = fc.stringMatching(/^[a-z][a-z0-9:{}"']{0,12}$/);
  const value = fc.oneof(
    word,
    textOf(...common, '"', '\\').map((text) => `'${text}'`),
    textOf(...common, "'", '\\"', '\\n', '\\\\').map((text) => `"${text}"`),
  );
  const command = fc.oneof(
    fc.tuple(fc.constantFrom('set', 'add', ' set --ttl 5'), word, value).map((words) => words.join(' ')),
    fc.tuple(word, value).map(([key, text]) => `cas '${key.length} b' 12 ${text} --flags 3`),
    word.map((key) => `delete ${key}`),
    fc.constantFrom('', 'begin', 'commit'),
  );
  const counts = (min: number, max: number) => fc.array(fc.integer({ min, max }), { minLength: 1 });

  it('makes the same requests as from a pipe, however it is cut and however slow the commands are', async () => {
    const property = fc.asyncProperty(
      fc.array(command, { minLength: 1, maxLength: 12 }),
      fc.constantFrom('\r', '\n', '\r\n'),
      counts(1, 40),
      counts(0, 6),
      async (commands, lineBreak, pieceSizes, durations) => {
        const script = `${commands.join('\n')}\n`;
        const piped: StoreRequest[] = [];
        const run = async (request: StoreRequest) => piped.push(request) && 0;
        await runLines(Readable.from([Buffer.from(script)]), { cluster: 'c', keys, run });

        let started = 0;
        const shell = startShell(async () => {
          for (let left = durations[started++ % durations.length] ?? 0; left > 0; left--) await nextIteration();
        });
        const bytes = Buffer.from(script.replaceAll('\n', lineBreak));
        for (let at = 0, i = 0; at < bytes.length; i++) {
          const size = pieceSizes[i % pieceSizes.length] ?? 1;
          await shell.type(bytes.subarray(at, at + size));
          at += size;
        }
        expect(await shell.exit()).toEqual(piped);
      },
    );
    await fc.assert(property, { seed: SEED, numRuns: 300 });
  });

  it('has one line break for a CRLF whose line feed comes late', async () => {
    const shell = startShell();
    await shell.type("set a 'one\r");
    await sleep(200);
    await shell.type("\ntwo'\r");
    await shell.exit();
    expect(shell.commands()).toEqual(['set a one\ntwo']);
  });

  it('goes where the cursor is', async () => {
    const shell = startShell();
    await shell.type("set a ''", LEFT, 'one\ttwo three', '\r');
    await shell.exit();
    expect(shell.commands()).toEqual(['set a one\ttwo three']);
  });

  it('is refused if it is not UTF-8', async () => {
    const shell = startShell();
    await shell.type(Buffer.from('set a caf\xe9\rset b 1\r', 'latin1'));
    await shell.exit();
    expect(shell.commands()).toEqual(['set b 1']);
    expect(errors).toContain('not valid UTF-8');
  });

  it('is no longer read once very much of it waits, and all of it runs', { tags: 'long' }, async () => {
    const shell = startShell(({ words }) => words[0] === 'wait' && vi.waitUntil(() => shell.input.isPaused(), 600_000));
    await shell.type('wait\r', ...Array(150).fill(`${'\r'.repeat(1_000)}get a\r`));
    expect(await shell.exit()).toHaveLength(151);
  });
});

describe('Tab', () => {
  it('completes commands and keys, also quoted ones', async () => {
    const shell = startShell();
    await shell.type('del', '\t', 'ap', '\t', '\r', 'set "bi', '\t', '1\r');
    await shell.exit();
    expect(shell.commands()).toEqual(['delete apple', 'set big box 1']);
  });

  it.each([
    { after: 'a line break', pieces: ['get b\rset ap\t', '1\r'] },
    { after: 'another tab', pieces: ['set\tap\t', '1\r'] },
    { after: 'an earlier piece', pieces: ['get b\rset a', 'p', '\t', '1\r'] },
  ])('is text in a paste, after $after', async ({ pieces }) => {
    vi.spyOn(performance, 'now').mockReturnValue(1_000);
    const shell = startShell();
    await shell.type(...pieces);
    await shell.exit();
    expect(shell.commands().at(-1)).toBe('set ap 1');
  });

  it('completes again once a paste has ended', async () => {
    const now = vi.spyOn(performance, 'now').mockReturnValue(1_000);
    const shell = startShell();
    await shell.type('get b\rset ap');
    now.mockReturnValue(2_000);
    await shell.type('\t', '1\r');
    await shell.exit();
    expect(shell.commands()).toEqual(['get b', 'set apple 1']);
  });

  it('completes in place if a command ends during the lookup', async () => {
    let [endCommand, endLookup] = [() => {}, () => {}];
    const slowKeys = () => new Promise<string[]>((resolve) => (endLookup = () => resolve(KEYS)));
    const run = ({ words }: StoreRequest) => words[0] === 'get' && new Promise<void>((end) => (endCommand = end));
    const shell = startShell(run, { keys: slowKeys });
    await shell.type('get a\r', 'set ap\t', '1\r');
    endCommand();
    await shell.type('');
    endLookup();
    await shell.exit();
    expect(shell.commands()).toEqual(['get a', 'set apple 1']);
  });
});

describe('Ctrl-C', () => {
  it('discards a line that arrives in the same piece', async () => {
    const shell = startShell();
    await shell.type(`delete a\r${CTRL_C}get b\r`);
    await shell.exit();
    expect(shell.commands()).toEqual(['get b']);
  });

  it('works directly after Esc', async () => {
    const shell = startShell(({ words }, signal) => words[0] === 'watch' && untilAborted(signal));
    await shell.type('watch\r', 'delete a\r', `\x1b${CTRL_C}`);
    expect(errors).toContain('discarded 1 command');
    expect(await shell.exit()).toHaveLength(1);
  });

  it('leaves the cleared line for Ctrl-Y', async () => {
    const shell = startShell();
    await shell.type('get a', CTRL_C, '\x19', '\r');
    await shell.exit();
    expect(shell.commands()).toEqual(['get a']);
  });

  it('closes a quote that was typed ahead', async () => {
    const shell = startShell(({ words }, signal) => words[0] === 'watch' && untilAborted(signal));
    await shell.type('watch\r', "set a 'one\rtw", CTRL_C, 'get b\r');
    await shell.exit();
    expect(shell.commands()).toEqual(['watch', 'get b']);
  });

  it('is read between commands that need no I/O', async () => {
    const shell = startShell(({ words }) => words[0] === 'begin' && void setImmediate(() => shell.input.write(CTRL_C)));
    await shell.type(`begin\r${'set a 1\r'.repeat(100)}commit\r`);
    await vi.waitUntil(() => shell.screen().includes('^C'), 60_000);
    await shell.exit();
    expect(shell.commands()).not.toContain('commit');
  });
});

describe('a question', () => {
  function startAskingShell() {
    const answers: unknown[] = [];
    const shell = startShell(async ({ words }, _, ask) => words[0] === 'ask' && answers.push(await ask?.('Sure? ')));
    return { ...shell, answers, untilAsked: () => vi.waitUntil(() => shell.screen().includes('Sure? '), 60_000) };
  }

  it('waits for the end of a paste', async () => {
    const shell = startAskingShell();
    await shell.type('ask\rset mood happ', 'y\r');
    await shell.untilAsked();
    await shell.type('n\r');
    await shell.exit();
    expect(shell).toMatchObject({ answers: ['n'] });
    expect(shell.commands()).toEqual(['ask', 'set mood happy']);
  });

  const untilDiscarding = () => vi.waitUntil(() => errors.includes('discarding the unfinished command'), 60_000);

  it.each([
    { unfinished: 'a line that ends in y', before: 'histor', rest: ['y\r'] },
    { unfinished: 'half of a key', before: 'delete user:1', rest: ['23\r'] },
    { unfinished: '`exit`', before: 'exit', rest: ['\r'] },
    { unfinished: 'a quoted value', before: "set a 'one\r", rest: ['y\r', 'delete b\r', "'\r"] },
  ])('discards $unfinished up to its end, and takes the next line', async ({ before, rest }) => {
    const shell = startAskingShell();
    await shell.type(`ask\r${before}`);
    await untilDiscarding();
    await shell.type(...rest);
    await shell.untilAsked();
    await shell.type('n\r', '\r', 'get c\r');
    await shell.exit();
    expect({ answers: shell.answers, commands: shell.commands() }).toEqual({
      answers: ['n'],
      commands: ['ask', 'get c'],
    });
    expect(errors).toContain('was not run');
  });

  it('is canceled by Ctrl-C while it waits for an unfinished command', async () => {
    const shell = startAskingShell();
    await shell.type("ask\rset a 'one\r");
    await untilDiscarding();
    await shell.type(CTRL_C, 'get c\r');
    await shell.exit();
    expect({ answers: shell.answers, commands: shell.commands() }).toEqual({
      answers: [null],
      commands: ['ask', 'get c'],
    });
  });
});
