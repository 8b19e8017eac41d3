import { formatCountWithNoun } from '../../../base/format.ts';
import { parseAddress } from '../../../client/arguments.ts';
import { loadNodeAccess } from '../../admin/client-access.ts';
import { loadClientTarget, type TargetOptions } from '../../admin/client-target.ts';
import { verifyCluster } from '../../admin/cluster-check.ts';
import { selectNodes } from '../../admin/members.ts';
import type { ServerAccess } from '../../admin/text-connection.ts';
import { EXIT_FAILURE, EXIT_OK, print, UsageError } from '../../terminal/output.ts';
import { terminalProgressLine } from '../../terminal/progress-line.ts';
import { onFirstInterruption } from '../../terminal/signals.ts';
import { createGenerator, formatAddress } from './generator.ts';
import { describeProgress, describeResult, summarize } from './report.ts';
import { runBenchmark } from './run.ts';
import { createWorkload, type WeightedOperation } from './workload.ts';

/** `raftkv bench`: measures the throughput and latency of a cluster, or of any memcached-compatible server. */

export interface BenchOptions extends TargetOptions {
  readonly node?: number;
  /** Server addresses to use instead of the configured nodes. */
  readonly server?: readonly string[];
  readonly seconds: number;
  readonly warmup: number;
  readonly connections: number;
  readonly pipeline: number;
  readonly rate?: number;
  readonly mix: readonly WeightedOperation[];
  readonly keys: number;
  readonly valueBytes: number;
  readonly json: boolean;
}

/** Added to the run time to get the items' TTL, so that none expires mid-run even if storing them is slow. */
const EXTRA_TTL_SECONDS = 3_600;

/** Returns the exit code, which indicates failure if any request failed. */
export async function benchCommand(options: BenchOptions): Promise<number> {
  const { connections, seconds, warmup: warmupSeconds, pipeline, rate = null, mix, keys, valueBytes, json } = options;
  const servers = await resolveServers(options);
  const line = terminalProgressLine();
  const generator = await createGenerator(servers, connections);
  const workload = createWorkload({
    mix,
    keys,
    valueBytes,
    prefix: `raftkv-bench:${Math.random().toString(36).slice(2, 8)}:`,
    ttlSeconds: warmupSeconds + seconds + EXTRA_TTL_SECONDS,
    random: Math.random,
  });
  const stop = new AbortController();
  // The first Ctrl-C stops the run but still removes the items. The second exits immediately.
  const unwatch = onFirstInterruption(() => stop.abort());
  try {
    const measurement = await runBenchmark(generator, {
      workload,
      warmupSeconds,
      seconds,
      pipeline,
      rate,
      signal: stop.signal,
      onProgress: (progress) => line.show(progress.stage, describeProgress(progress)),
    });
    line.end();
    const { count, errors } = summarize(measurement).total;
    const measured = servers.filter((server) => generator.reachedServers.has(server));
    // The URL may contain a password.
    if (json)
      print(`${JSON.stringify({ ...options, url: undefined, invocation: undefined, ...summarize(measurement) })}\n`);
    else print(`${describeSetup(measured, measurement.seconds, options)}\n\n${describeResult(measurement)}\n`);
    return errors === 0 && count > 0 ? EXIT_OK : EXIT_FAILURE;
  } finally {
    unwatch();
    generator.close();
  }
}

async function resolveServers({ node, server, ...options }: BenchOptions): Promise<ServerAccess[]> {
  if (server !== undefined) return server.map((each) => ({ address: parseAddress(each), tls: null, login: null }));
  const { config, nodes: listed } = await loadClientTarget(options);
  if (config === null && node !== undefined)
    throw new UsageError('--node needs --config; list only that node in --url');
  const nodes = config === null ? [...listed] : await loadNodeAccess(config, await selectNodes(config, node));
  await verifyCluster(nodes);
  return nodes;
}

function describeSetup(servers: readonly ServerAccess[], seconds: number, options: BenchOptions): string {
  const { connections, pipeline, rate, keys, valueBytes } = options;
  const load = rate === undefined ? `pipeline ${pipeline}` : `${formatCountWithNoun(rate, 'request')} per second`;
  const data = `${formatCountWithNoun(keys, 'key')}, ${formatCountWithNoun(valueBytes, 'byte')}`;
  return `${servers.map(formatAddress).join(', ')}: ${formatCountWithNoun(connections, 'connection')}, ${load}, ${data}, ${seconds.toFixed(1)} s`;
}
