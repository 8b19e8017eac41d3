import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { readWithProgress } from '../../../src/cli/terminal/read-progress.ts';
import type { Disk } from '../../../src/storage/disk/disk.ts';

it('shows how much of a directory has been read, after a short delay', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'raftkv-progress-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  mkdirSync(join(folder, 'log'));
  for (const name of ['meta', 'log/1']) writeFileSync(join(folder, name), Buffer.alloc(2_000_000));
  const shown: string[] = [];
  const line = { show: (_: string, text: string) => void shown.push(text), end: () => void shown.push('end') };
  let nowMs = 0;
  const readBoth = async (disk: Disk) => {
    for (const name of ['meta', 'log/1']) {
      const file = await disk.open(join(folder, name), { create: false, dataSync: false });
      await file.read(Buffer.alloc(2_000_000), 0, 2_000_000, 0);
      nowMs += 1500;
      await file.close();
    }
    return 'done';
  };
  expect(await readWithProgress(folder, readBoth, line, () => nowMs)).toBe('done');
  expect(shown).toEqual([`reading ${folder}: 3.8 MiB of 3.8 MiB`, 'end']);
  await expect(readWithProgress(folder, () => Promise.reject(new Error('damaged')), line)).rejects.toThrow('damaged');
  expect(shown.at(-1)).toBe('end');
});
