import { execFile } from 'node:child_process';
import { cpSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { describe, expect, it, onTestFinished } from 'vitest';
import { packageFile } from '../../src/base/package.ts';
import { connect, startCluster as startLocalCluster, startNode } from '../../src/library/main.ts';
import { reservePorts } from '../../src/library/ports.ts';
import { startCluster, until } from '../support/cluster.ts';

/** Only ends a command that wrongly keeps running. */
const COMMAND_MS_MAX = 20_000;

/** Stores an item as node 1 of a one-node cluster, and stops that node. */
async function storeOnOneNode() {
  const { ports, release } = await reservePorts(3);
  const folder = mkdtempSync(join(tmpdir(), 'raftkv-overlooked-'));
  onTestFinished(() => {
    rmSync(folder, { recursive: true });
    release();
  });
  const [clientPort = 0, peerPort = 0, adminPort = 0] = ports;
  const configOf = (id: number, dataDir = 'data') => ({
    cluster: 'shop',
    dataDir: join(folder, dataDir),
    walSegmentBytes: 2 ** 25,
    nodes: [{ id, host: '127.0.0.1', clientPort, peerPort, adminPort }],
  });
  const store = connect({ nodes: [`127.0.0.1:${clientPort}`] });
  const node = await startNode({ id: 1, config: configOf(1) });
  await store.set('color', 'green');
  await store.close();
  await node.close();
  return { folder, configOf, listData: () => readdirSync(join(folder, 'data'), { recursive: true }).sort() };
}

describe.each([
  { mistake: 'a changed id', id: 2, dataDir: 'data' },
  { mistake: "a dataDir that is the node's own directory", id: 1, dataDir: 'data/node-1' },
])('with $mistake', ({ id, dataDir }) => {
  it('startNode rejects, and writes nothing', async () => {
    const { configOf, listData } = await storeOnOneNode();
    const before = listData();
    const started = startNode({ id, config: configOf(id, dataDir) }).then((node) => node.close());
    await expect(started).rejects.toMatchObject({
      code: 'CONFIG_INVALID',
      message: expect.stringContaining('would overlook'),
    });
    expect(listData()).toEqual(before);
  });

  it.each([[['node', '--id', `${id}`]], [['spawn']]])(
    'raftkv %j exits at once, and writes nothing',
    async (command) => {
      const { folder, configOf, listData } = await storeOnOneNode();
      const before = listData();
      writeFileSync(join(folder, 'cluster.json'), JSON.stringify(configOf(id, dataDir)));
      const options = { cwd: folder, timeout: COMMAND_MS_MAX };
      const run = promisify(execFile)(process.execPath, [packageFile('bin/raftkv.js'), ...command], options);
      const { code, stdout, stderr } = await run.catch((error) => error);
      expect(code).toBe(1);
      expect(stdout + stderr).toContain('would overlook');
      expect(stdout + stderr).not.toContain('restarting');
      expect(listData()).toEqual(before);
    },
  );
});

it('startCluster rejects a dataDir whose data it would overlook', async () => {
  const { configOf } = await storeOnOneNode();
  const { nodes: _, ...settings } = configOf(1, 'data/node-1');
  const started = startLocalCluster({ nodes: 1, settings }).then((cluster) => cluster.close());
  await expect(started).rejects.toMatchObject({
    code: 'CONFIG_INVALID',
    message: expect.stringContaining('would overlook'),
  });
});

it('heals a wiped node that finds the data of another node', async () => {
  const root = mkdtempSync(join(tmpdir(), 'raftkv-overlooked-'));
  onTestFinished(() => rmSync(root, { recursive: true }));
  const cluster = await startCluster({ quickElections: true, settings: (id) => ({ dataDir: join(root, `${id}`) }) });
  onTestFinished(() => cluster.stop());
  await cluster.caughtUp();
  await cluster.kill(1);
  cpSync(join(root, '1/node-1/meta'), join(root, '1/node-9/meta'));
  rmSync(join(root, '1/node-1'), { recursive: true });
  await cluster.start(1);
  await cluster.serving(1);
  await until('node 1 to vote again', async () => (await cluster.status(1))?.lifecycle === 'normal' || undefined);
  expect(cluster.lines().join('\n')).toContain('this node only joins an existing cluster');
});
