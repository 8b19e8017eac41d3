import { renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, describe, expect, it } from 'vitest';
import { type Cluster, showLogOfFailure, startCluster, until, untilAllVote } from '../support/cluster.ts';
import { runCommandInProcess } from '../support/command-in-process.ts';
import { FREQUENT_SNAPSHOTS, storeSnapshot } from '../support/stored-snapshot.ts';

/** Tests that the advice after a lost majority leads to every acknowledged write that is still on a disk. */

const NODES = [1, 2, 3];

let cluster: Cluster;
afterEach(() => cluster?.stop());
showLogOfFailure(() => cluster);

const start = (ids = NODES) => Promise.all(ids.map((id) => cluster.start(id)));
const kill = (ids = NODES) => Promise.all(ids.map((id) => cluster.kill(id)));
const remove = (ids: number[], name: string) => {
  for (const id of ids) rmSync(join(cluster.directory(id), name), { recursive: true });
};
const verify = async (id: number, ...flags: string[]) =>
  (await runCommandInProcess(['log', 'verify', cluster.directory(id), ...flags])).stdout;
const verifyAsJson = async (id: number) => JSON.parse(await verify(id, '--json'));
const recover = async (id: number) =>
  (await cluster.command('recover', '--force-new-cluster', '--id', `${id}`, '--yes')).stdout;
const keys = async () => (await cluster.command('cli', 'keys')).stdout.trim().split('\n');

async function write(key: string): Promise<void> {
  await until(
    `${key} to be stored`,
    async () => (await cluster.command('cli', 'set', key, '1')).code === 0 || undefined,
  );
  await cluster.caughtUp();
}

/** Leaves all nodes stopped, and node 1 without the key `second`. */
async function writeWithStaleNode(): Promise<void> {
  cluster = await startCluster({ quickElections: true });
  await write('first');
  await kill([1]);
  await write('second');
  await kill([2, 3]);
}

it('advises mounting the volumes before a recovery, in `status`, its JSON and the log', async () => {
  await writeWithStaleNode();
  const volumeOf = (id: number) => `${cluster.directory(id)}-volume`;
  for (const id of [2, 3]) renameSync(cluster.directory(id), volumeOf(id));
  await start();
  const logged = await until('the advice', async () => cluster.lines().find((line) => line.includes('QUORUM_LOST')));
  const text = (await cluster.command('status')).stdout;
  const { recovery } = JSON.parse((await cluster.command('status', '--json')).stdout);
  for (const advice of [text, logged, JSON.stringify(recovery)])
    expect(advice).toMatch(/loses nothing.*mount it.*stop all nodes.*raftkv log verify.*raftkv recover/s);

  await kill([2, 3]);
  for (const id of [2, 3]) {
    rmSync(cluster.directory(id), { recursive: true });
    renameSync(volumeOf(id), cluster.directory(id));
  }
  await start([2, 3]);
  await cluster.leader();
  expect(await keys()).toEqual(['first', 'second']);
});

it('lets a script find the latest data in the files that a node set aside', async () => {
  await writeWithStaleNode();
  remove([2, 3], 'meta');
  await start();
  await kill();
  const [stale, fresh] = [(await verifyAsJson(1)).latest, (await verifyAsJson(2)).latest];
  expect(fresh.lastIndex).toBeGreaterThan(stale.lastIndex);
  expect(await verify(2)).toContain(
    `ends with entry ${fresh.lastIndex} of term ${fresh.lastTerm}\nnote       that data is in ${fresh.directory};`,
  );
  expect(await recover(2)).toContain('a new cluster with 2 items');
});

it('does not advise --stale after it has failed', async () => {
  await writeWithStaleNode();
  remove(NODES, 'meta');
  await start();
  const { code, stderr } = await cluster.command('snapshot', 'save', '--stale', join(cluster.folder, 'rescue'));
  expect({ code, stderr }).toEqual({ code: 1, stderr: expect.stringContaining('steps of a recovery') });
  expect(stderr).not.toContain('--stale');
});

describe.each([
  ['its cluster id', true],
  ['no cluster id', false],
])('with a copy from before a restore that has %s', (_, hasSnapshot) => {
  const options = { tags: hasSnapshot ? [] : ['long'] };

  /** The old cluster has the higher term, and has been written to after the backup. Leaves all nodes stopped. */
  async function restoreBesideOldCopies(): Promise<void> {
    cluster = await startCluster({ quickElections: true, settings: FREQUENT_SNAPSHOTS });
    await write('backed-up');
    const backup = join(cluster.folder, 'backup');
    await cluster.command('snapshot', 'save', backup);
    if (hasSnapshot) await storeSnapshot(cluster, 2);
    for (let restarts = 0; restarts < 3; restarts++) {
      await kill();
      await start();
      await write('old');
    }
    await kill();
    remove([2, 3], 'meta');
    const restored = join(cluster.folder, 'restored');
    await cluster.command('snapshot', 'restore', backup, '--id', '1', '--data-dir', restored);
    remove([1], '');
    renameSync(join(restored, 'node-1'), cluster.directory(1));
    await start();
    await until('all nodes to vote', async () => (await cluster.status(1))?.voters.length === 3 || undefined);
    await untilAllVote(cluster);
    await write('new');
    await kill();
  }

  it('ranks and recovers a node that has lost its log by the data of the restored cluster', options, async () => {
    await restoreBesideOldCopies();
    remove([2, 3], 'wal');
    await start([2]);
    await kill([2]);
    const [intact, damaged] = [await verifyAsJson(1), await verifyAsJson(2)];
    expect(await verify(2)).not.toContain('that data is in');
    expect(await verify(2)).toMatch(/damaged.* has data of an earlier cluster/);
    expect(damaged).toMatchObject({
      latest: { clusterId: intact.latest.clusterId, directory: cluster.directory(2) },
      otherClusters: [{ clusterId: hasSnapshot ? expect.stringMatching(/^\w{32}$/) : '' }],
    });
    expect(damaged.latest.lastTerm).toBeLessThan(intact.latest.lastTerm);
    expect(await recover(2)).toMatch(/earlier cluster .*, which is not used.*a new cluster with 1 item\./s);
  });

  it('recovers the later copy if the node has lost its meta file again', options, async () => {
    await restoreBesideOldCopies();
    remove([2], 'meta');
    await start([2]);
    await kill([2]);
    expect(await recover(2)).toContain('which is not used');
    await start([2]);
    await cluster.serving(2);
    expect(await keys()).toEqual(['backed-up', 'new']);
  });

  it('warns if it recovers the old copy for lack of any other', options, async () => {
    await restoreBesideOldCopies();
    for (const name of ['wal', 'snapshots']) remove([2], name);
    await start([2]);
    await kill([2]);
    const warning = hasSnapshot ? /has data of an earlier cluster/ : /cannot confirm the cluster of that data/;
    expect(await verify(2)).toMatch(warning);
    const [intact, { latest, otherClusters }] = [(await verifyAsJson(1)).latest, await verifyAsJson(2)];
    const old = latest ?? otherClusters[0];
    expect([intact.clusterConfirmed, old.clusterConfirmed]).toEqual([true, false]);
    expect(Date.parse(old.lastWriteAt)).toBeLessThan(Date.parse(intact.lastWriteAt));
    expect(await verify(1)).toContain(`the last write was at ${intact.lastWriteAt}`);
    const recovered = await recover(2);
    expect(recovered).toMatch(warning);
    expect(recovered).toContain('a new cluster with 2 items');
  });
});

it("prefers a new cluster's log, which has no cluster id, to a restored cluster's copy", async () => {
  cluster = await startCluster({ quickElections: true });
  await write('restored');
  await kill();
  await recover(1);
  remove([1], 'meta');
  await start([1]);
  await kill([1]);
  remove([2, 3], '');
  for (const name of ['meta', 'wal', 'snapshots']) remove([1], name);
  await start();
  await write('first');
  await write('second');
  await kill();
  remove([1], 'meta');
  expect(await recover(1)).toContain('a new cluster with 2 items');
});
