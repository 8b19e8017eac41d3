import { mkdirSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, expect, it } from 'vitest';
import { type Cluster, createCluster, startCluster, untilAllVote } from '../support/cluster.ts';

const clusters: Cluster[] = [];
afterEach(() => Promise.all(clusters.splice(0).map((cluster) => cluster.stop())));

/** Returns a stopped cluster with one backup restored on each of `ids`, as if each had its own machine. */
async function restoreOn(ids: readonly number[], nodes: number): Promise<Cluster> {
  const source = await startCluster({ nodes: 1, inProcess: true });
  clusters.push(source);
  await source.command('cli', 'set', 'color', 'green');
  const backup = join(source.folder, 'backup');
  await source.command('snapshot', 'save', backup);
  const cluster = await createCluster({ nodes, inProcess: true, quickElections: true });
  clusters.push(cluster);
  for (const id of ids) {
    expect(await cluster.command('snapshot', 'restore', backup, '--id', `${id}`)).toMatchObject({ code: 0 });
    renameSync(cluster.directory(id), `${cluster.directory(id)}.restored`);
  }
  for (const id of ids) renameSync(`${cluster.directory(id)}.restored`, cluster.directory(id));
  return cluster;
}

async function expectWaiting(cluster: Cluster, id: number, reason: RegExp): Promise<void> {
  const readiness = async () => {
    const response = await fetch(`http://127.0.0.1:${cluster.node(id).adminPort}/readyz`);
    return `${response.status} ${await response.text()}`;
  };
  await expect.poll(async () => (await readiness()).startsWith('200') || reason.test(await readiness())).toBe(true);
  expect(await readiness()).toMatch(/^503 /);
  expect(await cluster.status(id)).toMatchObject({ leader: 0 });
}

const colorIn = async (cluster: Cluster) => (await cluster.command('cli', 'get', 'color')).stdout.trim();

it('a backup restored on every node serves nowhere, until the operator follows the advice', async () => {
  const cluster = await restoreOn([1, 2, 3], 3);
  await Promise.all([1, 2, 3].map((id) => cluster.start(id)));
  for (const id of [1, 2, 3]) await expectWaiting(cluster, id, /was restored.*cluster id.*move the data directories/s);
  expect(await cluster.command('status')).toMatchObject({
    code: 1,
    stdout: expect.not.stringMatching(/lost data|receives all data/),
  });
  await expect.poll(() => cluster.lines().join('\n')).toContain('node 1 was restored from a backup');

  for (const id of [2, 3]) {
    await cluster.kill(id);
    rmSync(cluster.directory(id), { recursive: true });
    await cluster.start(id);
  }
  await untilAllVote(cluster);
  expect(await colorIn(cluster)).toBe('green');
  expect(cluster.lines().join('\n')).not.toContain('QUORUM_LOST');
});

it('a member that has lost its meta file does not give two restored nodes a majority each', async () => {
  const cluster = await restoreOn([1, 2], 3);
  mkdirSync(cluster.directory(3), { recursive: true });
  writeFileSync(join(cluster.directory(3), 'meta'), '');
  await Promise.all([1, 2, 3].map((id) => cluster.start(id)));
  await expect.poll(async () => (await cluster.status(3))?.clusterId).toMatch(/./);
  const joined = await cluster.status(3);
  const other = (await cluster.status(1))?.clusterId === joined?.clusterId ? 2 : 1;
  await expect.poll(async () => (await cluster.status(3 - other))?.leader).toBe(3 - other);
  await expectWaiting(cluster, other, /was restored/);
});

it('a restored node waits for a majority, also after a restart, but not for the minority', async () => {
  const cluster = await restoreOn([2], 5);
  await Promise.all([1, 2].map((id) => cluster.start(id)));
  await expectWaiting(cluster, 1, /node 2 was restored/);
  await cluster.kill(2);
  await cluster.start(2);
  await expectWaiting(cluster, 2, /3 of its 5 members have joined, but only 2/);

  await cluster.start(5);
  await Promise.all([1, 2, 5].map((id) => cluster.serving(id)));
  expect(await colorIn(cluster)).toBe('green');
});

it('`recover` lets a waiting node serve alone', async () => {
  const cluster = await restoreOn([1], 3);
  const { stdout } = await cluster.command('recover', '--force-new-cluster', '--id', '1', '--yes');
  expect(stdout).not.toContain('had lost data');
  await cluster.start(1);
  await cluster.serving(1);
  expect(await colorIn(cluster)).toBe('green');
});

it('a mistake can be undone after a backup, which leaves no file on the node', async () => {
  // The log of a restored node does not start at entry 1, so `undo` depends on the stored snapshot.
  const cluster = await restoreOn([1], 1);
  await cluster.start(1);
  await cluster.serving(1);
  await cluster.command('cli', 'delete', 'color');
  expect(await cluster.command('snapshot', 'save', join(cluster.folder, 'backup'))).toMatchObject({ code: 0 });
  const [, change = ''] = /^(\d+\.\d+) .*delete/m.exec((await cluster.command('changes', 'color')).stdout) ?? [];
  expect(await cluster.command('undo', '--change', change, '--apply')).toMatchObject({ code: 0 });
  expect(await colorIn(cluster)).toBe('green');
  await expect.poll(() => readdirSync(join(cluster.directory(1), 'snapshots'))).toHaveLength(1);
});
