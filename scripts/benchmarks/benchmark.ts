import { type Cluster, type ClusterOptions, startCluster } from '../../test/support/cluster.ts';
import { percentile } from '../../test/support/stored-data.ts';

/** Picks a size: the first for a measurement, the second for `--quick`, which only shows that a benchmark works. */
export type Size = (full: number, quick: number) => number;

export const MIB = 1024 * 1024;

export async function withCluster<T>(options: ClusterOptions, use: (cluster: Cluster) => Promise<T>): Promise<T> {
  const cluster = await startCluster(options);
  try {
    return await use(cluster);
  } catch (error) {
    console.error(cluster.log());
    throw error;
  } finally {
    await cluster.stop();
  }
}

export function clientPorts(cluster: Cluster, ids: readonly number[] = cluster.running()): number[] {
  return ids.map((id) => cluster.node(id).clientPort);
}

export async function elapsedMs(work: () => Promise<unknown>): Promise<number> {
  const startMs = performance.now();
  await work();
  return Math.round(performance.now() - startMs);
}

export function report(label: string, latenciesMs: readonly number[]): void {
  const [p50, p99, max] = [0.5, 0.99, 1].map((share) => percentile(latenciesMs, share).toFixed(1));
  console.log(`  ${label}: p50 ${p50}, p99 ${p99}, max ${max} ms (${latenciesMs.length} samples)`);
}

/** Reports latencies beside a baseline from the same run, because only their ratio carries over to other machines. */
export function compare(label: string, latenciesMs: readonly number[], baselineMs: readonly number[]): void {
  const [p99, max] = [0.99, 1].map((share) =>
    (percentile(latenciesMs, share) / percentile(baselineMs, share)).toFixed(1),
  );
  report(label, latenciesMs);
  report('  baseline', baselineMs);
  console.log(`    ratio: p99 ${p99}, max ${max}`);
}
