/** Measures the time and memory that `raftkv undo` needs to revert a `flush_all` on a local three-node cluster. */
import { deepEqual, equal } from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { type Cluster, untilHighestLevel } from '../../test/support/cluster.ts';
import { fill } from '../../test/support/stored-data.ts';
import { clientPorts, MIB, type Size, withCluster } from './benchmark.ts';

const BIN = join(import.meta.dirname, '../../bin/raftkv.js');
const VALUE_BYTES = 100;
const REPORT_PEAK_MEMORY =
  'data:text/javascript,process.on("exit",()=>console.error("maxRSS",process.resourceUsage().maxRSS))';

const itemOf = (i: number) => ({ key: `order:${String(i).padStart(8, '0')}`, value: `${i}`.padEnd(VALUE_BYTES, 'x') });

/** Runs the CLI in a process of its own, and prints its duration and peak resident memory. */
async function measure(cluster: Cluster, ...args: string[]): Promise<string> {
  const startMs = performance.now();
  const nodeArgs = ['--import', REPORT_PEAK_MEMORY, BIN, ...args, '--config', cluster.operatorFile];
  const { stdout, stderr } = await promisify(execFile)(process.execPath, nodeArgs);
  const seconds = (performance.now() - startMs) / 1000;
  const peakBytes = Number(/maxRSS (\d+)/.exec(stderr)?.[1]) * 1024;
  const label = args.includes('--apply') ? 'undo --apply' : args[0];
  console.log(`  ${label}: ${seconds.toFixed(1)} s, ${Math.round(peakBytes / MIB)} MiB`);
  return stdout;
}

async function undoFlush(cluster: Cluster, items: number): Promise<void> {
  await untilHighestLevel(cluster);
  await fill(clientPorts(cluster), items, itemOf);
  await cluster.caughtUp();
  const since = new Date(Date.now() + 1).toISOString();
  const client = await cluster.connect(1);
  await new Promise((resolve) => setTimeout(resolve, 10));
  equal(await client.request('flush_all\r\n'), 'OK');
  const flush = JSON.parse(await measure(cluster, 'changes', '--since', since, '--json'));
  equal(flush.items, items);
  await measure(cluster, 'undo', '--change', flush.change, '--apply');
  await cluster.caughtUp();
  const { key, value } = itemOf(items - 1);
  const [, count] = /curr_items (\d+)/.exec(await client.request('stats\r\n', 'block')) ?? [];
  deepEqual([Number(count), await client.get(key)], [items, value]);
}

export async function undo(size: Size): Promise<void> {
  for (const items of [size(100_000, 100), size(1_000_000, 1_000)]) {
    console.log(`a flush of ${items} items of ${VALUE_BYTES} bytes, without an archive:`);
    await withCluster({}, (cluster) => undoFlush(cluster, items));
  }
}
