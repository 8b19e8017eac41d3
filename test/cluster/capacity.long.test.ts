import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { highestSupportedLevel } from '../../src/base/versions.ts';
import { base64Key } from '../../src/memcached/encoding.ts';
import { type Cluster, type ClusterOptions, startCluster, until } from '../support/cluster.ts';
import { PASSWORD, USER } from '../support/secure-cluster.ts';

async function startNode(options: ClusterOptions): Promise<Cluster> {
  const cluster = await startCluster({ nodes: 1, inProcess: true, ...options });
  onTestFinished(() => cluster.stop());
  await until(
    'the highest level',
    async () => (await cluster.status(1))?.level === highestSupportedLevel() || undefined,
  );
  return cluster;
}

/** Waits for `raftkv status` to exit with `code`, and returns its output. */
function untilStatus(cluster: Cluster, code: number, ...flags: string[]) {
  return until(`status to exit with ${code}`, async () => {
    const result = await cluster.command('status', '--json', ...flags);
    return result.code === code ? JSON.parse(result.stdout) : undefined;
  });
}

describe('health reports', () => {
  it('show a full store until a prefix is deleted, which can be undone', async () => {
    const cluster = await startNode({ settings: { limits: { storeBytesMax: 2 * 2 ** 20 } } });
    const client = await cluster.connect(1);
    const value = 'x'.repeat(104_500);
    for (let i = 0; i < 20; i++)
      expect(await client.request(`ms ${base64Key(`\xff ${i}`)} ${value.length} b\r\n${value}\r\n`)).toBe('HD');
    await until('the log line', async () => cluster.lines().find((line) => line.includes('STORE_FULL')));
    expect(await untilStatus(cluster, 1)).toMatchObject({
      acceptsWrites: false,
      healthProblems: [expect.stringContaining('the store is full')],
      nodes: [{ ready: true, replica: { refusesWrites: true } }],
    });
    expect(await cluster.metric(1, 'raftkv_health_problem')).toBe(1);

    const { stdout } = await cluster.command('cli', 'delete', '--prefix', '/w==', '--key-base64', '--yes', '--json');
    expect(await untilStatus(cluster, 0, '--strict')).toMatchObject({ acceptsWrites: true });
    expect(await cluster.metric(1, 'raftkv_health_problem')).toBe(0);

    expect(await cluster.command(...JSON.parse(stdout).undoCommand.split(' ').slice(1))).toMatchObject({ code: 0 });
    expect((await cluster.status(1))?.items).toBe(20);
  });

  it('show a full connection table until clients disconnect', async () => {
    const cluster = await startNode({ settings: { limits: { connectionsMax: 20 } } });
    const clients = await Promise.all(Array.from({ length: 20 }, () => cluster.connect(1)));
    await Promise.all(clients.map((client) => client.request('mn\r\n')));
    expect(await untilStatus(cluster, 1)).toMatchObject({
      acceptsConnections: false,
      acceptsWrites: false,
      nodes: [{ ready: true }],
    });
    expect(await cluster.metric(1, 'raftkv_health_problem')).toBe(1);
    for (const client of clients) client.destroy();
    expect(await untilStatus(cluster, 0)).toMatchObject({ acceptsConnections: true });
  });

  it('show a failed reload until the file is fixed', async () => {
    const cluster = await startNode({ secure: true });
    const file = join(cluster.folder, 'passwords');
    writeFileSync(file, 'no colon\n');
    const warning = await until('a warning', async () => (await cluster.status(1))?.warnings[0]);
    expect(warning).toMatch(/node 1 failed to reload .* line 1 has no colon/);
    writeFileSync(file, `${USER}:${PASSWORD}\n`);
    await until('no warning', async () => (await cluster.status(1))?.warnings.length === 0 || undefined);
  });
});
