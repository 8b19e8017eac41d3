import { join } from 'node:path';
import { RaftkvError } from '../base/errors.ts';
import { checkFormatVersion, newerVersionRemedy } from '../base/versions.ts';
import { SnapshotLoader } from '../kv/snapshot.ts';
import { type Disk, readFile } from '../storage/disk/disk.ts';
import { readMeta, WAL_DIRECTORY } from '../storage/meta.ts';
import { segmentName, segmentNumbers } from '../storage/segments/files.ts';
import { LOG_VERSIONS, readSegmentHeader, SECTOR_BYTES } from '../storage/segments/format.ts';
import { readFirstChunk } from '../storage/snapshots/reader.ts';
import { snapshotPaths } from './examination.ts';

/** Detects data directories written by a newer raftkv version before anything in them is modified. */

/**
 * Rejects a data directory that contains a file in an unsupported format. Call it before changing anything there,
 * including the lock, so that the version that wrote the file can keep using the directory. All other problems are left
 * to the code that reads the files.
 * @throws RaftkvError FORMAT_UNSUPPORTED
 */
export async function checkFormatsSupported(disk: Disk, directory: string): Promise<void> {
  const meta = await ignoreNonFormatErrors(() => readMeta(disk, directory));
  const writer = meta?.writer ?? '';
  const wal = join(directory, WAL_DIRECTORY);
  for (const number of segmentNumbers(await disk.list(wal))) {
    const path = join(wal, segmentName(number));
    await ignoreNonFormatErrors(async () => {
      const header = readSegmentHeader(await readFile(disk, path, SECTOR_BYTES));
      if (header !== null) checkFormatVersion(path, 'log format', header.version, LOG_VERSIONS, writer);
    });
  }
  for (const path of await snapshotPaths(disk, directory)) {
    const chunk = await ignoreNonFormatErrors(() => readFirstChunk(disk, path));
    if (chunk !== null) checkStateFormat(chunk, path, writer);
  }
}

/** @param chunk the snapshot's first chunk, which holds the state machine's format version */
function checkStateFormat(chunk: Buffer, path: string, writer: string): void {
  try {
    new SnapshotLoader().push(chunk);
  } catch (error) {
    if (isUnknownFormat(error))
      throw new RaftkvError(error.code, `${path}: ${error.message}`, newerVersionRemedy(writer), error);
  }
}

/** Runs `work`, rethrowing FORMAT_UNSUPPORTED and returning null on any other error. */
async function ignoreNonFormatErrors<T>(work: () => Promise<T>): Promise<T | null> {
  try {
    return await work();
  } catch (error) {
    if (isUnknownFormat(error)) throw error;
    return null;
  }
}

function isUnknownFormat(error: unknown): error is RaftkvError {
  return error instanceof RaftkvError && error.code === 'FORMAT_UNSUPPORTED';
}
