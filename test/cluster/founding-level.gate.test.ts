import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { highestSupportedLevel } from '../../src/base/versions.ts';
import { builtRelease } from '../support/build-commit.ts';
import {
  type Cluster,
  type ClusterOptions,
  createCluster,
  showLogOfFailure,
  until,
  untilAllVote,
  untilHighestLevel,
} from '../support/cluster.ts';
import { releaseOf } from '../support/releases.ts';
import { converse } from '../support/text-client.ts';

/** The level with which a cluster starts. `test/replica/admin/founding-level.test.ts` tries each moment of failure. */

const OLD = releaseOf('3.0.0');
const ALL = [1, 2, 3];

let current: Cluster | undefined;
showLogOfFailure(() => current);

const oldProgram = async () => join(await builtRelease(OLD.version), 'bin/raftkv.js');

async function create(options: ClusterOptions): Promise<Cluster> {
  const cluster = await createCluster(options);
  onTestFinished(() => cluster.stop());
  current = cluster;
  return cluster;
}

async function startAndServe(cluster: Cluster, ids: readonly number[]): Promise<void> {
  await Promise.all(ids.map((id) => cluster.start(id)));
  await Promise.all(ids.map((id) => cluster.serving(id)));
}

/** Returns the level of each node after it has accepted a write. */
function levelsAfterWrite(cluster: Cluster, ids: readonly number[]): Promise<(number | undefined)[]> {
  return Promise.all(
    ids.map(async (id) => {
      expect(await converse(cluster.node(id).clientPort, `set by${id} 0 0 1\r\nx\r\n`)).toBe('STORED\r\n');
      return (await cluster.status(id))?.level;
    }),
  );
}

it('a new cluster whose nodes are killed after the bootstrap serves at the highest level with two of them', async () => {
  const cluster = await create({});
  await Promise.all(ALL.map((id) => cluster.start(id)));
  // The two nodes that return must be able to vote.
  for (const id of [1, 2])
    await until(`node ${id} to be a voter`, async () => {
      const status = await cluster.status(id);
      return (status?.lifecycle === 'normal' && status.voters.includes(id)) || undefined;
    });
  await Promise.all(ALL.map((id) => cluster.kill(id)));
  await startAndServe(cluster, [1, 2]);
  expect(await levelsAfterWrite(cluster, [1, 2])).toEqual([1, 2].map(highestSupportedLevel));
  await startAndServe(cluster, [3]);
  expect(await levelsAfterWrite(cluster, [3])).toEqual([highestSupportedLevel()]);
});

// Node 1 bootstraps the cluster.
it.each([[[1]], [[3]], [[2, 3]]])('a cluster whose founders %j run 3.0.0 locks none of them out', async (oldNodes) => {
  const program = await oldProgram();
  const cluster = await create({ program: (id) => (oldNodes.includes(id) ? program : undefined) });
  await startAndServe(cluster, ALL);
  await untilAllVote(cluster);
  await Promise.all(ALL.map((id) => cluster.kill(id, 'SIGTERM')));
  await startAndServe(cluster, ALL);
  for (const level of await levelsAfterWrite(cluster, ALL)) expect(level).toBeLessThanOrEqual(OLD.level);
  expect(await cluster.command('check')).toMatchObject({ code: 0 });
});

it('a cluster that 3.0.0 has founded keeps its level after an immediate upgrade, and so does its restored backup', async () => {
  let program: string | undefined = await oldProgram();
  const source = await create({ program: () => program });
  await startAndServe(source, ALL);
  await untilAllVote(source);
  await expect.poll(async () => (await source.command('upgrade', 'finish')).code).toBe(0);
  await untilHighestLevel(source, OLD.level);
  await Promise.all(ALL.map((id) => source.kill(id, 'SIGTERM')));
  program = undefined;
  await startAndServe(source, ALL);
  const backup = join(source.folder, 'backup');
  expect(await source.command('snapshot', 'save', backup)).toMatchObject({ code: 0 });
  await expectLevelKept(source);

  const restored = await create({});
  expect(await restored.command('snapshot', 'restore', backup, '--id', '1')).toMatchObject({ code: 0 });
  await startAndServe(restored, ALL);
  await untilAllVote(restored);
  await expectLevelKept(restored);
});

/** Waits until nothing but the delay keeps the leader from raising the level. */
async function expectLevelKept(cluster: Cluster): Promise<void> {
  const nextLevel = async () => (await cluster.status(await cluster.leader()))?.nextLevel;
  await expect.poll(nextLevel).toMatchObject({ level: highestSupportedLevel(), obstacle: '' });
  expect((await nextLevel())?.dueInMs).toBeGreaterThan(0);
  expect(await levelsAfterWrite(cluster, ALL)).toEqual(ALL.map(() => OLD.level));
}
