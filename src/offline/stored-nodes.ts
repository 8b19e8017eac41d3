import { join } from 'node:path';
import { RaftkvError } from '../base/errors.ts';
import { systemErrorCode } from '../base/file-errors.ts';
import type { Disk } from '../storage/disk/disk.ts';
import { type MetaContent, readMeta, SNAPSHOTS_DIRECTORY, WAL_DIRECTORY } from '../storage/meta.ts';
import { segmentNumbers } from '../storage/segments/files.ts';
import { isSnapshotName } from '../storage/snapshots/names.ts';
import { REPLACEMENT_DIRECTORY } from './directory.ts';

/** Finds the data that nodes have stored in or below a directory. Changes nothing, and takes no lock. */

export interface StoredNode {
  readonly directory: string;
  /** Null if the file is missing, corrupt or too new. */
  readonly meta: MetaContent | null;
}

/** Returns the directories named `node-ID` in `dataDir` that have data, by node id. */
export async function findStoredNodes(disk: Disk, dataDir: string): Promise<Map<number, StoredNode>> {
  const stored = new Map<number, StoredNode>();
  for (const name of await disk.list(dataDir).catch(ifInaccessible([]))) {
    const id = /^node-([1-9]\d*)$/.exec(name)?.[1];
    if (id === undefined) continue;
    const node = await readStoredNode(disk, join(dataDir, name));
    if (node !== null) stored.set(Number(id), node);
  }
  return stored;
}

/** Returns null unless the directory has the data of a node that has been in a cluster. */
export function readStoredNode(disk: Disk, directory: string): Promise<StoredNode | null> {
  return inspect(disk, directory).catch(ifInaccessible(null));
}

async function inspect(disk: Disk, directory: string): Promise<StoredNode | null> {
  const meta = await readMeta(disk, directory).catch((error: unknown) => {
    if (error instanceof RaftkvError) return null;
    throw error;
  });
  if (meta !== null && meta.lifecycle !== 'uninitialized') return { directory, meta };
  // An interrupted restore has not moved its files into place yet.
  const hasData =
    (meta === null && (await hasLogOrSnapshot(disk, directory))) ||
    (await hasLogOrSnapshot(disk, join(directory, REPLACEMENT_DIRECTORY)));
  return hasData ? { directory, meta } : null;
}

async function hasLogOrSnapshot(disk: Disk, directory: string): Promise<boolean> {
  if (segmentNumbers(await disk.list(join(directory, WAL_DIRECTORY))).length > 0) return true;
  return (await disk.list(join(directory, SNAPSHOTS_DIRECTORY))).some(isSnapshotName);
}

/** A service may have access to its own directory only, and a node reports problems with that one when it opens it. */
function ifInaccessible<T>(fallback: T): (error: unknown) => T {
  return (error) => {
    if (error instanceof RaftkvError || systemErrorCode(error) !== '') return fallback;
    throw error;
  };
}
