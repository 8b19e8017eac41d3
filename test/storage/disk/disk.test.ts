import fs, { readdirSync, readFileSync, rmSync, statfsSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { platformOf, thisPlatform } from '../../../src/base/platform.ts';
import { createFileDisk, diskSpace, fileDisk, writeFully } from '../../../src/storage/disk/disk.ts';
import { openMeta } from '../../../src/storage/meta.ts';
import { makeDiskFolder } from '../../support/disk-folder.ts';
import { platformHas } from '../../support/platform.ts';
import { append, errorOf, open, someEntries, texts } from '../wal/harness.ts';

let root: string;

beforeEach(() => {
  root = makeDiskFolder();
});

afterEach(() => {
  rmSync(root, { recursive: true, force: true });
});

/** Records file writes and syncs until the end of the test. */
function watchFiles() {
  const unsynced = new Map<number, string>();
  let synced = '';
  let usedDataSync = false;
  const { open: openFile, write, fdatasync } = fs;
  type Done = (error: Error | null, bytes: number) => void;
  const watchedOpen = (path: string, flags: number, mode: number, done: (error: Error | null, fd: number) => void) => {
    if ((flags & fs.constants.O_DSYNC) === fs.constants.O_DSYNC) usedDataSync = true;
    openFile(path, flags, mode, done);
  };
  const watchedWrite = (fd: number, from: Buffer, offset: number, length: number, position: number, done: Done) =>
    write(fd, from, offset, length, position, (error, bytes) => {
      unsynced.set(fd, (unsynced.get(fd) ?? '') + from.toString('latin1', offset, offset + bytes));
      done(error, bytes);
    });
  const watchedSync = (fd: number, done: (error: Error | null) => void) => {
    const before = unsynced.get(fd) ?? '';
    fdatasync(fd, (error) => {
      synced += before;
      done(error);
    });
  };
  vi.spyOn(fs, 'open').mockImplementation(watchedOpen as never);
  vi.spyOn(fs, 'write').mockImplementation(watchedWrite as never);
  vi.spyOn(fs, 'fdatasync').mockImplementation(watchedSync as never);
  syncBuiltinESMExports();
  onTestFinished(() => {
    vi.restoreAllMocks();
    syncBuiltinESMExports();
  });
  return { synced: () => synced, usedDataSync: () => usedDataSync };
}

describe('fileDisk', () => {
  it('creates directories recursively and lists names in order', async () => {
    const folder = join(root, 'a/b/c');
    await fileDisk.makeDirectory(folder);
    await fileDisk.makeDirectory(folder);
    for (const name of ['z', 'a', 'm']) writeFileSync(join(folder, name), '');
    expect(await fileDisk.list(folder)).toEqual(['a', 'm', 'z']);
    expect(await fileDisk.list(join(root, 'nowhere'))).toEqual([]);
  });

  it.runIf(platformHas('file modes'))('creates files and directories that only their owner can read', async () => {
    const folder = join(root, 'a/b');
    const before = process.umask(0);
    try {
      await fileDisk.makeDirectory(folder);
      await (await fileDisk.open(join(folder, 'file'), { create: true, dataSync: true })).close();
    } finally {
      process.umask(before);
    }
    const modes = ['a', 'a/b', 'a/b/file'].map((path) => statSync(join(root, path)).mode & 0o777);
    expect(modes).toEqual([0o700, 0o700, 0o600]);
  });

  it('fails to create an existing file or to open a missing one', async () => {
    const path = join(root, 'file');
    await expect(fileDisk.open(path, { create: false, dataSync: false })).rejects.toMatchObject({ code: 'ENOENT' });
    await (await fileDisk.open(path, { create: true, dataSync: false })).close();
    await expect(fileDisk.open(path, { create: true, dataSync: false })).rejects.toMatchObject({ code: 'EEXIST' });
  });

  it('writes and reads at positions, with and without O_DSYNC', async () => {
    for (const dataSync of [true, false]) {
      const path = join(root, `file-${dataSync}`);
      const file = await fileDisk.open(path, { create: true, dataSync });
      await writeFully(file, Buffer.from('hello world'), 5, 3);
      await new Promise<void>((done) => file.write(Buffer.from('world'), 8, () => done()));
      await file.sync();
      expect(await file.size()).toBe(13);
      const back = Buffer.alloc(20);
      expect(await file.read(back, 2, 18, 0)).toBe(13);
      expect(back.toString('latin1', 5, 15)).toBe('helloworld');
      expect(await file.read(back, 0, 20, 13)).toBe(0);
      await file.close();
    }
  });

  it('continues after a short write', async () => {
    const { writeSync } = fs;
    type Done = (error: null, bytes: number) => void;
    const writeSome = (fd: number, bytes: Buffer, from: number, length: number, position: number, done: Done) =>
      setImmediate(() => done(null, writeSync(fd, bytes, from, Math.min(length, 4), position)));
    vi.spyOn(fs, 'write').mockImplementation(writeSome as never);
    syncBuiltinESMExports();
    onTestFinished(() => {
      vi.restoreAllMocks();
      syncBuiltinESMExports();
    });
    const file = await fileDisk.open(join(root, 'file'), { create: true, dataSync: true });
    expect(await new Promise((done) => file.write(Buffer.from('abcdefghijklmnopqrstu'), 0, done))).toBeNull();
    expect(readFileSync(join(root, 'file'), 'latin1')).toBe('abcdefghijklmnopqrstu');
    await file.close();
  });

  it.runIf(platformHas('O_DSYNC'))('makes a write durable in one system call on Linux', async () => {
    const files = watchFiles();
    const disk = createFileDisk(platformOf('linux'));
    const file = await disk.open(join(root, 'file'), { create: true, dataSync: true });
    await writeFully(file, Buffer.from('hello'), 5, 0);
    expect([files.usedDataSync(), files.synced()]).toEqual([true, '']);
    await file.close();
  });

  it('allows only one write in flight per file', async () => {
    const file = await fileDisk.open(join(root, 'file'), { create: true, dataSync: true });
    const bytes = Buffer.alloc(10);
    const first = writeFully(file, bytes, 10, 0);
    await expect(writeFully(file, bytes, 10, 10)).rejects.toMatchObject({ code: 'INVARIANT_BROKEN' });
    await first;
    await file.close();
  });

  it('reports a failed write', async () => {
    const file = await fileDisk.open(join(root, 'file'), { create: true, dataSync: true });
    await file.close();
    await expect(writeFully(file, Buffer.alloc(1), 1, 0)).rejects.toMatchObject({ code: 'EBADF' });
  });

  it('renames over an existing file, and removes files', async () => {
    for (const name of ['a', 'b']) writeFileSync(join(root, name), name);
    await fileDisk.rename(join(root, 'a'), join(root, 'b'));
    await fileDisk.syncDirectory(root);
    expect(readFileSync(join(root, 'b'), 'utf8')).toBe('a');
    await fileDisk.remove(join(root, 'b'));
    expect(readdirSync(root)).toEqual([]);
  });
});

describe('diskSpace', () => {
  const facts = { bsize: 1024 ** 2, blocks: 1000, bavail: 400 };

  it('counts in fragments, which may be much smaller than the preferred I/O size', async () => {
    const { sizeBytes, freeBytes } = await diskSpace('/', async () => ({ ...facts, frsize: 4096 }));
    expect([sizeBytes, freeBytes]).toEqual([4_096_000, 1_638_400]);
  });

  it.runIf(platformHas('GNU stat'))('is correct when Node.js does not report the fragment size', async () => {
    const { bsize } = statfsSync('/');
    expect(await diskSpace('/', async () => facts)).toEqual({ sizeBytes: 1000 * bsize, freeBytes: 400 * bsize });
  });
});

describe('a log on the real file system', () => {
  it('is recovered and read back intact across many segments', async () => {
    const directory = join(root, 'node/wal');
    const first = await open(fileDisk, { directory });
    const entries = someEntries(120);
    await Promise.all(entries.map((entry) => append(first.wal, [entry], { hardState: Buffer.from('h') })));
    expect(texts(await first.wal.read(1, 120, 1e9))).toEqual(texts(entries));
    await first.wal.close();
    const second = await open(fileDisk, { directory, mustExist: true });
    expect(texts(second.entries)).toEqual(texts(entries));
    expect(second.hardState?.toString()).toBe('h');
    await append(second.wal, [Buffer.from('more')]);
    await second.wal.close();
    expect(readdirSync(directory).length).toBeGreaterThan(3);
  });

  it('is synced after each write and before its acknowledgement on macOS, where O_DSYNC does not reach the disk', async () => {
    const files = watchFiles();
    const directory = join(root, 'node/wal');
    const { syncMethod } = platformOf('darwin');
    const { wal } = await open(createFileDisk({ ...thisPlatform, syncMethod }), { directory });
    const entries = Array.from({ length: 100 }, (_, n) => Buffer.from(`<entry ${n}>`.padEnd(500)));
    const early: string[] = [];
    const acknowledge = async (entry: Buffer) => {
      const text = entry.toString().trim();
      await append(wal, [entry]);
      if (!files.synced().includes(text)) early.push(text);
    };
    // Some alone, some together in one write.
    for (const entry of entries.slice(0, 20)) await acknowledge(entry);
    await Promise.all(entries.slice(20).map(acknowledge));
    await wal.close();
    expect(early).toEqual([]);
    expect(files.usedDataSync()).toBe(false);
    const again = await open(fileDisk, { directory, mustExist: true });
    expect(texts(again.entries)).toEqual(texts(entries));
    await again.wal.close();
  });

  it('fails to open if its file was truncated', async () => {
    const directory = join(root, 'node/wal');
    const { wal } = await open(fileDisk, { directory });
    await append(wal, someEntries(1));
    await wal.close();
    truncateSync(join(directory, '0000000000000001.wal'), 1024);
    expect((await errorOf(open(fileDisk, { directory }))).code).toBe('WAL_DAMAGED');
  });

  it('stores 8 MB entries with the default limits', { tags: 'long' }, async () => {
    const directory = join(root, 'node/wal');
    const { wal } = await open(fileDisk, { directory, limits: {} });
    const large = Buffer.alloc(8 * 1024 * 1024, 'large');
    for (let n = 0; n < 10; n++) await append(wal, [Buffer.from(`small ${n}`), large]);
    const [back] = await wal.read(20, 20, 1);
    expect(back?.equals(large)).toBe(true);
    await wal.close();
    const again = await open(fileDisk, { directory, limits: {} });
    expect(again.entries.map((bytes) => bytes.length)).toEqual(
      Array.from({ length: 20 }, (_, n) => (n % 2 ? large.length : 7)),
    );
    expect(again.report.segments).toBeGreaterThan(1);
    await again.wal.close();
  });

  it('coexists with a meta file that survives a restart', async () => {
    const options = {
      disk: fileDisk,
      directory: join(root, 'node'),
      clusterName: 'demo',
      nodeId: 1,
      newDirectoryId: () => 42,
    };
    await (await openMeta(options)).persist({ logCreated: true });
    expect((await openMeta({ ...options, newDirectoryId: () => 43 })).directoryId).toBe(42);
    expect(readFileSync(join(root, 'node/meta'), 'utf8')).toMatch(
      /^raftkv meta 3\n\{.*"logCreated":true.*"directoryId":42.*\}\n[0-9a-f]{8}\n$/,
    );
  });
});

describe('a directory whose parent cannot be synced', () => {
  it('is accepted only if it already exists and the parent is unreadable', async () => {
    const failingWith = (code: string) => ({
      ...fileDisk,
      syncDirectory: () => Promise.reject(Object.assign(new Error(code), { code })),
    });
    await expect(failingWith('EACCES').makeDirectory(root)).resolves.toBeUndefined();
    await expect(failingWith('EIO').makeDirectory(root)).rejects.toThrow('EIO');
    await expect(failingWith('EACCES').makeDirectory(join(root, 'new'))).rejects.toThrow('EACCES');
  });
});
