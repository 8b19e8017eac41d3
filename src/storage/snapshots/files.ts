import { join } from 'node:path';
import { RaftkvError } from '../../base/errors.ts';
import type { Logger } from '../../base/logger.ts';
import { type Disk, moveFiles, withFile } from '../disk/disk.ts';
import { foreignFile } from '../segments/files.ts';
import { readSnapshotFile, readSnapshotHead, type SnapshotFileHead, snapshotDamaged } from './reader.ts';
import type {
  SnapshotHead,
  SnapshotInfo,
  SnapshotPiece,
  SnapshotReader,
  SnapshotReceiver,
  Snapshots,
  SnapshotWriter,
} from './types.ts';
import { PendingFile, SnapshotEncoder } from './writer.ts';

/**
 * The snapshots of a node: a folder that contains the newest one, and older ones only while a transfer needs them.
 *
 * ```
 *  chunks of the state ──► <name>.tmp  ──┐                                     ┌──► load, at a start: verifies all
 *                                        ├── sync ──► rename ──► <name> ───────┤
 *  pieces from a leader ─► <name>.part ──┘   (received: verified first)          └──► read, in pieces, for a follower
 * ```
 *
 * - A file is renamed only when its content is durable, and older ones are removed only when the name is. So after a
 *   crash at any moment, the newest snapshot is the old one or the new one.
 * - A damaged file is moved aside, never deleted. The next older intact snapshot, if there is one, is then the newest.
 *
 * `snapshots/format.ts` describes the bytes.
 */
export interface SnapshotsOptions {
  readonly disk: Disk;
  /** The folder of the snapshots. It is created if it doesn't exist. */
  readonly directory: string;
  readonly clusterName: string;
  readonly logger: Logger;
  /**
   * Called if a snapshot is damaged, before anything is changed on the disk. Returns the folder to which the file is
   * moved. If it is null, the damage is thrown as an error and no file is moved.
   */
  readonly onDamage: ((error: RaftkvError) => Promise<string>) | null;
}

/**
 * The bytes of the longest piece that `read` returns. It bounds the memory of a request, whose length a peer chooses.
 */
export const SNAPSHOT_PIECE_BYTES_MAX = 4 * 1024 * 1024;

const SNAPSHOT_NAME = /^\d{16}-\d+\.snapshot$/;
const WRITING_SUFFIX = '.tmp';
const RECEIVING_SUFFIX = '.part';
/** The name of a file whose writing or receiving was interrupted. */
const LEFTOVER_NAME = /^\d{16}-\d+\.snapshot\.(tmp|part)$/;

export function snapshotName(index: number, term: number): string {
  return `${String(index).padStart(16, '0')}-${term}.snapshot`;
}

/** Whether this is the name of a complete snapshot file. */
export function isSnapshotName(name: string): boolean {
  return SNAPSHOT_NAME.test(name);
}

/**
 * Opens the folder of the snapshots and removes unfinished files.
 * @throws RaftkvError SNAPSHOT_DAMAGED if `onDamage` is null, FORMAT_UNSUPPORTED, DATA_DIR_FOREIGN; errors of the disk
 */
export async function openSnapshots(options: SnapshotsOptions): Promise<Snapshots> {
  const { disk, directory } = options;
  await disk.makeDirectory(directory);
  // The previous process may have died before the name of the newest file was durable. It must be durable before older
  // snapshots and the log are removed.
  await disk.syncDirectory(directory);
  const names = await disk.list(directory);
  const store = new SnapshotFiles(options);
  for (const name of names.filter(isSnapshotName)) await store.register(name);
  // Only now, so that nothing was changed if a damaged snapshot makes this function throw.
  for (const name of names.filter((name) => LEFTOVER_NAME.test(name))) await disk.remove(join(directory, name));
  return store;
}

interface StoredFile {
  readonly info: SnapshotInfo;
  /** The number of readers. The file is not removed while it is above 0. */
  holdCount: number;
  /** It was found while the node ran, which may not move it aside. */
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
  /** Ascending by index; the last one is the newest. */
  readonly #files: StoredFile[] = [];
  #writing: PendingFile | null = null;
  #receiving: IncomingSnapshot | null = null;
  /** The last operation that changes the set of files. Such operations run one after the other. Never rejects. */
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

  /** Adds a file of the folder to the list, or moves it aside if it is damaged. To be called at the start only. */
  async register(name: string): Promise<void> {
    const path = join(this.#options.directory, name);
    try {
      const head = await readSnapshotHead(this.#disk, path);
      this.#checkClusterName(head, path);
      if (snapshotName(head.index, head.term) !== name) {
        throw snapshotDamaged(path, 16, `the file is ${snapshotName(head.index, head.term)}, but has another name`);
      }
      this.#add(infoOf(head, path));
    } catch (error) {
      if (!isCorruptionError(error)) throw error;
      await this.#quarantine(name, error);
    }
  }

  write(head: SnapshotHead): Promise<SnapshotWriter> {
    return this.#serialize(async () => {
      if (this.#writing !== null && !this.#writing.isGone) {
        throw new RaftkvError('INVARIANT_BROKEN', 'a second snapshot was begun while one was running');
      }
      const path = this.#pathOf(head.index, head.term);
      const file = await this.#create(path + WRITING_SUFFIX);
      this.#writing = file;
      const encoder = await SnapshotEncoder.start(file, head, this.#options.clusterName);
      return {
        write: (chunk) => encoder.write(chunk),
        finish: async () => {
          await encoder.end();
          return this.#serialize(() => this.#install(file, { ...head, path, byteLength: file.byteLength }));
        },
        abandon: () => file.discard(),
      };
    });
  }

  async load(reader: SnapshotReader): Promise<void> {
    const stored = this.#newestFile();
    if (stored === undefined) throw new RaftkvError('INVARIANT_BROKEN', 'there is no snapshot to load');
    stored.holdCount++;
    try {
      reader.end(await readSnapshotFile(this.#disk, stored.info.path, (chunk) => reader.chunk(chunk)));
    } catch (error) {
      if (isCorruptionError(error)) await this.#serialize(() => this.#evictCorrupt(stored, error));
      throw error;
    } finally {
      stored.holdCount--;
    }
    // Older files that a crash has left can be removed now: they are no longer needed in place of a damaged newest one.
    await this.#serialize(() => this.#removeOlder());
  }

  async verify(index: number, term: number): Promise<void> {
    const stored = this.#find(index, term);
    if (stored === undefined) return;
    stored.holdCount++;
    try {
      await readSnapshotFile(this.#disk, stored.info.path, () => {});
    } catch (error) {
      if (!isCorruptionError(error)) throw error;
      stored.isCorrupt = true;
      this.#options.logger.error({ path: stored.info.path, err: error }, 'a snapshot is damaged; another one follows');
      await this.#serialize(() => this.#evictCorrupt(stored, error));
    } finally {
      this.#releaseHold(stored);
    }
  }

  async read(index: number, term: number, offset: number, length: number): Promise<SnapshotPiece | null> {
    const stored = this.#find(index, term);
    if (stored === undefined || (stored.holdCount === 0 && stored !== this.#newestFile())) return null;
    const { path, byteLength } = stored.info;
    const wanted = Math.max(0, Math.min(length, SNAPSHOT_PIECE_BYTES_MAX, byteLength - offset));
    stored.holdCount++;
    try {
      const bytes = Buffer.allocUnsafeSlow(wanted);
      const count = await withFile(this.#disk, path, (file) => file.read(bytes, 0, wanted, offset));
      if (count === wanted) return { bytes, byteLength };
      // The file was truncated, which is damage like any other.
      await this.verify(index, term);
      return null;
    } catch (error) {
      // The file was found to be damaged in the meantime and moved aside.
      if (!this.#files.includes(stored)) return null;
      throw error;
    } finally {
      this.#releaseHold(stored);
    }
  }

  hold(index: number, term: number): (() => void) | null {
    const stored = this.#find(index, term);
    if (stored === undefined) return null;
    stored.holdCount++;
    let isHeld = true;
    return () => {
      if (isHeld) this.#releaseHold(stored);
      isHeld = false;
    };
  }

  receive(index: number, term: number): Promise<SnapshotReceiver> {
    return this.#serialize(async () => {
      const current = this.#receiving;
      await current?.file.whenIdle();
      if (current !== null && !current.file.isGone) {
        if (current.index === index && current.term === term) return current.receiver;
        await current.file.discard();
      }
      const path = this.#pathOf(index, term);
      const file = await this.#create(path + RECEIVING_SUFFIX);
      const receiver = this.#createReceiver(index, term, file, path);
      this.#receiving = { index, term, file, receiver };
      return receiver;
    });
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#serialize(async () => {
      await this.#writing?.discard();
      await this.#receiving?.file.discard();
    });
  }

  #createReceiver(index: number, term: number, file: PendingFile, path: string): SnapshotReceiver {
    return {
      get byteLength() {
        return file.byteLength;
      },
      append: (bytes) => file.append(bytes),
      finish: (reader) =>
        this.#serialize(async () => {
          await file.seal();
          try {
            const head = await readSnapshotFile(this.#disk, file.path, (chunk) => reader.chunk(chunk));
            this.#checkClusterName(head, file.path);
            if (head.index !== index || head.term !== term) {
              throw snapshotDamaged(file.path, 16, `the snapshot requested was ${snapshotName(index, term)}`);
            }
            reader.end(head);
            return await this.#install(file, infoOf(head, path));
          } catch (error) {
            if (error instanceof RaftkvError) await file.discard();
            throw error;
          }
        }),
      abandon: () => file.discard(),
    };
  }

  /** Gives a sealed file its name and removes older files. To be called only within `#inTurn`. */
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
      if (stored === newest || stored.holdCount > 0) continue;
      // The file is removed from the list first, so that no new reader uses it.
      this.#files.splice(this.#files.indexOf(stored), 1);
      try {
        await this.#disk.remove(stored.info.path);
      } catch (error) {
        this.#files.unshift(stored);
        throw error;
      }
    }
  }

  #releaseHold(stored: StoredFile): void {
    stored.holdCount--;
    // The file may have been found to be damaged in the meantime.
    if (stored.holdCount > 0 || !this.#files.includes(stored) || stored === this.#newestFile()) return;
    this.#serialize(() => this.#removeOlder()).catch((error: unknown) => {
      // The file stays in the list, so the next snapshot tries to remove it again and reports a further failure.
      this.#options.logger.error({ path: stored.info.path, err: error }, 'cannot remove an old snapshot');
    });
  }

  /** Removes a damaged file from the list and moves it aside. */
  async #evictCorrupt(stored: StoredFile, error: RaftkvError): Promise<void> {
    const position = this.#files.indexOf(stored);
    // Two loads at the same time may find the same damage.
    if (position < 0 || this.#options.onDamage === null) return;
    this.#files.splice(position, 1);
    await this.#quarantine(snapshotName(stored.info.index, stored.info.term), error);
  }

  async #quarantine(name: string, error: RaftkvError): Promise<void> {
    const { directory, onDamage, logger } = this.#options;
    if (onDamage === null) throw error;
    const quarantineDirectory = await onDamage(error);
    await moveFiles(this.#disk, directory, [name], quarantineDirectory);
    logger.error({ name, folder: quarantineDirectory, err: error }, 'moved a damaged snapshot aside');
  }

  #create(path: string): Promise<PendingFile> {
    if (this.#isClosed) throw new RaftkvError('INVARIANT_BROKEN', 'a snapshot was begun after its folder was closed');
    return PendingFile.create(this.#disk, path);
  }

  #add(info: SnapshotInfo): void {
    // A damaged one that this one has replaced: to remove that would remove this.
    const replaced = this.#files.findIndex(({ info: { path } }) => path === info.path);
    if (replaced >= 0) this.#files.splice(replaced, 1);
    this.#files.push({ info, holdCount: 0, isCorrupt: false });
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
    throw foreignFile(path, head.clusterName, this.#options.clusterName);
  }

  /** Runs `work` after all earlier operations that change the set of files. */
  #serialize<T>(work: () => Promise<T>): Promise<T> {
    const result = this.#lastOperation.then(work);
    this.#lastOperation = result.catch(() => {});
    return result;
  }
}

function infoOf(head: SnapshotFileHead, path: string): SnapshotInfo {
  const { index, term, configuration, logDigest, byteLength } = head;
  return { index, term, configuration, logDigest, byteLength, path };
}

function isCorruptionError(error: unknown): error is RaftkvError {
  return error instanceof RaftkvError && error.code === 'SNAPSHOT_DAMAGED';
}
