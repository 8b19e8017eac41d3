import { formatCountWithNoun } from '../../../base/format.ts';
import { rejectWildcardPrefix } from '../../../base/wildcard-prefix.ts';
import type { TimeOption } from '../../../replay/times.ts';
import { loadClientTarget, type TargetOptions } from '../../admin/client-target.ts';
import { parsePrefix } from '../../admin/listing.ts';
import { publishFile, requireNewFile, writeChunks } from '../../files/output-file.ts';
import { markPipeAsFailed, writeToStdout } from '../../files/pipe-output.ts';
import { type ArchiveOptions, historyOptionsOf } from '../../history/locate.ts';
import type { Command } from '../../terminal/command.ts';
import { printError, UsageError } from '../../terminal/output.ts';
import { createDelayedProgressLine } from '../../terminal/progress-line.ts';
import { beforeInterruption } from '../../terminal/signals.ts';
import { neverBlockOn } from '../../terminal/standard-streams.ts';
import { ExportedItems, type ItemSink } from './exported-items.ts';
import { readCluster } from './live-source.ts';
import { readBackupFile, readPastMoment } from './past-sources.ts';

/**
 * `raftkv export`: writes the items of one moment as JSON Lines. The output starts only once all items have been read,
 * so a source that fails leaves no partial export.
 *
 *   cluster, backup or history ─▶ sorted temporary files ─▶ FILE or standard output
 */

export interface ExportOptions extends ArchiveOptions, TargetOptions {
  readonly prefix?: string;
  readonly backup?: string;
  /** Unix time in milliseconds, or the end of the history. */
  readonly at?: TimeOption | 'latest';
}

const STANDARD_OUTPUT = '-';
const CHUNK_BYTES = 64 * 1024;
const PROGRESS_ITEMS = 1_000;

/** @throws RaftkvError FILE_EXISTS, or any error of the source; UsageError */
export async function exportCommand(file: string, options: ExportOptions, command: Command): Promise<void> {
  if (file !== STANDARD_OUTPUT) return exportItems(file, options, command);
  neverBlockOn('stdout');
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
      progress.show('reading', `reading: ${formatCountWithNoun(items.receivedCount, 'item')}`);
  };
  try {
    const source = await readSource(options, command, { prefix, items, onProgress });
    progress.end();
    if (items.receivedCount === 0) rejectWildcardPrefix(options.prefix);
    let count = 0;
    const chunks = toChunks(items.lines(), (lines) => {
      count = lines;
      if (file !== STANDARD_OUTPUT) progress.show('writing', `writing: ${formatCountWithNoun(count, 'item')}`);
    });
    if (file === STANDARD_OUTPUT) await writeToStdout(chunks);
    else await publishFile(file, (tempFile) => writeChunks(tempFile, chunks));
    progress.end();
    printError(
      `Exported ${formatCountWithNoun(count, 'item')} from ${source}${file === STANDARD_OUTPUT ? '' : ` to ${file}`}.`,
    );
  } finally {
    progress.end();
    items.clear();
  }
}

/** Returns a description of the source. */
async function readSource(options: ExportOptions, command: Command, sink: ItemSink): Promise<string> {
  const { backup, at, archive } = options;
  if (backup !== undefined) return readBackupFile(backup, sink);
  if (at !== undefined) return readPastMoment(await historyOptionsOf(options, command), at, sink);
  if (archive !== undefined) throw new UsageError('--archive needs --at, with a time or `latest`');
  if (options.offline) throw new UsageError('--offline needs --at, with a time or `latest`');
  const target = await loadClientTarget(options);
  await readCluster(target.nodes, sink);
  return `cluster ${target.cluster}`;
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
