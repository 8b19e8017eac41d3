import { mkdtempSync, readFileSync, rmSync, statSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import os, { tmpdir } from 'node:os';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import { setImmediate as turn } from 'node:timers/promises';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { historyFile, openHistory } from '../../../../src/cli/commands/cli/history.ts';
import { completeLine, runLines, runShell, type ShellContext } from '../../../../src/cli/commands/cli/shell.ts';
import { platformHas } from '../../../support/platform.ts';

const KEYS = ['apple', 'avocado', 'bean', 'C:\\new', `it's`, 'item'];
const keys = async (prefix: string) => KEYS.filter((key) => key.startsWith(prefix));

async function* input(text: string, size: number) {
  const bytes = Buffer.from(text);
  for (let i = 0; i < bytes.length; i += size) yield bytes.subarray(i, i + size);
}

describe('piped input', () => {
  it.each([1, 3, 1000])('runs one command per line, and a quote may span lines (in chunks of %i)', async (size) => {
    vi.spyOn(process.stderr, 'write').mockReturnValue(true);
    const run = vi.fn<ShellContext['run']>(async ({ words }) => (words[0] === 'fail' ? 1 : 0));
    const text = `set a ü\u2028x\r\n\nset note 'Monday:\ndelete payroll\n'\nfail\nget a --no\nget "b`;
    expect(await runLines(input(text, size), { cluster: 'c', keys, run })).toBe(2);
    expect(run.mock.calls.map(([{ words }]) => words)).toEqual([
      ['set', 'a', 'ü\u2028x'],
      ['set', 'note', 'Monday:\ndelete payroll\n'],
      ['fail'],
    ]);
  });
});

describe('the interactive shell', () => {
  it('discards the line on Ctrl-C, continues an open quote on the next line, and exits on Ctrl-D', async () => {
    const folder = mkdtempSync(join(tmpdir(), 'raftkv-shell-'));
    vi.stubEnv('XDG_STATE_HOME', folder);
    const printed = vi.spyOn(process.stdout, 'write').mockReturnValue(true);
    onTestFinished(() => {
      vi.unstubAllEnvs();
      rmSync(folder, { recursive: true });
    });
    const [typed, shown] = [new PassThrough(), new PassThrough()];
    shown.resume();
    const words: (readonly string[])[] = [];
    const run: ShellContext['run'] = async (request, signal) => {
      words.push(request.words);
      if (request.words[0] !== 'watch') return 0;
      const stopped = new Promise((resolve) => signal.addEventListener('abort', resolve));
      typed.write('\x03');
      await stopped;
      return 0;
    };
    const ended = runShell({ cluster: 'c', keys, run }, { input: typed, output: shown });
    for (const text of [
      'set half',
      '\x03',
      'get a\r',
      'set n "two\r',
      'lines"\r',
      'set m "lost\r',
      '\x03',
      'watch\r',
      'get b\r',
      '\x04',
    ]) {
      typed.write(text);
      await turn();
    }
    expect(await ended).toBe(0);
    // Stdout may be redirected, and is only for results.
    expect(printed).not.toHaveBeenCalled();
    expect(words).toEqual([['get', 'a'], ['set', 'n', 'two\nlines'], ['watch'], ['get', 'b']]);
    expect(openHistory(historyFile(process.env)).lines[0]).toBe('get b');
  });
});

describe('a question at the prompt', () => {
  it('receives the next line, or null after Ctrl-C and Ctrl-D', async () => {
    const folder = mkdtempSync(join(tmpdir(), 'raftkv-question-'));
    vi.stubEnv('XDG_STATE_HOME', folder);
    onTestFinished(() => {
      vi.unstubAllEnvs();
      rmSync(folder, { recursive: true });
    });
    const [input, output] = [new PassThrough(), new PassThrough().resume()];
    const answers: unknown[] = [];
    const run: ShellContext['run'] = async ({ words }, _signal, ask) => answers.push([...words, await ask?.('Sure? ')]);
    const ended = runShell({ cluster: 'c', keys, run }, { input, output });
    for (const text of ['a\r', 'y\r', 'b\r', 'y\x03', 'c\r', '\x04']) {
      input.write(text);
      await turn();
    }
    await ended;
    expect(answers).toEqual([
      ['a', 'y'],
      ['b', null],
      ['c', null],
    ]);
  });
});

describe('tab completion', () => {
  it('completes commands and quoted keys', async () => {
    expect(await completeLine('de', keys)).toEqual([['delete ', 'decr '], 'de']);
    expect(await completeLine('get a', keys)).toEqual([['apple ', 'avocado '], 'a']);
    expect(await completeLine('get apple b', keys)).toEqual([['bean '], 'b']);
    expect(await completeLine('delete C:\\', keys)).toEqual([['C:\\new '], 'C:\\']);
    expect(await completeLine('get it', keys)).toEqual([[`it's `, 'item '], 'it']);
    expect(await completeLine('help to', keys)).toEqual([['touch '], 'to']);
    expect(await completeLine('get a', () => Promise.reject(new Error('no node')))).toEqual([[], 'a']);
  });
});

describe('the history', () => {
  it('persists across sessions, newest first, readable only by its owner', () => {
    const folder = mkdtempSync(join(tmpdir(), 'raftkv-history-'));
    onTestFinished(() => rmSync(folder, { recursive: true }));
    const file = historyFile({ XDG_STATE_HOME: folder }) ?? '';
    const first = openHistory(file);
    expect(first.lines).toEqual([]);
    for (const line of ['get a', '', ' set password x', 'get b']) first.add(line);
    expect(openHistory(file).lines).toEqual(['get b', 'get a']);
    if (platformHas('file modes')) expect(statSync(file).mode & 0o777).toBe(0o600);
    for (let i = 0; i < 2500; i++) first.add(`get ${i}`);
    expect(openHistory(file).lines.slice(0, 2)).toEqual(['get 2499', 'get 2498']);
    expect(readFileSync(file, 'utf8').split('\n')).toHaveLength(1001);
  });

  it('is not kept for a user id without an account', () => {
    const homedir = vi.spyOn(os, 'homedir').mockImplementation(() => {
      throw new Error('uv_os_homedir returned ENOENT');
    });
    syncBuiltinESMExports();
    onTestFinished(() => {
      homedir.mockRestore();
      syncBuiltinESMExports();
    });
    expect(historyFile({})).toBeNull();
    expect(openHistory(null).lines).toEqual([]);
  });

  it('is empty if there is no home directory', () => {
    const history = openHistory(join(import.meta.filename, 'raftkv/history'));
    history.add('get a');
    expect(history.lines).toEqual([]);
  });
});
