import { expect, it, onTestFinished } from 'vitest';
import { loadNodeAccess } from '../../../../src/cli/admin/client-access.ts';
import { loadLocalConfig } from '../../../../src/cli/admin/client-config.ts';
import { sampleActivity } from '../../../../src/cli/commands/usage/sample.ts';
import { startCluster } from '../../../support/cluster.ts';

it('reports how long it has sampled if every node stops early', async () => {
  const cluster = await startCluster({ nodes: 1, inProcess: true });
  onTestFinished(() => cluster.stop());
  const nodes = await loadNodeAccess(loadLocalConfig(cluster.operatorFile));
  const startMs = performance.now();
  let stopped: Promise<unknown> | undefined;
  const { seconds, warnings } = await sampleActivity(nodes, { prefix: '', separators: ':', top: 1 }, 3600, () => {
    stopped ??= cluster.kill(1, 'SIGTERM');
  });
  await stopped;
  expect(seconds).toBeGreaterThanOrEqual(1);
  expect(seconds).toBeLessThanOrEqual(Math.ceil((performance.now() - startMs) / 1000));
  expect(warnings).toEqual([expect.stringContaining('missing')]);
});
