/**
 * Offers more calls than can be served, and then half as many, while the first client holds a lock.
 *
 *   npm run bench -- spike [--only set,incr] [--throttle] [--clients 1] [--factor 2] [--timeout 2000] [--seconds 10]
 *
 * The bottleneck is a long round trip or, with `--throttle`, the CPU time of the nodes.
 */

import { fork } from 'node:child_process';
import { subscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import type * as Library from '../../src/library/main.ts';
import { type Cluster, untilHighestLevel } from '../../test/support/cluster.ts';
import { MIB, withCluster } from './benchmark.ts';
import { describeMachine } from './compare/report.ts';
import { RELAYED } from './slow-node/cases.ts';

const { connect, lock, RaftkvError }: typeof Library = await import(
  new URL('../../dist/library.js', import.meta.url).href
);

const { values: options } = parseArgs({
  args: process.argv.slice(3),
  options: {
    only: { type: 'string' },
    throttle: { type: 'boolean', default: false },
    clients: { type: 'string', default: '1' },
    factor: { type: 'string', default: '2' },
    timeout: { type: 'string', default: '2000' },
    seconds: { type: 'string', default: '10' },
  },
});

const ROUND_TRIP_MS = 40;
const ARRIVAL_INTERVAL_MS = 5;
/** Too few to overload the cluster with any pattern. */
const FIRST_CALLERS = 200;
/** Enough to exercise the code for large batches. */
const WARM_UP_CALLERS = 2000;
/** Long enough for a second attempt to move leadership, which follows ten seconds after the first. */
const WARM_UP_MS = 15_000;
const HEAP_SAMPLES = 5;
const PAGE = 'x'.repeat(20_000);
const timeoutMs = Number(options.timeout);
const spikeMs = 1000 * Number(options.seconds);

type Pattern = (store: Library.RaftkvClient, index: number) => Promise<unknown>;

const PATTERNS: Readonly<Record<string, Pattern>> = {
  set: (store, index) => store.set(`row:${index % 10_000}`, 'value'),
  incr: (store) => store.incr('visits'),
  update: (store, index) => store.update(`cart:${index % 100_000}`, (text) => `${Number(text) + 1}`),
  'get-20k': (store) => store.get('page'),
  'set-20k': (store, index) => store.set(`page:${index % 100}`, PAGE),
};

/** Makes the next call, and resolves with `done` or the error's code. */
type Call = () => Promise<string>;

let connectionCount = 0;
subscribe('net.client.socket', () => connectionCount++);

/** Returns the successful calls per millisecond. */
async function measureRate(call: Call, callers: number, durationMs: number): Promise<number> {
  let doneCount = 0;
  const startMs = performance.now();
  const runCaller = async () => {
    while (performance.now() < startMs + durationMs) if ((await call()) === 'done') doneCount++;
  };
  await Promise.all(Array.from({ length: callers }, runCaller));
  return doneCount / (performance.now() - startMs);
}

/** Batching makes the rate grow with the number of callers, so this doubles them for as long as that helps. */
async function measureCapacity(call: Call): Promise<number> {
  for (let callers = FIRST_CALLERS, best = 0; ; callers *= 2) {
    const rate = await measureRate(call, callers, 2 * timeoutMs);
    if (rate <= best) return best;
    best = rate;
  }
}

/** Keeps no record of a call, so that the heap shows only what the client holds. */
async function arrive(perMs: number, durationMs: number, start: () => void): Promise<void> {
  const startMs = performance.now();
  for (let count = 0; performance.now() < startMs + durationMs; await sleep(ARRIVAL_INTERVAL_MS))
    for (const dueCount = (performance.now() - startMs) * perMs; count < dueCount; count++) start();
}

async function runSpike(call: Call, capacity: number): Promise<string[]> {
  const counts = { calls: 0, unknown: 0, doneLately: 0 };
  const endMs = performance.now() + spikeMs;
  const heaps: string[] = [];
  const loopBefore = performance.eventLoopUtilization();
  for (let sample = 0; sample < HEAP_SAMPLES; sample++) {
    await arrive(Number(options.factor) * capacity, spikeMs / HEAP_SAMPLES, async () => {
      counts.calls++;
      const outcome = await call();
      const msToEnd = endMs - performance.now();
      if (outcome === 'OUTCOME_UNKNOWN') counts.unknown++;
      if (outcome === 'done' && 0 <= msToEnd && msToEnd < spikeMs / 2) counts.doneLately++;
    });
    heaps.push((process.memoryUsage().heapUsed / MIB).toFixed(0));
  }
  // Near 1, the figures show the limit of this process, and not that of the cluster.
  const { utilization } = performance.eventLoopUtilization(loopBefore);
  let recoveryMs = 0;
  const after: Promise<void>[] = [];
  const checkRecovery = async (madeMs: number) => {
    const isNormal = (await call()) === 'done' && performance.now() - madeMs < timeoutMs / 2;
    if (!isNormal) recoveryMs = Math.max(recoveryMs, madeMs - endMs);
  };
  await arrive(capacity / 2, 3 * timeoutMs, () => after.push(checkRecovery(performance.now())));
  await Promise.all(after);
  return [
    (counts.doneLately / (spikeMs / 2) / capacity).toFixed(2),
    `${((100 * counts.unknown) / counts.calls).toFixed(1)}%`,
    `${(recoveryMs / 1000).toFixed(1)} s`,
    heaps.join(', '),
    utilization.toFixed(2),
  ];
}

async function measure(cluster: Cluster, pattern: Pattern): Promise<unknown[]> {
  const open = () => connect({ nodes: cluster.addresses, discovery: false, timeoutMs });
  const first = open();
  const stores = [first, ...Array.from({ length: Number(options.clients) - 1 }, open)];
  const codeOf = (error: unknown) => (error instanceof RaftkvError ? error.code : Promise.reject(error));
  let index = 0;
  const call: Call = () => pattern(stores[++index % stores.length] ?? first, index).then(() => 'done', codeOf);
  const term = () => cluster.metric(1, 'raftkv_term');
  await first.set('page', PAGE);
  // Throttled nodes would take minutes to optimize their code. Also, leadership moves to the writer's node, which
  // would raise the capacity if it happened during the spike.
  await measureRate(call, WARM_UP_CALLERS, WARM_UP_MS);
  const held = await lock(first, 'lock', { ttlSeconds: 10 });
  const restore = await slowDown(cluster);
  const capacity = await measureCapacity(call);
  const [termBefore, connectionsBefore] = [await term(), connectionCount];
  const figures = await runSpike(call, capacity);
  const events = [
    connectionCount - connectionsBefore,
    (await term()) - termBefore,
    held.signal.aborted ? 'lost' : 'kept',
  ];
  await restore();
  await Promise.all(stores.map((store) => store.close()));
  return [Math.round(1000 * capacity), ...figures, ...events];
}

/** Returns the function that restores the cluster's speed. */
async function slowDown(cluster: Cluster): Promise<() => Promise<void>> {
  if (!options.throttle) {
    for (const { id } of cluster.nodes) cluster.delay(id, ROUND_TRIP_MS);
    return async () => {
      for (const { id } of cluster.nodes) cluster.delay(id, 0);
    };
  }
  const throttler = fork(
    new URL('./throttler.ts', import.meta.url),
    cluster.nodes.map(({ id }) => `${cluster.pid(id)}`),
  );
  await once(throttler, 'message');
  return async () => {
    throttler.disconnect();
    await once(throttler, 'exit');
  };
}

const HEAD = [
  'Call',
  'Capacity per second',
  'Goodput',
  'Unknown',
  'Recovery',
  'Heap, MiB',
  'Event loop utilization',
  'New connections',
  'Elections',
  'Lock',
];
for (const cells of [HEAD, HEAD.map(() => '---')]) console.log(`| ${cells.join(' | ')} |`);
// A round trip does not limit reads, and large values would saturate the relay first.
for (const name of options.only?.split(',') ??
  Object.keys(PATTERNS).filter((each) => options.throttle || !each.endsWith('20k'))) {
  const pattern = PATTERNS[name];
  if (pattern === undefined)
    throw new Error(`There is no pattern named ${name}. Use ${Object.keys(PATTERNS).join(', ')}.`);
  await withCluster({ quickElections: true, ...(options.throttle ? {} : RELAYED) }, async (cluster) => {
    await untilHighestLevel(cluster);
    console.log(`| ${[name, ...(await measure(cluster, pattern))].join(' | ')} |`);
  });
}
console.log(`\n- Hardware: ${describeMachine()}.\n- Node.js ${process.versions.node}.`);
