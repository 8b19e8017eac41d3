import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { builtRelease } from '../support/build-commit.ts';
import { type Cluster, type ClusterOptions, createCluster, showLogOfFailure, until } from '../support/cluster.ts';
import { ask } from '../support/http-client.ts';

const ALL = [1, 2, 3];
const COUNT = { body: JSON.stringify({ operations: [{ op: 'sumup', key: 'n' }] }) };

let current: Cluster | undefined;
showLogOfFailure(() => current);

async function create(options: ClusterOptions): Promise<Cluster> {
  const cluster = await createCluster({ httpOrigins: [], quickElections: true, ...options });
  onTestFinished(() => cluster.stop());
  current = cluster;
  return cluster;
}

const count = (cluster: Cluster, node: number, id: string) =>
  ask(cluster.node(node).httpPort ?? 0, `POST /transactions?requestId=${id}`, COUNT);

/** Retries as the manual says, and returns the body of the final response. */
function countOnce(cluster: Cluster, node: number, id: string): Promise<string> {
  return until('a final response', async () => {
    const response = await count(cluster, node, id).catch(() => null);
    return response === null || response.status === 503 || response.status === 504 ? undefined : response.body;
  });
}

async function startAll(cluster: Cluster): Promise<void> {
  await Promise.all(ALL.map((id) => cluster.start(id)));
  await Promise.all(ALL.map((id) => cluster.serving(id)));
}

it('a write with a request ID counts once from the first start, and through an undo and a restore', async () => {
  const cluster = await create({ inProcess: true });
  const [copies] = await Promise.all([Promise.all(ALL.map((id) => countOnce(cluster, id, 'a'))), startAll(cluster)]);
  const [first] = copies;
  expect([first, ...copies]).toEqual([expect.stringContaining('["1"]'), first, first, first]);
  const { stdout } = await cluster.command('changes', '--since', '1h', '--json');
  expect(stdout.trim().split('\n')).toEqual([expect.stringContaining('"key":"n"')]);
  expect(await cluster.command('undo', '--prefix', 'n', '--since', '1h', '--apply')).toMatchObject({ code: 0 });
  expect(await countOnce(cluster, 2, 'a')).toBe(first);

  const backup = join(cluster.folder, 'backup.snapshot');
  expect(await cluster.command('snapshot', 'save', backup)).toMatchObject({ code: 0 });
  const restored = await create({ inProcess: true });
  expect(await restored.command('snapshot', 'restore', backup)).toMatchObject({ code: 0 });
  await startAll(restored);
  for (const id of ALL) expect(await countOnce(restored, id, 'a')).toBe(first);
  expect(await countOnce(restored, 3, 'b')).toContain('["1"]');
});

it('a request ID is refused until an upgrade or a restore from 1.0.0 is finished', { tags: 'long' }, async () => {
  const released = join(await builtRelease('1.0.0'), 'bin/raftkv.js');
  const oldIds = new Set(ALL);
  const cluster = await create({ program: (id) => (oldIds.has(id) ? released : undefined) });
  await startAll(cluster);
  const backup = join(cluster.folder, 'backup.snapshot');
  const upgrade = async (id: number) => {
    await cluster.kill(id, 'SIGTERM');
    oldIds.delete(id);
    await cluster.start(id);
    await cluster.serving(id);
  };
  const expectRefusalUntilFinished = async (upgraded: Cluster) => {
    await expect.poll(async () => (await count(upgraded, 1, 'a')).body).toContain('UPGRADE_NEEDED');
    await expect.poll(() => upgraded.command('upgrade', 'finish')).toMatchObject({ code: 0 });
    for (const id of ALL) expect(await countOnce(upgraded, id, 'a')).toContain('["1"]');
  };

  await upgrade(1);
  expect(await count(cluster, 2, 'a')).toMatchObject({ status: 400, body: expect.stringContaining('requestId') });
  expect(await count(cluster, 1, 'a')).toMatchObject({ status: 503 });
  await expect.poll(() => cluster.command('snapshot', 'save', backup)).toMatchObject({ code: 0 });
  for (const id of [2, 3]) await upgrade(id);
  await expectRefusalUntilFinished(cluster);

  const restored = await create({ inProcess: true });
  expect(await restored.command('snapshot', 'restore', backup)).toMatchObject({ code: 0 });
  await startAll(restored);
  await expectRefusalUntilFinished(restored);
});
