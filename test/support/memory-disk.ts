import { dirname } from 'node:path';
import type { Disk, DiskFile } from '../../src/storage/disk/disk.ts';
import { type DirectoryOperation, MemoryDirectory } from './memory-directory.ts';
import { MemoryFile } from './memory-file.ts';
import { withSlashes } from './platform.ts';
import { systemError } from './system-error.ts';

/**
 * An in-memory disk with the failure modes of a real one, for tests and the simulator.
 *
 * ```
 *  write ──► page cache ──sync──► platter          per sector of 512 bytes (memory-file.ts)
 *  create, rename, remove ──► cache ──syncDirectory──► platter     per operation (memory-directory.ts)
 * ```
 *
 * - `crash` simulates a power loss: each unsynced or in-flight sector and directory operation survives independently.
 *   `kill` only terminates the process: the page cache survives, but a write in flight may be torn. After either, open
 *   files are dead and their pending operations never call back. Reopen them and recover.
 * - A failed sync drops the dirty pages, as on Linux: later syncs succeed, but the bytes never reach the platter.
 * - `fault` decides whether each operation fails, and `schedule` when it completes. By default none fails, and each
 *   completes in a microtask, in order. Derive both, and `random`, from one seed to make a run exactly reproducible.
 */
export type OperationKind =
  | 'makeDirectory'
  | 'list'
  | 'open'
  | 'rename'
  | 'remove'
  | 'syncDirectory'
  | 'write'
  | 'read'
  | 'sync'
  | 'size'
  | 'close';

export interface DiskOperation {
  readonly kind: OperationKind;
  readonly path: string;
  /** Of a write or read; 0 otherwise. */
  readonly position: number;
  readonly length: number;
  /** True for a write that is durable when it completes. */
  readonly dataSync: boolean;
}

export interface MemoryDiskOptions {
  /** Called when each operation starts. It must call `complete` exactly once, and asynchronously. */
  readonly schedule?: (operation: DiskOperation, complete: () => void) => void;
}

export class MemoryDisk implements Disk {
  /** Called when an operation completes. Returning an error code, such as `EIO`, makes the operation fail. */
  fault: (operation: DiskOperation) => string | null = () => null;
  /** Writes that would make the total file size exceed this fail with ENOSPC. */
  capacityBytes = Number.POSITIVE_INFINITY;
  /** Called for every write that fails because of `capacityBytes`. */
  onFull: () => void = () => {};

  /** As in `MemoryDiskOptions`. */
  schedule: (operation: DiskOperation, complete: () => void) => void;
  readonly #directories = new Map<string, MemoryDirectory>();
  readonly #inFlight = new Set<WriteInFlight>();
  /** The current incarnation of the process. Operations started by an earlier one never complete. */
  #incarnation = 0;

  constructor(options: MemoryDiskOptions = {}) {
    this.schedule = options.schedule ?? ((_, complete) => queueMicrotask(complete));
  }

  /** Makes the next operation for which `matches` holds fail with `code`, and none after it. */
  failOnce(code: string, matches: (operation: DiskOperation) => boolean): void {
    const before = this.fault;
    this.fault = (operation) => {
      if (!matches(operation)) return before(operation);
      this.fault = before;
      return code;
    };
  }

  /** Simulates a power loss. `random` decides which unsynced sectors and directory entries survive. */
  crash(random: () => number): void {
    for (const { file, buffer, position } of this.#inFlight) file.tearDurable(buffer, position, random);
    this.#endIncarnation();
    for (const directory of this.#directories.values()) directory.crash(random);
    for (const file of this.#files()) file.crash(random);
  }

  /** Simulates a process crash. Written data stays readable, although it may exist only in the page cache. */
  kill(random: () => number): void {
    for (const { file, buffer, position } of this.#inFlight) {
      const sectors = Math.floor(random() * (Math.ceil(buffer.length / 512) + 1));
      file.write(buffer.subarray(0, sectors * 512), position);
    }
    this.#endIncarnation();
  }

  /** Flips one bit of a file, both on disk and in the page cache. */
  flipBit(path: string, bit: number): void {
    this.#existing(path).flipBit(bit);
  }

  /** A copy of what a reader would see. */
  contentOf(path: string): Buffer {
    return Buffer.from(this.#existing(path).content());
  }

  /** Writes a complete file durably, as an operator who restores it would. */
  plant(path: string, content: Buffer): void {
    const file = new MemoryFile();
    file.write(content, 0);
    file.sync();
    this.#directory(dirname(path)).plant(withSlashes(path), file);
  }

  /** Removes a file durably, as an operator who deletes it would. */
  wipe(path: string): void {
    this.#existing(path);
    this.#directory(dirname(path)).plant(withSlashes(path), null);
  }

  /**
   * Simulates replacing the disk with an empty one. Unlike files that were only removed, nothing comes back after a
   * power loss.
   */
  wipeAll(): void {
    this.#directories.clear();
  }

  /** Returns an independent copy of the durable and cached state. */
  clone(): MemoryDisk {
    const copy = new MemoryDisk();
    const files = new Map<MemoryFile, MemoryFile>();
    for (const [path, directory] of this.#directories) copy.#directories.set(path, directory.clone(files));
    return copy;
  }

  paths(): string[] {
    return [...this.#directories.values()].flatMap((directory) => [...directory.names()]).sort();
  }

  makeDirectory(path: string): Promise<void> {
    return this.#operate('makeDirectory', withSlashes(path), () => {
      this.#directory(path);
    });
  }

  list(nativePath: string): Promise<string[]> {
    const path = withSlashes(nativePath);
    return this.#operate('list', path, () =>
      [...(this.#directories.get(path)?.names() ?? [])].map((name) => name.slice(path.length + 1)).sort(),
    );
  }

  open(nativePath: string, { create, dataSync }: { create: boolean; dataSync: boolean }): Promise<DiskFile> {
    const path = withSlashes(nativePath);
    return this.#operate('open', path, () => {
      const directory = this.#directories.get(dirname(path));
      if (directory === undefined) throw systemError('ENOENT', 'open', path);
      let file = directory.get(path);
      if (file !== undefined && create) throw systemError('EEXIST', 'open', path);
      if (file === undefined && !create) throw systemError('ENOENT', 'open', path);
      if (file === undefined) {
        file = new MemoryFile();
        directory.do({ kind: 'link', path, file });
      }
      return this.#opened(path, file, dataSync);
    });
  }

  rename(nativeFrom: string, nativeTo: string): Promise<void> {
    const [from, to] = [withSlashes(nativeFrom), withSlashes(nativeTo)];
    return this.#operate('rename', from, () => {
      const file = this.#existing(from);
      if (dirname(from) === dirname(to)) return this.#change({ kind: 'rename', path: from, to, file });
      // Two directories mean two operations, and a power loss may keep only one of them.
      this.#change({ kind: 'link', path: to, file });
      this.#change({ kind: 'unlink', path: from, file });
    });
  }

  remove(nativePath: string): Promise<void> {
    const path = withSlashes(nativePath);
    return this.#operate('remove', path, () => this.#change({ kind: 'unlink', path, file: this.#existing(path) }));
  }

  syncDirectory(nativePath: string): Promise<void> {
    const path = withSlashes(nativePath);
    return this.#operate('syncDirectory', path, () => this.#directories.get(path)?.sync());
  }

  #change(operation: DirectoryOperation): void {
    this.#directory(dirname(operation.path)).do(operation);
  }

  #directory(nativePath: string): MemoryDirectory {
    const path = withSlashes(nativePath);
    let directory = this.#directories.get(path);
    if (directory === undefined) {
      directory = new MemoryDirectory();
      this.#directories.set(path, directory);
    }
    return directory;
  }

  #existing(nativePath: string): MemoryFile {
    const path = withSlashes(nativePath);
    const file = this.#directories.get(dirname(path))?.get(path);
    if (file === undefined) throw systemError('ENOENT', 'access', path);
    return file;
  }

  #files(): Set<MemoryFile> {
    return new Set([...this.#directories.values()].flatMap((directory) => [...directory.files()]));
  }

  #usedBytes(): number {
    let bytes = 0;
    for (const file of this.#files()) bytes += file.length;
    return bytes;
  }

  #endIncarnation(): void {
    this.#incarnation++;
    this.#inFlight.clear();
  }

  /** Waits until the operation is scheduled, and then fails or performs it. Never settles if its process has died. */
  #operate<T>(
    kind: OperationKind,
    path: string,
    body: () => T,
    position = 0,
    length = 0,
    dataSync = false,
  ): Promise<T> {
    const incarnation = this.#incarnation;
    const operation: DiskOperation = { kind, path, position, length, dataSync };
    return new Promise((resolve, reject) => {
      this.schedule(operation, () => {
        if (incarnation !== this.#incarnation) return;
        try {
          const code = this.fault(operation);
          if (code !== null) throw systemError(code, kind, path);
          resolve(body());
        } catch (error) {
          reject(error);
        }
      });
    });
  }

  #opened(path: string, file: MemoryFile, dataSync: boolean): DiskFile {
    const incarnation = this.#incarnation;
    let writing = false;
    let closed = false;
    const alive = (kind: string) => {
      if (closed) throw systemError('EBADF', kind);
    };
    /** Operations of a dead process never complete. */
    const operate = <T>(kind: OperationKind, body: () => T, position = 0, length = 0): Promise<T> => {
      if (incarnation !== this.#incarnation) return new Promise(() => {});
      return this.#operate(
        kind,
        path,
        () => {
          alive(kind);
          return body();
        },
        position,
        length,
      );
    };
    return {
      write: (bytes, position, done) => {
        if (incarnation !== this.#incarnation) return;
        if (writing) throw new Error(`${path} was given a second write while one was running`);
        writing = true;
        // The caller must not modify the buffer. Keeping a copy lets a test detect when it does.
        const flight = { file, buffer: Buffer.from(bytes), position };
        this.#inFlight.add(flight);
        const operation: DiskOperation = {
          kind: 'write',
          path,
          position,
          length: flight.buffer.length,
          dataSync,
        };
        this.schedule(operation, () => {
          if (incarnation !== this.#incarnation) return;
          writing = false;
          this.#inFlight.delete(flight);
          const error = closed ? systemError('EBADF', 'write') : this.#land(flight, operation);
          if (error === null && !flight.buffer.equals(bytes)) {
            throw new Error(`the buffer of a write to ${path} changed while it was in flight`);
          }
          done(error);
        });
      },
      read: (buffer, offset, length, position) =>
        operate('read', () => file.read(buffer, offset, length, position), position, length),
      sync: () =>
        operate('sync', () => file.sync()).catch((error: unknown) => {
          file.forgetDirty();
          throw error;
        }),
      size: () => operate('size', () => file.length),
      close: () =>
        operate('close', () => {
          closed = true;
        }),
    };
  }

  #land({ file, buffer, position }: WriteInFlight, operation: DiskOperation): Error | null {
    const growth = Math.max(0, position + buffer.length - file.length);
    const full = growth > 0 && this.#usedBytes() + growth > this.capacityBytes;
    const code = this.fault(operation);
    if (full) {
      this.onFull();
      return systemError('ENOSPC', 'write');
    }
    if (code !== null) {
      // The worst case: readers see it, nothing marks it as dirty, and it will never reach the platter.
      file.write(buffer, position);
      file.forgetDirty();
      return systemError(code, 'write');
    }
    file.write(buffer, position);
    if (operation.dataSync) file.syncRange(position, buffer.length);
    return null;
  }
}

interface WriteInFlight {
  readonly file: MemoryFile;
  readonly buffer: Buffer;
  readonly position: number;
}
