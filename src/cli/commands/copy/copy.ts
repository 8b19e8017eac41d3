import { randomUUID } from 'node:crypto';
import { RaftkvError } from '../../../base/errors.ts';
import { bytesText } from '../../../base/format.ts';
import { rejectWildcardPrefix } from '../../../base/wildcard-prefix.ts';
import { KEY_BYTES_MAX } from '../../../kv/operations/batch.ts';
import { connectNodes, readLimits, runBulkWrite } from '../../admin/bulk-write.ts';
import { loadClientTarget, type TargetOptions } from '../../admin/client-target.ts';
import { verifyCluster } from '../../admin/cluster-check.ts';
import { currentLogin } from '../../admin/credentials.ts';
import { parsePrefix } from '../../admin/listing.ts';
import type { ServerAccess } from '../../admin/text-connection.ts';
import { LineFile } from '../../files/line-file.ts';
import { EXIT_FAILURE, EXIT_OK, print, UsageError } from '../../terminal/output.ts';
import { createProgressLine } from '../../terminal/progress-line.ts';
import { loadSourceAccess, type SourceOptions } from './access.ts';
import { openItemReader } from './item-reader.ts';
import { type CopyJob, listItems } from './listing.ts';
import { type CopySummary, describeProgress, describeRun, isComplete, summaryToJson } from './report.ts';
import { copyItems, type Logins, newCounts } from './run.ts';
import { type CopyTarget, createTarget } from './target.ts';

/**
 * `raftkv copy`: imports the items of a memcached server or another raftkv cluster.
 *
 *   list the source's keys ─▶ temporary file ─▶ read values in batches ─▶ store each unless the target's is newer
 */

export interface CopyOptions extends SourceOptions, TargetOptions {
  readonly prefix?: string;
  readonly overwrite: boolean;
  readonly dryRun: boolean;
  readonly json: boolean;
}

/** Returns the exit code, which indicates failure if the target is missing any item that it should have. */
export async function copyCommand(options: CopyOptions): Promise<number> {
  const prefix = parsePrefix(options.prefix);
  const destination = await loadClientTarget(options);
  const source = await loadSourceAccess(options, destination);
  const { nodes } = destination;
  await verifyCluster(nodes);
  const file = new LineFile();
  const sender = connectNodes(nodes);
  try {
    const target = createTarget(sender, options.overwrite, options.dryRun);
    const { itemBytesMax, storeBytesMax } = await readLimits(nodes);
    const logins = [source, ...nodes].flatMap(({ login }) => currentLogin(login) ?? []);
    const run = await runBulkWrite(async (signal) => {
      if (!options.dryRun)
        await rejectSelfCopy(
          source,
          target,
          prefix,
          `${options.from} belongs to cluster ${destination.cluster} itself`,
        );
      const job = { source, prefix, file, itemBytesMax, logins, signal };
      return runCopy(job, target, storeBytesMax, options, destination.cluster);
    });
    return isComplete(run) ? EXIT_OK : EXIT_FAILURE;
  } finally {
    await sender.close();
    file.close();
  }
}

async function runCopy(
  job: CopyJob & Logins,
  target: CopyTarget,
  storeBytesMax: number,
  { from, prefix, dryRun: isDryRun, json }: CopyOptions,
  cluster: string,
): Promise<CopySummary> {
  const progress = createProgressLine(process.stderr);
  const neededBytes = await listItems({ ...job, onProgress: (what) => progress.show('listing', what) });
  progress.end();
  if (job.signal.aborted) throw new RaftkvError('NOT_DONE', 'stopped before anything was copied');
  if (job.file.lineCount === 0) rejectWildcardPrefix(prefix);
  if (neededBytes > storeBytesMax) throw targetTooSmallError(neededBytes, storeBytesMax);

  const counts = newCounts();
  const startMs = performance.now();
  const runSoFar = (): CopySummary => {
    const seconds = (performance.now() - startMs) / 1000;
    return { from, to: cluster, counts, listed: job.file.lineCount, seconds, isDryRun };
  };
  try {
    await copyItems(job, target, counts, () => progress.show('copying', describeProgress(runSoFar())));
  } finally {
    progress.end();
    // Print the summary even after a failure: the copied items remain, and another run resumes from there.
    print(json ? `${JSON.stringify(summaryToJson(runSoFar()))}\n` : `${describeRun(runSoFar())}\n`);
  }
  return runSoFar();
}

/** @throws UsageError if the source is the target, where --overwrite would copy each item onto itself */
async function rejectSelfCopy(source: ServerAccess, target: CopyTarget, prefix: string, what: string): Promise<void> {
  // The user may have access to the prefix only.
  const key = `${prefix}raftkv-copy:${randomUUID()}`;
  // Without the check, the worst case is a copy that rewrites the items with their own contents.
  if (key.length > KEY_BYTES_MAX) return;
  const reader = await openItemReader(source);
  try {
    const name = reader.encodeKey(key);
    if (name === null) return;
    await target.withTemporaryItem(name, async (value) => {
      const [found] = await reader.read([{ key, name, expiresAt: null, itemBytes: 0 }]);
      if (found?.value.toString() === value) throw new UsageError(what);
    });
  } finally {
    reader.close();
  }
}

function targetTooSmallError(neededBytes: number, storeBytesMax: number): RaftkvError {
  return new RaftkvError(
    'REQUEST_REFUSED',
    `the items need ${bytesText(neededBytes)}, and the target holds at most ${bytesText(storeBytesMax)}; nothing was copied`,
    'Raise limits.storeBytesMax on all nodes, and give them enough memory: see docs/guides/sizing.md.',
  );
}
