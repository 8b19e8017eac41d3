import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { resolve } from 'node:path';
import { text } from 'node:stream/consumers';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { runCommandInProcess } from '../../../support/command-in-process.ts';
import { configFor, serveCluster } from '../../served-cluster.ts';

/** The part of `raftkv lock` that works on every platform. The long tests cover signals and process trees on Linux. */

const BIN = resolve(import.meta.dirname, '../../../../bin/raftkv.js');

async function lockThenRun(...command: string[]) {
  const { port, replica } = await serveCluster();
  const args = [BIN, 'lock', '--config', configFor([port]), '--ttl', '600', 'job', '--', ...command];
  // With the terminal of `npm test` and redirected streams, raftkv would start the command through `nohup`.
  const child = spawn(process.execPath, args, { detached: process.platform !== 'win32' });
  const [stdout, stderr, [code, signal]] = await Promise.all([
    text(child.stdout),
    text(child.stderr),
    once(child, 'exit'),
  ]);
  return { code: signal ?? code, stdout, stderr, isStillLocked: replica.get('job') !== undefined };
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
