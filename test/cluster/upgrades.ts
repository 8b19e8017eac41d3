import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, expect } from 'vitest';
import { describeWriters, startWriters, type Writers } from '../releases/writers.ts';
import { builtRelease } from '../support/build-commit.ts';
import { type Cluster, showLogOfFailure, startCluster, until } from '../support/cluster.ts';
import type { Version } from '../support/releases.ts';
import { listFilesRecursively } from '../support/stored-data.ts';

/**
 * The steps of docs/guides/upgrading.md, for the `upgrades*.test.ts` files, which run them with real binaries.
 *
 * `RAFTKV_RUNS=10` repeats the upgrades that are visible to applications, each time with a new cluster, to measure the
 * pauses that they see.
 */
export const runs = Array.from({ length: Number(process.env['RAFTKV_RUNS'] ?? 1) }, (_, i) => i + 1);
export const ALL = [1, 2, 3];

type Build = Version | 'this' | 'next';

/** The cluster of the running test. */
export let cluster: Cluster;
let isSecure = false;
let writers: Writers | undefined;
/** The release that runs each node from its next start on. */
const releases = new Map<number, Build>();
/** The directory of each build, except for the current checkout. */
export const builds = new Map<Build, string>();

export function cleanUpAfterEachTest(): void {
  showLogOfFailure(() => cluster);
  afterEach(async () => {
    await writers?.stop().catch(() => {});
    await cluster?.stop();
  });
}

/** Returns the binary of a release, or undefined for the current checkout. */
export function programOf(release: Build): string | undefined {
  const folder = builds.get(release);
  if (folder === undefined && release !== 'this') throw new Error(`release ${release} has not been built`);
  return folder && join(folder, 'bin/raftkv.js');
}

export async function startWith(id: number, release: Build): Promise<void> {
  releases.set(id, release);
  await cluster.start(id);
}

export async function startLoad(options?: Parameters<typeof startWriters>[1]): Promise<Writers> {
  writers = await startWriters(cluster, options);
  return writers;
}

export async function startAll(release: Version | 'this', secure = false): Promise<void> {
  if (release !== 'this') builds.set(release, await builtRelease(release));
  for (const id of ALL) releases.set(id, release);
  isSecure = secure;
  cluster = await startCluster({
    program: (id) => programOf(releases.get(id) ?? 'this'),
    quickElections: true,
    httpOrigins: [],
    secure,
  });
  // Preload the commands. Loading them later would stall the writers, which share this process.
  for (const command of ['status', 'check']) await cluster.command(command);
}

/** Stops these nodes, and then starts them with another release. */
export async function change(ids: readonly number[], release: Build): Promise<void> {
  const exits = await Promise.all(ids.map((id) => cluster.kill(id, 'SIGTERM')));
  expect(exits).toEqual(ids.map(() => 0));
  for (const id of ids) releases.set(id, release);
  await Promise.all(ids.map((id) => cluster.start(id)));
}

/**
 * Waits for what an operator checks before upgrading the next node, and verifies that all replicas have the same state.
 */
export async function allWell(): Promise<void> {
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
export async function logged(id: number, from: number, ...parts: string[]): Promise<void> {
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
export async function expectRefusal(id: number, release: Build, reason: string): Promise<void> {
  const before = contentOf(id);
  const from = cluster.lines().length;
  await expect(startWith(id, release)).rejects.toThrow('ended (1)');
  await logged(id, from, reason);
  expect(contentOf(id)).toEqual(before);
}

/** Follows the steps of docs/guides/upgrading.md, one node at a time. */
export async function upgrade(release: Build, ids = ALL): Promise<void> {
  for (const id of ids) {
    await writers?.progress();
    await change([id], release);
    await allWell();
  }
}

export async function untilLevel(level: number): Promise<void> {
  for (const id of ALL) {
    await until(
      `node ${id} to be at level ${level}`,
      async () => (await cluster.status(id))?.level === level || undefined,
    );
  }
}

/** Stops the writers, and checks that each acknowledged write took effect exactly once. */
export async function expectEveryWriteOnce(running: Writers): Promise<void> {
  await running.progress();
  await running.stop();
  console.log(`longest pauses: ${describeWriters(running)}`);
  expect(await running.lost()).toEqual([]);
  // A plain connection that was idle during a node's last 50 ms may lose the request that it sends next.
  const ofLibrary = running.all.filter(({ name }) => name.startsWith('library'));
  expect(ofLibrary.flatMap(({ unknown }) => unknown)).toEqual([]);
}
