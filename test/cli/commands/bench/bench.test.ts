import { expect, it } from 'vitest';
import { serveCluster } from '../../served-cluster.ts';

it('reports its options in JSON, but not the invocation that is passed with them', { tags: 'long' }, async () => {
  const { run } = await serveCluster();
  const { stdout } = await run(...'bench --json --seconds 1 --warmup 0 --keys 1 --connections 1 --rate 20'.split(' '));
  const report = JSON.parse(stdout);
  expect(report).toMatchObject({ keys: 1, connections: 1, rate: 20 });
  expect(report).not.toHaveProperty('invocation');
});
