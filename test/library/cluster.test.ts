import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { createInterface } from 'node:readline';
import { expect, it, onTestFinished, vi } from 'vitest';
import { connect, RaftkvError, startCluster } from '../../src/library/main.ts';
import { until } from '../support/cluster.ts';

const root = resolve(import.meta.dirname, '../..');

it('survives a killed leader, restarts it, and cleans up on close', async () => {
  const cluster = await startCluster();
  const store = cluster.connect();
  const leader = await cluster.leader();
  const counts = Promise.all(Array.from({ length: 20 }, (_, i) => store.set(`k${i}`, 'x')));
  await cluster.kill(leader);
  await counts;
  expect(await cluster.leader()).not.toBe(leader);
  await cluster.restart(leader);
  const restarted = connect({ nodes: [cluster.addresses[leader - 1] ?? ''] });
  expect((await restarted.getMany(['k0', 'k19'])).size).toBe(2);
  restarted.close();
  expect(cluster.log()).toContain(`node ${leader}: beginning a new cluster`);
  await expect(cluster.kill(4)).rejects.toMatchObject({ code: 'REQUEST_INVALID' });

  const { configFile } = cluster;
  expect(existsSync(configFile)).toBe(true);
  await cluster.close();
  expect(existsSync(dirname(configFile))).toBe(false);
  await expect(store.get('k0')).rejects.toMatchObject({ code: 'NOT_DONE' });
});

it('rejects invalid settings and leaves no files behind', async () => {
  const temporary = mkdtempSync(join(tmpdir(), 'raftkv-test-'));
  vi.stubEnv('TMPDIR', temporary);
  onTestFinished(() => {
    vi.unstubAllEnvs();
    rmSync(temporary, { recursive: true });
  });
  const wrong = startCluster({ nodes: 1, settings: { electionTimeoutMs: 1 } });
  await expect(wrong).rejects.toMatchObject({ code: 'CONFIG_INVALID' });
  await expect(startCluster({ nodes: 8 })).rejects.toBeInstanceOf(RaftkvError);
  expect(readdirSync(temporary)).toEqual([]);
});

it('stops the nodes and removes their data if the application is killed', async () => {
  const program = `
    import { startCluster } from 'raftkv';
    const { configFile, addresses } = await startCluster({ nodes: 1 });
    console.log(JSON.stringify({ configFile, addresses }));`;
  const parent = spawn(process.execPath, ['--input-type=module', '-e', program], { cwd: root });
  const [line] = await once(createInterface({ input: parent.stdout }), 'line');
  const { configFile, addresses } = JSON.parse(line);
  parent.kill('SIGKILL');
  await until('the folder to be removed', async () => !existsSync(dirname(configFile)) || undefined);
  const store = connect({ nodes: addresses, timeoutMs: 500 });
  await expect(store.get('a')).rejects.toMatchObject({ code: 'NOT_DONE' });
  store.close();
});
