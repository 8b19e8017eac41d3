import { describe, expect, it, onTestFinished } from 'vitest';
import { createClusterSource } from '../../../src/cli/history/cluster-source.ts';
import { loadConfig } from '../../../src/config/load.ts';
import { startCluster, until } from '../../support/cluster.ts';
import { platformHas } from '../../support/platform.ts';

const NEW_HOST = '127.0.0.2';

describe.runIf(platformHas('loopback addresses besides 127.0.0.1'))('member discovery', () => {
  it('finds moved nodes for status and slowlog, and lets the archiver outlive every configured address', {
    tags: 'long',
  }, async () => {
    const cluster = await startCluster({ inProcess: true });
    onTestFinished(() => cluster.stop());
    const { config } = loadConfig({ file: cluster.operatorFile, environment: {} });
    const source = createClusterSource(config, { cluster: config.cluster, tls: null, login: null });
    const surveyAll = () =>
      until('a survey of all nodes', async () => {
        const { nodes, leaderTimeMs } = await source.survey();
        return (nodes.length === 3 && leaderTimeMs > 0) || undefined;
      });
    const move = async (id: number) => {
      expect(await cluster.command('member', 'update', `${id}`, '--host', NEW_HOST)).toMatchObject({ code: 0 });
      await cluster.kill(id, 'SIGTERM');
      cluster.move(id, NEW_HOST);
      await cluster.start(id);
      await cluster.serving(id);
      await surveyAll();
    };
    await move(1);
    expect((await cluster.command('status')).stdout).toContain(NEW_HOST);
    expect(JSON.parse((await cluster.command('slowlog', '--json')).stdout).missing).toEqual([]);
    expect(await cluster.command('slowlog', '--node', '1')).toMatchObject({ code: 0 });
    await move(2);
    await move(3);

    for (const id of [1, 2, 3]) await cluster.kill(id);
    expect((await source.survey()).nodes).toEqual([]);
    for (const id of [1, 2, 3]) await cluster.start(id);
    await surveyAll();
  });
});
