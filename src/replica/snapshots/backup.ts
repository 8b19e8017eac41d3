import { RaftkvError } from '../../base/errors.ts';
import { encodeSnapshotTrailer, readSnapshotTrailer, SNAPSHOT_TRAILER_BYTES } from '../../storage/snapshots/format.ts';
import { snapshotDamaged } from '../../storage/snapshots/reader.ts';
import type { SnapshotInfo, Snapshots } from '../../storage/snapshots/types.ts';
import type { Backup, Replica } from '../replica.ts';

/** Backups: snapshot files of this node, read by others. */

/**
 * Resolves when `replica` has applied all that had been acknowledged before the call.
 * @throws RaftkvError BACKUP_INVALID if no quorum confirms what that is, or the replica ends
 */
export function quorumForBackup(replica: Pick<Replica, 'read'>): Promise<void> {
  const error = new RaftkvError(
    'BACKUP_INVALID',
    'no majority of the nodes answered, so it is unknown what has been acknowledged',
    'Try again in a moment; `raftkv status` shows what is missing. A stale backup needs no majority.',
  );
  return new Promise((resolve, reject) =>
    replica.read({ readable: resolve, readFailed: (failure) => reject(failure === 'timeout' ? error : noSnapshot()) }),
  );
}

/**
 * Keeps a snapshot until the backup is released.
 * @throws RaftkvError BACKUP_INVALID if there is none
 */
export function holdForBackup(snapshots: Snapshots, info: SnapshotInfo | null): Backup {
  const release = info && snapshots.hold(info.index, info.term);
  if (info === null || release === null) throw noSnapshot();
  return {
    info,
    release,
    async read(offset, length) {
      const piece = await snapshots.read(info.index, info.term, offset, length);
      if (piece === null) throw noSnapshot();
      return piece.bytes;
    },
  };
}

/** Marks what the reader of the backup gets. The file on the disk does not change, because the node itself uses it. */
export async function markStale(backup: Backup): Promise<Backup> {
  const { path, byteLength } = backup.info;
  const trailerAt = byteLength - SNAPSHOT_TRAILER_BYTES;
  try {
    const found = readSnapshotTrailer(await backup.read(trailerAt, SNAPSHOT_TRAILER_BYTES));
    if (found === null) throw snapshotDamaged(path, trailerAt, 'the trailer is missing or corrupt');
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
function noSnapshot(): RaftkvError {
  return new RaftkvError(
    'BACKUP_INVALID',
    'no snapshot could be taken: the disk of this node is full, or the node is empty, stopping or out of service',
    'Free disk space, or ask another node.',
  );
}
