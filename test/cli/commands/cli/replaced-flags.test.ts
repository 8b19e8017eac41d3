import { syncBuiltinESMExports } from 'node:module';
import tty from 'node:tty';
import { beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { commandFor, serveCluster } from '../../served-cluster.ts';

/** Makes the standard streams look like terminals, except for `redirected`. */
function useTerminal(redirected?: 'stdin' | 'stderr'): void {
  const isatty = vi.spyOn(tty, 'isatty').mockReturnValue(redirected !== 'stdin');
  syncBuiltinESMExports();
  const { isTTY } = process.stderr;
  process.stderr.isTTY = redirected !== 'stderr';
  onTestFinished(() => {
    process.stderr.isTTY = isTTY;
    isatty.mockRestore();
    syncBuiltinESMExports();
  });
}

// A busy machine could otherwise exceed the read's timeout, after which there is no warning.
beforeEach(() => void vi.spyOn(AbortSignal, 'timeout').mockImplementation(() => new AbortController().signal));

const WARNED = { code: 0, stdout: 'stored\n', stderr: expect.stringContaining('--flags 80') };

describe('in a terminal, raftkv cli', () => {
  it('warns when set resets flags, without downloading the old value', async () => {
    const { run, send } = await serveCluster();
    await send(`set a 80 0 700000\r\n${'x'.repeat(700_000)}`);
    useTerminal();
    expect(await run('cli', 'set', 'a', '1')).toEqual(WARNED);
    expect(Number(/bytes_written (\d+)/.exec(await send('stats'))?.[1])).toBeLessThan(10_000);
    for (const key of ['a', 'new']) expect((await run('cli', 'set', key, '2')).stderr).toBe('');
  });

  it('warns only for the cas that succeeds', async () => {
    const { run, send, replica } = await serveCluster();
    await send('set a 80 0 1\r\nx');
    useTerminal();
    expect((await run('cli', 'cas', 'a', '999', '1')).stderr).not.toContain('flags');
    expect(await run('cli', 'cas', 'a', `${replica.get('a')?.cas}`, '1')).toEqual(WARNED);
  });

  it('does not warn about a write that is denied', async () => {
    const { send, withUsers } = await serveCluster();
    await send('set a 80 0 1\r\nx');
    const run = commandFor([await withUsers({ ada: { read: [''] } })], 'ada');
    useTerminal();
    expect(await run('cli', 'set', 'a', '1')).toMatchObject({ code: 65, stderr: expect.not.stringContaining('flags') });
  });

  it.each(['stdin', 'stderr'] as const)('neither reads nor warns if %s is redirected', async (stream) => {
    const { run, send, replica } = await serveCluster();
    await send('set a 80 0 1\r\nx');
    useTerminal(stream);
    expect(await run('cli', 'set', 'a', '1')).toEqual({ code: 0, stdout: 'stored\n', stderr: '' });
    expect(replica.reads).toBe(0);
  });
});
