import { basename, dirname } from 'node:path';
import { RaftkvError } from '../../base/errors.ts';
import { type Disk, type DiskFile, isDiskFull, writeFully } from '../disk/disk.ts';
import { CLUSTER_NAME_BYTES_MAX } from '../segments/format.ts';
import {
  CHUNK_HEADER_BYTES,
  encodeChunkHeader,
  encodeSnapshotHead,
  encodeSnapshotTrailer,
  readHeaderCrc,
  SNAPSHOT_CHUNK_BYTES_MAX,
  SNAPSHOT_CONFIGURATION_BYTES_MAX,
  SNAPSHOT_TRAILER_BYTES,
} from './format.ts';
import type { SnapshotHead } from './types.ts';

/** Writes snapshot files crash-safely: encodes into a temporary file, syncs it, and renames it into place. */

/**
 * A snapshot file is synced after every this many bytes, because a WAL sync on the same disk has to wait for the
 * snapshot's unsynced data. A larger step delays the WAL more; a smaller one only slows down the snapshot.
 */
const SYNC_INTERVAL_BYTES = 1024 * 1024;
/** The size of the write buffer: large enough to amortize the system call, small enough to use little memory. */
const WRITE_BUFFER_BYTES = 256 * 1024;

/**
 * An append-only file that is written under a temporary name, sealed (synced and closed), and then renamed. Calls must
 * not overlap, except for `discard`. If the disk is full, the file is removed before the call fails; after any other
 * failure the caller must call `discard`.
 */
export class PendingFile {
  readonly #disk: Disk;
  readonly path: string;
  readonly #file: DiskFile;
  #state: 'open' | 'sealed' | 'gone' = 'open';
  /** Set by a failure or by `discard`. All later calls are rejected. */
  #isStopped = false;
  #isBusy = false;
  #byteLength = 0;
  #unsyncedBytes = 0;
  /** Resolves when the call in flight finishes. Never rejects. */
  #operationInFlight: Promise<void> = Promise.resolve();

  private constructor(disk: Disk, path: string, file: DiskFile) {
    this.#disk = disk;
    this.path = path;
    this.#file = file;
  }

  static async create(disk: Disk, path: string): Promise<PendingFile> {
    return new PendingFile(disk, path, await disk.open(path, { create: true, dataSync: false }));
  }

  get byteLength(): number {
    return this.#byteLength;
  }

  get isMovedOrRemoved(): boolean {
    return this.#state === 'gone';
  }

  /** Resolves when the call in flight finishes. Never rejects. */
  whenIdle(): Promise<void> {
    return this.#operationInFlight;
  }

  /** Appends to the file. `bytes` must not change until this resolves. */
  append(bytes: Buffer): Promise<void> {
    return this.#startOperation('open', async () => {
      for (let from = 0; from < bytes.length; ) {
        const length = Math.min(bytes.length - from, SYNC_INTERVAL_BYTES - this.#unsyncedBytes);
        await writeFully(this.#file, bytes.subarray(from, from + length), length, this.#byteLength);
        from += length;
        this.#byteLength += length;
        this.#unsyncedBytes += length;
        if (this.#unsyncedBytes < SYNC_INTERVAL_BYTES) continue;
        await this.#file.sync();
        this.#unsyncedBytes = 0;
      }
    });
  }

  /** Syncs and closes the file. Its directory entry is not durable yet. */
  syncAndClose(): Promise<void> {
    return this.#startOperation('open', async () => {
      await this.#file.sync();
      await this.#file.close();
      this.#state = 'sealed';
    });
  }

  /** Durably renames the file to `path`, replacing any existing file. */
  async moveTo(path: string): Promise<void> {
    await this.#startOperation('sealed', async () => {
      await this.#disk.rename(this.path, path);
      this.#state = 'gone';
    });
    await this.#disk.syncDirectory(dirname(path));
  }

  /** Waits for the call in flight and removes the file. Does nothing if the file was already moved or removed. */
  async discard(): Promise<void> {
    this.#isStopped = true;
    await this.#operationInFlight;
    await this.#closeAndRemove();
  }

  #startOperation(requiredState: 'open' | 'sealed', work: () => Promise<void>): Promise<void> {
    if (this.#state !== requiredState || this.#isStopped || this.#isBusy) {
      const state = this.#isBusy ? 'busy' : this.#isStopped ? 'stopped' : this.#state;
      return Promise.reject(
        new RaftkvError('INVARIANT_BROKEN', `${this.path} is ${state}, but must be ${requiredState}`),
      );
    }
    const result = this.#runAndStopOnError(work);
    this.#operationInFlight = result.catch(() => {});
    return result;
  }

  async #runAndStopOnError(work: () => Promise<void>): Promise<void> {
    this.#isBusy = true;
    try {
      await work();
    } catch (error) {
      this.#isStopped = true;
      if (isDiskFull(error)) await this.#closeAndRemove();
      throw error;
    } finally {
      this.#isBusy = false;
    }
  }

  async #closeAndRemove(): Promise<void> {
    const state = this.#state;
    if (state === 'gone') return;
    this.#state = 'gone';
    if (state === 'open') await this.#file.close();
    await this.#disk.remove(this.path);
  }
}

/** Encodes a snapshot into a file. Calls must not overlap. */
export class SnapshotEncoder {
  readonly #file: PendingFile;
  readonly #writeBuffer = Buffer.allocUnsafeSlow(WRITE_BUFFER_BYTES);
  #bufferedBytes = 0;
  #previousCrc: number;
  #chunkCount = 0;
  readonly #chunkHeader = Buffer.alloc(CHUNK_HEADER_BYTES);

  private constructor(file: PendingFile, previousCrc: number) {
    this.#file = file;
    this.#previousCrc = previousCrc;
  }

  static async start(file: PendingFile, head: SnapshotHead, clusterName: string): Promise<SnapshotEncoder> {
    const tooLong = (what: string) => new RaftkvError('INVARIANT_BROKEN', `the ${what} is too long for a snapshot`);
    if (Buffer.byteLength(clusterName) > CLUSTER_NAME_BYTES_MAX) throw tooLong('cluster name');
    if (head.configuration.length > SNAPSHOT_CONFIGURATION_BYTES_MAX) throw tooLong('configuration');
    const bytes = encodeSnapshotHead(head, clusterName);
    const encoder = new SnapshotEncoder(file, readHeaderCrc(bytes));
    await encoder.#writeBuffered(bytes);
    return encoder;
  }

  async write(chunk: Buffer): Promise<void> {
    if (chunk.length > SNAPSHOT_CHUNK_BYTES_MAX) {
      throw new RaftkvError('INVARIANT_BROKEN', `a chunk of ${chunk.length} bytes is too long for a snapshot`);
    }
    this.#previousCrc = encodeChunkHeader(this.#chunkHeader, 0, chunk, this.#previousCrc);
    this.#chunkCount++;
    await this.#writeBuffered(this.#chunkHeader);
    await this.#writeBuffered(chunk);
  }

  /** Writes the trailer and seals the file. */
  async end(): Promise<void> {
    const byteLength = this.#file.byteLength + this.#bufferedBytes + SNAPSHOT_TRAILER_BYTES;
    await this.#writeBuffered(
      encodeSnapshotTrailer({ chunks: this.#chunkCount, byteLength, chain: this.#previousCrc, isStale: false }),
    );
    await this.#flush();
    await this.#file.syncAndClose();
  }

  async #writeBuffered(bytes: Buffer): Promise<void> {
    for (let from = 0; from < bytes.length; ) {
      const copied = bytes.copy(this.#writeBuffer, this.#bufferedBytes, from);
      from += copied;
      this.#bufferedBytes += copied;
      if (this.#bufferedBytes === WRITE_BUFFER_BYTES) await this.#flush();
    }
  }

  async #flush(): Promise<void> {
    await this.#file.append(this.#writeBuffer.subarray(0, this.#bufferedBytes));
    this.#bufferedBytes = 0;
  }
}

/**
 * Writes a standalone snapshot file, for the command-line tools. `produce` passes each chunk to `write` and must await
 * every call. For example, `(write) => readSnapshotFile(disk, other, write)` copies the chunks of another file. A
 * failure leaves no file behind.
 */
export async function writeSnapshotFile(
  disk: Disk,
  path: string,
  head: SnapshotHead & { readonly clusterName: string },
  produce: (write: (chunk: Buffer) => Promise<void>) => Promise<unknown>,
): Promise<{ readonly byteLength: number }> {
  const temporary = `${path}.tmp`;
  // Clean up after an earlier run that was interrupted.
  if ((await disk.list(dirname(path))).includes(basename(temporary))) await disk.remove(temporary);
  const file = await PendingFile.create(disk, temporary);
  try {
    const encoder = await SnapshotEncoder.start(file, head, head.clusterName);
    await produce((chunk) => encoder.write(chunk));
    await encoder.end();
    await file.moveTo(path);
    return { byteLength: file.byteLength };
  } catch (error) {
    await file.discard();
    throw error;
  }
}
