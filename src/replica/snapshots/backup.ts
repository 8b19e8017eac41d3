import { RaftkvError } from '../../base/errors.ts';
import { encodeSnapshotTrailer, readSnapshotTrailer, SNAPSHOT_TRAILER_BYTES } from '../../storage/snapshots/format.ts';
import { snapshotCorruptError } from '../../storage/snapshots/reader.ts';
import type { SnapshotInfo, Snapshots } from '../../storage/snapshots/types.ts';
import { Component } from '../component.ts';
import type { Loop } from '../node-loop.ts';
import type { ContextWithMutable } from '../parts.ts';
import type { Backup, Replica } from '../replica.ts';
import type { Snapshotter } from './snapshotter.ts';

/** An operator waits for a snapshot that holds the entry at `index`. */
interface BackupRequest {
  readonly index: number;
  readonly isWanted: () => boolean;
  /** A snapshot that was begun for it is over, with or without success. */
  wasTried: boolean;
}

/** Backups: snapshot files of this node, read by others. If the newest one is too old, it has another one taken. */
export class Backups extends Component<ContextWithMutable<'snapshots'>> {
  readonly #snapshotter: Pick<Snapshotter, 'canStart' | 'start'>;
  readonly #requests = new Set<BackupRequest>();

  constructor(
    parts: ContextWithMutable<'snapshots'>,
    loop: Loop,
    snapshotter: Pick<Snapshotter, 'canStart' | 'start'>,
  ) {
    super(parts, loop);
    this.#snapshotter = snapshotter;
  }

  /**
   * Resolves with a snapshot that holds all that is applied now.
   * @throws RaftkvError BACKUP_INVALID if the disk is full, the node is empty or has ended, or `isWanted` says no
   */
  async create(isWanted = () => true): Promise<Backup> {
    const { stateMachine, snapshots } = this.parts;
    const request = { index: stateMachine.appliedIndex, isWanted, wasTried: false };
    this.#requests.add(request);
    this.loop.run(() => this.#startIfRequested());
    const poll = () => !this.#isPending(request) || undefined;
    await this.loop.pendingRequests.wait({ poll, timeoutMs: null, onAbort: () => true });
    this.#requests.delete(request);
    // The state of a node that is out of service may be wrong.
    return pinSnapshot(
      snapshots,
      this.loop.stopReason === null && isWanted() && this.#isSatisfied(request) ? snapshots.newest : null,
    );
  }

  /** Under load, a turn may always end within an entry. */
  override entriesApplied(): void {
    this.#startIfRequested();
  }

  override onIterationEnd(): void {
    this.#startIfRequested();
  }

  #startIfRequested(): void {
    if (this.#requests.size === 0 || !this.#snapshotter.canStart) return;
    const pending = [...this.#requests].filter((request) => this.#isPending(request));
    const onEnd = () => {
      for (const request of pending) request.wasTried = true;
    };
    if (pending.length > 0) this.#snapshotter.start(() => pending.some(({ isWanted }) => isWanted()), onEnd);
  }

  /** Also by a snapshot that was taken for another reason, or received from the leader. */
  #isSatisfied({ index }: BackupRequest): boolean {
    return (this.parts.snapshots.newest?.index ?? -1) >= index;
  }

  #isPending(request: BackupRequest): boolean {
    return !request.wasTried && !this.#isSatisfied(request) && request.isWanted();
  }
}

/**
 * Resolves when `replica` has applied all that had been acknowledged before the call.
 * @throws RaftkvError BACKUP_INVALID if no quorum confirms what that is, or the replica ends
 */
export function awaitReadBarrier(replica: Pick<Replica, 'read'>): Promise<void> {
  const error = new RaftkvError(
    'BACKUP_INVALID',
    'no majority of the nodes answered, so it is unknown what has been acknowledged',
    'Try again in a moment; `raftkv status` shows what is missing. A stale backup needs no majority.',
  );
  return new Promise((resolve, reject) =>
    replica.read({
      readable: resolve,
      readFailed: (failure) => reject(failure === 'timeout' ? error : noSnapshotError()),
    }),
  );
}

/**
 * Keeps a snapshot until the backup is released.
 * @throws RaftkvError BACKUP_INVALID if there is none
 */
function pinSnapshot(snapshots: Snapshots, info: SnapshotInfo | null): Backup {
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

/** Marks what the reader of the backup gets. The file on the disk does not change, because the node itself uses it. */
export async function markStale(backup: Backup): Promise<Backup> {
  const { path, byteLength } = backup.info;
  const trailerAt = byteLength - SNAPSHOT_TRAILER_BYTES;
  try {
    const found = readSnapshotTrailer(await backup.read(trailerAt, SNAPSHOT_TRAILER_BYTES));
    if (found === null) throw snapshotCorruptError(path, trailerAt, 'the trailer is missing or corrupt');
    const trailer = encodeSnapshotTrailer({ ...found, isStale: true });
    const read: Backup['read'] = async (offset, length) => {
      const bytes = await backup.read(offset, length);
      // A piece may begin or end within the trailer.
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

/** The error of a backup for which no snapshot could be taken. */
function noSnapshotError(): RaftkvError {
  return new RaftkvError(
    'BACKUP_INVALID',
    'no snapshot could be taken: the disk of this node is full, or the node is empty, stopping or out of service',
    'Free disk space, or ask another node.',
  );
}
