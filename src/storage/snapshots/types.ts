/** The interfaces for writing, loading, sending and receiving snapshot files. */

/** The metadata at the start of a snapshot file. The chunks that follow are opaque to the storage layer. */
export interface SnapshotHead {
  /** The index and the term of the last entry that the snapshot includes. */
  readonly index: number;
  readonly term: number;
  /** The encoded configuration as of `index`. */
  readonly configuration: Buffer;
  /** The log digest up to `index`, from which the digests of later entries continue; 0 if unknown. */
  readonly logDigest: number;
}

export interface SnapshotInfo extends SnapshotHead {
  /** The length of the whole file. */
  readonly byteLength: number;
  readonly path: string;
}

/** Consumes a snapshot as it is verified. It must validate the content, which is opaque to the storage layer. */
export interface SnapshotReader {
  /** Receives a verified chunk. The buffer is valid only until the call returns or its promise resolves. */
  chunk(bytes: Buffer): void | Promise<void>;
  /** Called after the last chunk, once the whole file has been verified. */
  end(head: SnapshotHead): void;
}

/**
 * A node's snapshot files. I/O errors propagate unchanged and are fatal, except for a full disk: the partial file is
 * then removed, and the caller may retry once there is space.
 */
export interface Snapshots {
  /**
   * The newest durable snapshot, or null. Its header and trailer have been verified, but its chunks are verified only
   * when it is loaded.
   */
  readonly newest: SnapshotInfo | null;
  /**
   * Starts writing a snapshot under a temporary name. Only one write may be in progress, but it can overlap with
   * receiving another snapshot.
   */
  write(head: SnapshotHead): Promise<SnapshotWriter>;
  /**
   * Like `write`, but the file never becomes `newest`, replaces no snapshot, and does not survive a restart. Only one
   * such file may exist for each index.
   */
  writeTemporary(head: SnapshotHead): Promise<SnapshotWriter<TemporarySnapshot>>;
  /**
   * Reads the newest snapshot. If it is corrupt, or `reader` throws SNAPSHOT_DAMAGED, the file is quarantined and
   * `newest` becomes the next older snapshot or null. The caller must then restart the load from scratch.
   * @throws RaftkvError SNAPSHOT_DAMAGED; errors thrown by `reader`
   */
  load(reader: SnapshotReader): Promise<void>;
  /**
   * Verifies a snapshot file, if it exists, on a node that already has the state in memory. A corrupt file is treated
   * as missing: `newest` becomes an older snapshot or null until the next snapshot replaces it.
   */
  verify(index: number, term: number): Promise<void>;
  /**
   * Reads a range of raw, unverified bytes from a snapshot file, for a transfer. Returns null if the snapshot is
   * neither the newest nor held, or turns out to be truncated. Returns at most SNAPSHOT_READ_BYTES_MAX bytes, and
   * fewer than `length` at the end of the file.
   */
  read(index: number, term: number, offset: number, length: number): Promise<SnapshotRange | null>;
  /**
   * Pins a snapshot file so that it survives newer snapshots until the returned function is called. Returns null if the
   * snapshot does not exist.
   */
  hold(index: number, term: number): (() => void) | null;
  /** Starts or resumes receiving this snapshot. Any other partially received snapshot is discarded. */
  receive(index: number, term: number): Promise<SnapshotReceiver>;
  /** Removes incomplete and temporary files. */
  close(): Promise<void>;
}

/** A snapshot file that the node itself does not depend on. */
export interface TemporarySnapshot {
  readonly info: SnapshotInfo;
  /** As `Snapshots.read`. Returns null if the file was removed or truncated. */
  read(offset: number, length: number): Promise<Buffer | null>;
  /** Removes the file in the background. */
  remove(): void;
}

export interface SnapshotRange {
  readonly bytes: Buffer;
  /** The length of the whole file. */
  readonly byteLength: number;
}

/**
 * Writes one snapshot. Calls must not overlap, except for `abandon`, which waits for the call in flight and makes later
 * calls fail.
 */
export interface SnapshotWriter<Result = SnapshotInfo> {
  /** Writes a chunk. Resolves when the next one may be written. */
  write(chunk: Buffer): Promise<void>;
  /**
   * Durably installs the snapshot as the newest and removes older ones that are not held. If a snapshot at least as new
   * was received meanwhile, discards the written file and returns the received snapshot instead. A temporary snapshot
   * is only completed.
   */
  finish(): Promise<Result>;
  /** Removes the unfinished file. Has no effect after `finish`. */
  abandon(): Promise<void>;
}

/** Stores a snapshot that is being received from a peer. Calls must not overlap, except for `abandon`. */
export interface SnapshotReceiver {
  /** The number of bytes received so far, which is the offset at which the transfer continues. */
  readonly byteLength: number;
  /** Appends received bytes. The buffer must not change until the promise resolves. */
  append(bytes: Buffer): Promise<void>;
  /**
   * Verifies the whole file, passing it through `reader`, and then durably installs it as the newest snapshot. If a
   * snapshot at least as new was written meanwhile, discards the received file and returns that snapshot instead.
   * @throws RaftkvError SNAPSHOT_DAMAGED, FORMAT_UNSUPPORTED, DATA_DIR_FOREIGN; errors thrown by `reader`. The file is
   * then removed.
   */
  finish(reader: SnapshotReader): Promise<SnapshotInfo>;
  /** Removes the unfinished file. Has no effect after `finish`. */
  abandon(): Promise<void>;
}
