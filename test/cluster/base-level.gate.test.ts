import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { baseLevel } from '../../src/base/versions.ts';
import { unpackFolder } from '../fixtures/packed.ts';
import { builtRelease } from '../support/build-commit.ts';
import { connectPatiently } from '../support/client-port.ts';
import { type Cluster, type ClusterOptions, createCluster, showLogOfFailure, until } from '../support/cluster.ts';
import { ask } from '../support/http-client.ts';
import { releaseOf } from '../support/releases.ts';
import { converse } from '../support/text-client.ts';

const COUNT = { body: JSON.stringify({ operations: [{ op: 'sumup', key: 'visits' }] }) };

let current: Cluster | undefined;
showLogOfFailure(() => current);

/** Creates three nodes on the data of 0.1.0, and starts the first two. */
async function startMajorityOnOldData(options: ClusterOptions): Promise<Cluster> {
  const settings = { cluster: 'fixture', limits: { itemBytesMax: 2 * 1024 * 1024 } };
  const cluster = await createCluster({ settings, httpOrigins: [], ...options });
  onTestFinished(() => cluster.stop());
  current = cluster;
  const recording = join(import.meta.dirname, '../fixtures', releaseOf('0.1.0').commit, 'cluster');
  for (const { id } of cluster.nodes) unpackFolder(join(recording, `node-${id}`), cluster.directory(id));
  await Promise.all([1, 2].map((id) => cluster.start(id)));
  await Promise.all([1, 2].map((id) => cluster.serving(id)));
  return cluster;
}

const count = (cluster: Cluster, id: number) =>
  ask(cluster.node(id).httpPort ?? 0, 'POST /transactions?requestId=a', COUNT);

it('two of three nodes on old data serve transactions, request IDs and sessions at once', async () => {
  const cluster = await startMajorityOnOldData({ inProcess: true });
  for (const id of [1, 2]) {
    expect(await count(cluster, id)).toMatchObject({ status: 200, body: expect.stringContaining('["1"]') });
    expect(await converse(cluster.node(id).clientPort, 'session\r\n')).toMatch(/^OK /);
    expect(await cluster.status(id)).toMatchObject({ level: baseLevel(), healthProblem: '' });
  }
});

it('a node whose leader keeps an old level is not ready, and sends writers elsewhere, until the upgrade is finished', {
  tags: 'long',
}, async () => {
  // That release raises old data only to level 11.
  const released = join(await builtRelease('4.0.0'), 'bin/raftkv.js');
  const cluster = await startMajorityOnOldData({ program: (id) => (id === 3 ? undefined : released) });
  await cluster.start(3);
  const readiness = () => ask(cluster.node(3).adminPort, 'GET /readyz');
  const refusal = await until('the remedy', async () => {
    const response = await readiness();
    return response.status === 200 || response.body.includes('upgrade') ? response : undefined;
  });
  expect(refusal).toMatchObject({ status: 503, body: expect.stringContaining('raftkv upgrade finish') });
  expect(await converse(cluster.node(3).clientPort, 'delete k\r\n')).toBe('SERVER_ERROR node is out of service\r\n');
  const client = connectPatiently({ nodes: [3, 1].map((id) => `127.0.0.1:${cluster.node(id).clientPort}`) });
  onTestFinished(() => client.close());
  await client.set('k', 'v');

  await until('the finished upgrade', async () => (await cluster.command('upgrade', 'finish')).code === 0 || undefined);
  await cluster.serving(3);
  expect(await count(cluster, 3)).toMatchObject({ status: 200 });
  await until('readiness', async () => (await readiness()).status === 200 || undefined);
});
