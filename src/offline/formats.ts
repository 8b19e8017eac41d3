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
  const meta = await readMeta(disk, directory).catch(ignoreNonFormatErrors);
  const writer = meta?.writer ?? '';
  const wal = join(directory, WAL_DIRECTORY);
  for (const number of segmentNumbers(await disk.list(wal))) {
    const path = join(wal, segmentName(number));
    const header = await readFile(disk, path, SECTOR_BYTES).then(readSegmentHeader).catch(ignoreNonFormatErrors);
    if (header !== null) checkFormatVersion(path, 'log format', header.version, LOG_VERSIONS, writer);
  }
  for (const path of await snapshotPaths(disk, directory)) {
    const chunk = await readFirstChunk(disk, path).catch(ignoreNonFormatErrors);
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

/** Rethrows FORMAT_UNSUPPORTED, and returns null for any other error. */
function ignoreNonFormatErrors(error: unknown): null {
  if (isUnknownFormat(error)) throw error;
  return null;
}

function isUnknownFormat(error: unknown): error is RaftkvError {
  return error instanceof RaftkvError && error.code === 'FORMAT_UNSUPPORTED';
}
