/**
 * Runs benchmarks on local clusters of the current build. They print figures and set no limits, so they are not part
 * of CI. Run them on an otherwise idle Linux machine.
 */
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import type { Size } from './benchmark.ts';
import { browsing } from './browsing.ts';
import { clientFailover } from './client-failover.ts';
import { costs } from './costs.ts';
import { flood } from './flood.ts';
import { manyClients } from './many-clients.ts';
import { memory } from './memory.ts';
import { costlyCommands, expiryDelay, failover, largeValues, massExpiry } from './replication.ts';
import { requestIds } from './request-ids.ts';
import { largeStore, snapshots } from './storage.ts';
import { undo } from './undo.ts';

const RAFTKV = join(import.meta.dirname, '../../bin/raftkv.js');

interface Benchmark {
  readonly name: string;
  readonly summary: string;
  readonly run: (size: Size) => Promise<void>;
}

const BENCHMARKS: readonly Benchmark[] = [
  { name: 'flood', summary: 'latency beside 900 connections that pipeline writes or reads', run: flood },
  { name: 'costly-commands', summary: 'latency during bursts of small commands on a large value', run: costlyCommands },
  { name: 'large-values', summary: 'latency beside a stream of values of up to 8 MiB', run: largeValues },
  { name: 'mass-expiry', summary: 'latency while many items expire at the same moment', run: massExpiry },
  { name: 'expiry-delay', summary: 'how late items expire', run: expiryDelay },
  { name: 'failover', summary: 'the pause in writes when the leader is killed or stopped', run: failover },
  {
    name: 'client-failover',
    summary: 'the pause that the client library sees when nodes die or freeze',
    run: clientFailover,
  },
  { name: 'many-clients', summary: '10,000 library clients while nodes freeze and die', run: manyClients },
  { name: 'snapshots', summary: 'write latency during snapshots and between them', run: snapshots },
  { name: 'large-store', summary: 'memory, snapshot, restart and a new member with many items', run: largeStore },
  { name: 'memory', summary: 'resident memory for items, load, connections and sessions', run: memory },
  { name: 'undo', summary: 'time and memory of undoing a flush', run: undo },
  { name: 'browsing', summary: 'opening a folder and listing the locks of a large store', run: browsing },
  { name: 'request-ids', summary: 'HTTP writes with and without an ID, and the cost of the records', run: requestIds },
  { name: 'costs', summary: 'system calls and heap allocation per round trip', run: costs },
];

/** These have options of their own, and run alone. */
const TOOLS = [
  {
    name: 'applications',
    summary: 'common patterns through the Node.js client, beside Redis or Valkey',
    run: () => import('./applications/main.ts'),
  },
  {
    name: 'page-views',
    summary: 'signed-in page views through Express, beside Redis',
    run: () => import('./page-views/main.ts'),
  },
  {
    name: 'compare',
    summary: 'throughput beside etcd, ZooKeeper, Redis and memcached',
    run: () => import('./compare/main.ts'),
  },
  {
    name: 'contention',
    summary: 'separate clients that share one lock or key, beside etcd',
    run: () => import('./contention/main.ts'),
  },
  {
    name: 'slow-node',
    summary: 'latency while one node is slow, and cases in which nothing should move',
    run: () => import('./slow-node/main.ts'),
  },
  {
    name: 'spike',
    summary: 'what succeeds when calls arrive faster than they are served',
    run: () => import('./spike.ts'),
  },
  { name: 'profile', summary: 'CPU time per operation, by phase and function', run: () => import('./profile/main.ts') },
];

const USAGE = [
  'Usage: npm run bench -- [--quick] [name...]',
  `       npm run bench -- ${TOOLS.map(({ name }) => name).join('|')} [options]`,
  '',
  `Runs the named benchmarks, or all but the last ${TOOLS.length}. --quick uses tiny sizes, as a smoke test.`,
  '',
  ...[...BENCHMARKS, ...TOOLS].map(({ name, summary }) => `  ${name.padEnd(17)}${summary}`),
].join('\n');

// Exiting runs the handlers that kill the nodes and remove their data.
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => process.exit(130));
// The benchmarks that run other stores add their versions to the results.
console.log(
  `raftkv ${execFileSync(process.execPath, [RAFTKV, '--version'], { encoding: 'utf8' }).trim()} on Node.js ${process.versions.node}`,
);
const tool = TOOLS.find(({ name }) => name === process.argv[2]);
await (tool?.run ?? runBenchmarks)();

async function runBenchmarks(): Promise<void> {
  const { values, positionals: names } = parseArgs({
    options: { quick: { type: 'boolean' }, help: { type: 'boolean' } },
    allowPositionals: true,
  });
  const unknown = names.find((name) => !BENCHMARKS.some((benchmark) => benchmark.name === name));
  if (unknown !== undefined) {
    console.error(`There is no benchmark named ${unknown}.\n\n${USAGE}`);
    process.exitCode = 2;
  } else if (values.help) {
    console.log(USAGE);
  } else {
    for (const { name, summary, run } of BENCHMARKS) {
      if (names.length > 0 && !names.includes(name)) continue;
      console.log(`${name}: ${summary}`);
      await run((full, quick) => (values.quick ? quick : full));
    }
  }
}
