/**
 * Lets separate clients contend for one lock or key, beside the `etcd` in PATH if there is one, and prints the table of
 * docs/reference/benchmarks.md, "Contention".
 */
import { equal } from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { describeMachine, formatMedian, formatRates } from '../compare/report.ts';
import { measureInTurns } from '../compare/rounds.ts';
import { type System, startEtcd, startRaftkv } from '../compare/systems.ts';
import { type Contender, connectEtcd, connectRaftkv } from './contenders.ts';

const { quick } = parseArgs({ args: process.argv.slice(3), options: { quick: { type: 'boolean' } } }).values;
const ROUNDS = quick ? 1 : 6;
const ROUND_MS = quick ? 20 : 3000;
/** A contended lock changes hands so rarely that one round is not enough for V8 to optimize its code. */
const WARM_UP_ROUNDS = quick ? 0 : 5;
const CLIENT_COUNTS = quick ? [8] : [8, 64];
const HOLD_MS = 1;
/** Lasts for any round. */
const STOCK = 1_000_000_000;

interface Workload {
  call(client: Contender): Promise<unknown>;
  /** How many calls have taken effect. */
  count(client: Contender): Promise<number>;
}

function lockWorkload(key: string): Workload {
  let count = 0;
  // Two holders at a time would lose an increment.
  const work = async () => {
    count = await sleep(HOLD_MS, count + 1);
  };
  return { call: (client) => client.withLock(key, work), count: async () => count };
}

const WORKLOADS: Readonly<Record<string, (key: string) => Workload>> = {
  'One lock': lockWorkload,
  '`update` of one key': (key) => ({ call: (client) => client.update(key), count: (client) => client.read(key) }),
  'Selling one product': (key) => ({ call: (client) => client.sell(key, STOCK), count: (client) => client.read(key) }),
};

type Store = System & { connect(port: number): Promise<Contender> };
type Round = Record<'perSecond' | 'longestMs', number>;

async function measure({ connect, native: { ports } }: Store, clientCount: number, workload: Workload): Promise<Round> {
  const clients = await Promise.all(
    Array.from({ length: clientCount }, (_, i) => connect(ports[i % ports.length] ?? 0)),
  );
  const calls: { durationMs: number; isInTime: boolean }[] = [];
  const endMs = performance.now() + ROUND_MS;
  const runClient = async (client: Contender) => {
    for (let startMs = performance.now(); startMs < endMs; startMs = performance.now()) {
      await workload.call(client);
      calls.push({ durationMs: performance.now() - startMs, isInTime: performance.now() <= endMs });
    }
  };
  await Promise.all(clients.map(runClient));
  for (const count of await Promise.all(clients.map(workload.count))) equal(count, calls.length);
  await Promise.all(clients.map((client) => client.close()));
  return {
    perSecond: (1000 * calls.filter(({ isInTime }) => isInTime).length) / ROUND_MS,
    longestMs: Math.max(...calls.map(({ durationMs }) => durationMs)),
  };
}

function formatCell(rounds: readonly Round[]): string {
  const longestMs = formatMedian(rounds.map((round) => Math.round(round.longestMs)));
  return `${formatRates(rounds.map(({ perSecond }) => perSecond))}<br>${longestMs} ms`;
}

const stores: Store[] = [{ ...(await startRaftkv()), connect: connectRaftkv }];
await startEtcd().then(
  (etcd) => stores.push({ ...etcd, connect: connectEtcd }),
  (error) => console.error(`Measuring without etcd: ${error.message}`),
);
await measureInTurns(stores, WARM_UP_ROUNDS, (store) =>
  measure(store, Math.min(...CLIENT_COUNTS), lockWorkload(randomUUID())),
);
const printRow = (...cells: string[]) => console.log(`| ${cells.join(' | ')} |`);
printRow('Operations per second, and the longest call', ...stores.map(({ name }) => name));
printRow('---', ...stores.map(() => '---:'));
for (const [label, createWorkload] of Object.entries(WORKLOADS)) {
  for (const clientCount of CLIENT_COUNTS) {
    const columns = await measureInTurns(stores, ROUNDS, (store) =>
      measure(store, clientCount, createWorkload(randomUUID())),
    );
    printRow(`${label}, ${clientCount} clients`, ...columns.map(formatCell));
  }
}
console.log(
  `\n- Method: median and range of ${ROUNDS} rounds of ${ROUND_MS / 1000} s.\n- Hardware: ${describeMachine()}.`,
);
console.log(`- Versions: ${stores.map(({ name, version }) => `${name} ${version}`).join(', ')}.`);
// The servers would keep the event loop alive. Exiting stops them.
process.exit();
