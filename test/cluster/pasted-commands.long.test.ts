import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { shellQuote } from '../../src/base/shell.ts';
import { reservePorts } from '../../src/library/ports.ts';
import { HAS_TERMINAL, startInTerminal } from '../support/terminal.ts';

/** Pastes the commands that the built program suggests into a shell. */

const BIN = resolve(import.meta.dirname, '../../bin/raftkv.js');
const RAFTKV = `node ${shellQuote(BIN)}`;

function openShell() {
  const cwd = mkdtempSync(join(tmpdir(), 'raftkv-pasted-'));
  onTestFinished(() => rmSync(cwd, { recursive: true, maxRetries: 5 }));
  const start = (line: string) => {
    const terminal = startInTerminal(['sh', '-c', `exec ${line}`], { cwd, env: { HOME: cwd } });
    onTestFinished(terminal.close);
    return terminal;
  };
  const run = async (line = '', exitCode = 0) => {
    const terminal = start(line);
    expect(await terminal.exited(), terminal.output()).toBe(exitCode);
    return terminal.output();
  };
  return { cwd, start, run };
}

describe.skipIf(!HAS_TERMINAL)('suggested commands', () => {
  it('admit a node that was added to the configuration, or start a new cluster', { tags: 'long' }, async () => {
    const { ports, release } = await reservePorts(6);
    onTestFinished(release);
    const { cwd, start, run } = openShell();
    const spawn = async (ids: number[]) => {
      const nodes = ids.map((id, i) => {
        const [clientPort, peerPort, adminPort] = ports.slice(3 * i);
        return { id, host: '127.0.0.1', clientPort, peerPort, adminPort };
      });
      writeFileSync(join(cwd, 'my nodes.json'), JSON.stringify({ cluster: 'pasted', dataDir: 'my data', nodes }));
      const terminal = start(`${RAFTKV} spawn -c 'my nodes.json'`);
      await terminal.waitFor(/Ctrl-C to stop/);
      return terminal;
    };
    const first = await spawn([1]);
    await run(`${RAFTKV} cli -c 'my nodes.json' set note 'run raftkv status'`);
    first.interrupt();
    await first.exited();

    const grown = await spawn([1, 2]);
    expect(await run(/^ +(.* member add .*)/m.exec(grown.output())?.[1])).toContain('the voters 1, 2');
    // A stored value is not a suggestion.
    expect(await run(`${RAFTKV} cli -c 'my nodes.json' get note`)).toContain('run raftkv status\n');
    expect(grown.output()).not.toMatch(/node 1 \|.*not (a member|members)/);
    grown.interrupt();
    await grown.exited();

    const separate = start(/^ +(.* --data-dir .*)/m.exec(grown.output())?.[1] ?? '');
    await separate.waitFor(/Data: .*my data-new/);
    expect(await run(`${RAFTKV} member list -c 'my nodes.json'`)).toContain('the voters 1, 2');
    separate.interrupt();
    await separate.exited();
  });

  it.each([false, true])('work after an error (installed in the project: %s)', async (isInstalled) => {
    const { cwd, run } = openShell();
    if (isInstalled) {
      mkdirSync(join(cwd, 'node_modules/.bin'), { recursive: true });
      symlinkSync(BIN, join(cwd, 'node_modules/.bin/raftkv'));
    }
    const error = await run(`${RAFTKV} version`, 2);
    expect(await run(/`(.*)`/.exec(error)?.[1])).toMatch(/\d+\.\d+\.\d+/);
  });
});
