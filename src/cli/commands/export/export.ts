import { randomBytes } from 'node:crypto';
import { accessSync, constants, createWriteStream, existsSync, renameSync, rmSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { RaftkvError } from '../../../base/errors.ts';
import { explainFileError } from '../../../base/file-errors.ts';
import { countText } from '../../../base/format.ts';
import { fileDisk } from '../../../storage/disk/disk.ts';
import { loadNodeAccess } from '../../admin/client-access.ts';
import { loadClientConfig } from '../../admin/client-config.ts';
import { parsePrefix } from '../../admin/listing.ts';
import { markPipeAsFailed, writeToStdout } from '../../files/pipe-output.ts';
import { type ArchiveOptions, historyOptionsOf } from '../../history/locate.ts';
import type { Command } from '../../terminal/command.ts';
import { formatCountWithNoun, printError, printWildcardHint, UsageError } from '../../terminal/output.ts';
import { createDelayedProgressLine } from '../../terminal/progress-line.ts';
import { beforeInterruption } from '../../terminal/signals.ts';
import { ExportedItems, type ItemSink } from './exported-items.ts';
import { readCluster } from './live-source.ts';
import { readBackupFile, readPastMoment } from './past-sources.ts';

/**
 * `raftkv export`: writes the items of one moment as JSON Lines. The output starts only once all items have been read,
 * so a source that fails leaves no partial export.
 *
 *   cluster, backup or history ─▶ sorted temporary files ─▶ FILE or standard output
 */

export interface ExportOptions extends ArchiveOptions {
  readonly prefix?: string;
  readonly backup?: string;
  /** Unix time in milliseconds, or the end of the history. */
  readonly at?: number | 'latest';
}

const STANDARD_OUTPUT = '-';
const CHUNK_BYTES = 64 * 1024;
const PROGRESS_ITEMS = 1_000;
const TEMP_NAME_BYTES = 8;
/** Owner-only, like a backup. */
const FILE_MODE = 0o600;

/** @throws RaftkvError FILE_EXISTS, or any error of the source; UsageError */
export async function exportCommand(file: string, options: ExportOptions, command: Command): Promise<void> {
  if (file !== STANDARD_OUTPUT) return exportItems(file, options, command);
  const unwatch = beforeInterruption(markPipeAsFailed);
  try {
    await exportItems(file, options, command);
  } catch (error) {
    markPipeAsFailed();
    throw error;
  } finally {
    unwatch();
  }
}

async function exportItems(file: string, options: ExportOptions, command: Command): Promise<void> {
  const prefix = parsePrefix(options.prefix);
  if (file !== STANDARD_OUTPUT) requireNewFile(file);
  const items = new ExportedItems();
  const progress = createDelayedProgressLine();
  const onProgress = () => {
    if (items.receivedCount % PROGRESS_ITEMS === 0)
      progress.show('reading', `reading: ${countText(items.receivedCount)} items`);
  };
  try {
    const source = await readSource(options, command, { prefix, items, onProgress });
    progress.end();
    let count = 0;
    const chunks = toChunks(items.lines(), (lines) => {
      count = lines;
      if (file !== STANDARD_OUTPUT) progress.show('writing', `writing: ${countText(count)} items`);
    });
    await (file === STANDARD_OUTPUT ? writeToStdout(chunks) : writeToFile(chunks, file));
    progress.end();
    printError(
      `Exported ${formatCountWithNoun(count, 'item')} from ${source}${file === STANDARD_OUTPUT ? '' : ` to ${file}`}.`,
    );
    if (count === 0) printWildcardHint(options.prefix);
  } finally {
    progress.end();
    items.clear();
  }
}

function requireNewFile(file: string): void {
  accessSync(dirname(file), constants.W_OK);
  if (!existsSync(file)) return;
  const remedy = 'Choose another file name, or omit it and redirect the standard output.';
  throw new RaftkvError('FILE_EXISTS', `${file} already exists; nothing was written`, remedy);
}

/** Reads the items, and returns a description of their source. */
async function readSource(options: ExportOptions, command: Command, sink: ItemSink): Promise<string> {
  const { backup, at, archive } = options;
  if (backup !== undefined) return readBackupFile(backup, sink);
  if (at !== undefined) return readPastMoment(historyOptionsOf(options, command), at, sink);
  if (archive !== undefined) throw new UsageError('--archive needs --at, with a time or `latest`');
  if (options.offline) throw new UsageError('--offline needs --at, with a time or `latest`');
  const config = loadClientConfig(options.config);
  await readCluster(await loadNodeAccess(config), sink);
  return `cluster ${config.cluster}`;
}

/** @param onChunk receives the number of lines so far */
function* toChunks(lines: Iterable<string>, onChunk: (count: number) => void): Generator<Buffer, void> {
  let chunk = '';
  let count = 0;
  for (const line of lines) {
    chunk += `${line}\n`;
    count++;
    if (chunk.length < CHUNK_BYTES) continue;
    onChunk(count);
    yield Buffer.from(chunk, 'latin1');
    chunk = '';
  }
  onChunk(count);
  yield Buffer.from(chunk, 'latin1');
}

/** The file gets its name only once it is complete, because a truncated export would still be a valid one. */
async function writeToFile(chunks: Iterable<Buffer>, file: string): Promise<void> {
  const tempFile = `${file}.part-${randomBytes(TEMP_NAME_BYTES).toString('hex')}`;
  const removeTempFile = () => rmSync(tempFile, { force: true });
  const unwatch = beforeInterruption(removeTempFile);
  try {
    await pipeline(chunks, createWriteStream(tempFile, { flags: 'wx', mode: FILE_MODE, flush: true }));
    renameSync(tempFile, file);
    await fileDisk.syncDirectory(dirname(resolve(file)));
  } catch (error) {
    throw explainFileError(error, file) ?? error;
  } finally {
    unwatch();
    removeTempFile();
  }
}
