/** What `raftkv usage`, `export` and `import` cost on a large store, and what they do to other clients. */
import { equal } from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import type { Cluster } from '../../test/support/cluster.ts';
import { probe } from '../../test/support/probe.ts';
import { fill } from '../../test/support/stored-data.ts';
import { clientPorts, compare, elapsedMs, type Size, withCluster } from './benchmark.ts';

const BIN = fileURLToPath(new URL('../../bin/raftkv.js', import.meta.url));
/** Makes the command print its peak resident memory, in KiB, when it exits. */
const REPORT_MEMORY =
  "data:text/javascript,process.on('exit', () => console.error('maxRSS', process.resourceUsage().maxRSS))";
const VALUE = 'x'.repeat(100);

/** Runs a command in its own process, reports its time and memory, and returns its output. */
async function measure(cluster: Cluster, args: readonly string[]): Promise<string> {
  const startMs = performance.now();
  const child = spawn(process.execPath, ['--import', REPORT_MEMORY, BIN, ...args, '--config', cluster.operatorFile]);
  const [stdout, stderr, [code]] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'exit')]);
  equal(code, 0, stderr);
  const mib = Math.round(Number(/maxRSS (\d+)/.exec(stderr)?.[1]) / 1024);
  console.log(`  raftkv ${args[0]}: ${Math.round(performance.now() - startMs)} ms, ${mib} MiB at most`);
  return stdout;
}

/** Fills a cluster with items that each have a prefix of their own, which is the worst case for `raftkv usage`. */
function withItems(items: number, use: (cluster: Cluster) => Promise<void>): Promise<void> {
  return withCluster({}, async (cluster) => {
    const itemOf = (i: number) => ({ key: `app${i % 20}:user:${i}:profile`, value: VALUE });
    const fillMs = await elapsedMs(() => fill(clientPorts(cluster), items, itemOf).then(() => cluster.caughtUp()));
    console.log(`  storing ${items} items: ${fillMs} ms`);
    await use(cluster);
  });
}

async function measureBesideClients(cluster: Cluster, size: Size, args: readonly string[]): Promise<void> {
  const options = { ports: clientPorts(cluster), clients: 16, pauseMs: 10 };
  const baselineMs = await probe(options, () => sleep(size(5_000, 200)));
  compare('requests meanwhile', await probe(options, () => measure(cluster, args)), baselineMs);
}

export function usage(size: Size): Promise<void> {
  return withItems(size(1_000_000, 10_000), async (cluster) => {
    await measureBesideClients(cluster, size, ['usage']);
    console.log('  again, now that the node has sorted its keys:');
    await measureBesideClients(cluster, size, ['usage']);
  });
}

export function exportAndImport(size: Size): Promise<void> {
  const items = size(1_000_000, 10_000);
  return withItems(items, async (cluster) => {
    const file = join(cluster.folder, 'items.jsonl');
    await measure(cluster, ['export', file]);
    await withCluster({}, async (target) => {
      equal(JSON.parse(await measure(target, ['import', file, '--json'])).added, items);
    });
  });
}
