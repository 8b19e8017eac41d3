import { execFile } from 'node:child_process';
import * as fs from 'node:fs';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import type { Clock } from '../../base/clock.ts';
import { isError, RaftkvError } from '../../base/errors.ts';
import { createRateLimitedLog, type Logger } from '../../base/logger.ts';
import { type Platform, thisPlatform } from '../../base/platform.ts';

/**
 * The file system. `fileDisk` implements it for the machine; the simulator has a disk that loses unsynced writes,
 * tears sectors and flips bits. Paths are absolute. `DiskFile.write` takes a callback, because it is on the hot path;
 * all other calls return promises. Failures of the system are Errors with Node's `code` (`ENOSPC`, `EIO`, …).
 */
export interface Disk {
  /** Creates the folder and its parents, durably. */
  makeDirectory(path: string): Promise<void>;
  /** Returns the names in a folder, sorted; empty if there is no such folder. */
  list(path: string): Promise<string[]>;
  /**
   * `create` fails with `EEXIST` if the file exists. With `dataSync`, a write is durable when it calls back.
   */
  open(path: string, options: { readonly create: boolean; readonly dataSync: boolean }): Promise<DiskFile>;
  /**
   * Moves a file, and replaces the one at `to` if there is one. A crash leaves either the old or the new file at `to`.
   */
  rename(from: string, to: string): Promise<void>;
  remove(path: string): Promise<void>;
  /** Makes creations, renames and removals in a folder durable. */
  syncDirectory(path: string): Promise<void>;
}

export interface DiskFile {
  /**
   * Writes `bytes` at `position`, and then calls `done`, never synchronously. The bytes must not change until then.
   * Only one write at a time is allowed per open file, so that a write needs no closure.
   */
  write(bytes: Buffer, position: number, done: (error: Error | null) => void): void;
  /** Reads `length` bytes at `position`, or fewer if the file ends. Returns their number. */
  read(buffer: Buffer, offset: number, length: number, position: number): Promise<number>;
  /**
   * Makes all written bytes, and the length of the file, durable. A failed sync must not be repeated: the system may
   * have dropped the bytes, and the second sync would succeed without them.
   */
  sync(): Promise<void>;
  size(): Promise<number>;
  close(): Promise<void>;
}

/** `DiskFile.write` as a promise, for everything except the hot path. */
export function writeFully(file: DiskFile, buffer: Buffer, length: number, position: number): Promise<void> {
  return new Promise((resolve, reject) => {
    file.write(buffer.subarray(0, length), position, (error) => (error === null ? resolve() : reject(error)));
  });
}

const TEMPORARY_SUFFIX = '.tmp';

/** Writes a small file as a whole, durably. After a crash, the file has its old or its new content. */
export async function replaceFile(disk: Disk, directory: string, name: string, bytes: Buffer): Promise<void> {
  const temporaryName = name + TEMPORARY_SUFFIX;
  const temporary = join(directory, temporaryName);
  // The temporary file of an earlier call that was interrupted.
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

/** Opens a file that exists, and closes it when `work` has ended. */
export async function withFile<T>(disk: Disk, path: string, work: (file: DiskFile) => Promise<T>): Promise<T> {
  const file = await disk.open(path, { create: false, dataSync: false });
  try {
    return await work(file);
  } finally {
    await file.close();
  }
}

/** Returns the content of a file, but at most its first `bytesMax` bytes. */
export function readFile(disk: Disk, path: string, bytesMax: number): Promise<Buffer> {
  return withFile(disk, path, async (file) => {
    const buffer = Buffer.alloc(Math.min(await file.size(), bytesMax));
    return buffer.subarray(0, await file.read(buffer, 0, buffer.length, 0));
  });
}

/** Moves files to another folder, durably. `nameOf` returns the name of each there. */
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
  // The target folder is synced first. Otherwise a power loss could remove both names of a file.
  await disk.syncDirectory(to);
  await disk.syncDirectory(from);
}

/** The files hold all data of the cluster, so no other user may read them. */
const FILE_MODE = 0o600;
const DIRECTORY_MODE = 0o700;

/** The disk of the machine. On Linux a durable write is one system call; elsewhere it is a write and an fdatasync. */
export const fileDisk = createFileDisk(thisPlatform);

export function createFileDisk({ durableBy }: Platform): Disk {
  return {
    async makeDirectory(path) {
      const topmost = (await fs.promises.mkdir(path, { recursive: true, mode: DIRECTORY_MODE })) ?? path;
      // The parent is synced even if the folder existed: the process that made it may have died before its name was
      // durable.
      for (let created = path; created.length >= topmost.length; created = dirname(created))
        await this.syncDirectory(dirname(created));
    },

    async list(path) {
      try {
        return (await fs.promises.readdir(path)).sort();
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code === 'ENOENT') return [];
        throw error;
      }
    },

    async open(path, { create, dataSync }) {
      const { O_RDWR, O_CREAT, O_EXCL, O_DSYNC } = fs.constants;
      let flags = O_RDWR;
      if (create) flags |= O_CREAT | O_EXCL;
      if (dataSync && durableBy === 'dataSync') flags |= O_DSYNC;
      const descriptor = await promisify(fs.open)(path, flags, FILE_MODE);
      return new OpenFile(descriptor, dataSync && durableBy === 'sync');
    },

    rename: (from, to) => fs.promises.rename(from, to),
    remove: (path) => fs.promises.rm(path),

    async syncDirectory(path) {
      const handle = await fs.promises.open(path, 'r');
      try {
        await handle.sync();
      } finally {
        await handle.close();
      }
    },
  };
}

/** Local file systems have blocks of at most this size. */
const LOCAL_BLOCK_BYTES_MAX = 64 * 1024;

/** The file system that holds `path`. Free is what this process may use; the rest is kept for root. */
export async function diskSpace(
  path: string,
  statfs: (path: string) => Promise<FileSystemStats> = fs.promises.statfs,
): Promise<{ readonly sizeBytes: number; readonly freeBytes: number }> {
  const { bsize, frsize, blocks, bavail } = await statfs(path);
  const unitBytes = frsize ?? (bsize <= LOCAL_BLOCK_BYTES_MAX ? bsize : await fragmentBytes(path, bsize));
  return { sizeBytes: blocks * unitBytes, freeBytes: bavail * unitBytes };
}

interface FileSystemStats {
  /** The best size of a read or write. */
  readonly bsize: number;
  /** The unit in which blocks are counted. Node.js before 26 does not tell it. */
  readonly frsize?: number;
  readonly blocks: number;
  readonly bavail: number;
}

/** What `frsize` would be: on network and shared file systems it may be a small part of `bsize`. */
function fragmentBytes(path: string, bsize: number): Promise<number> {
  return new Promise((resolve) => {
    execFile('stat', ['-f', '-c', '%S', path], (error, output) => {
      resolve(error === null && Number(output) > 0 ? Number(output) : bsize);
    });
  });
}

const NO_BYTES = Buffer.alloc(0);
const readOnce = promisify(fs.read);

class OpenFile implements DiskFile {
  readonly #descriptor: number;
  readonly #syncAfterWrite: boolean;

  // The write in flight. `#done` is null if there is none.
  #done: ((error: Error | null) => void) | null = null;
  #bytes: Buffer = NO_BYTES;
  #written = 0;
  #position = 0;

  constructor(descriptor: number, syncAfterWrite: boolean) {
    this.#descriptor = descriptor;
    this.#syncAfterWrite = syncAfterWrite;
  }

  write(bytes: Buffer, position: number, done: (error: Error | null) => void): void {
    if (this.#done !== null)
      throw new RaftkvError('INVARIANT_BROKEN', 'a second write was started on a file while one was running');
    this.#done = done;
    this.#bytes = bytes;
    this.#written = 0;
    this.#position = position;
    this.#writeRemaining();
  }

  #writeRemaining(): void {
    const remaining = this.#bytes.length - this.#written;
    fs.write(this.#descriptor, this.#bytes, this.#written, remaining, this.#position + this.#written, this.#onWritten);
  }

  readonly #onWritten = (error: Error | null, bytes: number): void => {
    if (error !== null) {
      this.#finish(error);
      return;
    }
    this.#written += bytes;
    if (this.#written < this.#bytes.length) {
      if (bytes > 0) this.#writeRemaining();
      else this.#finish(new Error('the write wrote no bytes and reported no error'));
    } else if (this.#syncAfterWrite) fs.fdatasync(this.#descriptor, this.#finish);
    else this.#finish(null);
  };

  readonly #finish = (error: Error | null): void => {
    const done = this.#done;
    this.#done = null;
    this.#bytes = NO_BYTES;
    done?.(error);
  };

  async read(buffer: Buffer, offset: number, length: number, position: number): Promise<number> {
    let total = 0;
    while (total < length) {
      const { bytesRead } = await readOnce(this.#descriptor, buffer, offset + total, length - total, position + total);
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

/** Whether there is no room left: on the disk, or within the quota of this user. A node outlives both. */
export function isDiskFull(error: unknown): boolean {
  return isError(error) && 'code' in error && (error.code === 'ENOSPC' || error.code === 'EDQUOT');
}

/** The pause between attempts: connections close at any moment, and an attempt costs little. */
const RETRY_MS = 100;

/**
 * Returns a disk whose operations wait while no file descriptor is free, in this process (EMFILE) or in the whole
 * system (ENFILE). Nothing was changed then, and descriptors are returned without an operator. So for the callers it is
 * a slow disk, for which they are prepared, and not a failed one, which ends the node.
 */
export function patientDisk(disk: Disk, clock: Clock, logger: Logger): Disk {
  const rateLimitedLog = createRateLimitedLog(clock, logger);
  const withRetry = async <T>(path: string, operation: () => Promise<T>): Promise<T> => {
    for (;;) {
      try {
        return await operation();
      } catch (error) {
        if (!isOutOfDescriptors(error)) throw error;
        rateLimitedLog.warn('descriptors', error, { path, retryMs: RETRY_MS });
        await new Promise<void>((resolve) => void clock.after(RETRY_MS, resolve));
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
  return isError(error) && 'code' in error && (error.code === 'EMFILE' || error.code === 'ENFILE');
}
