import { mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import type { RaftkvError } from '../../src/base/errors.ts';
import { connect } from '../../src/library/main.ts';
import { type Cluster, type ClusterOptions, startCluster, until } from '../support/cluster.ts';

/** Real nodes that cannot serve name the cause, and each test follows their advice until the cluster serves. */

async function start(options: ClusterOptions): Promise<Cluster> {
  const cluster = await startCluster({ quickElections: true, ...options });
  onTestFinished(() => cluster.stop());
  await succeed(cluster, 'cli', 'set', 'color', 'green');
  await cluster.caughtUp();
  return cluster;
}

async function succeed(cluster: Cluster, ...args: string[]): Promise<string> {
  const result = await cluster.command(...args);
  expect(result).toMatchObject({ code: 0 });
  return result.stdout;
}

const startNodes = (cluster: Cluster, ids: readonly number[]) => Promise.all(ids.map((id) => cluster.start(id)));
const stopNodes = (cluster: Cluster, ids = cluster.running()) => Promise.all(ids.map((id) => cluster.kill(id)));
const wipe = (cluster: Cluster, id: number) => rmSync(cluster.directory(id), { recursive: true });
const moveAway = (cluster: Cluster, id: number) => renameSync(cluster.directory(id), join(cluster.folder, `old-${id}`));

function untilReason(cluster: Cluster, id: number, code: string): Promise<string> {
  return until(`node ${id} to report ${code}`, async () => {
    const response = await fetch(`http://127.0.0.1:${cluster.node(id).adminPort}/readyz`);
    const { reason, reasonCode } = (await response.json()) as { reason?: string; reasonCode?: string };
    return reasonCode === code ? reason : undefined;
  });
}

function untilStatusSays(cluster: Cluster, text: string): Promise<string> {
  return until(`the status to say "${text}"`, async () => {
    const { stdout } = await cluster.command('status');
    return stdout.includes(text) ? stdout : undefined;
  });
}

async function expectService(cluster: Cluster, color: string | null): Promise<void> {
  await succeed(cluster, 'status', '--wait', '60');
  const store = connect({ nodes: cluster.running().map((id) => `127.0.0.1:${cluster.node(id).clientPort}`) });
  onTestFinished(() => store.close());
  expect(await store.getMany(['color'])).toEqual(new Map(color === null ? [] : [['color', color]]));
  await store.set('served', 'yes');
}

describe('empty nodes beside the data of nodes that are no longer listed', () => {
  const CAUSE = 'a new cluster would overlook the data of nodes 4 and 5 in dataDir';

  async function shrinkAndWipe(): Promise<{ cluster: Cluster; putIdsBack(): void }> {
    const cluster = await start({ nodes: 5 });
    await stopNodes(cluster);
    const files = [cluster.operatorFile, ...[1, 2, 3].map((id) => join(cluster.folder, `cluster-${id}.json`))];
    const original = readFileSync(cluster.operatorFile, 'utf8');
    const shrunk = JSON.stringify({ ...JSON.parse(original), nodes: cluster.nodes.slice(0, 3) });
    for (const file of files) writeFileSync(file, shrunk);
    for (const id of [1, 2, 3]) wipe(cluster, id);
    await startNodes(cluster, [1, 2, 3]);
    const putIdsBack = () => {
      for (const file of files) writeFileSync(file, original);
    };
    return { cluster, putIdsBack };
  }

  it('name that data everywhere, and start empty once it is moved elsewhere', async () => {
    const { cluster } = await shrinkAndWipe();
    const { stdout, stderr } = await cluster.command('status', '--wait', '0');
    expect(stderr).toContain(CAUSE);
    const reason = await untilReason(cluster, 1, 'overlookedData');
    for (const text of [reason, stdout]) {
      expect(text).toContain(CAUSE);
      expect(text).toContain('move that data elsewhere to start empty, and restart the nodes');
      expect(text).not.toContain('member add');
    }
    expect(reason).not.toContain(cluster.folder);
    const store = connect({ nodes: cluster.addresses.slice(0, 3), timeoutMs: 1_000 });
    onTestFinished(() => store.close());
    const error = await until('the client to name the cause', () =>
      store.get('color').then(
        () => undefined,
        (error: Error) => (error.message.includes('would overlook old data') ? error : undefined),
      ),
    );
    expect(error).toMatchObject({ code: 'NOT_DONE', remedy: expect.stringContaining('raftkv status') });

    await stopNodes(cluster);
    for (const id of [4, 5]) moveAway(cluster, id);
    await startNodes(cluster, [1, 2, 3]);
    await expectService(cluster, null);
  });

  it('serve that data once the old ids are back, and the status is followed', async () => {
    const { cluster, putIdsBack } = await shrinkAndWipe();
    expect(await untilReason(cluster, 1, 'overlookedData')).toContain('put the old ids back into the configuration');
    await stopNodes(cluster);
    putIdsBack();
    await startNodes(cluster, [1, 2, 3, 4, 5]);
    await untilStatusSays(cluster, 'raftkv recover --force-new-cluster --id ID');
    await stopNodes(cluster);
    expect(await succeed(cluster, 'recover', '--force-new-cluster', '--id', '4', '--yes')).toContain(
      'move the data directories of nodes 1, 2, 3, 5 away',
    );
    for (const id of [1, 2, 3, 5]) moveAway(cluster, id);
    await startNodes(cluster, [1, 2, 3, 4, 5]);
    await expectService(cluster, 'green');
  });
});

it('advises adding a new node beside old data only once the cluster runs on the other machines', async () => {
  const settings = (id: number) => (id === 4 ? { dataDir: './machine-4' } : {});
  const cluster = await start({ spares: 1, settings });
  await stopNodes(cluster);
  const dataDir = join(cluster.folder, 'machine-4');
  mkdirSync(join(dataDir, 'node-9', 'wal'), { recursive: true });
  writeFileSync(join(dataDir, 'node-9', 'wal', '0000000000000001.wal'), 'x');
  const config = { ...JSON.parse(readFileSync(cluster.operatorFile, 'utf8')), dataDir };
  writeFileSync(join(cluster.folder, 'cluster-4.json'), JSON.stringify(config));
  await cluster.start(4, false);
  expect(await untilReason(cluster, 4, 'overlookedData')).toContain('If that cluster runs on other machines, start');
  await startNodes(cluster, [1, 2, 3]);
  expect(await untilReason(cluster, 4, 'notAdded')).toContain('raftkv member add 4');
  await succeed(cluster, 'member', 'add', '4');
  await expectService(cluster, 'green');
});

it('names the survivor that a restore has left in the old cluster, and serves once it is emptied', async () => {
  const cluster = await start({});
  const backup = join(cluster.folder, 'backup');
  await succeed(cluster, 'snapshot', 'save', backup);
  await stopNodes(cluster, [1, 2]);
  // An empty node would join the survivor's cluster while the survivor still leads.
  await until('node 3 to have no leader', async () => (await cluster.status(3))?.leader === 0 || undefined);
  for (const id of [1, 2]) wipe(cluster, id);
  // A new machine does not see the survivor's directory.
  await succeed(cluster, 'snapshot', 'restore', backup, '--data-dir', join(cluster.folder, 'new'));
  renameSync(join(cluster.folder, 'new', 'node-1'), cluster.directory(1));
  await startNodes(cluster, [1, 2]);
  await Promise.all([1, 2].map((id) => cluster.serving(id)));

  const { stdout, stderr } = await until('the status to show the leader', async () => {
    const result = await cluster.command('status', '--wait', '0');
    return /node \d leads/.test(result.stdout) ? result : undefined;
  });
  for (const text of [stdout, stderr]) {
    expect(text).toMatch(
      /node 3 belongs to a different cluster.* stop node 3, move its data directory away, and start it/,
    );
    expect(text).not.toContain('receives all data');
  }
  const top = await until('top to name the survivor', async () => {
    const result = await cluster.command('top', '--once');
    return result.stdout.includes('node 3 belongs to a different cluster') ? result.stdout : undefined;
  });
  expect(top).not.toContain('receives all data');
  expect(await untilReason(cluster, 3, 'clusterIdMismatch')).toContain('keeps its old data after a restore');
  const error = await until('the client to compare the cluster ids', async () => {
    const store = connect({ nodes: cluster.addresses });
    const failure = await store.get('color').then(
      () => undefined,
      (error: RaftkvError) => (error.code === 'CONFIG_INVALID' ? error : undefined),
    );
    await store.close();
    return failure;
  });
  expect(error.remedy).toContain('kept its old data after a restore. Run `raftkv status`');

  await cluster.kill(3);
  moveAway(cluster, 3);
  await cluster.start(3);
  await expectService(cluster, 'green');
});

it('serves again once the nodes that the status names are started', async () => {
  const cluster = await start({});
  await stopNodes(cluster, [1, 2]);
  expect((await cluster.command('status')).stdout).toContain('Next step: start nodes 1 and 2');
  await startNodes(cluster, [1, 2]);
  await expectService(cluster, 'green');
});
