import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { createInterface } from 'node:readline';
import { expect, it, onTestFinished, vi } from 'vitest';
import { connect, RaftkvError, startCluster } from '../../src/library/main.ts';
import { until } from '../support/cluster.ts';
import { TMPDIR_VARIABLE } from '../support/platform.ts';
import { expectArgumentCounts } from '../support/unused-arguments.ts';

const root = resolve(import.meta.dirname, '../..');

it('survives a killed leader, restarts it, and cleans up on close', async () => {
  const cluster = await startCluster();
  const store = cluster.connect();
  const leader = await cluster.leader();
  const firstLine = cluster.log().match(`.*node ${leader}: .*`)?.[0];
  const counts = Promise.all(Array.from({ length: 20 }, (_, i) => store.set(`k${i}`, 'x')));
  await cluster.kill(leader);
  await counts;
  expect(await cluster.leader()).not.toBe(leader);
  await cluster.restart(leader);
  const restarted = connect({ nodes: [cluster.addresses[leader - 1] ?? ''] });
  expect((await restarted.getMany(['k0', 'k19'])).size).toBe(2);
  restarted.close();
  // On a busy machine, the leader may be a node that joined after the others had bootstrapped.
  expect(cluster.log()).toMatch(/node \d: bootstrapping a new cluster/);
  expect(cluster.log().split('\n')).toContain(firstLine);
  await expect(cluster.kill(4)).rejects.toMatchObject({ code: 'REQUEST_INVALID' });

  const { configFile } = cluster;
  expect(existsSync(configFile)).toBe(true);
  await cluster.close();
  expect(existsSync(dirname(configFile))).toBe(false);
  await expect(store.get('k0')).rejects.toMatchObject({ code: 'NOT_DONE' });
});

it.each([1, 7])('serves HTTP on each of %i nodes', async (nodes) => {
  const cluster = await startCluster({ nodes });
  onTestFinished(() => cluster.close());
  await cluster.connect().set('a', 'x');
  const read = async (address: string) => (await fetch(`http://${address}/items/a`)).text();
  expect(await Promise.all([...new Set(cluster.httpAddresses)].map(read))).toEqual(Array(nodes).fill('x'));
});

it('rejects passwords, with which it could not tell that its nodes are ready', async () => {
  const settings = { authFile: 'users.txt' } as never;
  await expect(startCluster({ settings })).rejects.toMatchObject({ message: expect.stringContaining('passwords') });
});

it('rejects invalid settings and leaves no files behind', async () => {
  const temporary = mkdtempSync(join(tmpdir(), 'raftkv-test-'));
  vi.stubEnv(TMPDIR_VARIABLE, temporary);
  onTestFinished(() => {
    vi.unstubAllEnvs();
    rmSync(temporary, { recursive: true });
  });
  const wrong = startCluster({ nodes: 1, settings: { electionTimeoutMs: 1 } });
  await expect(wrong).rejects.toMatchObject({ code: 'CONFIG_INVALID' });
  await expect(startCluster({ nodes: 8 })).rejects.toBeInstanceOf(RaftkvError);
  expect(readdirSync(temporary)).toEqual([]);
});

it.each([
  { state: 'running', signal: 'SIGKILL', target: 'process' },
  { state: 'paused', signal: 'SIGKILL', target: 'process' },
  { state: 'paused', signal: 'SIGINT', target: 'process group' },
])(
  'cleans up a $state node after a $signal to the application $target',
  { tags: 'long' },
  async ({ state, signal, target }) => {
    const program = `
    import { startCluster } from 'raftkv';
    const { configFile, addresses, pause } = await startCluster({ nodes: 1 });
    if (${state === 'paused'}) await pause(1);
    console.log(JSON.stringify({ configFile, addresses }));`;
    const parent = spawn(process.execPath, ['--input-type=module', '-e', program], { cwd: root, detached: true });
    const [line] = await once(createInterface({ input: parent.stdout }), 'line');
    const { configFile, addresses } = JSON.parse(line);
    process.kill(Number(parent.pid) * (target === 'process' ? 1 : -1), signal);
    await until('the folder to be removed', async () => !existsSync(dirname(configFile)) || undefined);
    const store = connect({ nodes: addresses, timeoutMs: 500 });
    await expect(store.get('a')).rejects.toMatchObject({ code: 'NOT_DONE' });
    store.close();
  },
);

it('elects a new leader while the old one is paused, and lets it catch up after resume', { tags: 'long' }, async () => {
  const cluster = await startCluster();
  onTestFinished(cluster.close);
  const paused = await cluster.leader();
  const nodes = [cluster.addresses[paused - 1] ?? ''];
  const [impatient, patient] = [connect({ nodes, timeoutMs: 300 }), connect({ nodes })];
  onTestFinished(async () => void (await Promise.all([impatient.close(), patient.close()])));
  await Promise.all([cluster.pause(paused), cluster.pause(paused)]);
  expect(await cluster.leader()).not.toBe(paused);
  await cluster.connect().set('a', 'written during the pause');
  await expect(impatient.get('a')).rejects.toMatchObject({ code: 'NOT_DONE' });
  await Promise.all([cluster.resume(paused), cluster.resume(paused)]);
  expect(await patient.get('a')).toBe('written during the pause');
});

/** The ids of this process's children that run Node.js, including stopped ones. */
function childPids(): string[] {
  const lines = execFileSync('ps', ['-A', '-o', 'pid=,ppid=,args='], { encoding: 'utf8' }).split('\n');
  const rows = lines.map((line) => line.trim().split(/\s+/));
  return rows
    .filter(([, ppid, path]) => ppid === `${process.pid}` && path === process.execPath)
    .map(([pid = '']) => pid);
}

it('kills, restarts and closes paused nodes without leaving a process behind', { tags: 'long' }, async ({ skip }) => {
  skip(spawnSync('ps').error !== undefined, 'ps is not installed');
  const before = childPids();
  const newPids = () => childPids().filter((pid) => !before.includes(pid));
  const cluster = await startCluster({ nodes: 1 });
  onTestFinished(cluster.close);
  const store = cluster.connect();
  await store.set('a', 'x');
  await cluster.pause(1);
  await cluster.restart(1);
  expect(await store.get('a')).toBe('x');
  expect(newPids()).toHaveLength(1);

  await cluster.pause(1);
  await cluster.kill(1);
  expect(newPids()).toEqual([]);
  await expect(cluster.pause(1)).rejects.toMatchObject({ code: 'NODE_ENDED' });
  await expect(cluster.resume(1)).rejects.toMatchObject({ code: 'NODE_ENDED' });
  await expect(cluster.pause(2)).rejects.toMatchObject({ code: 'REQUEST_INVALID' });

  await cluster.restart(1);
  await store.incr('n');
  await cluster.pause(1);
  await cluster.close();
  expect(newPids()).toEqual([]);
  expect(existsSync(dirname(cluster.configFile))).toBe(false);
});

it('does not restart a node while the cluster is closing', async () => {
  const cluster = await startCluster({ nodes: 1 });
  await Promise.all([expect(cluster.restart(1)).rejects.toThrow('the cluster is closed'), cluster.close()]);
});

it('refuses the arguments that it cannot honor', { tags: 'long' }, async () => {
  await expect(startCluster({ nodes: 1, settings: { nodes: [] } as never })).rejects.toThrow('its own addresses');
  const cluster = await startCluster({ nodes: 1 });
  onTestFinished(cluster.close);
  expect(() => cluster.connect({ nodes: [] } as never)).toThrow('uses all nodes');
  await expectArgumentCounts(cluster, { cleanup: 'close', 0: 'leader log', 1: 'connect kill pause resume restart' });
});
