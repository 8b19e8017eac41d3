import { randomBytes } from 'node:crypto';
import {
  createReadStream,
  createWriteStream,
  existsSync,
  mkdtempSync,
  type ReadStream,
  renameSync,
  rmSync,
  statSync,
} from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { RaftkvError } from '../../../base/errors.ts';
import { explainFileError } from '../../../base/file-errors.ts';
import { printable } from '../../../base/logger.ts';
import { explainTemporaryError, makeTemporaryDirectory } from '../../../base/temporary-files.ts';
import { loadConfig, nodeDirectory } from '../../../config/load.ts';
import type { Config, NodeConfig } from '../../../config/schema.ts';
import { SnapshotLoader } from '../../../kv/snapshot.ts';
import type { StateMachine } from '../../../kv/state-machine.ts';
import { type BootstrapResult, bootstrapCluster } from '../../../offline/bootstrap.ts';
import { checkEmpty, replaceData, withLockedDirectory } from '../../../offline/directory.ts';
import { decodeConfiguration } from '../../../raft/state/configuration.ts';
import type { Configuration } from '../../../raft/state/types.ts';
import { fileDisk } from '../../../storage/disk/disk.ts';
import { readSnapshotFile, readSnapshotStream, type SnapshotFileHead } from '../../../storage/snapshots/reader.ts';
import { formatNodeFailure, loadOperatorAccess, type OperatorAccess } from '../../admin/admin-client.ts';
import { loadClientConfig } from '../../admin/client-config.ts';
import {
  type BackupSource,
  downloadWithFailover,
  InterruptedDownloadError,
  incompleteBackupError,
} from '../../admin/download.ts';
import { fetchAllStatuses, filterByClusterId, mainClusterId } from '../../admin/node-status.ts';
import { type ArchiveOptions, historyOptionsOf } from '../../history/locate.ts';
import type { HistoryOptions } from '../../history/open-history.ts';
import { readStateAt } from '../../history/state-at.ts';
import { Command } from '../../terminal/command.ts';
import { requireNode, selectNodes } from '../../terminal/options.ts';
import { jsonText, pluralize, print, printError, rethrowWithRemedy, UsageError } from '../../terminal/output.ts';
import { readWithProgress } from '../../terminal/read-progress.ts';
import { beforeInterruption } from '../../terminal/signals.ts';
import { bootstrapSettings } from '../recover.ts';
import { saveBackupAt } from './backup-at.ts';

/** `raftkv snapshot save`, `restore` and `inspect`. A backup has the format of a node's snapshot file. */

/** The file argument that means standard input or output. */
const STANDARD_STREAM_ARGUMENT = '-';

/** Returns a warning about what a stale backup may be missing, or an empty string if the backup is not stale. */
function staleNote({ isStale, index }: SnapshotFileHead, timeMs: number): string {
  if (!isStale) return '';
  const time = timeMs === 0 ? '' : `, dated ${new Date(timeMs).toISOString()}`;
  return `This backup is stale: it was taken without a quorum, so it may be missing acknowledged writes after entry ${index}${time}.\n`;
}

/**
 * `raftkv snapshot save`: backs up a running cluster.
 *
 *   GET /snapshot ─┬▶ FILE.part-… ─▶ fsync ─▶ read back and verify ─▶ rename to FILE
 *                  └▶ standard output, verified while streaming
 */

export interface SnapshotSaveOptions extends ArchiveOptions {
  /** The node to contact. By default, the configured nodes are tried in order. */
  readonly node?: number;
  /** Save one node's applied state without confirming with a quorum that it is current. */
  readonly stale: boolean;
  /** Save an earlier moment, in milliseconds since the Unix epoch, by replaying the history. */
  readonly at?: number | 'latest';
}

const TEMP_NAME_BYTES = 8;
/** Owner-only, because a backup contains all of the cluster's data. */
const BACKUP_MODE = 0o600;

/** @throws RaftkvError FILE_EXISTS, OUTPUT_CLOSED, WRONG_CLUSTER, PEER_UNREACHABLE, SNAPSHOT_DAMAGED; UsageError */
export async function snapshotSaveCommand(
  file: string,
  options: SnapshotSaveOptions,
  command = new Command(),
): Promise<void> {
  const isStream = file === STANDARD_STREAM_ARGUMENT;
  if (isStream && process.stdout.isTTY)
    throw new UsageError(
      'cannot write a binary backup to a terminal: specify a file or use a pipe, as in `raftkv snapshot save - | gzip > FILE`',
    );
  if (options.at === undefined && (options.archive !== undefined || options.offline))
    throw new UsageError(
      `${options.offline ? '--offline' : '--archive'} needs --at; for the newest state in the archive, use --at latest`,
    );
  if (!isStream && existsSync(file)) {
    const remedy = 'Choose another file name, or use `-` for standard output.';
    throw new RaftkvError('FILE_EXISTS', `${printable(file)} already exists; nothing was written`, remedy);
  }
  if (options.at !== undefined) return saveMoment(file, options.at, historyOptionsOf(options, command));
  const config = loadClientConfig(options.config);
  const access = await loadOperatorAccess(config);
  const listed = selectNodes(config, options.node);
  const nodes = options.stale ? await sortByAppliedIndex(access, listed) : listed;
  const source = { access, nodes, path: options.stale ? '/snapshot?stale' : '/snapshot' };
  if (isStream) await saveToOutput(source);
  else await saveToFile(source, file);
}

async function saveToFile(source: BackupSource, file: string): Promise<void> {
  // Use an unpredictable name: in a shared directory, another user could plant a symlink at a predictable one.
  const tempFile = `${file}.part-${randomBytes(TEMP_NAME_BYTES).toString('hex')}`;
  const removeTempFile = () => rmSync(tempFile, { force: true });
  const unwatch = beforeInterruption(removeTempFile);
  try {
    const { node } = await downloadWithFailover(source, async (chunks) => {
      try {
        await pipeline(chunks, createWriteStream(tempFile, { flags: 'wx', mode: BACKUP_MODE, flush: true }));
      } catch (error) {
        // The download from the next node starts with a fresh file.
        removeTempFile();
        throw explainFileError(addPathToError(error, file)) ?? error;
      }
    });
    const { head, state } = await readBackup(tempFile);
    requireSameCluster(head, node, source.access);
    renameSync(tempFile, file);
    // Make the rename durable.
    await fileDisk.syncDirectory(dirname(resolve(file)));
    print(
      `Saved ${pluralize(state.items, 'item')}, up to entry ${head.index}, from node ${node.id} to ${printable(file)} (${head.byteLength} bytes, verified).\n${staleNote(head, state.timeMs)}`,
    );
  } finally {
    unwatch();
    removeTempFile();
  }
}

/**
 * `raftkv snapshot save --at`: the cluster takes no snapshot, and need not be running if there is an archive.
 *
 *   replay ─▶ temporary directory ─▶ read back and verify ─▶ rename to FILE, or copy to standard output
 * @throws RaftkvError see `readStateAt`
 */
async function saveMoment(file: string, at: number | 'latest', source: HistoryOptions): Promise<void> {
  const isStream = file === STANDARD_STREAM_ARGUMENT;
  const directory = isStream ? makeTemporaryDirectory('raftkv-backup-') : mkdtempSync(`${file}.part-`);
  const removeDirectory = () => rmSync(directory, { recursive: true, force: true });
  const unwatch = beforeInterruption(removeDirectory);
  try {
    const tempFile = join(directory, 'backup');
    const past = await readStateAt(source, at);
    const contents = await saveBackupAt(tempFile, past, source.config).catch((error) => {
      throw isStream ? explainTemporaryError(error) : (explainFileError(error, directory) ?? error);
    });
    const size = `${(await readSnapshotFile(fileDisk, tempFile, () => {})).byteLength} bytes, verified`;
    if (isStream) {
      // Errors are handled in each write's callback.
      process.stdout.on('error', () => {});
      for await (const chunk of createReadStream(tempFile)) await writeToStdout(chunk);
      printError(`Sent ${contents}, to standard output (${size}).`);
    } else {
      renameSync(tempFile, file);
      await fileDisk.syncDirectory(dirname(resolve(file)));
      print(`Saved ${contents}, to ${printable(file)} (${size}).\n`);
    }
  } finally {
    unwatch();
    removeDirectory();
  }
}

/** Adds `path` to an error, since errors from operations on a file descriptor do not include it. */
function addPathToError(error: unknown, path: string): unknown {
  return error instanceof Error && !('path' in error) ? Object.assign(error, { path }) : error;
}

/** Streams the backup to stdout. Messages go to stderr. */
async function saveToOutput(source: BackupSource): Promise<void> {
  // Errors are handled in each write's callback.
  process.stdout.on('error', () => {});
  const { node, result: head } = await downloadWithFailover(source, async (chunks, sender) => {
    let hasWritten = false;
    async function* teeToStdout(): AsyncGenerator<Buffer> {
      for await (const chunk of chunks) {
        hasWritten = true;
        await writeToStdout(chunk);
        yield chunk;
      }
    }
    try {
      return await readSnapshotStream(teeToStdout(), `from node ${sender.id}`, () => {});
    } catch (error) {
      // Do not fail over after partial output: the next node's backup would be appended to what was already written.
      throw hasWritten && error instanceof InterruptedDownloadError
        ? incompleteBackupError([formatNodeFailure(sender, error.message)])
        : error;
    }
  });
  requireSameCluster(head, node, source.access);
  printError(
    `Sent a backup up to entry ${head.index}, from node ${node.id}, to standard output (${head.byteLength} bytes, verified).\n${staleNote(head, 0)}`.trimEnd(),
  );
}

function writeToStdout(bytes: Buffer): Promise<void> {
  return new Promise((written, reject) => {
    process.stdout.write(bytes, (error) => (error ? reject(outputError(error)) : written()));
  });
}

function outputError(error: NodeJS.ErrnoException): Error {
  if (error.code !== 'EPIPE') return explainFileError(error, 'the output') ?? error;
  const remedy = 'Check the errors of the command that reads the pipe. The backup that it received is incomplete.';
  return new RaftkvError('OUTPUT_CLOSED', 'the process reading the backup closed the pipe', remedy, error);
}

function requireSameCluster({ clusterName }: SnapshotFileHead, node: NodeConfig, { cluster }: OperatorAccess): void {
  if (clusterName === cluster) return;
  throw new RaftkvError('WRONG_CLUSTER', `node ${node.id} sent a snapshot of cluster "${clusterName}"`);
}

/**
 * Returns the nodes that have the main cluster id, highest applied index first. Applied entries are committed, so the
 * first node has everything that the others have applied.
 */
async function sortByAppliedIndex(
  access: OperatorAccess,
  nodes: readonly NodeConfig[],
): Promise<readonly NodeConfig[]> {
  const reports = await fetchAllStatuses(access, nodes);
  const appliedAt = new Map(
    filterByClusterId(reports, mainClusterId(reports)).map(({ node, response }) => [
      node.id,
      response?.replica?.appliedIndex ?? 0,
    ]),
  );
  const found = nodes.filter(({ id }) => appliedAt.has(id));
  return found.sort((a, b) => (appliedAt.get(b.id) ?? 0) - (appliedAt.get(a.id) ?? 0));
}

/**
 * `raftkv snapshot restore`: creates a cluster with a new cluster id from a backup
 * (docs/internals/design/membership.md, "A restore seeds one node"). The backup is restored to one node, which starts
 * as the only voter. The other nodes start empty, and that node replicates the data to them and promotes them.
 *
 *   verify FILE ─▶ node-N/unfinished: snapshot, empty log after it, meta with the new cluster id ─▶ node-N
 */

export interface SnapshotRestoreOptions {
  readonly config: string;
  readonly dataDir?: string;
  /** The node to restore to. Defaults to the one with the lowest id. */
  readonly id?: number;
}

/** @throws RaftkvError BACKUP_INVALID, SNAPSHOT_DAMAGED, FORMAT_UNSUPPORTED, DATA_DIR_LOCKED, DATA_DIR_NOT_EMPTY. */
export async function snapshotRestoreCommand(file: string, options: SnapshotRestoreOptions): Promise<void> {
  const { config } = loadConfig({ file: options.config, environment: process.env, flags: options });
  const { id } = requireNode(config, options.id ?? Math.min(...config.nodes.map((node) => node.id)));
  // The other nodes must start empty too. Remote nodes cannot be checked here, but old data is rejected by cluster id.
  for (const node of config.nodes) checkEmpty(nodeDirectory(config, node.id));
  const backup = await readBackup(file);
  const { clusterId, warning } = await restoreNode(config, id, backup);
  const others = config.nodes.map((node) => node.id).filter((other) => other !== id);
  const nextSteps =
    others.length === 0
      ? 'Start the node.'
      : `Start all nodes. Nodes ${others.join(', ')} start with empty data directories; node ${id} replicates the data to them and promotes them to voters.`;
  const what = `${pluralize(backup.state.items, 'item')}, as of entry ${backup.head.index}`;
  print(
    `Restored ${what}, into node ${id} of cluster ${config.cluster}, which now has the cluster id ${clusterId}.\n${staleNote(backup.head, backup.state.timeMs)}${warning}${nextSteps}\n`,
  );
}

function restoreNode(config: Config, id: number, { head, state }: LoadedBackup): Promise<BootstrapResult> {
  const directory = nodeDirectory(config, id);
  const { index, term } = head;
  return withLockedDirectory(directory, async (disk) => {
    // A node may have started since the first check.
    checkEmpty(directory);
    const node = bootstrapSettings(config, id, disk);
    const { result } = await replaceData(disk, directory, (stagingDirectory) =>
      bootstrapCluster({ index, term, currentTerm: term, state }, { ...node, directory: stagingDirectory }),
    );
    return result;
  });
}

/** `raftkv snapshot inspect`: verifies a backup and prints a summary. @throws RaftkvError see `readBackup` */
export async function snapshotInspectCommand(file: string, { json }: { readonly json: boolean }): Promise<void> {
  const { head, configuration, state } = await readBackup(file);
  const { clusterName, writer, index, term, byteLength, chunks, isStale } = head;
  const { clusterId, voters, learners } = configuration;
  const { items, storeBytes, timeMs } = state;
  const facts = {
    cluster: clusterName,
    clusterId,
    writer,
    isStale,
    index,
    term,
    byteLength,
    chunks,
    items,
    storeBytes,
    timeMs,
    voters,
    learners,
  };
  if (json) {
    print(jsonText(facts));
    return;
  }
  const lines = [
    ['cluster', printable(clusterName)],
    ['id', clusterId],
    ...(writer === '' ? [] : [['made by', `raftkv ${printable(writer)}`]]),
    ['up to', `entry ${index} of term ${term}`],
    [
      'taken at',
      timeMs === 0 ? 'unknown: the cluster had no writes' : `${new Date(timeMs).toISOString()} (the cluster's time)`,
    ],
    ['items', `${items}, which take ${storeBytes} bytes in memory`],
    ['file', `${byteLength} bytes in ${chunks} chunks`],
    ['voters', voters.join(', ')],
    ...(learners.length > 0 ? [['learners', learners.join(', ')]] : []),
  ];
  const text = lines.map(([name = '', value]) => `${name.padEnd(9)} ${value}`).join('\n');
  print(`${text}\n\nThe file is intact.\n${staleNote(head, timeMs)}`);
}

const DAMAGED_REMEDY =
  'If the file was copied or downloaded, transfer it again: it may be incomplete. Otherwise use another backup, and check the disk.';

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
  const loader = new SnapshotLoader();
  const stream = openStream(file);
  const onChunk = (chunk: Buffer) => loader.push(chunk);
  const reading =
    stream === null
      ? readWithProgress(file, (disk) => readSnapshotFile(disk, file, onChunk))
      : readSnapshotStream(stream, stream === process.stdin ? 'on standard input' : file, onChunk);
  const head = await reading.catch(rethrowWithRemedy('SNAPSHOT_DAMAGED', DAMAGED_REMEDY));
  return { head, configuration: decodeConfiguration(head.configuration, 0), state: loader.finish() };
}

/** Returns a stream for standard input or a named pipe, or null for a regular file, which allows random access. */
function openStream(file: string): ReadStream | typeof process.stdin | null {
  if (file === STANDARD_STREAM_ARGUMENT) {
    if (!process.stdin.isTTY) return process.stdin;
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
