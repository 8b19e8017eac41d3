/** System calls and heap allocation per round trip, summed over three nodes. Both are steadier than CPU time. */
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { openPipeline, systemCalls } from '../../test/cluster/costs.ts';
import { type Cluster, until } from '../../test/support/cluster.ts';
import { elapsedMs, type Size, withCluster } from './benchmark.ts';

const ROUNDS = 300;
/** Large enough that most measurements see no garbage collection. */
const YOUNG_GENERATION_MIB = 128;
const FLAGS = [
  `--min-semi-space-size=${YOUNG_GENERATION_MIB}`,
  `--max-semi-space-size=${YOUNG_GENERATION_MIB}`,
  '--import',
  join(import.meta.dirname, 'heap-reporter.mjs'),
];

async function usage(cluster: Cluster) {
  const calls = systemCalls(cluster);
  const from = cluster.lines().length;
  for (const { id } of cluster.nodes) process.kill(cluster.pid(id), 'SIGWINCH');
  const reports = await until('a heap report from each node', async () => {
    const text = cluster.lines().slice(from).join('\n');
    const found = [...text.matchAll(/^heap: (\d+) bytes after (\d+)/gm)];
    return found.length === cluster.nodes.length ? found : undefined;
  });
  const sum = (group: number) => reports.reduce((total, match) => total + Number(match[group]), 0);
  return { calls, heapBytes: sum(1), collections: sum(2) };
}

/** Subtracts what idle nodes use in the same time. Undefined if a garbage collection spoiled the measurement. */
async function measure(cluster: Cluster, roundTrips: (rounds: number) => Promise<void>): Promise<string | undefined> {
  const start = await usage(cluster);
  const busyMs = await elapsedMs(() => roundTrips(ROUNDS));
  const busy = await usage(cluster);
  await sleep(busyMs);
  const idle = await usage(cluster);
  if (idle.collections > start.collections) return undefined;
  const perRound = (key: 'calls' | 'heapBytes') => (busy[key] - start[key] - (idle[key] - busy[key])) / ROUNDS;
  return `${perRound('calls').toFixed(1)} system calls, ${Math.round(perRound('heapBytes'))} heap bytes`;
}

export function costs(size: Size): Promise<void> {
  return withCluster({ nodeFlags: () => FLAGS }, async (cluster) => {
    for (const command of ['set', 'get'] as const) {
      for (const depth of [1, 16]) {
        const roundTrips = await openPipeline(cluster, command, depth);
        // Warm-up: optimized code allocates less.
        await roundTrips(size(3_000, 0));
        const figures = await until('rounds without a garbage collection', () => measure(cluster, roundTrips));
        console.log(`  ${depth} × ${command}: ${figures}`);
      }
    }
  });
}
