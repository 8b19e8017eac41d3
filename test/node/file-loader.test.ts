import { execFileSync } from 'node:child_process';
import { chmodSync, rmSync, statSync } from 'node:fs';
import { describe, expect, it, vi } from 'vitest';
import { RaftkvError } from '../../src/base/errors.ts';
import { silentLogger } from '../../src/base/logger.ts';
import { withTlsFileError } from '../../src/config/tls-files.ts';
import { loadFiles } from '../../src/node/file-loader.ts';
import { tempFile } from '../cli/served-cluster.ts';
import { createManualClock } from '../support/manual-clock.ts';
import { platformHas } from '../support/platform.ts';

const systemError = (code: string, path = '') => Object.assign(new Error(code), { code, path });
const throwing = (error: Error) => () => {
  throw error;
};

async function startLoader() {
  const file = tempFile('');
  const manual = createManualClock();
  const [read, error] = [vi.fn(() => 'content'), vi.fn()];
  const loader = await loadFiles([file], { clock: manual.clock, logger: { ...silentLogger, error } }, read);
  /** Polls for ten seconds, and returns what was loaded. */
  const poll = async () => {
    const results: (string | null)[] = [];
    for (let i = 0; i < 10; i++) {
      manual.advance(1_000);
      results.push(await loader.refresh(false));
    }
    return results.filter((result) => result !== null);
  };
  return { file, read, error, loader, poll };
}

describe('a failed reload', () => {
  it.each([
    new RaftkvError('AUTH_FILE_INVALID', 'unreadable', '', systemError('EMFILE')),
    new RaftkvError('TLS_INVALID', 'not valid yet'),
    new RangeError('unexpected'),
  ])('is logged once, and reported and retried until it succeeds: $message', async (failure) => {
    const { read, error, loader, poll } = await startLoader();
    read.mockImplementation(throwing(failure));
    await loader.refresh(true);
    expect([await poll(), loader.failure()]).toEqual([[], failure.message]);
    read.mockReturnValue('new');
    expect([await poll(), loader.failure()]).toEqual([['new'], '']);
    expect(error).toHaveBeenCalledOnce();
  });

  it.runIf(platformHas('file modes'))('of invalid content waits for a change, even one of only the mode', async () => {
    const { file, read, loader, poll } = await startLoader();
    read.mockImplementationOnce(throwing(new RaftkvError('CONFIG_INVALID', 'invalid')));
    await loader.refresh(true);
    expect(await poll()).toEqual([]);
    // File times have a coarse resolution.
    for (const { ctimeMs } = statSync(file); statSync(file).ctimeMs === ctimeMs; ) chmodSync(file, 0o640);
    expect(await poll()).toEqual(['content']);
  });

  it.runIf(platformHas('FIFOs'))('is reported for a pipe, without opening it', async () => {
    const { file, loader, poll } = await startLoader();
    rmSync(file);
    execFileSync('mkfifo', [file]);
    expect([await poll(), loader.failure()]).toEqual([[], `${file} is not a regular file`]);
  });

  it.runIf(platformHas('user ids'))("of another user's file suggests chown", ({ onTestFinished }) => {
    const file = tempFile('');
    const user = statSync(file).uid + 1;
    const spy = vi.spyOn(process as { getuid(): number }, 'getuid').mockReturnValue(user);
    onTestFinished(() => spy.mockRestore());
    expect(() => withTlsFileError(file, throwing(systemError('EACCES', file)))).toThrow(
      expect.objectContaining({ remedy: expect.stringContaining(`chown ${user} ${file}`) }),
    );
  });
});
