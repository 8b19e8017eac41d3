/** Processes share requests and periodic jobs, with TLS and passwords, while leaders are killed. */
import { execFileSync, fork } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { connect, type RaftkvClient } from '../../src/library/main.ts';
import { builtRelease } from '../support/build-commit.ts';
import { type Cluster, showLogOfFailure, startCluster, until, untilHighestLevel } from '../support/cluster.ts';
import { requireCommit } from '../support/releases.ts';
import { PASSWORD, USER } from '../support/secure-cluster.ts';
import type { Command, Run } from './shop-server.ts';

/** The last release whose users copied these functions. */
const RECIPES_RELEASE = '4.0.0';
const ROOT = join(import.meta.dirname, '../..');
const TAKEOVERS = 4;
/** So long that a server keeps the job until it is stopped, even on a busy machine. */
const LOCK_TTL_SECONDS = 60;
const TIMEOUT_MS = 3 * LOCK_TTL_SECONDS * 1000;

let cluster: Cluster;
let store: RaftkvClient;
showLogOfFailure(() => cluster);
beforeAll(async () => {
  cluster = await startCluster({ secure: true });
  await untilHighestLevel(cluster);
  store = connect(connectionOptions());
});
afterAll(async () => {
  await store?.close();
  await cluster?.stop();
});

function connectionOptions() {
  const pem = (name: string) => readFileSync(join(cluster.folder, 'certs', name), 'utf8');
  const tls = { ca: pem('ca.crt'), cert: pem('client.crt'), key: pem('client.key') };
  return { nodes: cluster.addresses, user: USER, password: PASSWORD, tls, timeoutMs: TIMEOUT_MS };
}

interface Server {
  readonly name: string;
  readonly periodMs: number;
  send(command: Command): Promise<unknown>;
}

/** Returns the path of the copy, whose import of `raftkv` finds the library in `release`. */
function copyRecipes(release: string): string {
  const folder = join(cluster.folder, 'application');
  mkdirSync(join(folder, 'node_modules'), { recursive: true });
  symlinkSync(release, join(folder, 'node_modules/raftkv'), 'junction');
  const source = `${requireCommit(RECIPES_RELEASE)}:examples/recipes.js`;
  writeFileSync(join(folder, 'recipes.mjs'), execFileSync('git', ['show', source], { cwd: ROOT }));
  return join(folder, 'recipes.mjs');
}

async function startServer(name: string, periodMs: number, release?: string): Promise<Server> {
  const child = fork(join(import.meta.dirname, 'shop-server.ts'), {
    execArgv: ['--import', 'tsx'],
    serialization: 'advanced',
  });
  const exited = once(child, 'exit');
  onTestFinished(async () => {
    child.kill('SIGKILL');
    await exited;
  });
  const pending: ((result: unknown) => void)[] = [];
  child.on('message', ([tag, result]: [number, unknown]) => pending[tag]?.(result));
  const send = (command: Command) =>
    Promise.race([
      new Promise((resolve) => child.send([pending.push(resolve) - 1, command], () => {})),
      exited.then(() => Promise.reject(new Error(`the server ${name} has exited`))),
    ]);
  const settings = {
    name,
    libraryUrl: pathToFileURL(join(release ?? ROOT, 'dist/library.js')).href,
    recipesUrl: release && pathToFileURL(copyRecipes(release)).href,
    connection: connectionOptions(),
    lockTtlSeconds: LOCK_TTL_SECONDS,
  };
  await send({ kind: 'connect', settings });
  return { name, periodMs, send };
}

const runsOf = async (job: string) => (await store.getJson<Run[]>(job)) ?? [];

function multiplesOf(periodMs: number, afterMs: number, untilMs: number): number[] {
  const first = Math.floor(afterMs / periodMs) + 1;
  return Array.from({ length: Math.floor(untilMs / periodMs) - first + 1 }, (_, i) => (first + i) * periodMs);
}

/** A time during which one server is known to have had the job. */
interface Term {
  readonly periodMs: number;
  readonly afterMs: number;
  readonly untilMs: number;
}

/** The servers take the job over from each other, and the cluster's leader is killed once in each term. */
async function takeTurns(job: string, first: Server, second: Server): Promise<Term[]> {
  const start = ({ send, periodMs }: Server) => send({ kind: 'startJob', job, periodMs });
  const untilRun = ({ name }: Server, afterMs: number) => {
    const find = async () => (await runsOf(job)).find(({ server, dueMs }) => server === name && dueMs > afterMs);
    return until(`a run on the server ${name}`, find, TIMEOUT_MS);
  };
  const terms: Term[] = [];
  await start(first);
  for (let [active, standby] = [first, second]; terms.length <= TAKEOVERS; [active, standby] = [standby, active]) {
    await untilRun(active, terms.at(-1)?.untilMs ?? 0);
    const afterMs = Date.now();
    await start(standby);
    await cluster.kill(await cluster.leader());
    await cluster.heal();
    const { dueMs } = await untilRun(active, Date.now());
    // A successor with a shorter period must not make up its runs for this time.
    await setTimeout(active.periodMs / 2);
    // And one with a longer period makes up only its own runs, so the term ends with a run that has been seen.
    terms.push({
      periodMs: active.periodMs,
      afterMs,
      untilMs: standby.periodMs > active.periodMs ? dueMs : Date.now(),
    });
    await active.send({ kind: 'stopJob' });
    if (terms.length <= TAKEOVERS) continue;
    await untilRun(standby, Date.now());
    await standby.send({ kind: 'stopJob' });
  }
  return terms;
}

it("4.0.0's recipes and the library commit each request and each period once, and return the same results", async () => {
  const periodMs = 200;
  const [copy, library] = await Promise.all([
    startServer('copy', periodMs, await builtRelease(RECIPES_RELEASE)),
    startServer('library', periodMs),
  ]);
  let orderCount = 0;
  let isRunning = true;

  const order = async (id: number) => {
    await store.set(`credit:${id}`, '100');
    const sendTwice = async ({ send }: Server) => {
      const command = { kind: 'order', id, amount: 30 } as const;
      return [await send(command), await send(command)];
    };
    const [first, second] = id % 2 === 0 ? [copy, library] : [library, copy];
    const isRace = id % 4 < 2;
    const results = isRace
      ? (await Promise.all([sendTwice(first), sendTwice(second)])).flat()
      : [...(await sendTwice(first)), ...(await sendTwice(second))];
    const server = isRace ? expect.any(String) : first.name;
    const receipt = { server, ticket: expect.any(Number), date: new Date(id).toISOString() };
    expect(results[0], `order ${id}`).toEqual({ receipt, balance: 70n });
    expect(results, `order ${id}`).toEqual(results.map(() => results[0]));
  };
  const keepOrdering = async () => {
    while (isRunning || orderCount < 4) await order(orderCount++);
  };
  await Promise.all([
    takeTurns('invoices', copy, library).finally(() => (isRunning = false)),
    ...Array.from({ length: 4 }, keepOrdering),
  ]);

  const valuesOf = async (prefix: string) => {
    const values: string[] = [];
    for await (const [, { value }] of store.entries(prefix)) values.push(`${value}`);
    return values;
  };
  expect(await valuesOf('commits:')).toEqual(Array(orderCount).fill('1'));
  expect(await valuesOf('credit:')).toEqual(Array(orderCount).fill('70'));
  expect(await store.get('tickets')).toBe(`${orderCount}`);
  const dues = (await runsOf('invoices')).map(({ dueMs }) => dueMs);
  expect(dues).toEqual(multiplesOf(periodMs, Math.min(...dues) - 1, Math.max(...dues)));
});

it('servers with different periods take over without losing, repeating or inventing a run', async () => {
  const [slow, fast] = await Promise.all([startServer('slow', 600), startServer('fast', 100)]);
  const terms = await takeTurns('reports', slow, fast);

  const dues = (await runsOf('reports')).map(({ dueMs }) => dueMs);
  expect(dues).toEqual([...new Set(dues)].sort((a, b) => a - b));
  for (const { periodMs, afterMs, untilMs } of terms)
    expect(dues.filter((dueMs) => dueMs > afterMs && dueMs <= untilMs)).toEqual(
      multiplesOf(periodMs, afterMs, untilMs),
    );
  // These are due with either period, even during a takeover.
  const common = multiplesOf(slow.periodMs, Math.min(...dues) - 1, Math.max(...dues));
  expect(dues.filter((dueMs) => dueMs % slow.periodMs === 0)).toEqual(common);
});
