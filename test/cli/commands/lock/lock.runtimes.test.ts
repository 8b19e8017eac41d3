import { execFile } from 'node:child_process';
import { cpSync, mkdirSync, rmdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { runCommandInProcess } from '../../../support/command-in-process.ts';
import { platformHas } from '../../../support/platform.ts';
import { HAS_TERMINAL, startInTerminal } from '../../../support/terminal.ts';
import { configFor, serveCluster, tempFile } from '../../served-cluster.ts';

/** The part of `raftkv lock` that works on every platform. The long tests cover signals and process trees on Linux. */

const BIN = resolve(import.meta.dirname, '../../../../bin/raftkv.js');

const lockThenRun = (...command: string[]) => lockThenRunWith(BIN, command);

async function lockThenRunWith(bin: string, command: string[]) {
  const { port, replica } = await serveCluster();
  const args = [bin, 'lock', '--config', configFor([port]), '--ttl', '600', 'job', '--', ...command];
  const result = await new Promise<object>((resolveRun) => {
    execFile(process.execPath, args, (error, stdout, stderr) => {
      resolveRun({ code: error?.signal ?? error?.code ?? 0, stdout, stderr });
    });
  });
  return { ...result, isStillLocked: replica.get('job') !== undefined };
}

describe('raftkv lock', () => {
  it('runs a command under the lock, releases the lock, and exits with its code', async () => {
    const result = await lockThenRun(process.execPath, '-p', 'process.exitCode = 7, process.env.RAFTKV_LOCK_KEY');
    expect(result).toEqual({ code: 7, stdout: 'job\n', stderr: '', isStillLocked: false });
  });

  it("names this platform's shell if the command is not found", async () => {
    const stderr = expect.stringContaining(process.platform === 'win32' ? 'cmd /c' : 'sh -c');
    expect(await lockThenRun('no-such-command')).toEqual({ code: 127, stdout: '', stderr, isStillLocked: false });
  });

  it('does not run the command if the watchdog cannot start', async () => {
    const copy = dirname(tempFile(''));
    for (const path of ['package.json', 'bin', 'dist/cli-main.cjs'])
      cpSync(resolve(BIN, '../..', path), resolve(copy, path), { recursive: true });
    const result = await lockThenRunWith(resolve(copy, 'bin/raftkv.js'), [process.execPath, '-p', '1']);
    const stderr = expect.stringContaining('the watchdog process could not start');
    expect(result).toEqual({ code: 126, stdout: '', stderr, isStillLocked: false });
  });

  // Root can enter every directory.
  it.runIf(platformHas('file modes') && process.getuid?.() !== 0).each([
    ['no-such-command', 127, 'was not found'],
    ['not-executable', 126, 'chmod +x'],
  ])('reports %s with %i although PATH has an inaccessible directory', async (command, code, problem) => {
    const folder = dirname(tempFile(''));
    writeFileSync(`${folder}/not-executable`, '');
    mkdirSync(`${folder}/private`, { mode: 0 });
    onTestFinished(() => rmdirSync(`${folder}/private`));
    vi.stubEnv('PATH', `${folder}/private:${folder}:${process.env['PATH']}`);
    onTestFinished(() => void vi.unstubAllEnvs());
    expect(await lockThenRun(command)).toMatchObject({ code, stderr: expect.stringContaining(problem) });
  });
});

describe.skipIf(!HAS_TERMINAL)('with a terminal that no stream uses, as under nohup', () => {
  const runDetached = (command: string, ...args: string[]) => runDetachedWith([], command, args);

  async function runDetachedWith(variables: string[], command: string, args: string[]): Promise<string> {
    const { port } = await serveCluster();
    const script = '{ env "$@"; echo "exit code $?"; } </dev/null 2>&1 | cat';
    const argv = [...variables, process.execPath, BIN, command, '--config', configFor([port]), ...args];
    const terminal = startInTerminal(['sh', '-c', script, 'sh', ...argv], { cwd: dirname(BIN) });
    onTestFinished(terminal.close);
    await terminal.exited();
    return terminal.output();
  }

  it.each([
    ['lock job -- no-such-command', 127],
    ['lock job -- /', 126],
    ['lock job -- ../package.json', 126],
    ['cli follow --exact job -- /no-such-command', 127],
    ['cli follow --exact job -- /bin/sh/', 126],
  ])('raftkv %s reports that the command cannot start, and exits with %i', async (line, code) => {
    const [command = '', ...args] = line.split(' ');
    expect(await runDetached(command, ...args)).toMatch(new RegExp(`COMMAND_NOT_STARTED[^]*exit code ${code}\n$`));
  });

  it.each(['sh', '/bin/sh'])('%s survives the SIGHUP of a logout', async (shell) => {
    const output = await runDetached('lock', '--ttl', '600', 'job', '--', shell, '-c', 'kill -HUP $$; echo alive');
    expect(output).toBe('alive\nexit code 0\n');
  });

  it('a command runs without the terminal if nohup is not in PATH', async () => {
    const command = ['/bin/sh', '-c', '(: </dev/tty) 2>/dev/null || echo detached'];
    const output = await runDetachedWith([`PATH=${dirname(tempFile(''))}`], 'lock', ['job', '--', ...command]);
    expect(output).toBe('detached\nexit code 0\n');
  });

  it.each(['its path', 'PATH'])('a command survives that SIGHUP if %s has .. after a symbolic link', async (where) => {
    const folder = dirname(tempFile(''));
    mkdirSync(`${folder}/releases/v1`, { recursive: true });
    symlinkSync('releases/v1', `${folder}/current`);
    writeFileSync(`${folder}/releases/deploy`, '#!/bin/sh\nkill -HUP $$; echo alive\n', { mode: 0o755 });
    vi.stubEnv('PATH', `${folder}/current/..:${process.env['PATH']}`);
    onTestFinished(() => void vi.unstubAllEnvs());
    const command = where === 'PATH' ? 'deploy' : `${folder}/current/../deploy`;
    expect(await runDetached('lock', '--ttl', '600', 'job', '--', command)).toBe('alive\nexit code 0\n');
  });
});

describe('if PowerShell has removed the --', () => {
  function runInPowerShell(line: string) {
    vi.stubEnv('PSModulePath', 'Modules');
    onTestFinished(() => void vi.unstubAllEnvs());
    return runCommandInProcess(line.split(' '));
  }

  it.each([
    'lock job hostname',
    'lock job node --version',
    'lock job git -V',
    'lock job df -h',
    'lock job ls -l',
    'lock job sh -c true',
    'lock job git log -- file',
    'lock --ttl 5 --wait=0 --keep-leftovers job node --help',
    'lock job --ttl 5 node --version',
    'cli follow motd node --version',
    'cli --exact follow motd reload --help',
    'cli set motd -Xmx512m',
  ])('raftkv %s fails, and says how to quote', async (line) => {
    const stderr = expect.stringContaining('write "--" with the quotes');
    expect(await runInPowerShell(line)).toMatchObject({ code: 2, stdout: '', stderr });
  });

  it.each(['lock --help', 'lock job --help', 'lock --ttl 5 job -h', 'cli follow motd --help', 'cli set a b --help'])(
    'raftkv %s still prints the help',
    async (line) => expect(await runInPowerShell(line)).toMatchObject({ code: 0, stderr: '' }),
  );

  it('a misspelled option is still named', async () => {
    expect((await runInPowerShell('lock --tll 5 job -- true')).stderr).toContain("unknown option '--tll'");
  });
});
