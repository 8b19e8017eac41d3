import fs, { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { publishFile, writeChunks } from '../../../src/cli/files/output-file.ts';
import { platformHas } from '../../support/platform.ts';
import { systemError } from '../../support/system-error.ts';

describe.each(['with', 'without'])('an output file on a file system %s hard links', (kind) => {
  let directory: string;
  let file: string;

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'raftkv-output-'));
    file = join(directory, 'out');
    if (kind === 'with') return;
    vi.spyOn(fs.promises, 'link').mockRejectedValue(systemError('EPERM', 'link', file));
    syncBuiltinESMExports();
  });

  afterEach(() => {
    vi.restoreAllMocks();
    syncBuiltinESMExports();
    rmSync(directory, { recursive: true });
  });

  it('appears only once it is complete, and is private', async () => {
    await publishFile(file, async (tempFile) => {
      await writeChunks(tempFile, [Buffer.from('a failed attempt')]);
      await writeChunks(tempFile, [Buffer.from('ours')]);
      expect(readdirSync(directory)).not.toContain('out');
    });
    if (kind === 'without') expect(fs.promises.link).toHaveBeenCalled();
    expect(readdirSync(directory)).toEqual(['out']);
    expect(readFileSync(file, 'utf8')).toBe('ours');
    if (platformHas('file modes')) expect(statSync(file).mode & 0o777).toBe(0o600);
  });

  it('does not replace a file that was created meanwhile', async () => {
    const published = publishFile(file, (tempFile) => {
      writeFileSync(file, 'theirs');
      return writeChunks(tempFile, [Buffer.from('ours')]);
    });
    await expect(published).rejects.toMatchObject({ code: 'FILE_EXISTS' });
    expect(readdirSync(directory)).toEqual(['out']);
    expect(readFileSync(file, 'utf8')).toBe('theirs');
  });
});
