import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, expect, it } from 'vitest';
import { type Cluster, showLogOfFailure, startCluster, until } from '../support/cluster.ts';
import { runCommandInProcess } from '../support/command-in-process.ts';

/** Tests that an operator who follows the commands' advice keeps the data when no majority is intact. */

const NODES = [1, 2, 3];

let cluster: Cluster;
afterEach(() => cluster?.stop());
showLogOfFailure(() => cluster);

const startAll = () => Promise.all(NODES.map((id) => cluster.start(id)));
const killAll = () => Promise.all(NODES.map((id) => cluster.kill(id)));

it('brings all items back after every node has lost its meta file twice', async () => {
  cluster = await startCluster({ quickElections: true });
  await cluster.command('cli', 'set', 'color', 'green');
  await cluster.caughtUp();
  for (let losses = 0; losses < 2; losses++) {
    await killAll();
    for (const id of NODES) rmSync(join(cluster.directory(id), 'meta'));
    const before = cluster.lines().length;
    await startAll();
    await expect.poll(() => cluster.lines().slice(before).join('\n')).toMatch(/QUORUM_LOST.*raftkv recover/);
  }
  const { stdout } = await cluster.command('status');
  expect(stdout).toContain('nodes 1, 2 and 3 lost data');
  expect(stdout).toContain('raftkv recover --force-new-cluster --id ID');
  expect(stdout).not.toContain('member add');

  await killAll();
  const [, directory = ''] = /raftkv log verify (.*node-2)$/m.exec(stdout) ?? [];
  expect((await runCommandInProcess(['log', 'verify', directory])).stdout).toMatch(/data ends with entry [1-9]/);
  const recovered = await cluster.command('recover', '--force-new-cluster', '--id', '2', '--yes');
  expect(recovered.stdout).toContain('now forms a new cluster with 1 item.');
  await startAll();
  await until('all nodes to vote', async () => (await cluster.status(2))?.voters.length === 3 || undefined);
  expect((await cluster.command('cli', 'get', 'color')).stdout.trim()).toBe('green');
});
