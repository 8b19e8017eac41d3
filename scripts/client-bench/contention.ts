/**
 * Counts the writes that contended locks, parallel updates and renewals cost, on a three-node cluster of this checkout.
 * Each argument is a built checkout whose client library is measured; the default is this one.
 *
 *   npx tsx test/support/build-commit.ts 8078beaf /tmp/raftkv-0.2.0
 *   npm run build && npx tsx scripts/client-bench/contention.ts /tmp/raftkv-0.2.0 .
 *
 * The counts are the nodes' `raftkv_proposals_applied_total`, so they include the writes that open sessions.
 */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import type * as raftkv from '../../src/library/main.ts';

type Library = typeof raftkv;

interface Target {
  readonly library: Library;
  /** The URL of the library, for child processes. */
  readonly url: string;
  readonly nodes: readonly string[];
  readonly key: string;
}

const WAITERS = 200;
const PROCESSES = 20;
const UPDATES = 100;
const HOLDS = 10;
const HOLD_TTL_SECONDS = 10;
/** Ends between the third and the fourth renewal. */
const HOLD_SECONDS = 9;

/** The program of a child process. It starts when its parent says so, so that all processes compete at once. */
const LOCK_WORKER = `
  const [url, key, count, ...nodes] = process.argv.slice(2);
  const { connect, lock } = await import(url);
  const client = connect({ nodes });
  await client.get(key);
  process.send('ready');
  await new Promise((resolve) => process.once('message', resolve));
  const take = async () => (await lock(client, key, { ttlSeconds: 10 })).release();
  await Promise.all(Array.from({ length: Number(count) }, take));
  client.close();
  process.disconnect();`;

/** Each scenario may return a second figure. */
const SCENARIOS: Record<string, (target: Target) => Promise<string>> = {
  [`${WAITERS} lock waiters, 1 process`]: (target) => contendForLock(target, 1),
  [`${WAITERS} lock waiters, ${PROCESSES} processes`]: (target) => contendForLock(target, PROCESSES),
  [`${UPDATES} parallel updates`]: updateInParallel,
  [`${HOLDS} holds for ${HOLD_SECONDS} s`]: renewHolds,
};

async function contendForLock({ url, nodes, key }: Target, processes: number): Promise<string> {
  const execArgv = ['--input-type=module', '--eval', LOCK_WORKER];
  const args = [url, key, `${WAITERS / processes}`, ...nodes];
  const workers = Array.from({ length: processes }, () => fork('worker', args, { execArgv }));
  const finished = Promise.all(
    workers.map(async (worker) => {
      const [code] = await once(worker, 'exit');
      if (code !== 0) throw new Error(`a worker exited with code ${code}`);
    }),
  );
  try {
    await Promise.race([finished, Promise.all(workers.map((worker) => once(worker, 'message')))]);
    for (const worker of workers) worker.send('start');
    await finished;
    return '';
  } finally {
    for (const worker of workers) worker.kill();
  }
}

async function updateInParallel({ library, nodes, key }: Target): Promise<string> {
  const client = library.connect({ nodes, timeoutMs: Number.POSITIVE_INFINITY });
  let attempts = 0;
  const increment = (text: string | null) => {
    attempts++;
    return `${Number(text) + 1}`;
  };
  await Promise.all(Array.from({ length: UPDATES }, () => client.update(key, increment)));
  await client.close();
  return `${attempts} attempts`;
}

async function renewHolds({ library, nodes, key }: Target): Promise<string> {
  const client = library.connect({ nodes });
  const options = { ttlSeconds: HOLD_TTL_SECONDS };
  const holds = await Promise.all(
    Array.from({ length: HOLDS }, (_, i) => library.hold(client, `${key}:${i}`, 'x', options)),
  );
  const signal = AbortSignal.timeout(HOLD_SECONDS * 1000);
  // The first iteration has all items.
  let changed = -HOLDS;
  for await (const changes of await client.follow(`${key}:`, { signal })) changed += changes.size;
  await Promise.all(holds.map((held) => held.release()));
  await client.close();
  return `${changed} changes seen by a subscriber`;
}

async function countWrites(configFile: string): Promise<number> {
  // Lets the clients of the last scenario end their sessions.
  await setTimeout(500);
  const { nodes }: { nodes: { host: string; adminPort: number }[] } = JSON.parse(readFileSync(configFile, 'utf8'));
  let writes = 0;
  for (const { host, adminPort } of nodes) {
    const metrics = await (await fetch(`http://${host}:${adminPort}/metrics`)).text();
    writes += Number(/^raftkv_proposals_applied_total\S* (\d+)$/m.exec(metrics)?.[1]);
  }
  return writes;
}

const urlOf = (checkout: string) => pathToFileURL(resolve(checkout, 'dist/library.js')).href;

const root = resolve(import.meta.dirname, '../..');
const checkouts = process.argv.length > 2 ? process.argv.slice(2) : [root];
const { startCluster }: Library = await import(urlOf(root));
const cluster = await startCluster();
try {
  for (const [run, checkout] of checkouts.entries()) {
    console.log(checkout);
    const url = urlOf(checkout);
    const library: Library = await import(url);
    for (const [index, [name, scenario]] of Object.entries(SCENARIOS).entries()) {
      const before = await countWrites(cluster.configFile);
      const detail = await scenario({ library, url, nodes: cluster.addresses, key: `run${run}:scenario${index}` });
      const writes = (await countWrites(cluster.configFile)) - before;
      console.log(`  ${name.padEnd(32)} ${`${writes}`.padStart(6)} writes  ${detail}`.trimEnd());
    }
  }
} finally {
  await cluster.close();
}
