import { createHash } from 'node:crypto';
import { appendFileSync, mkdtempSync, readFileSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { afterAll, afterEach, beforeAll, expect, it, onTestFinished } from 'vitest';
import { highestSupportedLevel } from '../../src/base/versions.ts';
import type { connect } from '../../src/client/main.ts';
import { buildNextRelease, NEXT_VERSION } from '../releases/next.ts';
import { describeWriters, startWriters, type Writers } from '../releases/writers.ts';
import { builtRelease } from '../support/build-commit.ts';
import { type Cluster, showLogOfFailure, startCluster, until } from '../support/cluster.ts';
import { connect as connectPlain } from '../support/memcached-client.ts';
import { runCommand } from '../support/node-process.ts';
import { PASSWORD, USER } from '../support/secure-cluster.ts';
import { listFilesRecursively } from '../support/stored-data.ts';

/**
 * Tests upgrades with real binaries, as described in docs/guides/upgrading.md, between the earlier releases, the
 * current one and the next one.
 *
 * `RAFTKV_RUNS=10` repeats the upgrades that are visible to applications, each time with a new cluster, to measure the
 * pauses that they see.
 */
const runs = Array.from({ length: Number(process.env['RAFTKV_RUNS'] ?? 1) }, (_, i) => i + 1);
const ALL = [1, 2, 3];
/** The builds take minutes on a busy machine. */
const BUILDS_MS_MAX = 600_000;

/** 0.1.0. */
const FIRST_COMMIT = '06fd9c8';
/** 0.2.0, and the highest cluster level that it supports. */
const SECOND = { release: 'second', commit: '8078beaf', level: 5 } as const;
/** 0.3.0. */
const THIRD = { release: 'third', commit: '3b77787d', level: 6 } as const;
/** 0.4.0. */
const FOURTH = { release: 'fourth', commit: 'b8bb6808', level: 7 } as const;
/** 0.5.0. */
const FIFTH = { release: 'fifth', commit: 'aded300c', level: 7 } as const;
/** 0.6.0. */
const PREVIOUS = { release: 'previous', commit: '755a5bd4', level: 8 } as const;
/** The releases whose peer protocol version is still supported. */
const ROLLING = [SECOND, THIRD, FOURTH, FIFTH, PREVIOUS];

type Release = 'first' | (typeof ROLLING)[number]['release'] | 'this' | 'next';

let folder: string;
let cluster: Cluster;
let isSecure = false;
let writers: Writers | undefined;
/** The release that runs each node from its next start on. */
const releases = new Map<number, Release>();

showLogOfFailure(() => cluster);
beforeAll(async () => {
  folder = mkdtempSync(join(tmpdir(), 'raftkv-releases-'));
  const link = async (release: Release, commit: string) =>
    symlinkSync(await builtRelease(commit), join(folder, release));
  await Promise.all([
    link('first', FIRST_COMMIT),
    ...ROLLING.map(({ release, commit }) => link(release, commit)),
    buildNextRelease(join(folder, 'next')),
  ]);
}, BUILDS_MS_MAX);
afterEach(async () => {
  await writers?.stop().catch(() => {});
  await cluster?.stop();
});
afterAll(() => rmSync(folder, { recursive: true, force: true }));

/** Returns the binary of a release, or undefined for the current checkout. */
function programOf(release: Release): string | undefined {
  return release === 'this' ? undefined : join(folder, release, 'bin/raftkv.js');
}

async function startAll(release: Release, secure = false): Promise<void> {
  for (const id of ALL) releases.set(id, release);
  isSecure = secure;
  cluster = await startCluster({
    program: (id) => programOf(releases.get(id) ?? 'this'),
    quickElections: true,
    secure,
  });
  // Preload the commands. Loading them later would stall the writers, which share this process.
  for (const command of ['status', 'check']) await cluster.command(command);
}

/** Stops these nodes, and then starts them with another release. */
async function change(ids: readonly number[], release: Release): Promise<void> {
  const exits = await Promise.all(ids.map((id) => cluster.kill(id, 'SIGTERM')));
  expect(exits).toEqual(ids.map(() => 0));
  for (const id of ids) releases.set(id, release);
  await Promise.all(ids.map((id) => cluster.start(id)));
}

/**
 * Waits for what an operator checks before upgrading the next node, and verifies that all replicas have the same state.
 */
async function allWell(): Promise<void> {
  if (isSecure) return allWellExceptCertificates();
  for (const id of ALL) {
    const url = `http://127.0.0.1:${cluster.node(id).adminPort}/readyz`;
    await until(`node ${id} to be ready`, async () => (await fetch(url)).ok || undefined);
  }
  const isWell = async () => (await cluster.command('status', '--strict')).code === 0;
  await until('raftkv status --strict to succeed', async () => (await isWell()) || undefined);
  expect(await cluster.command('check')).toMatchObject({ code: 0 });
}

/** The certificates of a secure test cluster expire tomorrow, which is a health problem. */
async function allWellExceptCertificates(): Promise<void> {
  await until('raftkv status to report no other problem', async () => {
    const { code, stdout } = await cluster.command('status', '--json');
    const problems: string[] = JSON.parse(stdout).healthProblems;
    return (code === 0 && problems.every((problem) => /certificate.* expires/.test(problem))) || undefined;
  });
  expect(await cluster.command('check')).toMatchObject({ code: 0 });
}

/** Resolves when the node has logged a line with all of these parts, after the first `from` lines. */
async function logged(id: number, from: number, ...parts: string[]): Promise<void> {
  const isMeant = (line: string) => [`"node":${id},`, ...parts].every((part) => line.includes(part));
  await until(`node ${id} to log ${parts}`, async () => cluster.lines().slice(from).some(isMeant) || undefined);
}

/** Returns every file in the node's directory with its content, except the lock file, which each start recreates. */
function contentOf(id: number): string[] {
  const directory = cluster.directory(id);
  return listFilesRecursively(directory)
    .filter((file) => !file.startsWith(join(directory, 'LOCK')))
    .map((file) => `${file} ${createHash('sha256').update(readFileSync(file)).digest('hex')}`);
}

/** Expects the release to reject the node's data at startup, explain why, and leave the data unchanged. */
async function expectRefusal(id: number, release: Release, reason: string): Promise<void> {
  const before = contentOf(id);
  const from = cluster.lines().length;
  releases.set(id, release);
  await expect(cluster.start(id)).rejects.toThrow('ended (1)');
  await logged(id, from, reason);
  expect(contentOf(id)).toEqual(before);
}

/** Follows the steps of docs/guides/upgrading.md, one node at a time. */
async function upgrade(release: Release, ids = ALL): Promise<void> {
  for (const id of ids) {
    await writers?.progress();
    await change([id], release);
    await allWell();
  }
}

async function untilLevel(level: number): Promise<void> {
  for (const id of ALL) {
    await until(
      `node ${id} to be at level ${level}`,
      async () => (await cluster.status(id))?.level === level || undefined,
    );
  }
}

/** Stops the writers, and checks that each acknowledged write took effect exactly once. */
async function expectEveryWriteOnce(running: Writers): Promise<void> {
  await running.progress();
  await running.stop();
  console.log(`longest pauses: ${describeWriters(running)}`);
  expect(await running.lost()).toEqual([]);
  // A plain connection that was idle during a node's last 50 ms may lose the request that it sends next.
  const ofLibrary = running.all.filter(({ name }) => name.startsWith('library'));
  expect(ofLibrary.flatMap(({ unknown }) => unknown)).toEqual([]);
}

it.each(ROLLING.flatMap((from) => runs.map((run) => ({ ...from, run }))))(
  'a cluster on $commit is upgraded node by node, rolled back, and upgraded permanently (run $run)',
  async ({ release, commit, level }) => {
    await startAll(release);
    await untilLevel(level);
    const library = pathToFileURL(join(await builtRelease(commit), 'dist/library.js')).href;
    const released: { connect: typeof connect } = await import(library);
    // From 0.5.0, the mixes also cross the level at which the client starts to pipeline them.
    const withMixes = release === 'previous' || release === 'fifth';
    writers = await startWriters(cluster, { connectReleased: released.connect, withTransactions: true, withMixes });
    // Only consecutive releases are promised to work together, so one node is enough for the older ones.
    const rolledBack = release === 'previous' ? ALL : [1];
    await upgrade('this', rolledBack);
    await upgrade(release, rolledBack);
    await untilLevel(level);
    await upgrade('this');
    expect(await cluster.command('upgrade', 'finish')).toMatchObject({ code: 0 });
    await untilLevel(highestSupportedLevel());
    // A release that adds no level can always be rolled back. Either way, both libraries must fail over at this level.
    const canRollBack = highestSupportedLevel() === level;
    await upgrade(canRollBack ? release : 'this');
    await expectEveryWriteOnce(writers);
    await allWell();
    if (canRollBack) return;
    await cluster.kill(3, 'SIGTERM');
    await expectRefusal(3, release, `levels up to ${level}`);
    if (withMixes) await expectPipelinedMixes(3);
  },
);

/** A client that connected before the level rose has started to use sums and guards. */
async function expectPipelinedMixes(id: number): Promise<void> {
  const { stdout } = await runCommand(['log', 'dump', cluster.directory(id), '--json']);
  expect(['sumUp', 'guard'].filter((op) => !stdout.includes(`"op":"${op}"`))).toEqual([]);
}

it('a cluster with logins can be rolled back until the level rises, and then records authors and protects sessions', async () => {
  await startAll('second', true);
  await untilLevel(SECOND.level);
  appendFileSync(join(cluster.folder, 'passwords'), 'eve:other\n');
  const pem = (name: string) => readFileSync(join(cluster.folder, 'certs', name));
  const tls = { ca: pem('ca.crt'), cert: pem('client.crt'), key: pem('client.key') };
  const released: { connect: typeof connect } = await import(
    pathToFileURL(join(await builtRelease(SECOND.commit), 'dist/library.js')).href
  );
  const access = { tls, user: USER, password: PASSWORD };
  writers = await startWriters(cluster, { connectReleased: released.connect, withTransactions: true, access });
  const [, oldSession] = (await (await cluster.connect(1)).request('session\r\n')).split(' ');
  const resume = `session ${oldSession} 1\r\n`;

  await upgrade('this');
  expect((await cluster.command('status')).stdout).toContain('client sessions are unprotected');
  await upgrade('second', [1]);
  await upgrade('this', [1]);
  expect(await cluster.command('upgrade', 'finish')).toMatchObject({ code: 0 });
  await untilLevel(highestSupportedLevel());
  expect((await cluster.command('status')).stdout).not.toContain('unprotected');

  expect(await (await cluster.connect(1)).request(resume)).toBe(`OK ${oldSession} 0`);
  // The libraries must resume their sessions, which now have an owner, on other nodes.
  await upgrade('this');
  const eve = await connectPlain(cluster.node(2).clientPort, undefined, tls);
  onTestFinished(() => eve.destroy());
  expect(await eve.set('login', 'eve other')).toBe('STORED');
  expect(await eve.request(resume)).toBe('SERVER_ERROR session ended: nothing was changed');
  expect(await eve.set('note', 'x')).toBe('STORED');
  await expectEveryWriteOnce(writers);
  await allWell();

  await cluster.kill(2, 'SIGTERM');
  const { stdout } = await runCommand(['log', 'dump', cluster.directory(2), '--json']);
  const [before = '', after = ''] = stdout.split(new RegExp(`^.*"level":${highestSupportedLevel()}}$`, 'm'));
  const commandsIn = (text: string) =>
    text.split('\n').flatMap((line) => (line === '' ? [] : (JSON.parse(line).commands ?? [])));
  const write = { op: 'cas', key: 'library.released.cas' };
  expect(commandsIn(before)).toContainEqual(expect.objectContaining(write));
  expect(before).not.toContain('"author"');
  expect(commandsIn(after)).toContainEqual(expect.objectContaining({ ...write, author: USER }));
  expect(commandsIn(after)).toContainEqual({ op: 'set', key: 'note', valueBytes: 1, author: 'eve' });
});

it.each(runs)(
  'nodes upgrade to the next release one by one, and can roll back until the upgrade is finished (run %i)',
  async () => {
    await startAll('this');
    writers = await startWriters(cluster);
    await upgrade('next');
    await upgrade('this');
    await upgrade('next', [1, 2]);
    const early = await cluster.command('upgrade', 'finish');
    expect(early).toMatchObject({ code: 1, stderr: expect.stringContaining('node 3 runs an older version') });
    await upgrade('next', [3]);
    expect(await cluster.command('upgrade', 'finish')).toMatchObject({ code: 0 });
    await expectEveryWriteOnce(writers);
    await expectNewOperation(3);
    await expectNoWayBack(3);
    expect(await writers.lost()).toEqual([]);
  },
);

/** Since the level has risen, `incr` goes into the log as `count`. */
async function expectNewOperation(id: number): Promise<void> {
  await cluster.kill(id, 'SIGTERM');
  const { stdout } = await runCommand(['log', 'dump', cluster.directory(id)], [], programOf('next'));
  const [before = '', after = ''] = stdout.split(`raises the level of the cluster to ${NEXT_VERSION}`);
  expect(before).toContain('incr plain.incr');
  expect(before).not.toContain('count plain.incr');
  expect(after).toContain('count plain.incr');
}

/** A node that was stopped can't come back with an older release, neither with its data nor with an empty disk. */
async function expectNoWayBack(id: number): Promise<void> {
  const known = `this binary supports levels up to ${highestSupportedLevel()}; nothing was changed`;
  await expectRefusal(id, 'this', `the log requires cluster level ${NEXT_VERSION}; ${known}`);
  releases.set(id, 'next');
  await cluster.start(id);
  await allWell();
  await cluster.kill(id, 'SIGTERM');
  rmSync(cluster.directory(id), { recursive: true });
  const from = cluster.lines().length;
  releases.set(id, 'this');
  await cluster.start(id);
  for (const each of ALL)
    await logged(each, from, 'PEER_REFUSED', `the cluster has been upgraded to level ${NEXT_VERSION}`);
  await change([id], 'next');
  await allWell();
}

it.each(runs)(
  'the first release is upgraded with a full stop, and can be rolled back to until the upgrade is finished (run %i)',
  async () => {
    await startAll('first');
    writers = await startWriters(cluster);
    await writers.progress();
    await change(ALL, 'this');
    await writers.progress();
    await writers.stop();
    console.log(`without service: ${describeWriters(writers)}`);
    await allWell();
    expect(await writers.lost()).toEqual([]);
    await change(ALL, 'first');
    await allWell();
    expect(await writers.lost()).toEqual([]);
    await change(ALL, 'this');
    await allWell();
    expect(await cluster.command('upgrade', 'finish')).toMatchObject({ code: 0 });
    await cluster.kill(3, 'SIGTERM');
    await expectRefusal(3, 'first', 'the log entry at byte 0 is of no known kind');
    releases.set(3, 'this');
    await cluster.start(3);
    await allWell();
    expect(await writers.lost()).toEqual([]);
  },
);

it('a node left running the first release is rejected and does no harm', async () => {
  await startAll('first');
  const from = cluster.lines().length;
  await change([1, 2], 'this');
  await Promise.all([1, 2].map((id) => cluster.serving(id)));
  const { term } = (await cluster.status(1)) ?? {};
  for (const id of ALL) await logged(id, from, 'PEER_REFUSED', 'but node 3 speaks only version 4');
  for (const id of [1, 2]) {
    const client = await cluster.connect(id);
    expect(await client.set(`by${id}`, 'x')).toBe('STORED');
  }
  expect(await cluster.status(1)).toMatchObject({ term });
  await change([3], 'this');
  await allWell();
  const client = await cluster.connect(3);
  expect(await Promise.all([1, 2].map((id) => client.get(`by${id}`)))).toEqual(['x', 'x']);
});
