/**
 * Measures what a Node.js application gets through each store's client, and prints the table of
 * docs/reference/benchmarks.md, "Applications". Progress goes to stderr.
 */
import { equal, ok } from 'node:assert/strict';
import { parseArgs } from 'node:util';
import { percentile, residentBytes } from '../../../test/support/stored-data.ts';
import { MIB } from '../benchmark.ts';
import { formatRates, formatReport, type Settings } from '../compare/report.ts';
import { measureInTurns } from '../compare/rounds.ts';
import {
  CHARGING,
  COUNTER,
  COUNTER_START,
  type Operations,
  PATTERNS,
  type Pattern,
  type Store,
  VALUE,
} from './patterns.ts';
import { startRaftkvStore } from './raftkv.ts';
import { startRedisStores } from './redis.ts';

interface Round {
  readonly perSecond: number;
  readonly latenciesMs: readonly number[];
}

const LATENCY_FORMAT = new Intl.NumberFormat('en-US', { maximumSignificantDigits: 2 });

const { quick } = parseArgs({ args: process.argv.slice(3), options: { quick: { type: 'boolean' } } }).values;
const settings: Settings = { rounds: quick ? 1 : 6, seconds: quick ? 0.02 : 1, valueBytes: VALUE.length };

function clientAt({ clients }: Store, index: number): Operations {
  const client = clients[index % clients.length];
  ok(client);
  return client;
}

/** `round` selects the first caller's client, so that a single caller does not depend on where the leader is. */
async function measure(store: Store, pattern: Pattern, round: number): Promise<Round> {
  await clientAt(store, round).set(COUNTER, `${COUNTER_START}`);
  const latenciesMs: number[] = [];
  const startMs = performance.now();
  const endMs = startMs + settings.seconds * 1000;
  const runCaller = async (client: Operations, key: string) => {
    do {
      const calledMs = performance.now();
      await pattern.call(client, key);
      latenciesMs.push(performance.now() - calledMs);
    } while (performance.now() < endMs);
  };
  await Promise.all(
    Array.from({ length: pattern.callers }, (_, i) => runCaller(clientAt(store, round + i), `item:${i}`)),
  );
  const perSecond = (1000 * latenciesMs.length) / (performance.now() - startMs);
  const count = Math.abs(Number(await clientAt(store, round).get(COUNTER)) - COUNTER_START);
  if (pattern.counts) equal(count, latenciesMs.length, `${store.name} counted ${count} of ${latenciesMs.length} calls`);
  return { perSecond, latenciesMs };
}

function formatCell(rounds: readonly Round[]): string {
  const p99sMs = rounds.map(({ latenciesMs }) => percentile(latenciesMs, 0.99));
  const p99Ms = LATENCY_FORMAT.format(percentile(p99sMs, 0.5));
  return `${formatRates(rounds.map(({ perSecond }) => perSecond))}<br>${p99Ms} ms`;
}

async function measureRow(stores: readonly Store[], pattern: Pattern): Promise<string[]> {
  const label = `${pattern.label}, ${pattern.callers} ${pattern.callers === 1 ? 'caller' : 'callers'}`;
  console.error(`Measuring ${label}`);
  const columns = await measureInTurns(stores, settings.rounds, (store, round) => measure(store, pattern, round));
  return [label, ...columns.map(formatCell)];
}

const stores = [await startRaftkvStore(), ...(await startRedisStores())];
console.error('Warming up');
for (const store of stores) for (const pattern of PATTERNS) await measure(store, pattern, 0);
const rows: string[][] = [];
for (const pattern of PATTERNS) rows.push(await measureRow(stores, pattern));
const memory = stores.map(({ pids }) => `${Math.round(Math.max(...pids.map(residentBytes)) / MIB)} MiB`);
rows.push(await measureRow(stores, CHARGING), ['Resident memory of the largest node, before charging', ...memory]);
console.log(formatReport('Operations per second, and p99', stores, rows, settings));
// The servers would keep the event loop alive. Exiting stops them.
process.exit();
