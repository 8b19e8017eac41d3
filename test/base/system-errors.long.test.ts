import { execFileSync, spawnSync } from 'node:child_process';
import fs from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { explainFileError } from '../../src/base/file-errors.ts';
import { lockFiles } from '../../src/storage/lock/system.ts';
import { runCommandInProcess } from '../support/command-in-process.ts';
import { runCommand } from '../support/node-process.ts';
import { systemError } from '../support/system-error.ts';

/** strace makes system calls fail, so that Node.js itself creates the errors. */

const failing = (calls: string, error: string) => [
  ...['-f', '--seccomp-bpf', '-o', '/dev/null'],
  ...['-e', `trace=${calls}`, '-e', `inject=${calls}:error=${error}`],
];
const hasStrace = spawnSync('strace', [...failing('fsync', 'EIO'), 'true']).status === 0;
if (!hasStrace) console.warn('skipped: failing system calls (needs strace)');

let folder: string;
beforeEach(() => {
  folder = fs.mkdtempSync(join(tmpdir(), 'raftkv-errors-'));
});
afterEach(() => fs.rmSync(folder, { recursive: true }));

describe.runIf(hasStrace)('a failing system call', () => {
  async function certs(straceOptions: readonly string[]) {
    const config = join(folder, 'cluster.json');
    await runCommandInProcess(['init', '--hosts', '127.0.0.1', '--out', config]);
    return runCommand(['certs', '--config', config, '--out', join(folder, 'new/certs')], ['strace', ...straceOptions]);
  }

  it.each(['ENOSPC', 'EDQUOT', 'ESTALE', 'EOPNOTSUPP'])('gives the error that other tests use for %s', (name) => {
    const script = 'try { fs.fsyncSync(1) } catch (e) { console.log(JSON.stringify({ ...e, message: e.message })) }';
    const real = execFileSync('strace', [...failing('fsync', name), process.execPath, '-e', script]);
    const error = systemError(name, 'fsync');
    expect({ ...error, message: error.message }).toEqual(JSON.parse(String(real)));
  });

  it.each([
    ['fsync', 'EDQUOT', 'exceeds the disk quota'],
    ['/^mkdir', 'EDQUOT', 'exceeds the disk quota'],
    ['/^mkdir', 'ENOSPC', 'is full'],
  ])('is explained: %s with %s', async (calls, name, problem) => {
    expect(await certs(failing(calls, name))).toMatchObject({ code: 1, stderr: expect.stringContaining(problem) });
  });

  it('leaves no file behind if the last one does not fit', async () => {
    const last = join(folder, 'new/certs/client.crt.raftkv-tmp');
    expect((await certs(['-P', last, ...failing('fsync', 'ENOSPC')])).stderr).toContain('DISK_FULL');
    expect(fs.readdirSync(join(folder, 'new/certs'))).toEqual([]);
  });

  it('gives only a warning if a directory cannot be synced', async () => {
    const result = await certs(['-P', folder, ...failing('fsync', 'EINVAL')]);
    expect(result).toMatchObject({ code: 0, stderr: expect.stringContaining('a power cut may undo') });
  });
});

describe('a stale file handle', () => {
  it('means that a lock file is gone', async () => {
    vi.spyOn(fs.promises, 'readFile').mockRejectedValueOnce(systemError('ESTALE', 'read'));
    expect(await lockFiles(folder).perform({ kind: 'read', name: '1' })).toBeNull();
  });

  it('is reported by name', () => {
    expect(explainFileError(systemError('ESTALE', 'read'), '/data')?.message).toBe('read of /data failed with ESTALE');
  });
});
