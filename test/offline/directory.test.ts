import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { systemClock } from '../../src/base/clock.ts';
import { silentLogger } from '../../src/base/logger.ts';
import {
  checkEmpty,
  completeReplacement,
  findLocalLockHolder,
  replaceData,
  withNodeStopped,
} from '../../src/offline/directory.ts';
import { type Disk, fileDisk, replaceFile } from '../../src/storage/disk/disk.ts';
import { lockDataDir } from '../../src/storage/lock/lock.ts';
import { systemInfo } from '../../src/storage/lock/system.ts';
import { mountMemory, mountSkipReason, unmountAll } from '../support/mounts.ts';

const PARTS = ['meta', 'snapshots/1.snapshot', 'wal/1.wal'];

let directory: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'raftkv-directory-'));
});
afterEach(() => {
  unmountAll();
  rmSync(directory, { recursive: true });
});

function fill(folder: string, content: string): void {
  for (const part of PARTS) {
    mkdirSync(dirname(join(folder, part)), { recursive: true });
    writeFileSync(join(folder, part), content);
  }
}

const contentOf = (folder: string) => PARTS.map((part) => readFileSync(join(folder, part), 'utf8')).join(' ');
const asideIn = (folder: string) => readdirSync(folder).filter((name) => name.startsWith('before-recovery-'));

const buildWith = (disk: Disk) => async (folder: string) => {
  for (const part of PARTS) {
    await disk.makeDirectory(dirname(join(folder, part)));
    await replaceFile(disk, dirname(join(folder, part)), part.split('/').at(-1) ?? '', Buffer.from('new'));
  }
};

/** A disk that simulates a crash: operation number `count` and all later ones never return. */
function crashingDisk(count: number) {
  let done = 0;
  let die = () => {};
  const died = new Promise<'died'>((resolve) => {
    die = () => resolve('died');
  });
  const unlessDead = <T>(operation: () => Promise<T>): Promise<T> => {
    if (done++ < count) return operation();
    die();
    return new Promise(() => {});
  };
  const disk: Disk = {
    makeDirectory: (path) => unlessDead(() => fileDisk.makeDirectory(path)),
    list: (path) => unlessDead(() => fileDisk.list(path)),
    open: (path, options) => unlessDead(() => fileDisk.open(path, options)),
    rename: (from, to) => unlessDead(() => fileDisk.rename(from, to)),
    remove: (path) => unlessDead(() => fileDisk.remove(path)),
    syncDirectory: (path) => unlessDead(() => fileDisk.syncDirectory(path)),
  };
  return { disk, died };
}

describe('replacing the data of a directory', () => {
  it('leaves either all of the old or all of the new data, wherever it is interrupted', { tags: 'long' }, async () => {
    const seen = new Set<string>();
    for (let count = 0; ; count++) {
      for (const name of readdirSync(directory)) rmSync(join(directory, name), { recursive: true });
      fill(directory, 'old');
      const { disk, died } = crashingDisk(count);
      const end = await Promise.race([replaceData(disk, directory, buildWith(disk)), died]);
      const aside = await completeReplacement(fileDisk, directory);
      const content = contentOf(directory);
      seen.add(content);
      const [kept, ...others] = asideIn(directory);
      expect(others).toEqual([]);
      expect(readdirSync(directory)).toEqual([...(kept === undefined ? [] : [kept]), 'meta', 'snapshots', 'wal']);
      if (content === 'old old old') expect([aside, kept]).toEqual([null, undefined]);
      else expect([content, contentOf(join(directory, kept ?? ''))]).toEqual(['new new new', 'old old old']);
      if (end !== 'died') break;
    }
    expect(seen).toEqual(new Set(['old old old', 'new new new']));
  });

  it('changes nothing if building the new data fails', async () => {
    fill(directory, 'old');
    const failing = async (folder: string) => {
      fill(folder, 'new');
      throw new Error('no room');
    };
    await expect(replaceData(fileDisk, directory, failing)).rejects.toThrow('no room');
    expect(readdirSync(directory)).toEqual(['meta', 'snapshots', 'wal']);
    expect(contentOf(directory)).toBe('old old old');
  });

  it.skipIf(mountSkipReason() !== '')('changes nothing if a subdirectory is a mount point', async () => {
    mountMemory(join(directory, 'wal'), 'size=4096');
    await expect(replaceData(fileDisk, directory, buildWith(fileDisk))).rejects.toMatchObject({
      code: 'FILE_SYSTEM_FAILED',
      message: expect.stringContaining('wal is a mount point'),
    });
    expect(readdirSync(directory)).toEqual(['wal']);
  });

  it('blocks offline tools while it is incomplete', async () => {
    fill(join(directory, 'replacement'), 'new');
    await expect(withNodeStopped(directory, async () => 'examined')).rejects.toMatchObject({
      code: 'REPLACEMENT_UNFINISHED',
    });
  });
});

describe('a directory', () => {
  it.skipIf(systemInfo().place === null)(
    'reports the process that holds its lock, while that process is alive',
    async () => {
      expect(findLocalLockHolder(directory)).toBeNull();
      const lock = await lockDataDir(directory, { clock: systemClock, logger: silentLogger, onLost() {} });
      expect(findLocalLockHolder(directory)?.record.holder.pid).toBe(process.pid);
      await lock.release();
      expect(findLocalLockHolder(directory)).toBeNull();
    },
  );

  it('counts as empty with only a lock, lost+found and leftovers of an interrupted restore', () => {
    for (const name of ['LOCK', 'lost+found', 'unfinished']) mkdirSync(join(directory, name));
    expect(() => checkEmpty(directory)).not.toThrow();
    mkdirSync(join(directory, 'wal'));
    expect(() => checkEmpty(directory)).toThrow(/it contains wal; nothing was written/);
  });
});
