import { RaftkvError } from '../../base/errors.ts';
import { bytesText } from '../../page/model/text.ts';
import { accessNodes } from '../admin/client-access.ts';
import { refuseWrongCluster } from '../admin/cluster-check.ts';
import type { ServerAccess } from '../admin/text-server.ts';
import { usedConfig } from '../admin/used-config.ts';
import { accessSource, connectNodes, readLimits, type SourceOptions } from '../copy/access.ts';
import { openItemReader } from '../copy/item-reader.ts';
import { LineFile } from '../copy/line-file.ts';
import { type CopyWork, listItems } from '../copy/listing.ts';
import { describeProgress, describeRun, isComplete, jsonOf, type Run } from '../copy/report.ts';
import { copyItems, type Logins, newCounts } from '../copy/run.ts';
import { createTarget, type Target } from '../copy/target.ts';
import { EXIT_FAILURE, EXIT_OK, print, UsageError } from '../terminal/output.ts';
import { createProgressLine } from '../terminal/progress-line.ts';

/**
 * `raftkv copy`: takes over the items of a memcached, or of another raftkv.
 *
 *   source: listing ─▶ LineFile ─▶ batches ─▶ values ─▶ target: is there a newer one? ─▶ stored
 */

export interface CopyOptions extends SourceOptions {
  readonly config: string;
  readonly overwrite: boolean;
  readonly dryRun: boolean;
  readonly json: boolean;
}

/** Returns the exit code: a failure if an item that should be at the target is not. */
export async function copyCommand(options: CopyOptions): Promise<number> {
  const config = usedConfig(options.config);
  const source = await accessSource(options, config);
  const nodes = await accessNodes(config);
  await refuseWrongCluster(nodes);
  const sender = connectNodes(nodes);
  const file = new LineFile();
  const stop = new AbortController();
  const interrupt = () => stop.abort();
  // The first Ctrl-C still ends what is under way and tells what was done, the second one ends the process.
  process.once('SIGINT', interrupt);
  try {
    const target = createTarget(sender, options.overwrite, options.dryRun);
    const { itemBytesMax, storeBytesMax } = await readLimits(nodes);
    if (!options.dryRun)
      await refuseOwnStore(source, target, `${options.from} belongs to cluster ${config.cluster} itself`);
    const logins = [source, ...nodes].flatMap(({ login }) => login ?? []);
    const work = { source, file, itemBytesMax, logins, signal: stop.signal };
    const run = await copy(work, target, storeBytesMax, options, config.cluster);
    return isComplete(run) ? EXIT_OK : EXIT_FAILURE;
  } finally {
    process.off('SIGINT', interrupt);
    sender.close();
    file.close();
  }
}

async function copy(
  work: CopyWork & Logins,
  target: Target,
  storeBytesMax: number,
  { from, dryRun: isDryRun, json }: CopyOptions,
  cluster: string,
): Promise<Run> {
  const progress = createProgressLine(process.stderr);
  const neededBytes = await listItems(work, (what) => progress.show('listing', what));
  progress.end();
  if (work.signal.aborted) throw new RaftkvError('NOT_DONE', 'stopped before anything was copied');
  if (neededBytes > storeBytesMax) throw tooSmall(neededBytes, storeBytesMax);

  const counts = newCounts();
  const startMs = performance.now();
  const runSoFar = (): Run => {
    const seconds = (performance.now() - startMs) / 1000;
    return { from, to: cluster, counts, listed: work.file.count, seconds, isDryRun };
  };
  try {
    await copyItems(work, target, counts, () => progress.show('copying', describeProgress(runSoFar())));
  } finally {
    progress.end();
    // Also if it has failed: then what was copied stays, and another run goes on from there.
    print(json ? `${JSON.stringify(jsonOf(runSoFar()))}\n` : `${describeRun(runSoFar())}\n`);
  }
  return runSoFar();
}

/** @throws UsageError if the source is the target: with --overwrite, each item would be copied onto itself */
async function refuseOwnStore(source: ServerAccess, target: Target, what: string): Promise<void> {
  const reader = await openItemReader(source);
  try {
    await target.withProbe(async (name, value) => {
      const [found] = await reader.read([{ key: name.word, name, expiresAt: null, itemBytes: 0 }]);
      if (found?.value.toString() === value) throw new UsageError(what);
    });
  } finally {
    reader.close();
  }
}

function tooSmall(neededBytes: number, storeBytesMax: number): RaftkvError {
  return new RaftkvError(
    'REQUEST_REFUSED',
    `the items need ${bytesText(neededBytes)}, and the target holds at most ${bytesText(storeBytesMax)}; nothing was copied`,
    'Set limits.storeBytesMax on all nodes, and give them the memory: docs/sizing.md tells how much.',
  );
}
