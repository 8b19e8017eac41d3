import { execFile } from 'node:child_process';
import * as fs from 'node:fs';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { retryWhileBusy } from '../../base/busy-files.ts';
import type { Clock } from '../../base/clock.ts';
import { RaftkvError } from '../../base/errors.ts';
import { systemErrorCode } from '../../base/file-errors.ts';
import { createRateLimitedLog, type Logger } from '../../base/logger.ts';
import { type Platform, thisPlatform } from '../../base/platform.ts';

/**
 * The file system abstraction. `fileDisk` is the real implementation; the simulator's loses unsynced writes, tears
 * sectors and flips bits. Paths are absolute. `DiskFile.write` takes a callback because it is on the hot path; all
 * other methods return promises. System errors carry Node's `code` (`ENOSPC`, `EIO`, …).
 */
export interface Disk {
  /** Durably creates a directory and any missing parents. */
  makeDirectory(path: string): Promise<void>;
  /** Returns the sorted names in a directory, or an empty array if it does not exist. */
  list(path: string): Promise<string[]>;
  open(path: string, options: OpenOptions): Promise<DiskFile>;
  /** Atomically moves a file, replacing any file at `to`. A crash leaves either the old or the new file there. */
  rename(from: string, to: string): Promise<void>;
  remove(path: string): Promise<void>;
  /** Makes file creations, renames and removals in a directory durable. */
  syncDirectory(path: string): Promise<void>;
}

interface OpenOptions {
  /** Creates the file, and fails with `EEXIST` if it exists. */
  readonly create: boolean;
  /** Makes each write durable on completion. */
  readonly dataSync: boolean;
  /** Needs no write permission, so it also works on a read-only file system. */
  readonly readOnly?: boolean;
}

export interface DiskFile {
  /**
   * Writes `bytes` at `position` and calls `done`, never synchronously. The buffer must not change until then. Only one
   * write may be in flight per open file, which avoids allocating a closure per write.
   */
  write(bytes: Buffer, position: number, done: (error: Error | null) => void): void;
  /** Reads `length` bytes at `position`, or fewer at the end of the file. Returns the number of bytes read. */
  read(buffer: Buffer, offset: number, length: number, position: number): Promise<number>;
  /**
   * Makes all written bytes and the file length durable. Never retry a failed sync: the kernel may have dropped the
   * dirty pages, and a second sync would succeed without them.
   */
  sync(): Promise<void>;
  size(): Promise<number>;
  close(): Promise<void>;
}

/** Promise wrapper around `DiskFile.write`, for use outside the hot path. */
export function writeFully(file: DiskFile, buffer: Buffer, length: number, position: number): Promise<void> {
  return new Promise((resolve, reject) => {
    file.write(buffer.subarray(0, length), position, (error) => (error === null ? resolve() : reject(error)));
  });
}

const TEMPORARY_SUFFIX = '.tmp';

/** Atomically and durably replaces a small file. After a crash, it has either its old or its new content. */
export async function replaceFile(disk: Disk, directory: string, name: string, bytes: Buffer): Promise<void> {
  const temporaryName = name + TEMPORARY_SUFFIX;
  const temporary = join(directory, temporaryName);
  // Clean up after an earlier call that was interrupted.
  if ((await disk.list(directory)).includes(temporaryName)) await disk.remove(temporary);
  const file = await disk.open(temporary, { create: true, dataSync: false });
  try {
    await writeFully(file, bytes, bytes.length, 0);
    await file.sync();
  } finally {
    await file.close();
  }
  await disk.rename(temporary, join(directory, name));
  await disk.syncDirectory(directory);
}

/** Opens an existing file for reading, runs `work`, and closes the file. */
export async function withFile<T>(disk: Disk, path: string, work: (file: DiskFile) => Promise<T>): Promise<T> {
  const file = await disk.open(path, { create: false, dataSync: false, readOnly: true });
  try {
    return await work(file);
  } finally {
    await file.close();
  }
}

/** Reads a file, up to its first `bytesMax` bytes. */
export function readFile(disk: Disk, path: string, bytesMax: number): Promise<Buffer> {
  return withFile(disk, path, async (file) => {
    const buffer = Buffer.alloc(Math.min(await file.size(), bytesMax));
    return buffer.subarray(0, await file.read(buffer, 0, buffer.length, 0));
  });
}

/** Returns fewer than `length` bytes only at the end of the file. */
export async function readUpTo(file: DiskFile, length: number, position: number): Promise<Buffer> {
  const buffer = Buffer.allocUnsafeSlow(length);
  return buffer.subarray(0, await file.read(buffer, 0, length, position));
}

/** Durably moves files to another directory. `nameOf` maps each file name to its name at the destination. */
export async function moveFiles(
  disk: Disk,
  from: string,
  names: readonly string[],
  to: string,
  nameOf: (name: string) => string = (name) => name,
): Promise<void> {
  if (names.length === 0) return;
  await disk.makeDirectory(to);
  for (const name of names) await disk.rename(join(from, name), join(to, nameOf(name)));
  // Sync the destination first. Otherwise a power loss could lose both the old and the new name of a file.
  await disk.syncDirectory(to);
  await disk.syncDirectory(from);
}

/** The files hold all of the cluster's data, so only their owner may read them. */
const FILE_MODE = 0o600;
const DIRECTORY_MODE = 0o700;

/** The real file system. A durable write is one O_DSYNC write on Linux, and a write plus fdatasync elsewhere. */
export const fileDisk = createFileDisk(thisPlatform);

export function createFileDisk(platform: Platform): Disk {
  const { syncMethod, directorySyncFlags, unsyncableDirectoryErrors } = platform;
  return {
    async makeDirectory(path) {
      const parent = dirname(path);
      const existed = await isDirectory(path);
      if (!existed) {
        // A recursive `mkdir` would report most errors as ENOENT, even a full disk.
        if (parent !== path && !(await isDirectory(parent))) await this.makeDirectory(parent);
        await fs.promises.mkdir(path, DIRECTORY_MODE).catch(async (error) => {
          if (!(await isDirectory(path))) throw error;
        });
      }
      // Sync the parent even if the directory already existed: the process that created it may have died before the
      // directory entry was durable. An unreadable parent cannot be synced, but then an administrator set it up.
      await this.syncDirectory(parent).catch((error) => {
        if (!existed || systemErrorCode(error) !== 'EACCES') throw error;
      });
    },

    async list(path) {
      try {
        return (await fs.promises.readdir(path)).sort();
      } catch (error) {
        if (systemErrorCode(error) === 'ENOENT') return [];
        throw error;
      }
    },

    async open(path, { create, dataSync, readOnly = false }) {
      const { O_RDONLY, O_RDWR, O_CREAT, O_EXCL, O_DSYNC } = fs.constants;
      let flags = readOnly ? O_RDONLY : O_RDWR;
      if (create) flags |= O_CREAT | O_EXCL;
      if (dataSync && syncMethod === 'dataSync') flags |= O_DSYNC;
      const descriptor = await retryWhileBusy(() => promisify(fs.open)(path, flags, FILE_MODE), platform);
      return new OpenFile(descriptor, dataSync && syncMethod === 'sync');
    },

    rename: (from, to) => retryWhileBusy(() => fs.promises.rename(from, to), platform),
    remove: (path) => retryWhileBusy(() => fs.promises.rm(path), platform),

    async syncDirectory(path) {
      try {
        const handle = await fs.promises.open(path, directorySyncFlags);
        await syncHandle(handle).finally(() => handle.close());
      } catch (error) {
        if (!unsyncableDirectoryErrors.includes(systemErrorCode(error))) throw error;
      }
    },
  };
}

/** Does what `handle.sync()` does. Yarn's Plug'n'Play replaces `FileHandle` with a class in which that throws. */
export function syncHandle(handle: fs.promises.FileHandle): Promise<void> {
  return promisify(fs.fsync)(handle.fd);
}

async function isDirectory(path: string): Promise<boolean> {
  return (await fs.promises.stat(path).catch(() => null))?.isDirectory() === true;
}

/** Local file systems have blocks of at most this size. */
const LOCAL_BLOCK_BYTES_MAX = 64 * 1024;

/** Returns the size and free space of the file system containing `path`. Free space excludes root's reserve. */
export async function diskSpace(
  path: string,
  statfs: (path: string) => Promise<FileSystemStats> = fs.promises.statfs,
): Promise<{ readonly sizeBytes: number; readonly freeBytes: number }> {
  const { bsize, frsize, blocks, bavail } = await statfs(path);
  const unitBytes = frsize ?? (bsize <= LOCAL_BLOCK_BYTES_MAX ? bsize : await readFragmentSize(path, bsize));
  return { sizeBytes: blocks * unitBytes, freeBytes: bavail * unitBytes };
}

interface FileSystemStats {
  /** The preferred I/O size. */
  readonly bsize: number;
  /** The unit of `blocks` and `bavail`. Node.js does not expose it before version 26. */
  readonly frsize?: number;
  readonly blocks: number;
  readonly bavail: number;
}

/** Gets `frsize` from the `stat` command. On network and shared file systems it can be much smaller than `bsize`. */
function readFragmentSize(path: string, bsize: number): Promise<number> {
  return new Promise((resolve) => {
    execFile('stat', ['-f', '-c', '%S', path], (error, output) => {
      resolve(error === null && Number(output) > 0 ? Number(output) : bsize);
    });
  });
}

const NO_BYTES = Buffer.alloc(0);
const readAsync = promisify(fs.read);

class OpenFile implements DiskFile {
  readonly #descriptor: number;
  readonly #syncAfterWrite: boolean;

  // The write in flight. `#onWriteDone` is null if there is none.
  #onWriteDone: ((error: Error | null) => void) | null = null;
  #writeBuffer: Buffer = NO_BYTES;
  #writtenBytes = 0;
  #writePosition = 0;

  constructor(descriptor: number, syncAfterWrite: boolean) {
    this.#descriptor = descriptor;
    this.#syncAfterWrite = syncAfterWrite;
  }

  write(bytes: Buffer, position: number, done: (error: Error | null) => void): void {
    if (this.#onWriteDone !== null)
      throw new RaftkvError('INVARIANT_BROKEN', 'a second write was started on a file while one was running');
    this.#onWriteDone = done;
    this.#writeBuffer = bytes;
    this.#writtenBytes = 0;
    this.#writePosition = position;
    this.#writeRemaining();
  }

  #writeRemaining(): void {
    const remaining = this.#writeBuffer.length - this.#writtenBytes;
    fs.write(
      this.#descriptor,
      this.#writeBuffer,
      this.#writtenBytes,
      remaining,
      this.#writePosition + this.#writtenBytes,
      this.#onWritten,
    );
  }

  readonly #onWritten = (error: Error | null, bytes: number): void => {
    if (error !== null) {
      this.#finishWrite(error);
      return;
    }
    this.#writtenBytes += bytes;
    if (this.#writtenBytes < this.#writeBuffer.length) {
      if (bytes > 0) this.#writeRemaining();
      else this.#finishWrite(new Error('the write wrote no bytes and reported no error'));
    } else if (this.#syncAfterWrite) fs.fdatasync(this.#descriptor, this.#finishWrite);
    else this.#finishWrite(null);
  };

  readonly #finishWrite = (error: Error | null): void => {
    const done = this.#onWriteDone;
    this.#onWriteDone = null;
    this.#writeBuffer = NO_BYTES;
    done?.(error);
  };

  async read(buffer: Buffer, offset: number, length: number, position: number): Promise<number> {
    let total = 0;
    while (total < length) {
      const { bytesRead } = await readAsync(this.#descriptor, buffer, offset + total, length - total, position + total);
      if (bytesRead === 0) break;
      total += bytesRead;
    }
    return total;
  }

  sync(): Promise<void> {
    return promisify(fs.fdatasync)(this.#descriptor);
  }

  async size(): Promise<number> {
    return (await promisify(fs.fstat)(this.#descriptor)).size;
  }

  close(): Promise<void> {
    return promisify(fs.close)(this.#descriptor);
  }
}

/** Whether the error means that the disk is full or the user's quota is exhausted. A node survives both. */
export function isDiskFull(error: unknown): boolean {
  return ['ENOSPC', 'EDQUOT'].includes(systemErrorCode(error));
}

/**
 * The retry delay when out of file descriptors. Short, because connections close all the time and retries are cheap.
 */
const OUT_OF_DESCRIPTORS_RETRY_MS = 100;

/**
 * Wraps a disk so that operations retry while the process (EMFILE) or the system (ENFILE) is out of file descriptors.
 * Such a failure changes nothing and clears up without an operator, so callers see a slow disk, which they tolerate,
 * instead of a failed disk, which is fatal to the node.
 */
export function retryingDisk(disk: Disk, clock: Clock, logger: Logger): Disk {
  const rateLimitedLog = createRateLimitedLog(clock, logger);
  const withRetry = async <T>(path: string, operation: () => Promise<T>): Promise<T> => {
    for (;;) {
      try {
        return await operation();
      } catch (error) {
        if (!isOutOfDescriptors(error)) throw error;
        rateLimitedLog.warn('descriptors', error, { path, retryMs: OUT_OF_DESCRIPTORS_RETRY_MS });
        await new Promise<void>((resolve) => void clock.after(OUT_OF_DESCRIPTORS_RETRY_MS, resolve));
      }
    }
  };
  return {
    makeDirectory: (path) => withRetry(path, () => disk.makeDirectory(path)),
    list: (path) => withRetry(path, () => disk.list(path)),
    open: (path, options) => withRetry(path, () => disk.open(path, options)),
    rename: (from, to) => disk.rename(from, to),
    remove: (path) => withRetry(path, () => disk.remove(path)),
    syncDirectory: (path) => withRetry(path, () => disk.syncDirectory(path)),
  };
}

export function isOutOfDescriptors(error: unknown): error is Error {
  return ['EMFILE', 'ENFILE'].includes(systemErrorCode(error));
}
