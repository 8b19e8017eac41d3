// Online backups: provides a sufficiently recent snapshot file and keeps it from being deleted while it is read.

import { RaftkvError } from '../../base/errors.ts';
import { encodeSnapshotTrailer, readSnapshotTrailer, SNAPSHOT_TRAILER_BYTES } from '../../storage/snapshots/format.ts';
import { snapshotCorruptError } from '../../storage/snapshots/reader.ts';
import type { SnapshotInfo, Snapshots, TemporarySnapshot } from '../../storage/snapshots/types.ts';
import { Component } from '../component.ts';
import type { ContextWithMutable } from '../context.ts';
import type { Loop } from '../node-loop.ts';
import type { Backup, Replica } from '../replica.ts';
import type { Snapshotter } from './snapshotter.ts';

/** A pending backup request, waiting for a snapshot that includes the entry at `index`. */
interface BackupRequest {
  readonly index: number;
  readonly isWanted: () => boolean;
  /** Whether a snapshot started for this request has finished, successfully or not. */
  wasTried: boolean;
  /** The temporary file that this request is a reader of. */
  shared: SharedFile | null;
}

/** A temporary snapshot, which is removed when its last reader is done. */
interface SharedFile {
  readonly file: TemporarySnapshot;
  readers: number;
}

/** Serves backups from the stored snapshot or, if that is too old, from a temporary one. */
export class Backups extends Component<ContextWithMutable<'snapshots'>> {
  readonly #snapshotter: Pick<Snapshotter, 'canStart' | 'startForBackup'>;
  readonly #requests = new Set<BackupRequest>();
  /** The newest temporary file, while it has readers. */
  #newestShared: SharedFile | null = null;

  constructor(
    context: ContextWithMutable<'snapshots'>,
    loop: Loop,
    snapshotter: Pick<Snapshotter, 'canStart' | 'startForBackup'>,
  ) {
    super(context, loop);
    this.#snapshotter = snapshotter;
  }

  /**
   * Resolves with a snapshot that includes every entry applied so far.
   *
   * @throws RaftkvError BACKUP_INVALID if the disk is full, the node is empty or has stopped, or `isWanted` returns
   * false
   */
  async create(isWanted = () => true): Promise<Backup> {
    const { stateMachine, snapshots } = this.context;
    const request: BackupRequest = { index: stateMachine.appliedIndex, isWanted, wasTried: false, shared: null };
    this.#requests.add(request);
    this.#shareNewestFile();
    this.loop.run(() => this.#startIfRequested());
    const poll = () => !this.#isPending(request) || undefined;
    await this.loop.pendingRequests.wait({ poll, timeoutMs: null, onAbort: () => true });
    this.#requests.delete(request);
    // Fail if the replica has stopped, because the state of an out-of-service node may be wrong.
    const mayServe = this.loop.stopReason === null && isWanted();
    const backup = request.shared && this.#backupOf(request.shared);
    if (mayServe && backup !== null) return backup;
    backup?.release();
    return pinSnapshot(snapshots, mayServe && this.#isSatisfied(request) ? snapshots.newest : null);
  }

  /** Makes each request that the newest temporary file covers a reader of it. */
  #shareNewestFile(): void {
    const shared = this.#newestShared;
    if (shared === null) return;
    for (const request of this.#requests) {
      if (request.shared !== null || request.index > shared.file.info.index) continue;
      request.shared = shared;
      shared.readers++;
    }
    this.#removeIfUnread(shared);
  }

  #removeIfUnread(shared: SharedFile): void {
    if (shared.readers > 0) return;
    if (this.#newestShared === shared) this.#newestShared = null;
    shared.file.remove();
  }

  #backupOf(shared: SharedFile): Backup {
    let isHeld = true;
    return {
      info: shared.file.info,
      async read(offset, length) {
        const bytes = await shared.file.read(offset, length);
        if (bytes === null) throw noSnapshotError();
        return bytes;
      },
      release: () => {
        if (!isHeld) return;
        isHeld = false;
        shared.readers--;
        this.#removeIfUnread(shared);
      },
    };
  }

  /** Also tries to start the snapshot here, because under load every iteration may end in the middle of an entry. */
  override onEntriesApplied(): void {
    this.#startIfRequested();
  }

  override onIterationEnd(): void {
    this.#startIfRequested();
  }

  #startIfRequested(): void {
    if (this.#requests.size === 0 || !this.#snapshotter.canStart) return;
    const pending = [...this.#requests].filter((request) => this.#isPending(request));
    const onEnd = (file: TemporarySnapshot | null) => {
      for (const request of pending) request.wasTried = true;
      if (file === null) return;
      this.#newestShared = { file, readers: 0 };
      this.#shareNewestFile();
    };
    if (pending.length > 0) this.#snapshotter.startForBackup(() => pending.some(({ isWanted }) => isWanted()), onEnd);
  }

  /**
   * Whether the newest snapshot covers the request, even if it was taken for another reason or received from the
   * leader.
   */
  #isSatisfied({ index }: BackupRequest): boolean {
    return (this.context.snapshots.newest?.index ?? -1) >= index;
  }

  #isPending(request: BackupRequest): boolean {
    return !request.wasTried && request.shared === null && !this.#isSatisfied(request) && request.isWanted();
  }
}

/**
 * Resolves once `replica` has applied every write that was acknowledged before the call.
 *
 * @throws RaftkvError BACKUP_INVALID if no quorum confirms the read index, or the replica stops
 */
export function awaitReadBarrier(replica: Pick<Replica, 'read'>): Promise<void> {
  const error = new RaftkvError(
    'BACKUP_INVALID',
    'a majority of the nodes did not respond, so the backup might miss acknowledged writes',
    'Try again in a moment; `raftkv status` shows what is missing. A stale backup needs no majority.',
  );
  return new Promise((resolve, reject) =>
    replica.read({
      onReadReady: resolve,
      onReadFailed: (failure) => reject(failure === 'timeout' ? error : noSnapshotError()),
    }),
  );
}

/**
 * Protects a snapshot from deletion until the backup is released. @throws RaftkvError BACKUP_INVALID if there is no
 * snapshot
 */
export function pinSnapshot(snapshots: Snapshots, info: SnapshotInfo | null): Backup {
  const release = info && snapshots.hold(info.index, info.term);
  if (info === null || release === null) throw noSnapshotError();
  return {
    info,
    release,
    async read(offset, length) {
      const chunk = await snapshots.read(info.index, info.term, offset, length);
      if (chunk === null) throw noSnapshotError();
      return chunk.bytes;
    },
  };
}

/**
 * Wraps a backup so that its trailer is marked as stale when read. The file on disk is unchanged, because the node
 * still uses it.
 */
export async function markStale(backup: Backup): Promise<Backup> {
  const { path, byteLength } = backup.info;
  const trailerAt = byteLength - SNAPSHOT_TRAILER_BYTES;
  try {
    const found = readSnapshotTrailer(await backup.read(trailerAt, SNAPSHOT_TRAILER_BYTES));
    if (found === null) throw snapshotCorruptError(path, trailerAt, 'the trailer is missing or corrupt');
    const trailer = encodeSnapshotTrailer({ ...found, isStale: true });
    const read: Backup['read'] = async (offset, length) => {
      const bytes = await backup.read(offset, length);
      // A chunk may start or end inside the trailer.
      const at = trailerAt - offset;
      if (at < bytes.length) trailer.copy(bytes, Math.max(0, at), Math.max(0, -at));
      return bytes;
    };
    return { ...backup, read };
  } catch (error) {
    backup.release();
    throw error;
  }
}

function noSnapshotError(): RaftkvError {
  return new RaftkvError(
    'BACKUP_INVALID',
    'no snapshot could be taken: the disk of this node is full, or the node is empty, stopping or out of service',
    'Free disk space, or ask another node.',
  );
}
