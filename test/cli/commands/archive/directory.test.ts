import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { chooseDirectory, explainDirectoryError } from '../../../../src/cli/commands/archive/directory.ts';
import { loadConfig } from '../../../../src/config/load.ts';
import { platformHas } from '../../../support/platform.ts';

let folder: string;
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'raftkv-archive-directory-'));
});
afterEach(() => rmSync(folder, { recursive: true }));

const at = (name: string) => join(folder, name);
const createArchive = (name: string) => mkdirSync(join(at(name), 'ab'.repeat(16)), { recursive: true });

function choose(archive: object, variables = {}) {
  const file = at('cluster.json');
  const nodes = [{ id: 1, host: 'a', clientPort: 1, peerPort: 2, adminPort: 3 }];
  writeFileSync(file, JSON.stringify({ cluster: 'test', nodes, archive }));
  const environment = { STATE_DIRECTORY: at('state'), ...variables };
  return chooseDirectory(loadConfig({ file, environment }).config, { config: file }, environment);
}

describe.runIf(platformHas('POSIX paths'))('under systemd, the archiver', () => {
  it('writes to archive.dir, or else to its state directory', async () => {
    expect(await choose({ dir: 'disk' })).toEqual({ directory: at('disk') });
    expect(await choose({ keepDays: 30 })).toEqual({ directory: at('state') });
  });

  it('continues an archive in its state directory, with a warning, until that is moved to archive.dir', async () => {
    createArchive('state');
    expect(await choose({ dir: 'disk' })).toEqual({
      directory: at('state'),
      warning: expect.stringContaining(at('disk')),
    });
    createArchive('disk');
    expect(await choose({ dir: 'disk' })).toEqual({ directory: at('state'), warning: expect.any(String) });
    rmSync(at('state'), { recursive: true });
    expect(await choose({ dir: 'disk' })).toEqual({ directory: at('disk') });
  });

  it('obeys RAFTKV_ARCHIVE_DIR', async () => {
    createArchive('state');
    const variables = { RAFTKV_ARCHIVE_DIR: at('other') };
    expect(await choose({}, variables)).toEqual({ directory: at('other') });
    expect(await choose({ dir: 'disk' }, variables)).toEqual({ directory: at('other') });
  });

  it('explains how to allow a directory outside its sandbox', () => {
    const error = Object.assign(new Error(), { code: 'EROFS', path: at('disk') });
    expect(explainDirectoryError(error, at('disk'), { STATE_DIRECTORY: at('state') })).toMatchObject({
      remedy: expect.stringContaining('ReadWritePaths'),
    });
  });
});
