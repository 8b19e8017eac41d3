import { join } from 'node:path';
import { crc32 } from 'node:zlib';
import { RaftkvError } from '../base/errors.ts';
import { describeVersion } from '../base/package.ts';
import { printable } from '../base/printable.ts';
import { checkFormatVersion, type FormatVersions } from '../base/versions.ts';
import { type ClusterId, type Configuration, type LifecycleStatus, NO_CLUSTER } from '../raft/state/types.ts';
import { type Disk, isDiskFull, moveFiles, readFile, replaceFile } from './disk/disk.ts';
import { segmentNumbers, WRONG_CLUSTER_REMEDY } from './segments/files.ts';
import { isSnapshotName } from './snapshots/names.ts';

/**
 * The `meta` file holds a data directory's identity (node id, cluster name and cluster id) and its lifecycle status. It
 * consists of three lines of text:
 *
 * ```
 * raftkv meta 3                                                      format version
 * {"writer":"0.1.0 (1a2b3c4d5e6f)","clusterName":"demo","nodeId":1,"logCreated":true,"lifecycle":"normal", …}
 * 8a5c1d20                                                           CRC-32 of the first two lines, in hex
 * ```
 *
 * The first line, the last line and the position of `writer` are the same in every format version, so a binary that
 * cannot read the file can still name a version that can. The file is replaced atomically: write a temporary file, sync
 * it, rename it, and sync the directory.
 */
export const META_VERSIONS: FormatVersions = { oldest: 3, newest: 3 };
/** The names of the entries in a data directory. */
export const META_FILE_NAME = 'meta';
export const WAL_DIRECTORY = 'wal';
export const SNAPSHOTS_DIRECTORY = 'snapshots';
/** Far larger than any real `meta` file. Avoids reading an unrelated large file into memory. */
const META_BYTES_MAX = 64 * 1024;

export interface MetaOptions {
  readonly disk: Disk;
  /** The node's data directory. It is created if it doesn't exist. */
  readonly directory: string;
  readonly clusterName: string;
  readonly nodeId: number;
  /**
   * Called if `meta` is corrupt, before anything on disk changes. Returns a quarantine directory on the same file
   * system. All data is moved there, because without `meta` there is no telling which node it belongs to. If this
   * option is null or absent, `openMeta` throws instead.
   */
  readonly onDamage?: ((error: RaftkvError) => Promise<string>) | null;
  /** Generates the id for a data directory that is new or that starts over empty after corruption. */
  readonly newDirectoryId: () => number;
}

/** The fields that `Meta.persist` can change. */
export interface MetaState {
  /** Whether the node has ever created a WAL. If so, a missing WAL counts as corruption. */
  readonly logCreated: boolean;
  /** `uninitialized` for a new directory; `recovering` for one that starts over empty after corruption. */
  readonly lifecycle: LifecycleStatus;
  /**
   * The id of this data directory. It changes when the directory loses data (docs/internals/design/membership.md,
   * "Voting eligibility belongs to a data directory") or joins a cluster.
   */
  readonly directoryId: number;
  /** The id of the cluster that this directory belongs to; empty until it bootstraps or joins one. */
  readonly clusterId: ClusterId;
  /** The cluster's initial configuration, if this directory was one of the founding members. */
  readonly first: Configuration | null;
  /** Whether this node is the only voter, in which case no peer could restore its data. Null if unknown. */
  readonly onlyVoter: boolean | null;
  /** If the node took itself out of service because its state diverged from its peers', the reason; otherwise empty. */
  readonly divergence: string;
  /** Absent in a cluster that has never had logins. */
  readonly referenceNodes?: ReferenceNodes;
}

/** The nodes whose logins and grants matched the majority's (docs/internals/design/access.md). */
export interface ReferenceNodes {
  /** The term of the leader that named them. With `sequence`, it tells which of two is newer. */
  readonly term: number;
  readonly sequence: number;
  readonly ids: readonly number[];
}

export interface Meta extends MetaState {
  /**
   * The raftkv version that last wrote `meta` (see `describeVersion`); empty if not recorded. After reading the whole
   * data directory, a binary must rewrite `meta` before it writes any file in a newer format, because an older binary
   * that cannot read that format tells the user to run this version.
   */
  readonly writer: string;
  /** Resolves when the changes are durable. After any failure other than a full disk, all later calls fail too. */
  persist(changes: Partial<MetaState>): Promise<void>;
  /** Resolves when all earlier `persist` calls have completed or failed. */
  whenWritten(): Promise<void>;
}

/** The JSON content of the `meta` file. */
export interface MetaContent extends MetaState {
  /** See `Meta.writer`. Version 0.1.0 does not write this field, but preserves it if present. */
  readonly writer?: string;
  readonly clusterName: string;
  readonly nodeId: number;
}

/**
 * Opens or creates a node's data directory. The content of `meta` is durable when the promise resolves.
 * @throws RaftkvError DATA_DIR_FOREIGN, FORMAT_UNSUPPORTED, META_DAMAGED (only without `onDamage`); I/O errors
 */
export async function openMeta(options: MetaOptions): Promise<Meta> {
  const { disk, directory } = options;
  await disk.makeDirectory(directory);
  let content = await readOrCreate(options);
  /** The most recent write. Writes are serialized because they share one temporary file name. */
  let lastWrite = Promise.resolve();
  const persist = (changes: Partial<MetaState>): Promise<void> => {
    const pendingWrite = lastWrite.then(async () => {
      const changed = { ...content, ...changes };
      await writeContent(disk, directory, changed);
      content = changed;
      Object.assign(meta, changes);
    });
    lastWrite = pendingWrite.catch((error: unknown) => {
      // A full disk leaves the file unchanged, so later writes may still succeed.
      if (!isDiskFull(error)) throw error;
    });
    // The caller sees the failure through `pendingWrite`. Avoid an unhandled rejection here.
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

/** Reads `meta`, or creates it if the data directory is empty. */
async function readOrCreate(options: MetaOptions): Promise<MetaContent> {
  const { disk, directory, clusterName, nodeId, onDamage = null, newDirectoryId } = options;
  const path = join(directory, META_FILE_NAME);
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
    checkOwnership(found, path, clusterName, nodeId, WRONG_CLUSTER_REMEDY);
    // The previous process may have died between renaming the file and syncing the directory. A power loss could then
    // bring back the old file after this process has reported the new content to its peers.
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

/** @throws RaftkvError META_DAMAGED if the directory has a WAL or a snapshot, which means that `meta` was lost */
async function checkNoOrphanedData(disk: Disk, directory: string): Promise<void> {
  const wal = join(directory, WAL_DIRECTORY);
  const snapshots = join(directory, SNAPSHOTS_DIRECTORY);
  const path = join(directory, META_FILE_NAME);
  if (segmentNumbers(await disk.list(wal)).length > 0)
    throw metaCorruptError(path, `is missing, but ${wal} contains a log`);
  if ((await disk.list(snapshots)).some(isSnapshotName))
    throw metaCorruptError(path, `is missing, but ${snapshots} contains a snapshot`);
}

/**
 * Moves the WAL and the snapshots to `quarantineDirectory`, and copies `meta` there. The corrupt `meta` stays in place
 * until it is atomically replaced, so after an interruption the next startup detects the corruption again and resumes.
 * For the same reason a missing `meta` is replaced with an empty file; otherwise the next startup could mistake the
 * directory for a new one.
 */
async function quarantineAll(disk: Disk, directory: string, quarantineDirectory: string): Promise<void> {
  const path = join(directory, META_FILE_NAME);
  if ((await disk.list(directory)).includes(META_FILE_NAME)) {
    await disk.makeDirectory(quarantineDirectory);
    await replaceFile(disk, quarantineDirectory, META_FILE_NAME, await readFile(disk, path, META_BYTES_MAX));
  } else {
    await replaceFile(disk, directory, META_FILE_NAME, Buffer.alloc(0));
  }
  for (const subdirectory of [SNAPSHOTS_DIRECTORY, WAL_DIRECTORY]) {
    await moveFiles(
      disk,
      join(directory, subdirectory),
      await disk.list(join(directory, subdirectory)),
      join(quarantineDirectory, subdirectory),
    );
  }
}

/** @throws RaftkvError DATA_DIR_FOREIGN if `found`, which was read from `path`, belongs to another node or cluster */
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
 * Reads and verifies `meta`. Returns null if the file does not exist.
 * @throws RaftkvError META_DAMAGED, FORMAT_UNSUPPORTED
 */
export async function readMeta(disk: Disk, directory: string): Promise<MetaContent | null> {
  if (!(await disk.list(directory)).includes(META_FILE_NAME)) return null;
  const path = join(directory, META_FILE_NAME);
  return parse((await readFile(disk, path, META_BYTES_MAX)).toString('utf8'), path);
}

function parse(text: string, path: string): MetaContent {
  const [, firstLine = '', version, body = '', checksum] = /^(raftkv meta (\d+))\n(.*)\n(.*)\n$/s.exec(text) ?? [];
  if (version === undefined || checksum !== checksumOf(firstLine, body)) throw metaCorruptError(path, 'is corrupt');
  checkFormatVersion(path, 'meta format', Number(version), META_VERSIONS, extractWriterVersion(body));
  return JSON.parse(body) as MetaContent;
}

/** Extracts the `writer` field without parsing the body, whose format version may be unsupported. */
function extractWriterVersion(body: string): string {
  return /^\{"writer":"([^"\\]*)"/.exec(body)?.[1] ?? '';
}

async function writeContent(disk: Disk, directory: string, content: MetaContent): Promise<void> {
  const firstLine = `raftkv meta ${META_VERSIONS.newest}`;
  const { writer: _, ...fields } = content;
  const body = JSON.stringify({ writer: describeVersion(), ...fields });
  await replaceFile(
    disk,
    directory,
    META_FILE_NAME,
    Buffer.from(`${firstLine}\n${body}\n${checksumOf(firstLine, body)}\n`),
  );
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
    'Check the disk and keep a copy of the data directory. Rebuild the cluster from the intact data with `raftkv recover --force-new-cluster --id ID`, ' +
      'or from a backup with `raftkv snapshot restore`. Do not put back an older copy of the directory.',
  );
}
