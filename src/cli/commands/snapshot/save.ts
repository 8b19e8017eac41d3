import { createReadStream } from 'node:fs';
import { join } from 'node:path';
import { RaftkvError } from '../../../base/errors.ts';
import { explainFileError } from '../../../base/file-errors.ts';
import { formatCountWithNoun } from '../../../base/format.ts';
import { printable } from '../../../base/printable.ts';
import { explainTemporaryError } from '../../../base/temporary-files.ts';
import type { Config } from '../../../config/schema.ts';
import { writeBackup } from '../../../replay/backup.ts';
import { formatTime, type TimeOption } from '../../../replay/times.ts';
import { fileDisk } from '../../../storage/disk/disk.ts';
import { readSnapshotFile, readSnapshotStream, type SnapshotFileHead } from '../../../storage/snapshots/reader.ts';
import { loadOperatorAccess, type OperatorAccess } from '../../admin/admin-client.ts';
import { loadClientConfig } from '../../admin/client-config.ts';
import {
  type BackupSource,
  downloadWithFailover,
  InterruptedDownloadError,
  incompleteBackupError,
} from '../../admin/download.ts';
import { withSilenceWarnings } from '../../admin/liveness.ts';
import { discoverMembers, findUnlocated, selectNodes } from '../../admin/members.ts';
import type { AdminAddress } from '../../admin/node-failure.ts';
import { filterByClusterId, mainClusterId, type NodeReport } from '../../admin/node-status.ts';
import { publishFile, requireNewFile, writeChunks } from '../../files/output-file.ts';
import { readDownloadedBackup, STANDARD_STREAM_ARGUMENT, staleNote } from '../../history/backup-file.ts';
import { type ArchiveOptions, historyOptionsOf } from '../../history/locate.ts';
import type { HistoryOptions } from '../../history/open-history.ts';
import { warnOfPendingFlush } from '../../history/replay-access.ts';
import { type PastState, readStateAt } from '../../history/state-at.ts';
import { createTemporaryDirectory } from '../../history/temporary.ts';
import { Command } from '../../terminal/command.ts';
import { print, printError, UsageError } from '../../terminal/output.ts';
import { neverBlockOn } from '../../terminal/standard-streams.ts';

/**
 * `raftkv snapshot save`: backs up a running cluster.
 *
 *   GET /snapshot ─┬▶ FILE.part-… ─▶ fsync ─▶ read back and verify ─▶ FILE
 *                  └▶ standard output, verified while streaming
 */

export interface SnapshotSaveOptions extends ArchiveOptions {
  /** The node to contact. By default, the configured nodes are tried in order. */
  readonly node?: number;
  /** Save one node's applied state without confirming with a quorum that it is current. */
  readonly stale: boolean;
  /** Save an earlier moment, in milliseconds since the Unix epoch, by replaying the history. */
  readonly at?: TimeOption | 'latest';
}

/** @throws RaftkvError FILE_EXISTS, OUTPUT_CLOSED, WRONG_CLUSTER, PEER_UNREACHABLE, SNAPSHOT_DAMAGED; UsageError */
export async function snapshotSaveCommand(
  file: string,
  options: SnapshotSaveOptions,
  command = new Command(),
): Promise<void> {
  neverBlockOn('stdout');
  const isStream = file === STANDARD_STREAM_ARGUMENT;
  if (isStream && process.stdout.isTTY)
    throw new UsageError(
      'cannot write a binary backup to a terminal: specify a file or use a pipe, as in `raftkv snapshot save - | gzip > FILE`',
    );
  if (options.at === undefined && (options.archive !== undefined || options.offline))
    throw new UsageError(
      `${options.offline ? '--offline' : '--archive'} needs --at; for the newest state in the archive, use --at latest`,
    );
  if (!isStream) requireNewFile(file);
  if (options.at !== undefined) return saveMoment(file, options.at, await historyOptionsOf(options, command));
  const config = await loadClientConfig(options);
  const access = withSilenceWarnings(await loadOperatorAccess(config));
  const isNewestWanted = options.stale && options.node === undefined;
  const nodes = await (isNewestWanted ? findNewestNodes(config, access) : selectNodes(config, options.node));
  const source = { access, nodes, isStale: options.stale };
  if (isStream) await saveToOutput(source);
  else await saveToFile(source, file);
}

async function saveToFile(source: BackupSource, file: string): Promise<void> {
  const { node, head, state } = await publishFile(file, async (tempFile) => {
    const { node } = await downloadWithFailover(source, (chunks) => writeChunks(tempFile, chunks));
    const backup = await readDownloadedBackup(tempFile);
    requireSameCluster(backup.head, node, source.access);
    return { node, ...backup };
  });
  print(
    `Saved ${formatCountWithNoun(state.items, 'item')}, up to entry ${head.index}, from node ${node.id} to ${printable(file)} (${head.byteLength} bytes, verified).\n${staleNote(head, state.timeMs)}`,
  );
}

/**
 * `raftkv snapshot save --at`: the cluster takes no snapshot, and need not be running if there is an archive.
 *
 *   replay ─▶ temporary file ─▶ read back and verify ─▶ FILE, or copy to standard output
 * @throws RaftkvError see `readStateAt`
 */
async function saveMoment(file: string, at: TimeOption | 'latest', source: HistoryOptions): Promise<void> {
  const past = await readStateAt(source, at);
  const write = async (tempFile: string) => {
    const contents = await saveBackupAt(tempFile, past, source.config);
    const { byteLength } = await readSnapshotFile(fileDisk, tempFile, () => {});
    return { contents, size: `${byteLength} bytes, verified` };
  };
  if (file !== STANDARD_STREAM_ARGUMENT) {
    const { contents, size } = await publishFile(file, write);
    return print(`Saved ${contents}, to ${printable(file)} (${size}).\n`);
  }
  const { folder, remove } = createTemporaryDirectory('raftkv-backup-');
  try {
    const tempFile = join(folder, 'backup');
    const { contents, size } = await write(tempFile).catch((error) => {
      throw explainTemporaryError(error);
    });
    ignoreOutputErrorEvents();
    for await (const chunk of createReadStream(tempFile)) await sendChunk(chunk);
    printError(`Sent ${contents}, to standard output (${size}).`);
  } finally {
    remove();
  }
}

const ignore = () => {};

/** Errors are handled in each write's callback. The listener stays, because the event comes after the callback. */
function ignoreOutputErrorEvents(): void {
  process.stdout.off('error', ignore).on('error', ignore);
}

/** Streams the backup to stdout. Messages go to stderr. */
async function saveToOutput(source: BackupSource): Promise<void> {
  ignoreOutputErrorEvents();
  const { node, result: head } = await downloadWithFailover(source, async (chunks, sender) => {
    let hasWritten = false;
    async function* teeToStdout(): AsyncGenerator<Buffer> {
      for await (const chunk of chunks) {
        hasWritten = true;
        await sendChunk(chunk);
        yield chunk;
      }
    }
    try {
      return await readSnapshotStream(teeToStdout(), `from node ${sender.id}`, () => {});
    } catch (error) {
      // Do not fail over after partial output: the next node's backup would be appended to what was already written.
      throw hasWritten && error instanceof InterruptedDownloadError
        ? incompleteBackupError([{ node: sender, failure: error }])
        : error;
    }
  });
  requireSameCluster(head, node, source.access);
  printError(
    `Sent a backup up to entry ${head.index}, from node ${node.id}, to standard output (${head.byteLength} bytes, verified).\n${staleNote(head, 0)}`.trimEnd(),
  );
}

function sendChunk(bytes: Buffer): Promise<void> {
  return new Promise((written, reject) => {
    process.stdout.write(bytes, (error) => (error ? reject(outputError(error)) : written()));
  });
}

function outputError(error: NodeJS.ErrnoException): Error {
  if (error.code !== 'EPIPE') return explainFileError(error, 'the output') ?? error;
  const remedy = 'Check the errors of the command that reads the pipe. The backup that it received is incomplete.';
  return new RaftkvError('OUTPUT_CLOSED', 'the process reading the backup closed the pipe', remedy, error);
}

function requireSameCluster({ clusterName }: SnapshotFileHead, node: AdminAddress, { cluster }: OperatorAccess): void {
  if (clusterName === cluster) return;
  throw new RaftkvError('WRONG_CLUSTER', `node ${node.id} sent a snapshot of cluster "${clusterName}"`);
}

/**
 * Returns the members that have the main cluster id, highest applied index first. Applied entries are committed, so the
 * first node has everything that the others have applied.
 */
async function findNewestNodes(config: Config, access: OperatorAccess): Promise<readonly AdminAddress[]> {
  const reports = await discoverMembers(config, access);
  for (const missing of findUnlocated(reports))
    printError(`raftkv: warning: node ${missing.node} may have newer data, but ${missing.reason}`);
  const appliedIndexOf = ({ response }: NodeReport) => response?.replica?.appliedIndex ?? 0;
  return filterByClusterId(reports, mainClusterId(reports))
    .toSorted((a, b) => appliedIndexOf(b) - appliedIndexOf(a))
    .map(({ node }) => node);
}

/**
 * Writes a backup of a past moment to `path`, and returns a description of its contents.
 * @throws I/O errors
 */
async function saveBackupAt(path: string, past: PastState, config: Config | null): Promise<string> {
  const { clusterName, clusterId, timeMs, ...replayed } = past;
  const { items, appliedIndex, flushAtMs } = replayed.stateMachine;
  const configuredVoters = config?.nodes.map(({ id }) => id);
  await writeBackup(path, { clusterName, clusterId }, replayed, configuredVoters);
  warnOfPendingFlush(flushAtMs, 'It also fires in a cluster restored from this backup, so choose an earlier time.');
  return `${formatCountWithNoun(items, 'item')} as of ${formatTime(timeMs)}, up to entry ${appliedIndex}`;
}
