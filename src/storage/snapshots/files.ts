import { join } from 'node:path';
import { RaftkvError } from '../../base/errors.ts';
import type { Logger } from '../../base/logger.ts';
import { type Disk, moveFiles, withFile } from '../disk/disk.ts';
import { wrongClusterError } from '../segments/files.ts';
import { isSnapshotName, snapshotName } from './names.ts';
import { readSnapshotFile, readSnapshotHead, type SnapshotFileHead, snapshotCorruptError } from './reader.ts';
import type {
  SnapshotHead,
  SnapshotInfo,
  SnapshotRange,
  SnapshotReader,
  SnapshotReceiver,
  Snapshots,
  SnapshotWriter,
  TemporarySnapshot,
} from './types.ts';
import { PendingFile, SnapshotEncoder } from './writer.ts';

/**
 * Manages a node's snapshot directory, which holds the newest snapshot plus any older ones that a transfer still needs.
 *
 * ```
 *  local state chunks ───► <name>.tmp  ──┐                                 ┌──► load: at startup, fully verified
 *                                        ├── sync ──► rename ──► <name> ───┤
 *  bytes from the leader ► <name>.part ──┘   (.part is verified first)     └──► read: byte ranges for a follower
 * ```
 *
 * - A file is renamed only once its content is durable, and older snapshots are removed only once the rename is
 *   durable. After a crash at any point, either the old or the new snapshot is the newest.
 * - A corrupt file is quarantined, never deleted. The next older intact snapshot, if any, then becomes the newest.
 *
 * See `snapshots/format.ts` for the file format.
 */
export interface SnapshotsOptions {
  readonly disk: Disk;
  /** The snapshot directory. It is created if it doesn't exist. */
  readonly directory: string;
  readonly clusterName: string;
  readonly logger: Logger;
  /**
   * Called if a snapshot is corrupt, before anything on disk changes. Returns the quarantine directory to move the file
   * to. If null, corruption is thrown as an error and the file stays in place.
   */
  readonly onDamage: ((error: RaftkvError) => Promise<string>) | null;
}

/** The most bytes that one `Snapshots.read` returns. The peer chooses the request length, so this bounds memory use. */
export const SNAPSHOT_READ_BYTES_MAX = 4 * 1024 * 1024;

const WRITING_SUFFIX = '.tmp';
const RECEIVING_SUFFIX = '.part';
const TEMPORARY_SUFFIX = '.backup';
/** Matches temporary files left behind by an interrupted snapshot write, transfer or backup. */
const LEFTOVER_NAME_PATTERN = /^\d{16}-\d+\.snapshot\.(tmp|part|backup)$/;

/**
 * Opens the snapshot directory and removes incomplete files.
 * @throws RaftkvError SNAPSHOT_DAMAGED (only if `onDamage` is null), FORMAT_UNSUPPORTED, DATA_DIR_FOREIGN; I/O errors
 */
export async function openSnapshots(options: SnapshotsOptions): Promise<Snapshots> {
  const { disk, directory } = options;
  await disk.makeDirectory(directory);
  // The previous process may have died before the newest file's rename was durable. It must be durable before older
  // snapshots and log segments are removed.
  await disk.syncDirectory(directory);
  const names = await disk.list(directory);
  const store = new SnapshotFiles(options);
  for (const name of names.filter(isSnapshotName)) await store.addExistingFile(name);
  // Clean up last, so that the directory is untouched if a corrupt snapshot makes this function throw.
  for (const name of names.filter((name) => LEFTOVER_NAME_PATTERN.test(name))) await disk.remove(join(directory, name));
  return store;
}

interface StoredFile {
  readonly info: SnapshotInfo;
  /** The number of active readers. The file is not removed while it has any. */
  pinCount: number;
  /** Set when `verify` finds corruption at run time. The file stays listed if there is no `onDamage` to move it. */
  isCorrupt: boolean;
}

interface IncomingSnapshot {
  readonly index: number;
  readonly term: number;
  readonly file: PendingFile;
  readonly receiver: SnapshotReceiver;
}

class SnapshotFiles implements Snapshots {
  readonly #options: SnapshotsOptions;
  readonly #disk: Disk;
  /** Sorted by index, so the newest snapshot is last. */
  readonly #files: StoredFile[] = [];
  #fileBeingWritten: PendingFile | null = null;
  #incomingSnapshot: IncomingSnapshot | null = null;
  readonly #temporaryFiles = new Set<PendingFile>();
  /** The tail of the promise chain that serializes changes to the set of files. Never rejects. */
  #lastOperation: Promise<unknown> = Promise.resolve();
  #isClosed = false;

  constructor(options: SnapshotsOptions) {
    this.#options = options;
    this.#disk = options.disk;
  }

  get newest(): SnapshotInfo | null {
    return this.#newestFile()?.info ?? null;
  }

  #newestFile(): StoredFile | undefined {
    return this.#files.findLast(({ isCorrupt }) => !isCorrupt);
  }

  /** Adds an existing snapshot file to the list, or quarantines it if it is corrupt. Only called at startup. */
  async addExistingFile(name: string): Promise<void> {
    const path = join(this.#options.directory, name);
    try {
      const head = await readSnapshotHead(this.#disk, path);
      this.#checkClusterName(head, path);
      if (snapshotName(head.index, head.term) !== name) {
        throw snapshotCorruptError(
          path,
          16,
          `the header says ${snapshotName(head.index, head.term)}, which does not match the file name`,
        );
      }
      this.#add(toSnapshotInfo(head, path));
    } catch (error) {
      if (!isCorruptionError(error)) throw error;
      await this.#quarantine(name, error);
    }
  }

  write(head: SnapshotHead): Promise<SnapshotWriter> {
    const path = this.#pathOf(head.index, head.term);
    return this.#startWriting(head, path + WRITING_SUFFIX, (file) =>
      this.#install(file, { ...head, path, byteLength: file.byteLength }),
    );
  }

  writeTemporary(head: SnapshotHead): Promise<SnapshotWriter<TemporarySnapshot>> {
    const path = this.#pathOf(head.index, head.term) + TEMPORARY_SUFFIX;
    return this.#startWriting(head, path, async (file) => {
      this.#fileBeingWritten = null;
      this.#temporaryFiles.add(file);
      const info = { ...head, path, byteLength: file.byteLength };
      return {
        info,
        read: async (offset, length) => (file.isMovedOrRemoved ? null : readRange(this.#disk, info, offset, length)),
        remove: () => this.#removeTemporary(file),
      };
    });
  }

  /** @param complete receives the sealed file, inside `#runExclusively` */
  #startWriting<Result>(
    head: SnapshotHead,
    path: string,
    complete: (file: PendingFile) => Promise<Result>,
  ): Promise<SnapshotWriter<Result>> {
    return this.#runExclusively(async () => {
      if (this.#fileBeingWritten !== null && !this.#fileBeingWritten.isMovedOrRemoved) {
        throw new RaftkvError('INVARIANT_BROKEN', 'a second snapshot was started while one was in progress');
      }
      const file = await this.#create(path);
      this.#fileBeingWritten = file;
      const encoder = await SnapshotEncoder.start(file, head, this.#options.clusterName);
      return {
        write: (chunk) => encoder.write(chunk),
        finish: async () => {
          await encoder.end();
          return this.#runExclusively(() => complete(file));
        },
        abandon: () => file.discard(),
      };
    });
  }

  #removeTemporary(file: PendingFile): void {
    this.#temporaryFiles.delete(file);
    this.#runExclusively(() => file.discard()).catch((error: unknown) => {
      // The next startup removes it.
      this.#options.logger.error({ path: file.path, err: error }, 'cannot remove the temporary file of a backup');
    });
  }

  async load(reader: SnapshotReader): Promise<void> {
    const stored = this.#newestFile();
    if (stored === undefined) throw new RaftkvError('INVARIANT_BROKEN', 'there is no snapshot to load');
    stored.pinCount++;
    try {
      reader.end(await readSnapshotFile(this.#disk, stored.info.path, (chunk) => reader.chunk(chunk)));
    } catch (error) {
      if (isCorruptionError(error)) await this.#runExclusively(() => this.#evictCorrupt(stored, error));
      throw error;
    } finally {
      stored.pinCount--;
    }
    // Older snapshots left by a crash were kept as a fallback. The newest has now been verified, so they can go.
    await this.#runExclusively(() => this.#removeOlder());
  }

  async verify(index: number, term: number): Promise<void> {
    const stored = this.#find(index, term);
    if (stored === undefined) return;
    stored.pinCount++;
    try {
      await readSnapshotFile(this.#disk, stored.info.path, () => {});
    } catch (error) {
      if (!isCorruptionError(error)) throw error;
      stored.isCorrupt = true;
      this.#options.logger.error({ path: stored.info.path, err: error }, 'a snapshot is corrupt and will be replaced');
      await this.#runExclusively(() => this.#evictCorrupt(stored, error));
    } finally {
      this.#unpin(stored);
    }
  }

  async read(index: number, term: number, offset: number, length: number): Promise<SnapshotRange | null> {
    const stored = this.#find(index, term);
    if (stored === undefined || (stored.pinCount === 0 && stored !== this.#newestFile())) return null;
    stored.pinCount++;
    try {
      const bytes = await readRange(this.#disk, stored.info, offset, length);
      if (bytes !== null) return { bytes, byteLength: stored.info.byteLength };
      // A short read means that the file was truncated. `verify` handles that like any other corruption.
      await this.verify(index, term);
      return null;
    } catch (error) {
      // The file was found to be corrupt and quarantined during the read.
      if (!this.#files.includes(stored)) return null;
      throw error;
    } finally {
      this.#unpin(stored);
    }
  }

  hold(index: number, term: number): (() => void) | null {
    const stored = this.#find(index, term);
    if (stored === undefined) return null;
    stored.pinCount++;
    let isHeld = true;
    return () => {
      if (isHeld) this.#unpin(stored);
      isHeld = false;
    };
  }

  receive(index: number, term: number): Promise<SnapshotReceiver> {
    return this.#runExclusively(async () => {
      const current = this.#incomingSnapshot;
      await current?.file.whenIdle();
      if (current !== null && !current.file.isMovedOrRemoved) {
        if (current.index === index && current.term === term) return current.receiver;
        await current.file.discard();
      }
      const path = this.#pathOf(index, term);
      const file = await this.#create(path + RECEIVING_SUFFIX);
      const receiver = this.#createReceiver(index, term, file, path);
      this.#incomingSnapshot = { index, term, file, receiver };
      return receiver;
    });
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#runExclusively(async () => {
      await this.#fileBeingWritten?.discard();
      await this.#incomingSnapshot?.file.discard();
      for (const file of this.#temporaryFiles) await file.discard();
    });
  }

  #createReceiver(index: number, term: number, file: PendingFile, path: string): SnapshotReceiver {
    return {
      get byteLength() {
        return file.byteLength;
      },
      append: (bytes) => file.append(bytes),
      finish: (reader) =>
        this.#runExclusively(async () => {
          await file.syncAndClose();
          try {
            const head = await readSnapshotFile(this.#disk, file.path, (chunk) => reader.chunk(chunk));
            this.#checkClusterName(head, file.path);
            if (head.index !== index || head.term !== term) {
              throw snapshotCorruptError(file.path, 16, `the snapshot requested was ${snapshotName(index, term)}`);
            }
            reader.end(head);
            return await this.#install(file, toSnapshotInfo(head, path));
          } catch (error) {
            if (error instanceof RaftkvError) await file.discard();
            throw error;
          }
        }),
      abandon: () => file.discard(),
    };
  }

  /** Renames a sealed file into place and removes older snapshots. Must run inside `#runExclusively`. */
  async #install(file: PendingFile, info: SnapshotInfo): Promise<SnapshotInfo> {
    const { newest } = this;
    if (newest !== null && newest.index >= info.index) {
      await file.discard();
      return newest;
    }
    await file.moveTo(info.path);
    this.#add(info);
    await this.#removeOlder();
    return info;
  }

  async #removeOlder(): Promise<void> {
    const newest = this.#newestFile();
    if (newest === undefined) return;
    for (const stored of [...this.#files]) {
      if (stored === newest || stored.pinCount > 0) continue;
      // Unlist the file first, so that no new reader picks it up.
      this.#files.splice(this.#files.indexOf(stored), 1);
      try {
        await this.#disk.remove(stored.info.path);
      } catch (error) {
        this.#files.unshift(stored);
        throw error;
      }
    }
  }

  #unpin(stored: StoredFile): void {
    stored.pinCount--;
    // The file may have been unlisted as corrupt while it was held.
    if (stored.pinCount > 0 || !this.#files.includes(stored) || stored === this.#newestFile()) return;
    this.#runExclusively(() => this.#removeOlder()).catch((error: unknown) => {
      // The file stays listed, so the next snapshot retries the removal and reports the error if it fails again.
      this.#options.logger.error({ path: stored.info.path, err: error }, 'cannot remove an old snapshot');
    });
  }

  /** Removes a corrupt file from the list and quarantines it. */
  async #evictCorrupt(stored: StoredFile, error: RaftkvError): Promise<void> {
    const position = this.#files.indexOf(stored);
    // Two concurrent loads may find the same corruption.
    if (position < 0 || this.#options.onDamage === null) return;
    this.#files.splice(position, 1);
    await this.#quarantine(snapshotName(stored.info.index, stored.info.term), error);
  }

  async #quarantine(name: string, error: RaftkvError): Promise<void> {
    const { directory, onDamage, logger } = this.#options;
    if (onDamage === null) throw error;
    const quarantineDirectory = await onDamage(error);
    await moveFiles(this.#disk, directory, [name], quarantineDirectory);
    logger.error({ name, folder: quarantineDirectory, err: error }, 'moved a corrupt snapshot aside');
  }

  #create(path: string): Promise<PendingFile> {
    if (this.#isClosed)
      throw new RaftkvError('INVARIANT_BROKEN', 'a snapshot was started after its directory was closed');
    return PendingFile.create(this.#disk, path);
  }

  #add(info: SnapshotInfo): void {
    // The new file may have replaced a corrupt one at the same path. Drop the stale list entry, or cleaning it up would
    // delete the new file.
    const replaced = this.#files.findIndex(({ info: { path } }) => path === info.path);
    if (replaced >= 0) this.#files.splice(replaced, 1);
    this.#files.push({ info, pinCount: 0, isCorrupt: false });
    this.#files.sort((a, b) => a.info.index - b.info.index || a.info.term - b.info.term);
  }

  #find(index: number, term: number): StoredFile | undefined {
    return this.#files.find(({ info, isCorrupt }) => info.index === index && info.term === term && !isCorrupt);
  }

  #pathOf(index: number, term: number): string {
    return join(this.#options.directory, snapshotName(index, term));
  }

  #checkClusterName(head: SnapshotFileHead, path: string): void {
    if (head.clusterName === this.#options.clusterName) return;
    throw wrongClusterError(path, head.clusterName, this.#options.clusterName);
  }

  /** Runs `work` after all earlier operations that change the set of files. */
  #runExclusively<T>(work: () => Promise<T>): Promise<T> {
    const result = this.#lastOperation.then(work);
    this.#lastOperation = result.catch(() => {});
    return result;
  }
}

/** Returns null if the file is shorter than `info` says. */
async function readRange(disk: Disk, info: SnapshotInfo, offset: number, length: number): Promise<Buffer | null> {
  const wanted = Math.max(0, Math.min(length, SNAPSHOT_READ_BYTES_MAX, info.byteLength - offset));
  const bytes = Buffer.allocUnsafeSlow(wanted);
  const count = await withFile(disk, info.path, (file) => file.read(bytes, 0, wanted, offset));
  return count === wanted ? bytes : null;
}

function toSnapshotInfo(head: SnapshotFileHead, path: string): SnapshotInfo {
  const { index, term, configuration, logDigest, byteLength } = head;
  return { index, term, configuration, logDigest, byteLength, path };
}

function isCorruptionError(error: unknown): error is RaftkvError {
  return error instanceof RaftkvError && error.code === 'SNAPSHOT_DAMAGED';
}
