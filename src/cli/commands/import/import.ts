import { createReadStream, statSync } from 'node:fs';
import { RaftkvError } from '../../../base/errors.ts';
import { bytesText, countText, formatCountWithNoun } from '../../../base/format.ts';
import { connectNodes, readLimits, runBulkWrite } from '../../admin/bulk-write.ts';
import { loadClientTarget, type TargetOptions } from '../../admin/client-target.ts';
import { verifyCluster } from '../../admin/cluster-check.ts';
import { LineFile } from '../../files/line-file.ts';
import { clockOffsetMs } from '../../history/clocks.ts';
import { EXIT_FAILURE, EXIT_OK, jsonText, print, printError, UsageError } from '../../terminal/output.ts';
import { createDelayedProgressLine, type ProgressLine } from '../../terminal/progress-line.ts';
import { beforeInterruption } from '../../terminal/signals.ts';
import { standardInput } from '../../terminal/standard-input.ts';
import type { ImportFormat } from './dump-formats.ts';
import { ImportInput } from './input.ts';
import { describeImport, type ImportSummary, importJson, isComplete } from './report.ts';
import { type ImportJob, OutcomeTally, planImport, writeItems } from './run.ts';
import { ImportTarget } from './target.ts';

/**
 * `raftkv import`: loads an export or a dump into a running cluster. Only the last step changes anything.
 *
 *   validate every line ─▶ compare with the cluster, check permissions and free space ─▶ write
 */

export interface ImportOptions extends TargetOptions {
  readonly format: ImportFormat;
  readonly overwrite: boolean;
  readonly dryRun: boolean;
  readonly json: boolean;
}

const STANDARD_INPUT = '-';

/** Returns the exit code. @throws RaftkvError IMPORT_INVALID, REQUEST_REFUSED, ACCESS_REFUSED and others; UsageError */
export async function importCommand(file: string, options: ImportOptions): Promise<number> {
  const target = await loadClientTarget(options);
  const { nodes } = target;
  await verifyCluster(nodes);
  const startedAtMs = Date.now();
  const { itemBytesMax, nowMs } = await readLimits(nodes);
  const offsetMs = clockOffsetMs(nowMs, startedAtMs);
  const clusterTimeMs = () => Date.now() + offsetMs;
  const writes = new LineFile();
  const sender = connectNodes(nodes);
  const name = file === STANDARD_INPUT ? 'the input' : file;
  const input = new ImportInput({ name, format: options.format, itemBytesMax, clusterTimeMs });
  const progress = createDelayedProgressLine();
  const job: ImportJob = {
    target: new ImportTarget(
      sender,
      nodes.some(({ login }) => login !== null),
    ),
    shouldOverwrite: options.overwrite,
    // Either clock may be wrong, and the faster one would drop live items.
    nowMs: () => Math.min(Date.now(), clusterTimeMs()),
    writes,
    tally: new OutcomeTally(),
  };
  const summaryOf = (tally: OutcomeTally) => ({
    cluster: target.cluster,
    items: input.distinctKeyCount,
    tally,
    isDryRun: options.dryRun,
  });
  const report = (summary: ImportSummary) => {
    progress.end();
    print(options.json ? jsonText(importJson(summary)) : describeImport(summary));
  };
  const unwatch = beforeInterruption(() => {
    progress.end();
    printError('raftkv: interrupted; nothing was imported');
  });
  try {
    await input.load(openInput(file), () =>
      progress.show('validating', `validating: ${formatCountWithNoun(input.distinctKeyCount, 'item')}`),
    );
    progress.end();
    for (const warning of input.warnings.messages()) printError(`raftkv: warning: ${warning}`);
    const planned = new OutcomeTally();
    const growthBytes = await planImport(job, input.items(), planned, () =>
      progress.show(
        'comparing',
        `comparing: ${countText(planned.total)} of ${formatCountWithNoun(input.distinctKeyCount, 'item')}`,
      ),
    ).catch(addNothingImported);
    input.close();
    requireCapacity(growthBytes, await readLimits(nodes));
    unwatch();
    const summary = summaryOf(options.dryRun ? planned : job.tally);
    // Report after a failure too, because the items that were written remain.
    await (options.dryRun ? Promise.resolve() : writeUntilInterrupted(job, input.distinctKeyCount, progress)).finally(
      () => report(summary),
    );
    return isComplete(summary) ? EXIT_OK : EXIT_FAILURE;
  } finally {
    unwatch();
    progress.end();
    await sender.close();
    input.close();
    job.writes.close();
  }
}

function openInput(file: string): AsyncIterable<Buffer> {
  if (file === STANDARD_INPUT) {
    if (!process.stdin.isTTY) return standardInput();
    throw new UsageError('expected JSON Lines on standard input, as in `gunzip -c FILE | raftkv import -`');
  }
  if (statSync(file).isDirectory()) throw new UsageError(`${file} is a directory, not a file`);
  return createReadStream(file);
}

function writeUntilInterrupted(job: ImportJob, items: number, progress: ProgressLine): Promise<void> {
  const onProgress = () =>
    progress.show('writing', `writing: ${countText(job.tally.total)} of ${formatCountWithNoun(items, 'item')}`);
  return runBulkWrite((signal) => writeItems(job, signal, onProgress));
}

function addNothingImported(error: unknown): never {
  if (!(error instanceof RaftkvError)) throw error;
  throw new RaftkvError(error.code, `${error.message}; nothing was imported`, error.remedy, error);
}

function requireCapacity(growthBytes: number, limits: { storeBytes: number; storeBytesMax: number }): void {
  const freeBytes = Math.max(0, limits.storeBytesMax - limits.storeBytes);
  if (growthBytes <= freeBytes) return;
  throw new RaftkvError(
    'REQUEST_REFUSED',
    `the items need ${bytesText(growthBytes)}, but the store has ${bytesText(freeBytes)} free; nothing was imported`,
    'Raise limits.storeBytesMax on all nodes, or remove items. `raftkv usage` shows what takes the space.',
  );
}
