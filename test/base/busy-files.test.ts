import { describe, expect, it, vi } from 'vitest';
import { retryWhileBusy, retryWhileBusySync } from '../../src/base/busy-files.ts';
import { type Platform, platformOf } from '../../src/base/platform.ts';

function failing(code: string, times: number) {
  let calls = 0;
  return vi.fn(() => {
    if (calls++ < times) throw Object.assign(new Error(code), { code });
    return 'done';
  });
}

describe.each([
  ['an asynchronous', (work: () => string, platform: Platform) => retryWhileBusy(async () => work(), platform)],
  ['a synchronous', async (work: () => string, platform: Platform) => retryWhileBusySync(work, platform)],
])('%s file operation', (_, retry) => {
  it('outlasts a virus scanner on Windows', async () => {
    expect(await retry(failing('EPERM', 2), platformOf('win32'))).toBe('done');
  });

  it('fails if the file stays busy', { tags: 'long' }, async () => {
    await expect(retry(failing('EBUSY', Number.POSITIVE_INFINITY), platformOf('win32'))).rejects.toThrow('EBUSY');
  });

  it.each([
    ['EIO', 'win32'],
    ['EPERM', 'linux'],
  ] as const)('is not retried after %s on %s', async (code, name) => {
    await expect(retry(failing(code, 1), platformOf(name))).rejects.toThrow(code);
  });
});
