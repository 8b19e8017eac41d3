/** Every kind of client shares one lock, with TLS and passwords, while the nodes fail and change their version. */
import { execFileSync } from 'node:child_process';
import { appendFileSync, copyFileSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import { afterAll, expect, it, onTestFinished } from 'vitest';
import * as current from '../../src/library/main.ts';
import { builtRelease } from '../support/build-commit.ts';
import { type Cluster, showLogOfFailure, startCluster, until, untilHighestLevel } from '../support/cluster.ts';
import type { MemcachedClient } from '../support/memcached-client.ts';
import { hasPython, PYTHON_TLS, runPython } from '../support/python.ts';
import { Random } from '../support/random.ts';
import { LAST_RELEASE, requireCommit } from '../support/releases.ts';
import { PASSWORD, USER } from '../support/secure-cluster.ts';
import { SEED } from '../support/seed.ts';

const random = new Random(SEED);

const KILLS = 10;
const TTL_SECONDS = 60;
/** A request that an isolated node has held back can take the lock for nobody, until it expires. */
const TIMEOUT_MS = 3 * TTL_SECONDS * 1000;
const NODE_TIMEOUT_MS = 5_000;

let cluster: Cluster;
/** The nodes that run this version. */
const upgraded = new Set<number>();
const stopping = new AbortController();
showLogOfFailure(() => cluster);
afterAll(() => cluster?.stop());

/** All clients append to one file, whose order shows an overlap without trusting the store or a clock. */
const record = (line: string): void => appendFileSync(join(cluster.folder, 'journal'), `${line}\n`);
const journal = (): string[] => readFileSync(join(cluster.folder, 'journal'), 'utf8').split('\n').slice(0, -1);
const turnsOf = (name: string): number => journal().filter((line) => line.startsWith(`exit ${name} `)).length;

function clientOf(library: typeof current): current.RaftkvClient {
  const pem = (name: string): Buffer => readFileSync(join(cluster.folder, 'certs', name));
  const tls = { ca: pem('ca.crt'), cert: pem('client.crt'), key: pem('client.key') };
  const store = library.connect({
    nodes: cluster.addresses,
    user: USER,
    password: PASSWORD,
    tls,
    timeoutMs: TIMEOUT_MS,
  });
  onTestFinished(() => store.close());
  return store;
}

async function runLibrary(name: string, library: typeof current): Promise<void> {
  const store = clientOf(library);
  while (!stopping.signal.aborted) {
    const held = await library.lock(store, 'lock', { ttlSeconds: TTL_SECONDS });
    record(`enter ${name} ${held.token}`);
    await store.set('count', `${Number(await store.get('count')) + 1}`);
    record(`exit ${name} ${held.token}`);
    await held.release();
  }
}

async function runExample(name: string, module: string): Promise<void> {
  const nodes = JSON.stringify(cluster.nodes.map(({ host, httpPort }) => `${host}:${httpPort}`));
  const code = `${PYTHON_TLS}
import select, sys, ${module}
store = ${module}.Store(${nodes}, tls=tls, user='${USER}', password='${PASSWORD}', timeout=${TIMEOUT_MS / 1000})
journal = open('journal', 'a', buffering=1)
while not select.select([sys.stdin], [], [], 0)[0]:
    with store.lock('lock', ttl=${TTL_SECONDS}) as held:
        journal.write(f'enter ${name} {held.token}\\n')
        store.set('count', str(int(store.get('count').value) + 1))
        journal.write(f'exit ${name} {held.token}\\n')`;
  const running = runPython(code, cluster.folder);
  stopping.signal.addEventListener('abort', () => running.child.stdin?.end());
  expect((await running).stderr).toBe('');
}

/** Sends what a user would type into telnet, which itself has no TLS. */
async function runTextClient(name: string, option: (waitedMs: number) => string): Promise<void> {
  let connection: MemcachedClient | undefined;
  const attempt = async (request: string): Promise<string | undefined> => {
    connection ??= await cluster.connect(random.pick([1, 2, 3])).catch(() => undefined);
    const replied = connection?.request(`${request}\r\n`, request.startsWith('gets') ? 'block' : 'line');
    const reply = await Promise.race([replied, setTimeout(NODE_TIMEOUT_MS, undefined, { ref: false })]).catch(
      () => undefined,
    );
    if (reply !== undefined && !reply.includes('ERROR')) return reply;
    connection?.destroy();
    connection = undefined;
    return undefined;
  };
  const send = (request: string): Promise<string> => until(request, () => attempt(request), TIMEOUT_MS);
  const read = async (key: string): Promise<string[]> =>
    /(\d+)\r\n(.*)\r\n/.exec(await send(`gets ${key}`))?.slice(1) ?? [];
  const add = (suffix: string): string => `add lock 0 ${TTL_SECONDS} ${name.length}${suffix}\r\n${name}`;

  while (!stopping.signal.aborted) {
    const sinceMs = performance.now();
    const acquire = async (): Promise<string | undefined> => {
      if ((await attempt(add(option(Math.floor(performance.now() - sinceMs))))) === undefined) await send(add(''));
      const [cas, holder] = await read('lock');
      return holder === name ? cas : undefined;
    };
    const token = await until(`${name} to get the lock`, acquire, TIMEOUT_MS);
    record(`enter ${name} ${token}`);
    const [cas, count] = await read('count');
    const next = `${Number(count) + 1}`;
    await send(`cas count 0 0 ${next.length} ${cas}\r\n${next}`);
    record(`exit ${name} ${token}`);
    await send(`md lock C${token}`);
  }
}

/** Fails if a client starves. Two turns prove that one has started after this call. */
async function untilAllAdvance(names: readonly string[], phase: string): Promise<void> {
  const before = names.map((name) => [name, turnsOf(name)] as const);
  try {
    for (const [name, turns] of before) {
      await until(`${name} to get turns (${phase})`, async () => turnsOf(name) >= turns + 2 || undefined, TIMEOUT_MS);
    }
  } finally {
    // After a failure, this tells one starving client from a lock that nobody gets.
    console.info(`${phase}: ${before.map(([name, turns]) => `${name} ${turnsOf(name) - turns}`).join(', ')}`);
  }
}

async function injectFaults(names: readonly string[]): Promise<void> {
  const restartEach = async (phase: string, changeVersion: (id: number) => void): Promise<void> => {
    // With the leader last, the upgrade has new nodes under an old leader, and the rollback the opposite.
    const leader = await cluster.leader();
    for (const id of [...cluster.running().filter((other) => other !== leader), leader]) {
      changeVersion(id);
      await cluster.kill(id, 'SIGTERM');
      await cluster.heal();
      await untilAllAdvance(names, `${phase} of node ${id}`);
    }
  };
  await untilAllAdvance(names, 'old nodes');
  await restartEach('upgrade', (id) => upgraded.add(id));
  for (let kill = 1; kill <= KILLS; kill++) {
    await cluster.kill(kill % 2 === 1 ? await cluster.leader() : 1 + (kill % 3));
    await untilAllAdvance(names, `kill ${kill}`);
    await cluster.heal();
  }
  cluster.isolate(await cluster.leader());
  await untilAllAdvance(names, 'isolated leader');
  cluster.reunite();
  await restartEach('rollback', (id) => upgraded.delete(id));
}

it.skipIf(!hasPython)(
  'no two clients overlap and none starves in an upgrade, kills, a partition and a rollback',
  async () => {
    const folder = await builtRelease(LAST_RELEASE.version);
    const released: typeof current = await import(pathToFileURL(join(folder, 'dist/library.js')).href);
    const program = (id: number): string | undefined => (upgraded.has(id) ? undefined : join(folder, 'bin/raftkv.js'));
    cluster = await startCluster({ secure: true, partitionable: true, httpOrigins: [], program });
    await untilHighestLevel(cluster, LAST_RELEASE.level);
    const file = `${requireCommit(LAST_RELEASE.version)}:examples/raftkv.py`;
    writeFileSync(
      join(cluster.folder, 'released.py'),
      execFileSync('git', ['show', file], { cwd: import.meta.dirname }),
    );
    copyFileSync(join(import.meta.dirname, '../../examples/raftkv.py'), join(cluster.folder, 'current.py'));
    writeFileSync(join(cluster.folder, 'journal'), '');
    await clientOf(current).set('count', '0');

    const clients: Record<string, (name: string) => Promise<void>> = {
      telnet: (name) => runTextClient(name, (waitedMs) => ` wait=2000,${waitedMs}`),
      poller: (name) => runTextClient(name, () => ''),
      node: (name) => runLibrary(name, current),
      releasedNode: (name) => runLibrary(name, released),
      python: (name) => runExample(name, 'current'),
      releasedPython: (name) => runExample(name, 'released'),
    };
    const faults = injectFaults(Object.keys(clients)).finally(() => stopping.abort());
    await Promise.all([faults, ...Object.entries(clients).map(([name, run]) => run(name))]);

    const entries = journal().filter((line) => line.startsWith('enter'));
    expect(journal()).toEqual(entries.flatMap((line) => [line, line.replace('enter', 'exit')]));
    const tokens = entries.map((line) => Number(line.split(' ')[2]));
    expect(tokens).toEqual([...new Set(tokens)].sort((a, b) => a - b));
    expect(await clientOf(current).get('count')).toBe(`${entries.length}`);
    console.info(
      `total: ${Object.keys(clients)
        .map((name) => `${name} ${turnsOf(name)}`)
        .join(', ')}`,
    );
  },
);
