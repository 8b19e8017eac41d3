import { createReadStream, type ReadStream, statSync } from 'node:fs';
import { RaftkvError } from '../../base/errors.ts';
import { printable } from '../../base/printable.ts';
import { SnapshotLoader } from '../../kv/snapshot.ts';
import type { StateMachine } from '../../kv/state-machine.ts';
import { decodeConfiguration } from '../../raft/state/configuration.ts';
import type { Configuration } from '../../raft/state/types.ts';
import {
  NotSnapshotError,
  readSnapshotFile,
  readSnapshotStream,
  type SnapshotFileHead,
} from '../../storage/snapshots/reader.ts';
import { rethrowWithRemedy, UsageError } from '../terminal/output.ts';
import { readWithProgress } from '../terminal/read-progress.ts';
import { standardInput } from '../terminal/standard-input.ts';

/** Reads backups, which have the format of a node's snapshot file. */

/** The file argument that means standard input or output. */
export const STANDARD_STREAM_ARGUMENT = '-';

const DAMAGED_REMEDY =
  'If the file was copied or downloaded, transfer it again: it may be incomplete. Otherwise use another backup, and check the disk.';
const rethrowDamage = rethrowWithRemedy('SNAPSHOT_DAMAGED', DAMAGED_REMEDY);

export interface LoadedBackup {
  readonly head: SnapshotFileHead;
  readonly configuration: Configuration;
  readonly state: StateMachine;
}

/**
 * Reads and verifies an entire backup from a file, a named pipe or standard input.
 * @throws RaftkvError BACKUP_INVALID, SNAPSHOT_DAMAGED, FORMAT_UNSUPPORTED; UsageError
 */
export async function readBackup(file: string): Promise<LoadedBackup> {
  try {
    return await loadBackup(file);
  } catch (error) {
    if (!(error instanceof RaftkvError && error.cause instanceof NotSnapshotError)) return rethrowDamage(error);
    throw new RaftkvError(
      'BACKUP_INVALID',
      `${file === STANDARD_STREAM_ARGUMENT ? 'standard input' : printable(file)} is not a raftkv backup: it does not start with a backup's header`,
      'If it is compressed or encrypted, unpack it first. Otherwise, it is damaged or is another kind of file, so use another backup from `raftkv snapshot save`.',
    );
  }
}

/** Like `readBackup`, for a file that is known to be a backup, so that a missing header is damage. */
export function readDownloadedBackup(file: string): Promise<LoadedBackup> {
  return loadBackup(file).catch(rethrowDamage);
}

async function loadBackup(file: string): Promise<LoadedBackup> {
  const loader = new SnapshotLoader();
  const stream = openStream(file);
  const onChunk = (chunk: Buffer) => loader.push(chunk);
  const head = await (stream === null
    ? readWithProgress(file, (disk) => readSnapshotFile(disk, file, onChunk))
    : readSnapshotStream(stream, stream === process.stdin ? 'on standard input' : file, onChunk));
  return { head, configuration: decodeConfiguration(head.configuration, 0), state: loader.finish() };
}

/** Returns a stream for standard input or a named pipe, or null for a regular file, which allows random access. */
function openStream(file: string): ReadStream | typeof process.stdin | null {
  if (file === STANDARD_STREAM_ARGUMENT) {
    if (!process.stdin.isTTY) return standardInput();
    throw new UsageError('expected a backup on standard input, as in `gunzip -c FILE | raftkv snapshot restore -`');
  }
  const stats = statSync(file, { throwIfNoEntry: false });
  if (stats?.isFile()) return null;
  if (stats?.isFIFO()) return createReadStream(file);
  throw new RaftkvError(
    'BACKUP_INVALID',
    `${printable(file)} ${stats === undefined ? 'does not exist' : 'is not a file'}`,
    'Pass a file written by `raftkv snapshot save`.',
  );
}

/** Returns a warning about what a stale backup may be missing, or an empty string if the backup is not stale. */
export function staleNote({ isStale, index }: SnapshotFileHead, timeMs: number): string {
  if (!isStale) return '';
  const time = timeMs === 0 ? '' : `, dated ${new Date(timeMs).toISOString()}`;
  return `This backup is stale: it was taken without a quorum, so it may be missing acknowledged writes after entry ${index}${time}.\n`;
}
