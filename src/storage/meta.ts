import { join } from 'node:path';
import { crc32 } from 'node:zlib';
import { RaftkvError } from '../base/errors.ts';
import { printable } from '../base/logger.ts';
import { describeVersion } from '../base/package.ts';
import { type FormatVersions, faultOfVersion } from '../base/versions.ts';
import { type ClusterId, type Configuration, type LifecycleStatus, NO_CLUSTER } from '../raft/state/types.ts';
import { type Disk, isDiskFull, moveFiles, readFile, replaceFile } from './disk/disk.ts';
import { FOREIGN_REMEDY, segmentNumbers } from './segments/files.ts';
import { isSnapshotName } from './snapshots/files.ts';

/**
 * The file `meta` contains the identity of a data directory (its node, cluster and cluster id) and its lifecycle
 * status. Three lines of text:
 *
 * ```
 * raftkv meta 3                                                      the format's version
 * {"writer":"0.1.0 (1a2b3c4d5e6f)","clusterName":"demo","nodeId":1,"logCreated":true,"lifecycle":"normal", …}
 * 8a5c1d20                                                           CRC-32 of the two lines before, in hex
 * ```
 *
 * The first and the last line have the same form in every version, and `writer` has its place, so that a program that
 * does not know the version can name one that does. The file is replaced as a whole: written under another name, synced
 * and renamed, and the folder is synced.
 */
export const META_VERSIONS: FormatVersions = { oldest: 3, newest: 3 };
/** The names of what a data directory contains. */
export const META_NAME = 'meta';
export const WAL_FOLDER = 'wal';
export const SNAPSHOTS_FOLDER = 'snapshots';
/**
 * The number of bytes that are read at most: far more than the file ever has, so that a foreign file isn't read whole.
 */
const META_BYTES_MAX = 64 * 1024;

export interface MetaOptions {
  readonly disk: Disk;
  /** The node's data directory. It is created if it doesn't exist. */
  readonly directory: string;
  readonly clusterName: string;
  readonly nodeId: number;
  /**
   * Called if `meta` is damaged, before anything is changed on the disk. Returns a folder on the same file system, to
   * which the whole content of the directory is moved: without `meta`, it is unknown to which node the rest belongs. If
   * it is null or absent, `openMeta` throws.
   */
  readonly onDamage?: ((error: RaftkvError) => Promise<string>) | null;
  /** Draws an id for a directory that is new, or that starts empty after damage. */
  readonly newDirectoryId: () => number;
}

/** The fields that `Meta.persist` can change. */
export interface MetaState {
  /** Whether the node has had a log. If so, a missing log is damage. */
  readonly logCreated: boolean;
  /** A new directory is `uninitialized`; one that starts empty after damage is `recovering`. */
  readonly lifecycle: LifecycleStatus;
  /**
   * The id of this directory. It changes when the directory loses data (docs/why/members.md, "Rights belong to a data
   * directory") or joins a cluster.
   */
  readonly directoryId: number;
  /** The cluster id of the history that this directory belongs to; empty until it belongs to one. */
  readonly clusterId: ClusterId;
  /** The first configuration of the cluster, if this directory became a member by it. */
  readonly first: Configuration | null;
  /** Whether this node is the only voter, so that no other node could restore its data; null if that is unknown. */
  readonly onlyVoter: boolean | null;
  /** Why the node took itself out of service: its state differs from that of the others. Empty if it does not. */
  readonly divergence: string;
}

export interface Meta extends MetaState {
  /**
   * The program that last wrote the file, as `describeVersion` names it; empty if it did not say. Whoever has read all
   * files of the directory must write it again, before files get a newer format: it is who a program that does not know
   * that format names.
   */
  readonly writer: string;
  /** Resolves when the changes are durable. After a failure all later calls fail, except on a full disk. */
  persist(changes: Partial<MetaState>): Promise<void>;
  /** Resolves when the changes so far are durable, or have failed. */
  whenWritten(): Promise<void>;
}

/** The content of the file. */
export interface MetaContent extends MetaState {
  /** See `Meta`. The first release leaves it out, and where it is, leaves it as it was. */
  readonly writer?: string;
  readonly clusterName: string;
  readonly nodeId: number;
}

/**
 * Opens the data directory of a node, or creates it. What is in `meta` is durable when this returns.
 * @throws RaftkvError DATA_DIR_FOREIGN, FORMAT_UNSUPPORTED, META_DAMAGED if there is no `onDamage`; errors of the disk
 */
export async function openMeta(options: MetaOptions): Promise<Meta> {
  const { disk, directory } = options;
  await disk.makeDirectory(directory);
  let content = await readOrCreate(options);
  /** The last change. Changes run one after the other, because they share the name of the temporary file. */
  let lastWrite = Promise.resolve();
  const persist = (changes: Partial<MetaState>): Promise<void> => {
    const pendingWrite = lastWrite.then(async () => {
      const changed = { ...content, ...changes };
      await writeContent(disk, directory, changed);
      content = changed;
      Object.assign(meta, changes);
    });
    lastWrite = pendingWrite.catch((error: unknown) => {
      // The file hasn't changed, so the next change may be tried.
      if (!isDiskFull(error)) throw error;
    });
    // `changing` reports the failure to the caller, so it must not be reported as unhandled here.
    lastWrite.catch(() => {});
    return pendingWrite;
  };
  const meta: Meta = {
    ...content,
    writer: content.writer ?? '',
    persist,
    whenWritten: () => lastWrite.catch(() => {}),
  };
  return meta;
}

/** Returns the content of the file, which is made for an empty directory. */
async function readOrCreate(options: MetaOptions): Promise<MetaContent> {
  const { disk, directory, clusterName, nodeId, onDamage = null, newDirectoryId } = options;
  const path = join(directory, META_NAME);
  const fresh: MetaContent = {
    clusterName,
    nodeId,
    logCreated: false,
    lifecycle: 'uninitialized',
    directoryId: newDirectoryId(),
    clusterId: NO_CLUSTER,
    first: null,
    onlyVoter: null,
    divergence: '',
  };
  try {
    const found = await readMeta(disk, directory);
    if (found === null) {
      await checkNoOrphanedData(disk, directory);
      await writeContent(disk, directory, fresh);
      return fresh;
    }
    checkOwnership(found, path, clusterName, nodeId, FOREIGN_REMEDY);
    // A process may have ended between the renaming and the syncing of the folder. Then power loss could still bring
    // the old file back, after this process has told others what is in the new one.
    await disk.syncDirectory(directory);
    return found;
  } catch (error) {
    if (!(error instanceof RaftkvError && error.code === 'META_DAMAGED') || onDamage === null) throw error;
    await quarantineAll(disk, directory, await onDamage(error));
    // The directory may have belonged to a cluster, so its node must not bootstrap a new one.
    const recovering: MetaContent = { ...fresh, lifecycle: 'recovering' };
    await writeContent(disk, directory, recovering);
    return recovering;
  }
}

/** @throws RaftkvError META_DAMAGED if the directory has a log or a snapshot, so that `meta` must have been lost */
async function checkNoOrphanedData(disk: Disk, directory: string): Promise<void> {
  const wal = join(directory, WAL_FOLDER);
  const snapshots = join(directory, SNAPSHOTS_FOLDER);
  const path = join(directory, META_NAME);
  if (segmentNumbers(await disk.list(wal)).length > 0)
    throw metaCorruptError(path, `is missing, but ${wal} contains a log`);
  if ((await disk.list(snapshots)).some(isSnapshotName))
    throw metaCorruptError(path, `is missing, but ${snapshots} contains a snapshot`);
}

/**
 * Moves the log and the snapshots to `folder`, and copies `meta` there. The damaged `meta` stays until a new one
 * replaces it in one step. So if this function is interrupted, the next start finds the damage again and continues. For
 * the same reason, a missing `meta` is replaced by an empty file: otherwise the next start could find an empty
 * directory.
 */
async function quarantineAll(disk: Disk, directory: string, quarantineDirectory: string): Promise<void> {
  const path = join(directory, META_NAME);
  if ((await disk.list(directory)).includes(META_NAME)) {
    await disk.makeDirectory(quarantineDirectory);
    await replaceFile(disk, quarantineDirectory, META_NAME, await readFile(disk, path, META_BYTES_MAX));
  } else {
    await replaceFile(disk, directory, META_NAME, Buffer.alloc(0));
  }
  for (const subdirectory of [SNAPSHOTS_FOLDER, WAL_FOLDER]) {
    await moveFiles(
      disk,
      join(directory, subdirectory),
      await disk.list(join(directory, subdirectory)),
      join(quarantineDirectory, subdirectory),
    );
  }
}

/** @throws RaftkvError DATA_DIR_FOREIGN if `found`, the content of the file in `path`, is another node's */
export function checkOwnership(
  found: MetaContent,
  path: string,
  clusterName: string,
  nodeId: number,
  remedy: string,
): void {
  if (found.clusterName === clusterName && found.nodeId === nodeId) return;
  throw new RaftkvError(
    'DATA_DIR_FOREIGN',
    `${path} belongs to node ${found.nodeId} of cluster "${printable(found.clusterName)}", not to node ${nodeId} of "${clusterName}"`,
    remedy,
  );
}

/**
 * Reads the file. Returns null if there is no file.
 * @throws RaftkvError META_DAMAGED, FORMAT_UNSUPPORTED
 */
export async function readMeta(disk: Disk, directory: string): Promise<MetaContent | null> {
  if (!(await disk.list(directory)).includes(META_NAME)) return null;
  const path = join(directory, META_NAME);
  return parse((await readFile(disk, path, META_BYTES_MAX)).toString('utf8'), path);
}

function parse(text: string, path: string): MetaContent {
  const [, firstLine = '', version, body = '', checksum] = /^(raftkv meta (\d+))\n(.*)\n(.*)\n$/s.exec(text) ?? [];
  if (version === undefined || checksum !== checksumOf(firstLine, body)) throw metaCorruptError(path, 'is corrupt');
  const versionError = faultOfVersion(path, 'meta format', Number(version), META_VERSIONS, extractWriter(body));
  if (versionError !== null) throw versionError;
  return JSON.parse(body) as MetaContent;
}

/** Of a format that may be unknown. */
function extractWriter(body: string): string {
  return /^\{"writer":"([^"\\]*)"/.exec(body)?.[1] ?? '';
}

async function writeContent(disk: Disk, directory: string, content: MetaContent): Promise<void> {
  const firstLine = `raftkv meta ${META_VERSIONS.newest}`;
  const { writer: _, ...fields } = content;
  const body = JSON.stringify({ writer: describeVersion(), ...fields });
  await replaceFile(disk, directory, META_NAME, Buffer.from(`${firstLine}\n${body}\n${checksumOf(firstLine, body)}\n`));
}

function checksumOf(firstLine: string, body: string): string {
  return crc32(Buffer.from(`${firstLine}\n${body}\n`))
    .toString(16)
    .padStart(8, '0');
}

function metaCorruptError(path: string, problem: string): RaftkvError {
  return new RaftkvError(
    'META_DAMAGED',
    `${path} ${problem}`,
    'Check the disk and keep a copy of the folder. `raftkv recover` makes a cluster from the intact data, `raftkv snapshot ' +
      'restore` from a backup. Do not put an older copy of the folder back.',
  );
}
