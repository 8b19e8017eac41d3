import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type Cluster, showLogOfFailure, startCluster, until } from '../support/cluster.ts';
import { runCommand } from '../support/node-process.ts';
import { USER } from '../support/secure-cluster.ts';

/** Runs the built commands, with TLS and passwords, and with a configuration that lacks member 3. */

let cluster: Cluster;
let config: string;
showLogOfFailure(() => cluster);
beforeAll(async () => {
  cluster = await startCluster({ secure: true });
  config = join(cluster.folder, 'outdated.json');
  const settings = JSON.parse(readFileSync(cluster.operatorFile, 'utf8'));
  writeFileSync(config, JSON.stringify({ ...settings, nodes: settings.nodes.slice(0, 2) }));
});
afterAll(() => cluster?.stop());

const run = (line: string, ...args: string[]) => runCommand([...line.split(' '), ...args, '--config', config]);
const backup = (name: string) => join(cluster.folder, `${name}.snapshot`);

describe('a member that the configuration does not list', () => {
  it('has its reads and connections counted by usage', async () => {
    const idle = await Promise.all(Array.from({ length: 10 }, () => cluster.connect(3)));
    const reader = await cluster.connect(3);
    // On a busy machine, a sample may see no request at all.
    const { activity, users } = await until('a sample with a read', async () => {
      let isSampling = true;
      const sample = run('usage --seconds 1 --json').finally(() => (isSampling = false));
      while (isSampling) await reader.get('hot');
      const report = JSON.parse((await sample).stdout);
      return report.activity.reads > 0 ? report : undefined;
    });
    expect(activity).toMatchObject({ nodes: [1, 2, 3], keys: [{ key: 'hot' }], warnings: [] });
    expect(users[0].user).toBe(USER);
    expect(users[0].connections).toBeGreaterThan(idle.length);
  });

  it.each([
    ['slowlog --json', '"node": 3'],
    ['member list', 'voters 1, 2, 3'],
    ['bench --seconds 1 --warmup 0 --keys 1 --connections 1', '1 connection, pipeline 1, 1 key,'],
  ])('can be selected with --node: %s', async (line, output) => {
    expect(await run(`${line} --node 3`)).toMatchObject({ code: 0, stdout: expect.stringContaining(output) });
  });

  it('can send a backup', async () => {
    expect((await run('snapshot save --node 3', backup('selected'))).stdout).toContain('from node 3');
  });

  it('is suggested if --node names no member', async () => {
    expect(await run('slowlog --node 9')).toMatchObject({ code: 2, stderr: expect.stringContaining('1, 2, 3') });
  });

  describe('without a leader to report its address', () => {
    beforeAll(async () => {
      await Promise.all([2, 3].map((id) => cluster.kill(id)));
      await until('node 1 to have no leader', async () => (await cluster.status(1))?.leader === 0 || undefined);
    });

    it('is named as missing by slowlog', async () => {
      expect(JSON.parse((await run('slowlog --json')).stdout).missing).toMatchObject([{ node: 2 }, { node: 3 }]);
    });

    it('is named by a stale backup, which promises the most up-to-date node', async () => {
      const warning = expect.stringContaining('node 3 may have newer data');
      expect(await run('snapshot save --stale', backup('stale'))).toMatchObject({ code: 0, stderr: warning });
    });
  });
});
