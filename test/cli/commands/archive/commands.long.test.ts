import { cpSync, existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { Archiver } from '../../../../src/archive/archiver.ts';
import { systemClock } from '../../../../src/base/clock.ts';
import { silentLogger } from '../../../../src/base/logger.ts';
import { createClusterSource } from '../../../../src/cli/history/cluster-source.ts';
import { type HistoryOptions, openHistory } from '../../../../src/cli/history/open-history.ts';
import { loadConfig } from '../../../../src/config/load.ts';
import type { Config } from '../../../../src/config/schema.ts';
import { replay } from '../../../../src/replay/replay.ts';
import { fileDisk } from '../../../../src/storage/disk/disk.ts';
import { type Cluster, createCluster, showLogOfFailure, startCluster, until } from '../../../support/cluster.ts';
import { startClusterWithUsers } from '../undo/cluster-with-users.ts';

const DAY_MS = 86_400_000;

let cluster: Cluster;
let config: Config;
let archives = 0;

beforeAll(async () => {
  cluster = await startCluster({ inProcess: true });
  config = loadConfig({ file: cluster.operatorFile, environment: {} }).config;
});
afterAll(() => cluster.stop());
showLogOfFailure(() => cluster);

const newDirectory = () => join(cluster.folder, `archive-${++archives}`);

function startArchiver(directory: string, bytesMax = 2 ** 30, target = config) {
  const source = createClusterSource(target, { cluster: target.cluster, tls: null, login: null });
  const archiver = new Archiver({
    ...{ disk: fileDisk, directory, clusterName: target.cluster, retention: { keepDays: 1, bytesMax } },
    ...{ source, clock: systemClock, logger: silentLogger },
  });
  const stopped = new AbortController();
  const running = archiver.run(stopped.signal);
  const stop = async () => {
    if (!stopped.signal.aborted) await archiver.drain(60_000);
    stopped.abort();
    await running;
  };
  onTestFinished(stop);
  return { archiver, stop };
}

async function set(key: string, value: string): Promise<void> {
  expect((await cluster.command('cli', 'set', key, value)).code).toBe(0);
}

/** Archives everything so far into a new directory, and returns it with its only folder. */
async function archiveNow() {
  const directory = newDirectory();
  await startArchiver(directory).stop();
  return { directory, folder: join(directory, readdirSync(directory)[0] ?? '') };
}

async function latestValue(key: string, options: Partial<HistoryOptions> = {}) {
  const notes: string[] = [];
  const { history, reachesPresent, close } = await openHistory({ config, onNote: (n) => notes.push(n), ...options });
  const { stateMachine } = await replay(history, { index: history.ranges.at(-1)?.lastIndex ?? 0 }).finally(close);
  return { value: stateMachine.get(key)?.value, reachesPresent, notes };
}

describe('raftkv archive status and verify', () => {
  it('report an archive that keeps up, and one that has fallen behind', { tags: 'long' }, async () => {
    const directory = newDirectory();
    const { archiver, stop } = startArchiver(directory);
    await set('a', '1');
    await archiver.drain(60_000);
    const current = await cluster.command('archive', 'status', '--archive', directory);
    expect(current.stdout).toMatch(
      /Restorable:\n {2}from the cluster's first write to \d{4}-.*The archive is up to date/s,
    );
    expect(current.code).toBe(0);
    await stop();
    await set('a', '2');
    const behind = await cluster.command('archive', 'status', '--archive', directory);
    expect(behind).toMatchObject({ code: 1, stdout: expect.stringMatching(/The archive is behind by [\d,]+ entr/) });
  });

  it("compare the replayed archive with its bases and with the cluster's digest", async () => {
    const directory = newDirectory();
    const { archiver, stop } = startArchiver(directory, 20_000);
    await until('a base', async () => {
      await set('random', crypto.getRandomValues(Buffer.alloc(1_000)).toString('hex'));
      return archiver.status().bases > 1 || undefined;
    });
    await stop();
    const { code, stdout } = await cluster.command('archive', 'verify', '--archive', directory, '--json');
    expect(JSON.parse(stdout)).toMatchObject({ isIntact: true, matchesCluster: true, problems: [] });
    expect(JSON.parse(stdout).matchingBases).toBeGreaterThan(0);
    expect(code).toBe(0);
  });

  it('name a damaged file, together with what is still restorable', async () => {
    const { directory, folder } = await archiveNow();
    await set('a', '3');
    await startArchiver(directory).stop();
    const [first = '', second = ''] = readdirSync(folder).filter((name) => name.endsWith('.log'));
    const bytes = readFileSync(join(folder, second));
    bytes.writeUInt8(bytes.readUInt8(230) ^ 1, 230);
    writeFileSync(join(folder, second), bytes);
    const { code, stdout } = await cluster.command('archive', 'verify', '--archive', directory);
    expect(stdout).toContain(`${second} is damaged at byte 192`);
    expect(stdout).toContain(`(entries 0 to ${Number(first.slice(17, 33))})`);
    expect(code).toBe(1);
  });

  it('tell a rejected login from an unreachable cluster', { tags: 'long' }, async () => {
    const { directory } = await archiveNow();
    const { cluster: secured } = await startClusterWithUsers();
    onTestFinished(() => secured.stop());
    const authFile = join(secured.folder, 'outdated.txt');
    writeFileSync(authFile, 'ops:an-outdated-password\n', { mode: 0o600 });
    vi.stubEnv('RAFTKV_AUTH_FILE', authFile);
    onTestFinished(() => void vi.unstubAllEnvs());
    for (const command of ['archive status', 'archive verify', 'export --at latest']) {
      const { stdout, stderr } = await secured.command(...command.split(' '), '--archive', directory);
      expect(stdout + stderr).toContain('the nodes rejected the login');
    }
    expect(await secured.command('changes')).toMatchObject({ stderr: expect.stringContaining('ACCESS_REFUSED') });
  });

  it('read a folder that was copied under another name', async () => {
    await set('copied', 'yes');
    const parent = newDirectory();
    const copy = join(parent, 'backup of 3.5');
    cpSync((await archiveNow()).folder, copy, { recursive: true });
    const verified = await cluster.command('archive', 'verify', '--archive', copy, '--json');
    expect(JSON.parse(verified.stdout)).toMatchObject({ isIntact: true, matchesCluster: true });
    const exported = await cluster.command('export', '--at', 'latest', '--archive', copy, '--offline');
    expect(exported.stdout).toContain('"copied"');
    expect(await cluster.command('undo', '--prefix', 'copied', '--archive', copy)).toMatchObject({ code: 0 });
    const nested = await cluster.command('archive', 'verify', '--archive', parent);
    expect(nested.stderr).toContain('named after a cluster id');
  });

  it('explain a missing archive', async () => {
    const unset = await cluster.command('archive', 'status');
    expect(unset).toMatchObject({ code: 2, stderr: expect.stringContaining('no archive is configured') });
    const empty = await cluster.command('archive', 'verify', '--archive', newDirectory());
    expect(empty).toMatchObject({ code: 1, stderr: expect.stringContaining('contains no archive') });
  });
});

it('an idle cluster loses a deleted value from its archive after keepDays', { tags: 'long' }, async () => {
  const idle = await startCluster({ nodes: 1, inProcess: true });
  onTestFinished(() => idle.stop());
  const directory = newDirectory();
  const idleConfig = loadConfig({ file: idle.operatorFile, environment: {} }).config;
  const { archiver } = startArchiver(directory, undefined, idleConfig);
  await idle.command('cli', 'set', 'secret', 'hunter2');
  await idle.command('cli', 'delete', 'secret');
  await archiver.drain(60_000);
  const changes = () => idle.command('changes', '--values', '--archive', directory, '--offline');
  expect((await changes()).stdout).toContain('hunter2');
  const now = Date.now;
  const clock = vi.spyOn(Date, 'now').mockImplementation(() => now() + 2 * DAY_MS);
  onTestFinished(() => clock.mockRestore());
  await until('the archiver to prune', async () => (archiver.status().range?.firstIndex ?? 0) > 0 || undefined);
  expect(await changes()).toMatchObject({ code: 0, stdout: expect.not.stringContaining('hunter2') });
});

describe('openHistory', () => {
  const temporaryFolders = () => readdirSync(tmpdir()).filter((name) => name.startsWith('raftkv-history-'));

  it('builds a temporary archive from the nodes, says how far it reaches, and removes it', async () => {
    await set('b', 'from the nodes');
    const before = temporaryFolders();
    const { close } = await openHistory({ config, onNote() {} });
    const created = temporaryFolders().filter((name) => !before.includes(name));
    close();
    expect(created.some((name) => !existsSync(join(tmpdir(), name)))).toBe(true);
    expect(await latestValue('b')).toEqual({
      value: 'from the nodes',
      reachesPresent: true,
      notes: [expect.stringMatching(/^Source: cluster id \w{32}, from the live nodes alone.* reach from /)],
    });
  });

  it('extends a stale archive to the present, and reads it alone without a cluster', async () => {
    await set('c', 'archived');
    const { directory } = await archiveNow();
    await set('c', 'recent');
    expect(await latestValue('c', { archive: directory })).toEqual({
      value: 'recent',
      reachesPresent: true,
      notes: [expect.stringMatching(/^Source: .*archive-\d+.* and the live nodes/)],
    });
    const alone = await latestValue('c', { archive: directory, config: null });
    expect(alone).toEqual({
      value: 'archived',
      reachesPresent: false,
      notes: [expect.stringContaining('alone, without the live nodes')],
    });
  });

  it("starts from a node's stored snapshot, and reads entries that are only on its disk", async () => {
    await set('e', 'in the snapshot');
    const backup = join(cluster.folder, 'backup.snapshot');
    await cluster.command('snapshot', 'save', backup);
    const restored = await createCluster({ nodes: 1, inProcess: true });
    onTestFinished(() => restored.stop());
    await restored.command('snapshot', 'restore', backup);
    await restored.start(1);
    await restored.serving(1);
    const client = await restored.connect(1);
    // More than the node's log cache keeps.
    for (let i = 0; i < 6; i++) await client.set('large', String(i).repeat(500_000));
    const options = { config: loadConfig({ file: restored.operatorFile, environment: {} }).config };
    expect((await latestValue('e', options)).value).toBe('in the snapshot');
    expect((await latestValue('large', options)).value).toBe('5'.repeat(500_000));
  });

  it('rejects the archive of another cluster', async () => {
    const { directory, folder } = await archiveNow();
    const renamed = openHistory({ config: { ...config, cluster: 'other' }, archive: directory, onNote() {} });
    await expect(renamed).rejects.toMatchObject({ code: 'WRONG_CLUSTER' });
    cpSync(folder, join(directory, 'f'.repeat(32)), { recursive: true });
    rmSync(folder, { recursive: true });
    const otherId = openHistory({ config, archive: directory, requirePresent: true, onNote() {} });
    await expect(otherId).rejects.toMatchObject({ code: 'WRONG_CLUSTER' });
  });
});

describe('the archiver', () => {
  it('continues at another node when its node is killed', async () => {
    const directory = newDirectory();
    const { archiver, stop } = startArchiver(directory);
    for (const id of await cluster.followers()) {
      await archiver.drain(60_000);
      await cluster.kill(id);
      await set('d', `without node ${id}`);
      await archiver.drain(60_000);
      expect((await latestValue('d', { archive: directory, config: null })).value).toBe(`without node ${id}`);
      await cluster.heal();
    }
    await stop();
    expect((await cluster.command('archive', 'verify', '--archive', directory)).code).toBe(0);
  });
});
