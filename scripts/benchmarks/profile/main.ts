/**
 * Shows where the CPU time of an operation goes, by phase and by function:
 *
 *   npm run profile -- --operation set --connections 64 --pipelined 16 --value-bytes 256 --warm 20 --seconds 10
 *
 * Starts three nodes with V8's sampling profiler, loads them, and divides the CPU
 * time that the kernel has counted for them by the number of operations. The
 * samples only tell how the time of the main threads is to be divided. Linux only.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import type { CpuTimes } from '../cpu-time.ts';
import { startMeasuredCluster, temporaryFolder } from './cluster.ts';
import { fill, startLoad, type Work } from './load.ts';
import { PhaseCounter } from './phases.ts';

const SAMPLE_INTERVAL_US = 500;
const FUNCTIONS_SHOWN = 25;
const BAR_WIDTH = 30;

const { values: options } = parseArgs({
  args: process.argv.slice(3),
  options: {
    operation: { type: 'string', default: 'set' },
    connections: { type: 'string', default: '64' },
    pipelined: { type: 'string', default: '1' },
    'value-bytes': { type: 'string', default: '256' },
    warm: { type: 'string', default: '20' },
    seconds: { type: 'string', default: '10' },
    project: { type: 'string', default: resolve(import.meta.dirname, '../../..') },
  },
});
const project = resolve(options.project);
const work: Work = {
  operation: options.operation === 'get' ? 'get' : 'set',
  connections: Number(options.connections),
  pipelined: Number(options.pipelined),
  valueBytes: Number(options['value-bytes']),
};

const folder = temporaryFolder();
const cluster = await startMeasuredCluster(project, [
  '--cpu-prof',
  `--cpu-prof-interval=${SAMPLE_INTERVAL_US}`,
  `--cpu-prof-dir=${folder}`,
]);
await fill(cluster.clientPorts[0] ?? 0, work.valueBytes);
const load = startLoad(cluster.clientPorts, work);
await seconds(options.warm);
const [before, beganUs, answeredBefore] = [cluster.cpu(), nowUs(), load.answered()];
await seconds(options.seconds);
const [after, endedUs, operations] = [cluster.cpu(), nowUs(), load.answered() - answeredBefore];
load.stop();
await cluster.stop();

const counter = new PhaseCounter(project);
for (const name of readdirSync(folder)) counter.add(readFileSync(join(folder, name), 'utf8'), beganUs, endedUs);
print();

function seconds(count: string): Promise<void> {
  return new Promise((done) => setTimeout(done, Number(count) * 1000));
}

function nowUs(): number {
  return Number(process.hrtime.bigint() / 1000n);
}

function print(): void {
  const perOperation = (of: (times: CpuTimes) => number) => (of(after) - of(before)) / operations;
  const mainUs = perOperation((times) => times.mainThreadUs);
  const userUs = perOperation((times) => times.userUs);
  const systemUs = perOperation((times) => times.systemUs);
  const perSecond = Math.round((operations * 1e6) / (endedUs - beganUs));
  console.log(
    `${work.operation}, ${work.connections} connections, ${work.pipelined} pipelined, ${work.valueBytes}-byte values`,
  );
  console.log(`${perSecond} operations/s, CPU time of the three nodes for each:\n`);
  const sampled = [...counter.phases.values()].reduce((sum, spent) => sum + spent, 0);
  const rows = ranked(counter.phases).map(([phase, spent]): [string, number] => [phase, (spent / sampled) * mainUs]);
  rows.push(['other threads: disk, compiler, garbage collection', userUs + systemUs - mainUs]);
  for (const [phase, us] of rows) {
    const bar = '█'.repeat(Math.round((us / (userUs + systemUs)) * BAR_WIDTH));
    console.log(`${us.toFixed(2).padStart(8)} µs  ${phase.padEnd(50)} ${bar}`);
  }
  console.log(
    `${(userUs + systemUs).toFixed(2).padStart(8)} µs  together: ${userUs.toFixed(2)} user, ${systemUs.toFixed(2)} system\n`,
  );
  console.log('The functions that take most by themselves:\n');
  for (const [name, spent] of ranked(counter.functions).slice(0, FUNCTIONS_SHOWN)) {
    console.log(`${((spent / sampled) * mainUs).toFixed(2).padStart(8)} µs  ${name}`);
  }
}

function ranked(times: ReadonlyMap<string, number>): [string, number][] {
  return [...times].sort(([, a], [, b]) => b - a);
}
