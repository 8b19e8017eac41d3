import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { type Cluster, type ClusterOptions, createCluster, showLogOfFailure, until } from '../support/cluster.ts';
import { runCommandInProcess } from '../support/command-in-process.ts';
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

it('mistakes with a request ID get an error, and change nothing', async () => {
  const cluster = await create({ inProcess: true });
  await startAll(cluster);
  const { httpPort = 0 } = cluster.node(1);
  const responses = [
    await count(cluster, 1, 'undefined'),
    await ask(httpPort, 'POST /transactions', { body: JSON.stringify({ requestId: 'a', ...JSON.parse(COUNT.body) }) }),
    await ask(httpPort, 'PUT /items/lock?requestId=a?ttl=30', { body: 'ada' }),
  ];
  expect(responses.map(({ status }) => status)).toEqual([400, 400, 400]);
  await expect.poll(async () => JSON.parse((await ask(httpPort, 'GET /items')).body).items).toEqual([]);
});

it('operators see the records, and a full table is a health problem that does not block a restart', async () => {
  const cluster = await create({
    inProcess: true,
    quickElections: false,
    settings: { limits: { storeBytesMax: 2 ** 20, itemBytesMax: 2 ** 16 } },
  });
  await startAll(cluster);
  for (const id of ['a', 'b', 'b']) await countOnce(cluster, 1, id);
  expect(await cluster.metric(1, 'raftkv_request_ids_replayed_total')).toBeGreaterThan(0);
  await cluster.caughtUp();
  const backup = join(cluster.folder, 'backup.snapshot');
  await cluster.command('snapshot', 'save', backup);
  for (const command of ['status', 'usage'])
    expect((await cluster.command(command)).stdout).toContain('Request IDs: 2 records');
  expect(JSON.parse((await cluster.command('usage', '--json')).stdout).requestIds).toMatchObject({ count: 2 });
  expect((await runCommandInProcess(['snapshot', 'inspect', backup])).stdout).toContain('2 request IDs');

  const operations = Array.from({ length: 1000 }, (_, i) => ({ op: 'delete', key: `${i}` }));
  let id = 0;
  const fill = () =>
    ask(cluster.node(1).httpPort ?? 0, `POST /transactions?requestId=${id++}`, {
      body: JSON.stringify({ operations }),
    });
  await expect.poll(async () => (await fill()).body, { interval: 1 }).toContain('REQUEST_IDS_FULL');
  const problem = expect.stringContaining('Health problem: the table of request IDs is full');
  expect(await cluster.command('status', '--strict')).toMatchObject({ code: 1, stdout: problem });
  expect(await cluster.command('status', '--wait')).toMatchObject({ code: 0 });
  expect(cluster.lines().join()).toContain('REQUEST_IDS_FULL');
});
