import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { formatTable } from '../../src/cli/terminal/output.ts';
import { reservePorts } from '../../src/library/ports.ts';
import { startArchiver } from '../../test/archive/archiver-process.ts';
import { type Cluster, until } from '../../test/support/cluster.ts';
import { runCommand } from '../../test/support/node-process.ts';
import { type Size, withCluster } from './benchmark.ts';
import { cpuOf } from './cpu-time.ts';

/**
 * Measures what the archiver costs a three-node cluster, and whether it keeps up. Rounds alternate between running and
 * not running it. On one machine it competes with the nodes for CPU, so the nodes' CPU time per write is the figure
 * that predicts the cost of an archiver that runs elsewhere. The values of `raftkv bench` compress almost completely,
 * so bytes per write is the archive's overhead; add the compressed size of your values. Linux only.
 */

const LAG_SAMPLE_MS = 300;
/** Pipelined, so that a slow disk does not keep the load below the rate. */
const FIXED_RATE = ['--rate', '10000', '--pipeline', '32'];

interface Setup {
  readonly cluster: Cluster;
  readonly leader: number;
  readonly metricsPort: number;
  readonly seconds: number;
}

function cpuUs(pid: number): number {
  const { userUs, systemUs } = cpuOf(pid);
  return userUs + systemUs;
}

async function archiveMetric(setup: Setup, name: string): Promise<number> {
  const text = await fetch(`http://127.0.0.1:${setup.metricsPort}/metrics`).then((response) => response.text(), String);
  return Number(new RegExp(`^raftkv_archive_${name} (.*)$`, 'm').exec(text)?.[1] ?? 0);
}

/** Returns how long it takes until everything that is committed now is on the archive's disk. */
async function catchUpMs(setup: Setup): Promise<number> {
  const commitIndex = (await setup.cluster.status(setup.leader))?.commitIndex ?? 0;
  const startMs = performance.now();
  await until('the archiver', async () => (await archiveMetric(setup, 'last_index')) >= commitIndex || undefined);
  return performance.now() - startMs;
}

async function totals(setup: Setup, archiverPid: number | undefined) {
  const { cluster, leader } = setup;
  return {
    writes: (await cluster.status(leader))?.totalItems ?? 0,
    nodesUs: cluster.nodes.reduce((sum, { id }) => sum + cpuUs(cluster.pid(id)), 0),
    archiverUs: archiverPid === undefined ? 0 : cpuUs(archiverPid),
    bytes: archiverPid === undefined ? 0 : await archiveMetric(setup, 'bytes'),
    atMs: performance.now(),
  };
}

/** Measures `seconds` in the middle of a run, which leaves out the start and the cleanup of `raftkv bench`. */
async function measure(setup: Setup, load: readonly string[], isArchiving: boolean) {
  const { cluster, leader, metricsPort, seconds } = setup;
  const settings = {
    RAFTKV_ARCHIVE_DIR: join(cluster.folder, 'archive'),
    RAFTKV_ARCHIVE_METRICS_PORT: String(metricsPort),
  };
  console.error(`measuring ${isArchiving ? 'with' : 'without'} the archiver ${load.join(' ')}`);
  const archiver = isArchiving ? startArchiver(cluster.file, settings) : null;
  if (isArchiving) await catchUpMs(setup);
  const idleWrites = (await totals(setup, undefined)).writes;
  const duration = ['--warmup', '0', '--seconds', String(seconds + 1), '--keys', '1000'];
  const bench = runCommand(['bench', '--config', cluster.file, '--mix', 'set=1', ...duration, ...load]);
  await until('the load', async () => (await totals(setup, undefined)).writes > idleWrites + 3_000 || undefined);
  const before = await totals(setup, archiver?.pid);
  let lagMsMax = 0;
  while (performance.now() - before.atMs < seconds * 1000 - LAG_SAMPLE_MS) {
    await pause(LAG_SAMPLE_MS);
    // Without an archiver, still request the status, so that both runs put the same sampling load on the leader.
    lagMsMax = Math.max(lagMsMax, isArchiving ? await catchUpMs(setup) : await cluster.status(leader).then(() => 0));
  }
  const after = await totals(setup, archiver?.pid);
  await bench;
  await archiver?.kill('SIGTERM');
  const writes = after.writes - before.writes;
  const perWrite = (field: 'nodesUs' | 'archiverUs' | 'bytes') => (after[field] - before[field]) / writes;
  const perSecond = (1000 * writes) / (after.atMs - before.atMs);
  return [perSecond, perWrite('nodesUs'), perWrite('archiverUs'), perWrite('bytes'), lagMsMax];
}

const median = (numbers: number[]) => numbers.sort((a, b) => a - b)[Math.floor(numbers.length / 2)] ?? 0;
const rowOf = (name: string, runs: readonly number[][]) => [
  name,
  ...(runs[0] ?? []).map((_, i) => median(runs.map((run) => run[i] ?? 0)).toFixed(1)),
];

async function printTable(setup: Setup, rounds: number): Promise<void> {
  const rows = [['load', 'writes/s', 'nodes µs/write', 'archiver µs/write', 'bytes/write', 'max lag ms']];
  await measure(setup, [], false);
  const without: number[][] = [];
  const archived: number[][] = [];
  for (let round = 0; round < rounds; round++) {
    without.push(await measure(setup, [], false));
    archived.push(await measure(setup, [], true));
  }
  rows.push(rowOf('unlimited, no archiver', without), rowOf('unlimited, archiver', archived));
  rows.push(rowOf('10,000/s, no archiver', [await measure(setup, FIXED_RATE, false)]));
  rows.push(rowOf('10,000/s, archiver', [await measure(setup, FIXED_RATE, true)]));
  console.log(formatTable(rows, 1));
}

export async function archive(size: Size): Promise<void> {
  const block = await reservePorts(1);
  await withCluster({}, async (cluster) => {
    const setup = { cluster, leader: await cluster.leader(), metricsPort: block.ports[0] ?? 0, seconds: size(3, 1) };
    await printTable(setup, size(3, 1));
  }).finally(() => block.release());
}
